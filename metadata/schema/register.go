package schema

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/google/uuid"

	"thermocline/metadata/schema/internal/protobuf"
	"thermocline/metadata/schema/internal/source"
)

const (
	// maxSubjectBytes leaves room for a topic's name and a record's.
	maxSubjectBytes = 1024
	// maxReasons bounds what a refusal says about the versions that a schema does not fit.
	maxReasons = 10
)

// Request asks for a schema under a subject.
type Request struct {
	Subject string
	Schema
	// Normalize makes schemas count as equal that differ only in order.
	Normalize bool
	// ID, Version and GUID are for an import. Zero values are left to the registry.
	ID, Version int32
	GUID        uuid.UUID
	// Lax accepts a new schema with the mistakes that Confluent's registry lets pass. An import is always lax.
	Lax bool
}

// CheckSubject refuses a name that no subject may have.
func CheckSubject(name string) error {
	switch {
	case !wellFormed(name):
		return Errorf(InvalidSubject, "expected a subject of 1 to %d bytes of UTF-8 without control characters, found %.100q", maxSubjectBytes, name)
	case strings.HasPrefix(name, ":.") || name == ":*:":
		return Errorf(InvalidSubject, "the subject %q names a context, and this registry has only the default one", name)
	}
	return nil
}

func wellFormed(subject string) bool {
	// Dots alone would not survive in the path of a URL.
	if subject == "" || subject == "." || subject == ".." {
		return false
	}
	return len(subject) <= maxSubjectBytes && utf8.ValidString(subject) && !strings.ContainsFunc(subject, unicode.IsControl)
}

// candidate is a request's schema, parsed and with its digests.
type candidate struct {
	Definition
	parsed    *Parsed
	normalize bool
	// referenced are the sums of its references.
	referenced []uuid.UUID
}

// digest has the form of a UUID of version 8, so that it can serve as a GUID.
func digest(parts ...any) uuid.UUID {
	text, _ := json.Marshal(parts) // strings, numbers and valid JSON
	return uuid.NewHash(sha256.New(), uuid.Nil, text, 8)
}

func (s *State) prepare(r Request, strictness source.Strictness) (*candidate, error) {
	c := &candidate{Definition: Definition{Schema: r.Schema}, normalize: r.Normalize || s.Config(r.Subject, true).normalizes()}
	c.Type = cmp.Or(c.Type, Avro)
	c.References = slices.Clone(c.References)
	if len(c.References) > maxReferences {
		return nil, Errorf(TooLarge, "the schema has %d references, and %d are allowed", len(c.References), maxReferences)
	}

	for i, ref := range c.References {
		v, err := s.Version(Place{ref.Subject, ref.Version}, true)
		if ref.Version == Latest {
			v, err = s.Version(Place{ref.Subject, ref.Version}, false)
		}
		if err != nil {
			return nil, unresolved(ref, err)
		}
		c.References[i].Version = v.Version
		c.referenced = append(c.referenced, v.Sum)
	}

	var err error
	if c.parsed, err = parse(c.Schema, s.Resolve, strictness); err != nil {
		return nil, err
	}

	exact, normal, err := c.parsed.format.Forms()
	if err == nil {
		c.Metadata, err = normalJSON("metadata", c.Metadata)
	}
	if err == nil {
		c.RuleSet, err = normalJSON("ruleSet", c.RuleSet)
	}
	if err != nil {
		return nil, Errorf(InvalidSchema, "invalid %s schema: %.2000v", c.Type, err)
	}

	c.Text = c.parsed.format.Text()
	if file, ok := c.parsed.format.(*protobuf.Schema); ok {
		c.Descriptor = file.Given()
	}
	if c.normalize && strictness != source.Stored { // an import keeps its text
		c.Text = normal
		exact = normal
	}

	// The order of references says nothing.
	references := slices.SortedFunc(slices.Values(c.References), func(a, b Reference) int { return cmp.Compare(a.Name, b.Name) })
	slices.SortFunc(c.referenced, func(a, b uuid.UUID) int { return bytes.Compare(a[:], b[:]) })
	c.Exact = digest(c.Type, exact, references)
	c.Normal = digest(c.Type, normal, references)

	if size := c.size(); size > MaxBytes {
		return nil, Errorf(TooLarge, "the schema has %d bytes as it would be stored, and %d are allowed", size, MaxBytes)
	}
	return c, nil
}

// prepareNew is prepare for a schema that no registry has accepted yet.
func (s *State) prepareNew(r Request) (*candidate, error) {
	if r.Lax {
		return s.prepare(r, source.Lax)
	}

	c, err := s.prepare(r, source.Strict)
	if CodeOf(err) != InvalidSchema {
		return c, err
	}
	if _, laxErr := s.prepare(r, source.Lax); laxErr == nil {
		return nil, Errorf(InvalidSchema, "%v; correct that, or give the brokers schema.registry.validation: lax", err)
	}
	return nil, err
}

// normalJSON brings an object into a fixed form, in which nothing is the same as null.
func normalJSON(name string, raw json.RawMessage) (json.RawMessage, error) {
	if len(raw) == 0 {
		return nil, nil
	}

	v, err := source.DecodeJSON(raw)
	object, ok := v.(map[string]any)
	if err != nil || !ok && v != nil {
		return nil, fmt.Errorf("%s: expected an object within the limits of a schema, found %.60s", name, raw)
	}

	for key, member := range object {
		if member == nil {
			delete(object, key)
		}
	}
	if len(object) == 0 {
		return nil, nil
	}
	return json.Marshal(object)
}

// find returns the latest of some versions that has the candidate. Metadata and rules count where it has any.
func (c *candidate) find(versions []Version) (Version, bool) {
	for _, v := range slices.Backward(versions) {
		sameText := v.Exact == c.Exact || c.normalize && v.Normal == c.Normal
		sameMetadata := c.Metadata == nil || bytes.Equal(c.Metadata, v.Metadata)
		sameRules := c.RuleSet == nil || bytes.Equal(c.RuleSet, v.RuleSet)
		if sameText && sameMetadata && sameRules {
			return v, true
		}
	}
	return Version{}, false
}

// Lookup returns the version of a subject that has a schema.
func (s *State) Lookup(r Request, deleted bool) (Version, error) {
	versions, err := s.Versions(r.Subject, deleted)
	if err != nil {
		return Version{}, err
	}

	c, err := s.prepare(r, source.Stored)
	if err != nil {
		return Version{}, err
	}
	if v, ok := c.find(versions); ok {
		return v, nil
	}

	// Another registry's text of a Protobuf schema may have the fields in another order than the client's.
	c.normalize = c.Type == Protobuf
	if c.normalize {
		if v, ok := c.find(versions); ok {
			return v, nil
		}
	}
	return Version{}, Errorf(SchemaNotFound, "this schema was not found among the versions of subject '%s'", r.Subject)
}

// propose begins a decision about a subject.
func (s *State) propose(op, subject string) *Proposal {
	s.mu.RLock()
	defer s.mu.RUnlock()

	return &Proposal{
		Change:   Change{Op: op, Subject: subject},
		revision: s.subjects[subject].revision,
		epoch:    s.epoch,
		number:   s.number,
	}
}

// Register decides a request. It returns the version that has the schema already, or else a proposal.
func (s *State) Register(r Request) (Version, *Proposal, error) {
	if err := CheckSubject(r.Subject); err != nil {
		return Version{}, nil, err
	}
	p := s.propose(opAdd, r.Subject)
	config := s.Config(r.Subject, true)
	all, _ := s.Versions(r.Subject, true) // a new subject has none
	live, _ := s.Versions(r.Subject, false)

	if config.Mode == Import && r.ID > 0 {
		return s.registerImport(r, p, all)
	}

	c, err := s.prepareNew(r)
	if err != nil || config.Mode != ReadWrite { // an import may have brought what is refused otherwise, or is in another order
		if v, missing := s.Lookup(r, false); missing == nil && r.ID <= 0 {
			return v, nil, nil
		}
	}
	if err != nil {
		return Version{}, nil, err
	}

	if v, ok := c.find(live); ok && (r.ID <= 0 || r.ID == v.ID) {
		return v, nil, nil
	}

	next, err := nextVersion(all)
	switch {
	case err != nil:
	case config.Mode != ReadWrite:
		err = config.refusal(r.Subject)
	case r.ID > 0:
		err = Errorf(NotPermitted, "subject '%s' is not in the mode IMPORT, so the registry chooses the id", r.Subject)
	case r.Version > 0 && r.Version != next:
		err = Errorf(InvalidSchema, "the next version of subject '%s' is %d, not %d", r.Subject, next, r.Version)
	default:
		err = s.admit(r.Subject, c, config.Level, live)
	}
	if err != nil {
		return Version{}, nil, err
	}

	if len(live) > 0 { // rules, such as those that encrypt a field, must not end because a client knows of none
		latest := live[len(live)-1]
		c.Metadata = firstOf(c.Metadata, latest.Metadata)
		c.RuleSet = firstOf(c.RuleSet, latest.RuleSet)
	}

	p.Versions = []int32{next}
	p.Definition = c.define(0, uuid.Nil)
	return Version{}, p, nil
}

func firstOf(a, b json.RawMessage) json.RawMessage {
	if a != nil {
		return a
	}
	return b
}

func nextVersion(all []Version) (int32, error) {
	if len(all) == 0 {
		return 1, nil
	}

	last := all[len(all)-1]
	if last.Version == math.MaxInt32 {
		return 0, Errorf(NotPermitted, "subject '%s' has the highest version that there can be", last.Subject)
	}
	return last.Version + 1, nil
}

func (c *candidate) define(id int32, guid uuid.UUID) *Definition {
	d := c.Definition
	d.Sum = digest(d.Exact, d.Metadata, d.RuleSet, c.referenced)
	d.ID = id
	d.GUID = cmp.Or(guid, d.Sum)
	return &d
}

// admit checks what a new version needs beside being valid.
func (s *State) admit(subject string, c *candidate, level Level, live []Version) error {
	for _, ref := range c.References {
		if _, err := s.Version(Place{ref.Subject, ref.Version}, false); err != nil {
			return unresolved(ref, err)
		}
	}

	reasons, err := s.compare(c.parsed, level, level.concerns(live))
	if len(reasons) > 0 {
		return Errorf(Incompatible, "the new schema is incompatible with subject '%s', whose level is %s: %s",
			subject, level, strings.Join(reasons, "; "))
	}
	return err
}

// registerImport compares nothing: the versions were accepted elsewhere.
func (s *State) registerImport(r Request, p *Proposal, all []Version) (Version, *Proposal, error) {
	c, err := s.prepare(r, source.Stored)
	if err != nil {
		return Version{}, nil, err
	}

	p.Definition = c.define(r.ID, r.GUID)
	for _, v := range all {
		switch same := v.ID == r.ID && v.Sum == p.Definition.Sum; {
		case same && (v.Version == r.Version || r.Version <= 0 && !v.Deleted):
			return v, nil, nil
		case v.Version == r.Version:
			return Version{}, nil, Errorf(NotPermitted, "version %d of subject '%s' is another schema here, with the id %d", v.Version, r.Subject, v.ID)
		}
	}

	if r.Version <= 0 {
		if r.Version, err = nextVersion(all); err != nil {
			return Version{}, nil, err
		}
	}
	p.Versions = []int32{r.Version}
	return Version{}, p, nil
}

// Check returns why the subject's level would refuse a schema. It compares with one version, or with
// version 0 as Register does.
func (s *State) Check(r Request, version int32) ([]string, error) {
	level := s.Config(r.Subject, true).Level
	live, _ := s.Versions(r.Subject, false) // anything may be a subject's first version
	against := level.concerns(live)

	if version != 0 && (version != Latest || len(live) > 0) {
		v, err := s.Version(Place{r.Subject, version}, false)
		if err != nil {
			return nil, err
		}
		against = []Version{v}
	}

	c, err := s.prepareNew(r)
	if err != nil {
		return nil, err
	}
	if _, there := c.find(live); there && version == 0 {
		return nil, nil
	}

	against = slices.DeleteFunc(slices.Clone(against), func(v Version) bool { return v.Normal == c.Normal })
	return s.compare(c.parsed, level, against)
}

func (s *State) compare(next *Parsed, level Level, against []Version) (reasons []string, _ error) {
	for _, v := range slices.Backward(against) {
		if level == None || len(reasons) >= maxReasons {
			break
		}

		old, err := Parse(v.Schema, s.Resolve)
		if err != nil {
			return nil, fmt.Errorf("version %d of subject '%s': %w", v.Version, v.Subject, err)
		}

		if !strings.HasPrefix(string(level), "FORWARD") {
			for _, why := range next.Reads(old) {
				reasons = append(reasons, fmt.Sprintf("%s (reader: the new schema, writer: version %d)", why, v.Version))
			}
		}
		if !strings.HasPrefix(string(level), "BACKWARD") {
			for _, why := range old.Reads(next) {
				reasons = append(reasons, fmt.Sprintf("%s (reader: version %d, writer: the new schema)", why, v.Version))
			}
		}
	}
	return reasons, nil
}

// Serialized returns a Protobuf schema's descriptor in base64, and the text of any other.
func (s *State) Serialized(d *Definition) (string, error) {
	if d.Type != Protobuf || d.Descriptor != "" {
		return cmp.Or(d.Descriptor, d.Text), nil
	}
	p, err := Parse(d.Schema, s.Resolve)
	if err != nil {
		return "", err
	}
	return p.format.(*protobuf.Schema).Serialized()
}

// AsWritten is the schema in the form by which records were written, which for Protobuf may be a descriptor.
func (d *Definition) AsWritten() Schema {
	s := d.Schema
	s.Text = cmp.Or(d.Descriptor, d.Text)
	return s
}
