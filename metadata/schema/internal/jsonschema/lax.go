package jsonschema

import (
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strings"

	lib "github.com/santhosh-tekuri/jsonschema/v6"

	"thermocline/metadata/schema/internal/source"
)

// The keywords that hold subschemas: as one or as a list, and by name.
var (
	subschemaKeywords = []string{
		"allOf", "anyOf", "oneOf", "not", "if", "then", "else", "items", "prefixItems", "additionalItems", "contains",
		"additionalProperties", "propertyNames", "unevaluatedItems", "unevaluatedProperties", "contentSchema",
	}
	namedSubschemaKeywords = []string{"properties", "patternProperties", "dependencies", "dependentSchemas", "definitions", "$defs"}
)

// unread are the keywords that Java's validator does not look at, each with the type that it should have.
// A mistake in another, such as title, stays refused: Java's deserializers could not load the schema.
var unread = map[string]types{
	"$comment": stringType, "contentEncoding": stringType, "contentMediaType": stringType, "examples": arrayType,
	"deprecated": booleanType, "definitions": objectType, "$defs": objectType,
}

// drafts has each draft by the part of its address that survives the usual misspellings.
var drafts = map[string]*lib.Draft{
	"draft-04": lib.Draft4, "draft-06": lib.Draft6, "draft-07": lib.Draft7, "2019-09": lib.Draft2019, "2020-12": lib.Draft2020,
}

// repair rewrites a document that its draft's meta-schema refuses into one that means the same. The
// library cannot be told to skip that check, which Confluent's parsers do not make.
type repair struct {
	draft *lib.Draft
	// ids are those that the document has given out so far.
	ids map[string]bool
}

// repairDocument changes a value of source.DecodeJSON in place.
func repairDocument(document any) {
	root, ok := document.(map[string]any)
	if !ok {
		return
	}

	r := &repair{draft: lib.Draft7, ids: map[string]bool{}}
	address, _ := root["$schema"].(string)
	for _, part := range slices.Sorted(maps.Keys(drafts)) {
		if strings.Contains(address, part) {
			r.draft = drafts[part]
		}
	}

	r.schema(root)
	root["$schema"] = r.draft.String()
}

// schema repairs a subschema or a list of them.
func (r *repair) schema(v any) {
	if list, ok := v.([]any); ok {
		for _, item := range list {
			r.schema(item)
		}
	}
	s, ok := v.(map[string]any)
	if !ok {
		return
	}

	r.dropMeaningless(s)
	repairLists(s)
	r.identifier(s)
	if ref, ok := s["$ref"].(string); ok {
		s["$ref"] = escapeFragment(ref)
	}

	for _, keyword := range subschemaKeywords {
		r.schema(s[keyword])
	}
	for _, keyword := range namedSubschemaKeywords {
		named, _ := s[keyword].(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(named)) {
			r.schema(named[name])
		}
	}
}

// dropMeaningless removes what is invalid and restricts no value.
func (r *repair) dropMeaningless(s map[string]any) {
	delete(s, "$schema")

	for keyword, expected := range unread {
		if typeOf(s[keyword]) != expected {
			delete(s, keyword)
		}
	}

	// Some generators write -1 for no limit.
	for _, keyword := range []string{"minLength", "maxLength", "minItems", "maxItems", "minProperties", "maxProperties"} {
		if limit, _ := s[keyword].(json.Number); strings.HasPrefix(string(limit), "-") {
			delete(s, keyword)
		}
	}

	// In draft 4 these only qualify a bound.
	for keyword, bound := range map[string]string{"exclusiveMinimum": "minimum", "exclusiveMaximum": "maximum"} {
		if r.draft == lib.Draft4 && typeOf(s[keyword]) == booleanType && s[bound] == nil {
			delete(s, keyword)
		}
	}

	for _, keyword := range []string{"definitions", "$defs"} {
		named, _ := s[keyword].(map[string]any)
		maps.DeleteFunc(named, func(_ string, v any) bool { return typeOf(v)&(objectType|booleanType) == 0 })
	}
}

// repairLists removes repeated values, and says in another way what an empty list means.
func repairLists(s map[string]any) {
	for _, keyword := range []string{"required", "enum", "type"} {
		if list, ok := s[keyword].([]any); ok {
			s[keyword] = distinct(list)
		}
	}

	isEmpty := func(_ string, v any) bool {
		list, ok := v.([]any)
		return ok && len(list) == 0
	}
	dependencies, _ := s["dependencies"].(map[string]any)
	maps.DeleteFunc(dependencies, isEmpty)

	for keyword, value := range maps.Clone(s) {
		if !isEmpty(keyword, value) {
			continue
		}

		switch keyword {
		case "required", "allOf", "prefixItems":
			delete(s, keyword)
		case "items": // no item has a schema of its own, so all are additional
			delete(s, keyword)
			if rest, ok := s["additionalItems"].(map[string]any); ok {
				s[keyword] = rest
			} else if s["additionalItems"] == false {
				s[keyword] = map[string]any{"not": map[string]any{}}
			}
		case "enum", "anyOf", "oneOf", "type": // a choice among nothing
			delete(s, keyword)
			s["not"] = map[string]any{}
		}
	}
}

func distinct(list []any) []any {
	seen := map[string]bool{}
	return slices.DeleteFunc(list, func(v any) bool {
		text := string(source.AppendJSON(nil, v))
		repeated := seen[text]
		seen[text] = true
		return repeated
	})
}

// identifier removes an id that is given twice or is no address, and a JSON pointer in it, as generators
// write into each subschema. A $ref with that pointer finds the subschema by its place.
func (r *repair) identifier(s map[string]any) {
	keyword := "$id"
	if r.draft == lib.Draft4 {
		keyword = "id"
	}
	id, ok := s[keyword].(string)
	if !ok {
		return
	}
	delete(s, keyword)

	address, anchor, _ := strings.Cut(id, "#")
	if strings.Contains(anchor, "/") {
		anchor = ""
	}
	if _, err := url.Parse(address); err != nil || strings.ContainsAny(address, ` \`) || r.ids[address] {
		address = ""
	}
	if r.ids["#"+anchor] {
		anchor = ""
	}
	r.ids[address], r.ids["#"+anchor] = true, true

	switch {
	case anchor == "":
	case r.draft == lib.Draft2019 || r.draft == lib.Draft2020:
		s["$anchor"] = anchor
	default:
		address += "#" + anchor
	}
	if address != "" {
		s[keyword] = escapeFragment(address)
	}
}

// escapeFragment makes a URI of a reference such as "#/definitions/100% Page<Order>".
func escapeFragment(ref string) string {
	address, fragment, found := strings.Cut(ref, "#")
	if !found {
		return ref
	}

	if plain, err := url.PathUnescape(fragment); err == nil {
		fragment = plain
	}
	return address + "#" + (&url.URL{Fragment: fragment}).EscapedFragment()
}

// untieInheritance ends the cycles of a parent that lists its children in oneOf or anyOf while each of
// them extends it by allOf, as schemas from OpenAPI do. A child then extends the parent without the list.
func untieInheritance(root *lib.Schema) {
	for _, parent := range reachable(root) {
		children := slices.Concat(parent.OneOf, parent.AnyOf)
		if len(children) == 0 {
			continue
		}

		withoutChildren := *parent
		withoutChildren.OneOf, withoutChildren.AnyOf = nil, nil
		for _, part := range flatten(children...) {
			if part.Ref == parent {
				part.Ref = &withoutChildren
			}
		}
	}
}

// reachable lists a schema and all its subschemas.
func reachable(root *lib.Schema) []*lib.Schema {
	all := []*lib.Schema{root}
	seen := map[*lib.Schema]bool{root: true}

	for i := 0; i < len(all); i++ {
		for _, s := range slices.Concat(inPlace(all[i]), within(all[i])) {
			if !seen[s] {
				seen[s] = true
				all = append(all, s)
			}
		}
	}
	return all
}
