package jsonschema

import (
	"maps"
	"slices"

	lib "github.com/santhosh-tekuri/jsonschema/v6"
)

// FieldNames returns the properties whose names an object cannot spell in another way: those that are
// required, and all of an object that allows no others. To an open object, "Note" is not "note".
func (s *Schema) FieldNames() []string {
	var names []string
	for _, part := range flatten(s.root) {
		names = append(names, part.Required...)
		if part.AdditionalProperties == false {
			names = slices.AppendSeq(names, maps.Keys(part.Properties))
		}
	}

	return names
}

// TakesString tells whether a property of the object may hold text.
func (s *Schema) TakesString(name string) bool { return s.typesOf(name)&stringType != 0 }

// IsBoolean tells whether a property of the object holds nothing but true, false or null.
func (s *Schema) IsBoolean(name string) bool { return s.typesOf(name)&^nullType == booleanType }

func (s *Schema) typesOf(property string) types {
	c := newComparison()
	var of []*lib.Schema
	for _, part := range flatten(s.root) {
		of = append(of, c.property(part, property, true)...)
	}

	return possibleTypes(flatten(of...))
}
