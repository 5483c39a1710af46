package jsonschema

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
	"unsafe"

	"github.com/parquet-go/jsonlite"
	lib "github.com/santhosh-tekuri/jsonschema/v6"

	"thermocline/metadata/schema/columns"
	"thermocline/metadata/schema/internal/source"
)

// reading is the state of one record.
type reading struct {
	arena   *columns.Arena
	partial bool // it has properties that the schema does not name, or digits that a double cannot hold
}

// readColumn is never given a null.
type readColumn func(*reading, *jsonlite.Value) (columns.Value, error)

// Columns returns a decoder for one goroutine. A value that may be of several types, or that lies within itself,
// stays JSON text. Records are held only to the types, not to the schema's other rules.
func (s *Schema) Columns(revision columns.Revision) (*columns.Decoder, error) {
	c := compiler{revision: revision}
	t, read := c.compile(s.root)
	if c.fields > columns.MaxFields {
		return nil, columns.ErrTooWide
	}

	r := &reading{}
	decode := func(record []byte, arena *columns.Arena) (columns.Value, bool, error) {
		if !json.Valid(record) || !utf8.Valid(record) { // The faster parser lets some mistakes pass.
			return columns.Value{}, false, errors.New("the record is not JSON")
		}
		tree, err := jsonlite.Parse(string(record))
		if err != nil {
			return columns.Value{}, false, err
		}

		*r = reading{arena: arena}
		v, err := r.value(read, tree)
		return v, r.partial, err
	}
	return &columns.Decoder{Name: title(s.root), Type: t, Decode: decode}, nil
}

// title is that of a schema, or of the one that it only refers to.
func title(s *lib.Schema) string {
	if s.Title == "" && s.Ref != nil {
		return s.Ref.Title
	}
	return s.Title
}

func (r *reading) value(read readColumn, v *jsonlite.Value) (columns.Value, error) {
	if v.Kind() == jsonlite.Null {
		return columns.Value{}, nil
	}
	return read(r, v)
}

// shape is what a schema and those that it is made of say about a value's type.
type shape struct {
	revision columns.Revision
	unit     columns.Unit
	// types leaves out null. It is empty if the schema names none.
	types      []string
	properties map[string]*lib.Schema
	// items and others are the schemas of all elements, and of all further properties.
	items, others *lib.Schema
}

// add takes what a schema says. Parse has bounded how far that leads.
func (h *shape) add(s *lib.Schema, depth int) {
	if s == nil || depth > columns.MaxDepth {
		return
	}

	if s.Types != nil {
		h.types = append(h.types, s.Types.ToStrings()...)
	} else if s.Enum != nil && !slices.ContainsFunc(s.Enum.Values, neitherTextNorNull) {
		h.types = append(h.types, "string")
	} else if h.revision >= columns.PlainValues {
		h.types = append(h.types, typesOfConstants(s)...)
	}
	h.unit = cmp.Or(h.unit, columns.UnitOf(s.Title)) // Kafka Connect's converter names logical types there.

	maps.Copy(h.properties, s.Properties)
	if items, all := s.Items.(*lib.Schema); all {
		h.items = items
	} else if s.Items2020 != nil && s.PrefixItems == nil {
		h.items = s.Items2020
	}
	if others, ok := s.AdditionalProperties.(*lib.Schema); ok && s.PatternProperties == nil {
		h.others = others
	}

	parts := append(slices.Clone(s.AllOf), s.Ref)
	choices := slices.DeleteFunc(slices.Concat(s.AnyOf, s.OneOf), func(c *lib.Schema) bool {
		return c.Types != nil && slices.Equal(c.Types.ToStrings(), []string{"null"})
	})
	if len(choices) == 1 {
		parts = append(parts, choices[0])
	} else if h.revision >= columns.PlainValues {
		h.types = append(h.types, scalarTypesOf(choices, depth+1)...)
	}

	for _, part := range parts {
		h.add(part, depth+1)
	}
}

func neitherTextNorNull(v any) bool {
	_, isText := v.(string)
	return !isText && v != nil
}

// typesOfConstants returns the types of a schema's const or enum, unless one is an object or an array.
func typesOfConstants(s *lib.Schema) (types []string) {
	var values []any
	if s.Const != nil {
		values = []any{*s.Const}
	} else if s.Enum != nil {
		values = s.Enum.Values
	}

	for _, v := range values {
		switch v := v.(type) {
		case nil:
		case string:
			types = append(types, "string")
		case bool:
			types = append(types, "boolean")
		case json.Number:
			if _, err := v.Int64(); err == nil {
				types = append(types, "integer")
			} else {
				types = append(types, "number")
			}
		default:
			return nil
		}
	}
	return types
}

// scalarTypesOf returns the types of some choices, unless one may be an object or an array.
func scalarTypesOf(choices []*lib.Schema, depth int) (types []string) {
	for _, choice := range choices {
		h := shapeOf(choice, columns.PlainValues, depth)
		if len(h.types) == 0 || slices.Contains(h.types, "object") || slices.Contains(h.types, "array") {
			return nil
		}
		types = append(types, h.types...)
	}
	return types
}

func shapeOf(s *lib.Schema, revision columns.Revision, depth int) shape {
	h := shape{revision: revision, properties: map[string]*lib.Schema{}}
	h.add(s, depth)
	h.types = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(h.types))), func(t string) bool { return t == "null" })
	if len(h.types) == 0 && len(h.properties) > 0 {
		h.types = []string{"object"}
	}
	return h
}

type compiler struct {
	revision columns.Revision
	within   []*lib.Schema
	fields   int
}

func expected(what string, v *jsonlite.Value) (columns.Value, error) {
	return columns.Value{}, fmt.Errorf("expected %s, found %.40s", what, v.JSON())
}

// text spares a copy: nobody changes a Value's bytes.
func text(s string) (columns.Value, error) {
	return columns.OfText(unsafe.Slice(unsafe.StringData(s), len(s)))
}

func (c *compiler) compile(s *lib.Schema) (columns.Type, readColumn) {
	var h shape
	c.fields++
	if s != nil && !slices.Contains(c.within, s) && len(c.within) < columns.MaxDepth && c.fields <= columns.MaxFields {
		h = shapeOf(s, c.revision, 0)
	}

	c.within = append(c.within, s)
	defer func() { c.within = c.within[:len(c.within)-1] }()

	switch types := fmt.Sprint(h.types); {
	case types == "[object]" && len(h.properties) > 0:
		return c.object(h.properties)
	case types == "[object]" && h.others != nil:
		return c.dictionary(h.others)
	case types == "[array]":
		return c.array(h.items)
	case types == "[integer]":
		return columns.Type{Kind: columns.Long, Unit: h.unit}, readInteger
	case types == "[number]", types == "[integer number]":
		return columns.Type{Kind: columns.Double}, readNumber
	case types == "[boolean]":
		return columns.Type{Kind: columns.Boolean}, func(_ *reading, v *jsonlite.Value) (columns.Value, error) {
			if v.Kind() != jsonlite.True && v.Kind() != jsonlite.False {
				return expected("true or false", v)
			}
			return columns.OfBool(v.Kind() == jsonlite.True), nil
		}
	case types == "[string]":
		return columns.Type{Kind: columns.String}, func(_ *reading, v *jsonlite.Value) (columns.Value, error) {
			if v.Kind() != jsonlite.String {
				return expected("a string", v)
			}
			s, err := jsonlite.Unquote(v.JSON())
			if err != nil {
				return columns.Value{}, err
			}
			return text(s)
		}
	}
	return columns.Type{Kind: columns.String}, func(_ *reading, v *jsonlite.Value) (columns.Value, error) {
		return text(strings.TrimSpace(v.JSON()))
	}
}

func readNumber(r *reading, v *jsonlite.Value) (columns.Value, error) {
	literal := v.JSON()
	f, err := strconv.ParseFloat(literal, 64)
	if err != nil {
		return expected("a number", v)
	}

	// A double gives any number of up to 15 digits back as it was written.
	const exactDigits = 15
	if len(literal) > exactDigits || f == 0 {
		rounded := significantDigits(literal) != significantDigits(strconv.FormatFloat(f, 'e', -1, 64))
		r.partial = r.partial || rounded
	}
	return columns.OfFloat(f), nil
}

func significantDigits(number string) string {
	if exponent := strings.IndexAny(number, "eE"); exponent >= 0 {
		number = number[:exponent]
	}
	return strings.Trim(strings.Replace(number, ".", "", 1), "-0")
}

func readInteger(_ *reading, v *jsonlite.Value) (columns.Value, error) {
	if n, err := strconv.ParseInt(v.JSON(), 10, 64); err == nil {
		return columns.OfInt(n), nil
	}

	// An integer may be written as 1.0 or 1e3, as long as a double holds it exactly.
	const exactBelow = 1 << 53
	if f, err := strconv.ParseFloat(v.JSON(), 64); err == nil && f == math.Trunc(f) && math.Abs(f) < exactBelow {
		return columns.OfInt(int64(f)), nil
	}
	return expected("an integer of at most 64 bits", v)
}

func (c *compiler) object(properties map[string]*lib.Schema) (columns.Type, readColumn) {
	t := columns.Type{Kind: columns.Struct}
	position := map[string]int{}
	reads := []readColumn{}
	for i, name := range slices.Sorted(maps.Keys(properties)) {
		column, read := c.compile(properties[name])
		position[name] = i
		t.Fields = append(t.Fields, columns.Field{Name: name, Type: column})
		reads = append(reads, read)
	}

	return t, func(r *reading, v *jsonlite.Value) (columns.Value, error) {
		if v.Kind() != jsonlite.Object {
			return expected("an object", v)
		}

		items, err := r.arena.Items(len(reads))
		if err != nil {
			return columns.Value{}, err
		}

		for name, property := range v.Object {
			if i, named := position[name]; !named {
				r.partial = true
			} else if items[i], err = r.value(reads[i], property); err != nil {
				return columns.Value{}, source.In(name, err)
			}
		}
		return columns.OfItems(items), nil
	}
}

func (c *compiler) dictionary(values *lib.Schema) (columns.Type, readColumn) {
	column, read := c.compile(values)
	return columns.MapOf(columns.Type{Kind: columns.String}, column), func(r *reading, v *jsonlite.Value) (columns.Value, error) {
		if v.Kind() != jsonlite.Object {
			return expected("an object", v)
		}

		items, err := r.arena.Items(2 * v.Len())
		if err != nil {
			return columns.Value{}, err
		}

		items = items[:0]
		for name, property := range v.Object {
			key, keyErr := text(name)
			value, err := r.value(read, property)
			if err = errors.Join(keyErr, err); err != nil {
				return columns.Value{}, err
			}
			items = append(items, key, value)
		}
		return columns.OfMap(items), nil
	}
}

func (c *compiler) array(elements *lib.Schema) (columns.Type, readColumn) {
	column, read := c.compile(elements)
	return columns.ListOf(column), func(r *reading, v *jsonlite.Value) (columns.Value, error) {
		if v.Kind() != jsonlite.Array {
			return expected("an array", v)
		}

		items, err := r.arena.Items(v.Len())
		for i := 0; i < len(items) && err == nil; i++ {
			items[i], err = r.value(read, v.Index(i))
		}
		return columns.OfItems(items), err
	}
}
