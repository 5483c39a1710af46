package schema

import (
	"cmp"
	"encoding/json"
	"slices"

	"thermocline/metadata/schema/internal/avro"
	"thermocline/metadata/schema/internal/jsonschema"
	"thermocline/metadata/schema/internal/protobuf"
	"thermocline/metadata/schema/internal/source"
)

// Type is a schema's format. The empty one means Avro.
type Type string

// The formats.
const (
	Avro     Type = "AVRO"
	Protobuf Type = "PROTOBUF"
	JSON     Type = "JSON"
)

const (
	// MaxBytes bounds a schema's text, metadata and rules.
	MaxBytes = 1 << 20
	// maxReferences bounds the schemas that one refers to, directly or not, and maxReferencedBytes their text.
	maxReferences      = 500
	maxReferencedBytes = 4 << 20
)

// Schema is a schema as the API sends it.
type Schema struct {
	Type       Type        `json:"schemaType,omitempty"`
	Text       string      `json:"schema"`
	References []Reference `json:"references,omitempty"`
	// Metadata and RuleSet are kept for clients, which carry the rules out.
	Metadata json.RawMessage `json:"metadata,omitempty"`
	RuleSet  json.RawMessage `json:"ruleSet,omitempty"`
}

// Reference says which version of a subject stands behind a name: an Avro type, a Protobuf import or a $ref.
type Reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

// Resolver finds the schema that a reference names.
type Resolver func(Reference) (Schema, error)

// format is what all three formats do.
type format interface {
	Text() string
	// Forms are texts that are equal for equal schemas: as they are, and after normalisation.
	Forms() (exact, normal string, _ error)
	Decode(record []byte) ([]byte, error)
}

// Parsed is a valid schema with all that it refers to. Any goroutine may use it.
type Parsed struct{ format format }

// Text is the schema as a registry stores it. That of a Protobuf descriptor is printed from it.
func (p *Parsed) Text() string { return p.format.Text() }

// Parse reads a schema that a registry has accepted, however lax that was. Errors are those of resolve, or an Error.
func Parse(s Schema, resolve Resolver) (*Parsed, error) { return parse(s, resolve, source.Stored) }

func parse(s Schema, resolve Resolver, strictness source.Strictness) (*Parsed, error) {
	if size := s.size(); size > MaxBytes {
		return nil, Errorf(TooLarge, "the schema has %d bytes, and %d are allowed: split it into schemas that refer to each other", size, MaxBytes)
	}

	c := closure{of: cmp.Or(s.Type, Avro), resolve: resolve, seen: map[Reference]bool{}}
	if !slices.Contains([]Type{Avro, Protobuf, JSON}, c.of) {
		return nil, Errorf(InvalidSchema, "schemaType: expected AVRO, PROTOBUF or JSON, found %.40q", s.Type)
	}
	if s.Text == "" {
		return nil, Errorf(InvalidSchema, `the schema is empty: expected its text in "schema"`)
	}

	err := c.add(s.References)
	if err != nil {
		return nil, err
	}

	p := &Parsed{}
	switch c.of {
	case Avro:
		p.format, err = avro.Parse(s.Text, c.files, strictness)
	case Protobuf:
		p.format, err = protobuf.Parse(s.Text, c.files, strictness)
	case JSON:
		p.format, err = jsonschema.Parse(s.Text, c.files, strictness)
	}
	if err != nil {
		return nil, Errorf(InvalidSchema, "invalid %s schema: %.2000v", c.of, err)
	}
	return p, nil
}

func (s *Schema) size() int {
	size := len(s.Text) + len(s.Metadata) + len(s.RuleSet)
	for _, r := range s.References {
		size += len(r.Name) + len(r.Subject)
	}
	return size
}

// closure gathers what a schema refers to, each file after those that it needs.
type closure struct {
	of      Type
	resolve Resolver
	seen    map[Reference]bool
	files   []source.File
	bytes   int
}

func (c *closure) add(references []Reference) error {
	for _, r := range references {
		if c.seen[r] {
			continue
		}
		c.seen[r] = true

		s, err := c.resolve(r)
		if err != nil {
			return err
		}

		c.bytes += len(s.Text)
		switch {
		case cmp.Or(s.Type, Avro) != c.of:
			return Errorf(InvalidSchema, "the reference %.200q: expected a schema of the type %s, found %s", r.Name, c.of, cmp.Or(s.Type, Avro))
		case len(c.seen) > maxReferences || c.bytes > maxReferencedBytes:
			return Errorf(TooLarge, "the schema refers, directly or not, to more than %d schemas or %d MiB of them", maxReferences, maxReferencedBytes>>20)
		}

		if err := c.add(s.References); err != nil {
			return err
		}
		c.files = append(c.files, source.File{Name: r.Name, Text: s.Text})
	}
	return nil
}

// Reads returns why p cannot read all data that was written with another schema; nothing if it can.
func (p *Parsed) Reads(writer *Parsed) (reasons []string) {
	problems := source.Problems{{Why: "the two schemas are of different formats"}}
	switch r := p.format.(type) {
	case *avro.Schema:
		if w, ok := writer.format.(*avro.Schema); ok {
			problems = r.Reads(w)
		}
	case *protobuf.Schema:
		if w, ok := writer.format.(*protobuf.Schema); ok {
			problems = r.Reads(w)
		}
	case *jsonschema.Schema:
		if w, ok := writer.format.(*jsonschema.Schema); ok {
			problems = r.Reads(w)
		}
	}

	for _, problem := range problems {
		if problem.Path != "" {
			problem.Why = "field " + problem.Path + ": " + problem.Why
		}
		reasons = append(reasons, problem.Why)
	}
	return reasons
}
