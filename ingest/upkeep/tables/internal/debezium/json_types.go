package debezium

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/parquet-go/jsonlite"

	"thermocline/metadata/schema/columns"
)

// A subject for JSON without a schema must fit old records and new ones. After a column has gone from int to text it
// names both types, and its decoder gives JSON text. But a database's column has one type at a time, which each value shows.

// fieldForm says how a record has one of its decoder's fields.
type fieldForm byte

const (
	asDeclared fieldForm = iota
	absent
	// The rest are for JSON text.
	asString
	asLong
	asDouble
	asBoolean
)

var typeOfForm = [...]columns.Type{
	asString:  {Kind: columns.String, Unit: columns.PlainText},
	asLong:    {Kind: columns.Long},
	asDouble:  {Kind: columns.Double},
	asBoolean: {Kind: columns.Boolean},
}

// exactDigits is how many a double always holds.
const exactDigits = 15

// notFinite are the doubles that JsonConverter writes as strings.
var notFinite = []string{`"NaN"`, `"Infinity"`, `"-Infinity"`}

// formsOf returns a fieldForm for each field of a row, or nil if all are as declared. It gives JSON text the value that it spells.
// exact is false if a double may have rounded one.
func (r *Reader) formsOf(fields []columns.Field, row columns.Value) (forms []byte, exact bool) {
	exact = true
	for i, v := range row.Items {
		form := asDeclared
		switch {
		case !v.Set && !v.Null:
			form = absent
		case fields[i].Unit == columns.JSONText:
			form = formOfText(v, r.presentForm(fields[i]))
			row.Items[i] = valueOfText(v, form)
			exact = exact && (form != asDouble || len(v.Bytes) <= exactDigits)
		}

		if form == asDeclared {
			continue
		}
		if forms == nil {
			forms = make([]byte, len(fields))
		}
		forms[i] = byte(form)
	}
	return forms, exact
}

// presentForm is the one that fits the column with a field's name.
//
// Without such a column it is a string, until a value shows better. If a null made no column, its record would seem to lack the field.
func (r *Reader) presentForm(f columns.Field) fieldForm {
	id, found := r.columnOf(f)
	if !found {
		return asString
	}

	for form := asString; form <= asBoolean; form++ {
		if r.table.Fits(id, typeOfForm[form]) {
			return form
		}
	}
	return asDeclared
}

// columnOf also finds a dropped column that still has its name. Even a null must take that from it, or its values would pass as the new column's.
func (r *Reader) columnOf(f columns.Field) (id int, found bool) {
	if at := r.source.column(f.Name); at >= 0 {
		return r.source.Columns[at].ID, true
	}

	for _, c := range r.table.Schema().Fields {
		retired, renamed := r.table.Retired(c.ID)
		if retired && !renamed && r.table.HasTaken(c.ID, f) {
			return c.ID, true
		}
	}
	return 0, false
}

// formOfText stays with the column's present form where it can, since another one retires the column.
func formOfText(v columns.Value, present fieldForm) fieldForm {
	if !v.Set {
		return present
	}

	switch first := v.Bytes[0]; {
	case present == asDouble && slices.Contains(notFinite, string(v.Bytes)):
		return asDouble
	case first == '"':
		return asString
	case first == 't' || first == 'f':
		return asBoolean
	case first == '[' || first == '{':
		return asDeclared
	}

	if _, err := strconv.ParseInt(string(v.Bytes), 10, 64); err == nil && present != asDouble {
		return asLong
	}
	return asDouble
}

// valueOfText ignores errors: the decoder has checked the syntax, and a number that is out of range becomes infinite.
func valueOfText(v columns.Value, form fieldForm) columns.Value {
	if !v.Set {
		return v
	}

	switch form {
	case asString:
		text, _ := jsonlite.Unquote(string(v.Bytes))
		return columns.Value{Set: true, Bytes: bytes.ToValidUTF8([]byte(text), []byte("\uFFFD"))}
	case asLong:
		n, _ := strconv.ParseInt(string(v.Bytes), 10, 64)
		return columns.OfInt(n)
	case asDouble:
		f, _ := strconv.ParseFloat(string(bytes.Trim(v.Bytes, `"`)), 64)
		return columns.OfFloat(f)
	case asBoolean:
		return columns.OfBool(v.Bytes[0] == 't')
	}
	return v
}
