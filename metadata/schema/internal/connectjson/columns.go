package connectjson

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/parquet-go/jsonlite"

	"thermocline/metadata/schema/columns"
	"thermocline/metadata/schema/internal/jsonread"
	"thermocline/metadata/schema/internal/logical"
	"thermocline/metadata/schema/internal/source"
)

// node is a schema as the converter writes it. It is nil where a value has none.
type node struct {
	Type       string            `json:"type"`
	Name       string            `json:"name"`
	Parameters map[string]string `json:"parameters"`
	// Field is the name that it has in its struct.
	Field  string `json:"field"`
	Fields []node `json:"fields"`
	Items  *node  `json:"items"`
	Keys   *node  `json:"keys"`
	Values *node  `json:"values"`
}

func newDecoder(schema []byte) (*columns.Decoder, error) {
	var root *node
	if err := json.Unmarshal(schema, &root); err != nil {
		return nil, fmt.Errorf("expected a schema of Kafka Connect: %w", err)
	}

	var c compiler
	column, err := c.compile(root, 0)
	if err != nil {
		return nil, err
	}

	d := column.Decoder()
	if root != nil {
		d.Name = root.Name
	}

	decodePayload := d.Decode
	d.Decode = func(rest []byte, arena *columns.Arena) (columns.Value, bool, error) {
		payload, closed := bytes.CutSuffix(bytes.TrimRight(rest, space), []byte("}"))
		if !closed {
			return columns.Value{}, false, jsonread.ErrNotJSON
		}

		v, partial, err := decodePayload(payload, arena)
		if err != jsonread.ErrNotJSON {
			return v, partial, err
		}

		// The payload may not be the last member.
		payload, _, ok := cutPayloadFirst(rest)
		if !ok {
			return columns.Value{}, false, errEnvelope
		}
		return decodePayload(payload, arena)
	}
	return d, nil
}

type compiler struct{ fields int }

func (c *compiler) compile(n *node, depth int) (jsonread.Column, error) {
	c.fields++
	if c.fields > columns.MaxFields {
		return jsonread.Column{}, columns.ErrTooWide
	}
	if n == nil {
		return jsonread.Text, nil
	}

	plain, err := c.plain(n, depth)
	if err != nil {
		return jsonread.Column{}, err
	}
	return jsonread.Logical(n.Name, n.Parameters, plain), nil
}

func (c *compiler) plain(n *node, depth int) (jsonread.Column, error) {
	nested := n.Type == "struct" || n.Type == "array" || n.Type == "map"
	if nested && depth >= columns.MaxDepth {
		return jsonread.Text, nil
	}

	switch n.Type {
	case "int8", "int16", "int32":
		return jsonread.Int, nil
	case "int64":
		return jsonread.Long(columns.UnitOf(n.Name)), nil
	case "float":
		return floating(columns.Float, 32), nil
	case "double":
		return floating(columns.Double, 64), nil
	case "boolean":
		return jsonread.Boolean, nil
	case "string":
		return jsonread.String, nil
	case "bytes":
		return jsonread.Base64, nil
	case "struct":
		return c.structure(n, depth+1)
	case "map":
		return c.dictionary(n, depth+1)
	case "array":
		element, err := c.compile(n.Items, depth+1)
		return jsonread.Array(element), err
	}
	return jsonread.Column{}, fmt.Errorf("expected a type of Kafka Connect, found %.40q", n.Type)
}

// floating also reads "NaN", "Infinity" and "-Infinity", which the converter writes as strings.
func floating(kind columns.Kind, bits int) jsonread.Column {
	read := func(_ *logical.Reading, v *jsonlite.Value) (columns.Value, error) {
		f, err := strconv.ParseFloat(strings.Trim(v.JSON(), `"`), bits)
		if err != nil {
			return jsonread.Expected("a "+string(kind), v)
		}
		return columns.OfFloat(f), nil
	}
	return jsonread.Column{Type: columns.Type{Kind: kind}, Read: read}
}

func (c *compiler) structure(n *node, depth int) (jsonread.Column, error) {
	var names []string
	var fields []jsonread.Column
	seen := map[string]bool{}
	for _, f := range n.Fields {
		if seen[f.Field] {
			return jsonread.Column{}, fmt.Errorf("expected fields of different names, found %.200q twice", f.Field)
		}
		seen[f.Field] = true

		column, err := c.compile(&f, depth)
		if err == columns.ErrTooWide {
			return jsonread.Column{}, err
		} else if err != nil {
			return jsonread.Column{}, source.In(f.Field, err)
		}
		names = append(names, f.Field)
		fields = append(fields, column)
	}

	if len(fields) == 0 { // Iceberg has no empty struct.
		return jsonread.Text, nil
	}
	return jsonread.Object(names, fields), nil
}

// dictionary reads an object if the keys are strings, and otherwise an array of pairs.
func (c *compiler) dictionary(n *node, depth int) (jsonread.Column, error) {
	// Engines cannot look up nested keys, so such a map becomes a list of structs, which is one level more.
	nestedKeys := n.Keys != nil && (n.Keys.Type == "struct" || n.Keys.Type == "array" || n.Keys.Type == "map")
	if nestedKeys {
		c.fields++
		depth++
	}

	key, err := c.compile(n.Keys, depth)
	if err != nil {
		return jsonread.Column{}, err
	}
	value, err := c.compile(n.Values, depth)
	if err != nil {
		return jsonread.Column{}, err
	}

	switch {
	case n.Keys == nil || depth > columns.MaxDepth:
		return jsonread.Text, nil
	case n.Keys.Type == "string":
		return jsonread.Dictionary(value), nil
	case nestedKeys:
		return jsonread.Array(pair(key, value)), nil
	}
	return mapOfPairs(key, value), nil
}

// pair reads [key, value] as a struct.
func pair(key, value jsonread.Column) jsonread.Column {
	read := func(r *logical.Reading, v *jsonlite.Value) (columns.Value, error) {
		if v.Kind() != jsonlite.Array || v.Len() != 2 {
			return jsonread.Expected("an array of a key and a value", v)
		}

		items, err := r.Arena.Items(2)
		if err == nil {
			items[0], err = key.Value(r, v.Index(0))
		}
		if err == nil {
			items[1], err = value.Value(r, v.Index(1))
		}
		return columns.OfItems(items), err
	}

	fields := []columns.Field{{Name: "key", Type: key.Type}, {Name: "value", Type: value.Type}}
	return jsonread.Column{Type: columns.Type{Kind: columns.Struct, Fields: fields}, Read: read}
}

func mapOfPairs(key, value jsonread.Column) jsonread.Column {
	pairs := jsonread.Array(pair(key, value))
	read := func(r *logical.Reading, v *jsonlite.Value) (columns.Value, error) {
		list, err := pairs.Read(r, v)
		if err != nil {
			return columns.Value{}, err
		}

		items, err := r.Arena.Items(2 * len(list.Items))
		if err != nil {
			return columns.Value{}, err
		}

		items = items[:0]
		for _, entry := range list.Items {
			if entry.Set && entry.Items[0].Set {
				items = append(items, entry.Items...)
			} else { // Iceberg has no null keys.
				r.Partial = true
			}
		}
		return columns.OfMap(items), nil
	}
	return jsonread.Column{Type: columns.MapOf(key.Type, value.Type), Read: read}
}
