package infer

import (
	"cmp"
	"slices"

	"thermocline/metadata/schema/columns"
	"thermocline/metadata/schema/internal/jsonread"
)

// Fit says what a table makes of some records. All but the whole ones keep their bytes in kafka_value.
type Fit struct {
	// Whole ones are all in their columns, and Partial ones have more than those hold.
	Whole, Partial int
	// Failed ones are JSON of another type, and get a kafka_error as those do that are NotJSON.
	Failed, NotJSON int
	// FirstError is that of the first failed one.
	FirstError string
}

// countFit takes a nil decoder for one that no record fits.
func countFit(records [][]byte, decoder *columns.Decoder) (fit Fit) {
	var arena columns.Arena
	for _, record := range records {
		if decoder == nil {
			fit.countUndecoded(record)
			continue
		}

		arena.Reset()
		v, partial, err := decoder.Decode(record, &arena)
		switch {
		case err == jsonread.ErrNotJSON:
			fit.NotJSON++
		case err != nil && fit.Failed == 0:
			fit.Failed, fit.FirstError = 1, err.Error()
		case err != nil:
			fit.Failed++
		case partial || !v.Set:
			fit.Partial++
		default:
			fit.Whole++
		}
	}
	return fit
}

func (f *Fit) countUndecoded(record []byte) {
	if _, err := jsonread.Parse(record); err == jsonread.ErrNotJSON {
		f.NotJSON++
	} else {
		f.Failed++
	}
}

// Retyped is a field whose new type its column cannot take, so that a table starts a further one.
type Retyped struct {
	Field string
	// From and To are types of columns.
	From, To string
	// Rival is another field of its object whose columns are named like its own, or empty.
	Rival string
}

func retypedColumns(before, after columns.Type) []Retyped {
	switch {
	case before.Kind == columns.Struct && after.Kind == columns.Struct:
		return retypedWithin(before, after, place{})
	case before.Kind == columns.Struct || after.Kind == columns.Struct:
		return nil
	}
	return retyped(before, after, place{path: "value"})
}

func retyped(before, after columns.Type, p place) []Retyped {
	if !sharesColumn(before, after) {
		return []Retyped{{Field: p.path, From: nameOf(before), To: nameOf(after)}}
	}
	return retypedWithin(before, after, p)
}

func retypedWithin(before, after columns.Type, p place) (all []Retyped) {
	switch before.Kind {
	case columns.List:
		return retypedWithin(before.Fields[0].Type, after.Fields[0].Type, p.below("[]", nil))
	case columns.Map:
		return retypedWithin(before.Fields[1].Type, after.Fields[1].Type, p.below("*", nil))
	}

	for _, f := range before.Fields {
		at := slices.IndexFunc(after.Fields, func(g columns.Field) bool { return g.Name == f.Name })
		if at < 0 {
			continue
		}

		now := after.Fields[at].Type
		changes := retyped(f.Type, now, p.below(f.Name, nil))
		if !sharesColumn(f.Type, now) {
			changes[0].Rival = rivalOf(f.Name, after.Fields)
		}
		all = append(all, changes...)
	}
	return all
}

// rivalOf returns another field whose column may be called name__2 or so, or else the empty name.
func rivalOf(name string, fields []columns.Field) string {
	key := columnKey(name)
	for _, f := range fields {
		other := columnKey(f.Name)
		if f.Name != name && (other == key || jsonread.WithoutNumber(other) == key) {
			return cmp.Or(f.Name, noName)
		}
	}
	return ""
}

// sharesColumn is a table's rule, for the types that JSON has. The fields of a struct change each by itself.
func sharesColumn(before, after columns.Type) bool {
	switch {
	case before.Kind != after.Kind:
		return false
	case before.Kind == columns.List, before.Kind == columns.Map:
		last := len(before.Fields) - 1
		return sharesColumn(before.Fields[last].Type, after.Fields[last].Type)
	}
	return before.Unit == "" || before.Unit == after.Unit
}

func nameOf(t columns.Type) string {
	switch {
	case t.Unit == columns.JSONText:
		return "JSON text"
	case t.Kind == columns.List, t.Kind == columns.Map:
		return string(t.Kind) + " of " + nameOf(t.Fields[len(t.Fields)-1].Type)
	}
	return string(t.Kind)
}
