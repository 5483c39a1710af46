package mirror

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"

	"thermocline/cmd/registry/client"
	"thermocline/metadata/schema"
)

const avoidConflict = "mirror into a registry that has none of its own, or name the source's subject in --exclude-subjects"

// same checks a version that both have. Two registries that each began at 1 may agree in all but the schema.
func (s *schemas) same(ctx context.Context, theirs, ours client.Version) error {
	equal, err := s.sameSchema(ctx, theirs.Subject, theirs, ours)
	if err != nil {
		return err
	}

	differs := !equal || ours.ID != theirs.ID
	if differs && s.handedOver[theirs.Subject] {
		return stuck(fmt.Sprintf("its topic takes writes here, and the target has another schema there, or another id (%d, and %d in the source). "+
			"Keep that one, since records here may need it. To go on without the source's, name the subject in --exclude-subjects", ours.ID, theirs.ID))
	}
	if differs {
		return stuck(fmt.Sprintf("the target has another schema there, or another id (%d, and %d in the source). "+
			"If the source has deleted that one permanently, %s. Else mirror into a registry that has none of its own",
			ours.ID, theirs.ID, s.purgeAdvice(ctx, placeOf(theirs), ours.Deleted)))
	}

	if !sameRules(theirs, ours) {
		return stuck("the target has that schema with other metadata or rules: " + avoidConflict)
	}

	if theirs.GUID != "" && ours.GUID != "" && theirs.GUID != ours.GUID {
		s.tell("warning: schema %d has the GUID %s in the source, and %s here: records that name it by its GUID cannot be decoded here",
			ours.ID, theirs.GUID, ours.GUID)
	}

	if ours.Deleted && !theirs.Deleted && !s.handedOver[theirs.Subject] {
		return s.checkRevived(ctx, placeOf(theirs))
	}
	return nil
}

// checkID fails if the target has another schema under the id of a version that it lacks. No round can copy that version.
func (s *schemas) checkID(ctx context.Context, theirs client.Version) error {
	var places []schema.Place
	err := s.target.Do(ctx, http.MethodGet, fmt.Sprintf("/schemas/ids/%d/versions?deleted=true", theirs.ID), nil, &places)
	if len(places) == 0 {
		return orNone(err)
	}

	ours, err := s.target.Get(ctx, versionPath(places[0])+"?deleted=true")
	if err != nil {
		return orNone(err)
	}
	equal, err := s.sameSchema(ctx, places[0].Subject, theirs, ours)
	if err != nil || equal && sameRules(theirs, ours) {
		return err
	}
	return stuck(fmt.Sprintf("the target has another schema with the id %d, in subject %s, and would decode the source's records with that: %s",
		theirs.ID, places[0].Subject, avoidConflict))
}

// compareLeftOut fails if a reference to a subject that is left out means another schema here. The records of the schema
// that has it would be decoded with that. A version that either registry lacks is for the import to refuse.
func (s *schemas) compareLeftOut(ctx context.Context, references []schema.Reference, seen map[schema.Reference]bool) error {
	for _, r := range references {
		if s.subjects.has(r.Subject) || seen[r] {
			continue
		}
		seen[r] = true

		path := versionPath(schema.Place{Subject: r.Subject, Version: r.Version}) + "?deleted=true"
		theirs, theirErr := s.source.Get(ctx, path)
		ours, ourErr := s.target.Get(ctx, path)
		if err := cmp.Or(orNone(theirErr), orNone(ourErr)); err != nil {
			return fmt.Errorf("comparing version %d of subject %s, which it refers to: %w", r.Version, r.Subject, err)
		}
		if theirErr != nil || ourErr != nil {
			continue
		}

		equal, err := s.sameSchema(ctx, r.Subject, theirs, ours)
		if err == nil && !equal {
			err = stuck(fmt.Sprintf("it refers to version %d of subject %s, which is left out, and is another schema here. Its records would be decoded wrongly: "+
				"to go on without it, name its own subject in --exclude-subjects too", r.Version, r.Subject))
		}
		if err == nil {
			err = s.compareLeftOut(ctx, theirs.References, seen)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// sameSchema compares the source's schema with a version that the target has in subject.
func (s *schemas) sameSchema(ctx context.Context, subject string, theirs, ours client.Version) (bool, error) {
	if sameText(theirs.Schema, ours.Schema) {
		return true, nil
	}

	var found client.Version
	err := s.target.Do(ctx, http.MethodPost, client.Path(subject, "?deleted=true"), theirs.Schema, &found)
	return found.ID == ours.ID, orNone(err)
}

// sameRules compares metadata and rules. Clients carry the rules out, such as those that encrypt a field.
func sameRules(theirs, ours client.Version) bool {
	return sameMembers(theirs.Metadata, ours.Metadata) && sameMembers(theirs.RuleSet, ours.RuleSet)
}

// withoutLayout takes the white space out of JSON. In Protobuf that can matter, as where a line ends a comment.
func withoutLayout(text string) string {
	var compact bytes.Buffer
	if json.Compact(&compact, []byte(text)) != nil {
		return text
	}
	return compact.String()
}

// sameText tells that two schemas differ at most in their layout, which saves asking the target.
func sameText(theirs, ours schema.Schema) bool {
	// An import replaces "latest" with a number.
	sameReference := func(a, b schema.Reference) bool {
		return a.Name == b.Name && a.Subject == b.Subject && (a.Version == b.Version || a.Version == schema.Latest)
	}

	return cmp.Or(theirs.Type, schema.Avro) == cmp.Or(ours.Type, schema.Avro) &&
		slices.EqualFunc(theirs.References, ours.References, sameReference) &&
		withoutLayout(theirs.Text) == withoutLayout(ours.Text)
}

// sameMembers compares two JSON objects as the target stores them: null is the same as nothing.
func sameMembers(theirs, ours json.RawMessage) bool {
	members := func(object json.RawMessage) (all map[string]any) {
		_ = json.Unmarshal(object, &all) // An absent object has none.
		maps.DeleteFunc(all, func(_ string, value any) bool { return value == nil })
		return all
	}

	return maps.EqualFunc(members(theirs), members(ours), reflect.DeepEqual)
}
