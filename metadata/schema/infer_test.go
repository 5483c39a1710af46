package schema

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"thermocline/metadata/schema/columns"
)

// typeText writes a type as in {a: long, b: [date], c: map<JSON>}.
func typeText(t columns.Type) string {
	switch {
	case t.Unit == columns.JSONText:
		return "JSON"
	case t.Kind == columns.List:
		return "[" + typeText(t.Fields[0].Type) + "]"
	case t.Kind == columns.Map:
		return "map<" + typeText(t.Fields[1].Type) + ">"
	case t.Kind != columns.Struct:
		return string(t.Kind)
	}

	var fields []string
	for _, f := range t.Fields {
		fields = append(fields, f.Name+": "+typeText(f.Type))
	}
	return "{" + strings.Join(fields, ", ") + "}"
}

func mustInfer(t *testing.T, base string, records ...string) *Inference {
	t.Helper()
	var values [][]byte
	for _, r := range records {
		values = append(values, []byte(r))
	}

	found, err := Infer(values, jsonSchema(base), noReferences)
	if err != nil {
		t.Fatal(err)
	}

	// A second run must not register another version.
	again, err := Infer(values, jsonSchema(found.Schema), noReferences)
	if err != nil || again.Schema != found.Schema || len(again.Misfits) > 0 {
		t.Fatalf("the same records have widened %.2000s again: %.2000v, %v", found.Schema, fmt.Sprint(again), err)
	}
	return found
}

func many(n int, record func(i int) string) (records []string) {
	for i := range n {
		records = append(records, record(i))
	}
	return records
}

// word returns a name without digits, another for each number.
func word(n int) string {
	return "w" + strings.Map(func(digit rune) rune { return digit - '0' + 'g' }, fmt.Sprint(n))
}

func objectOf(n int, property func(i int) string) string {
	return "{" + strings.Join(many(n, property), ",") + "}"
}

func TestInferredTypes(t *testing.T) {
	for want, values := range map[string]string{
		"long":                    `1 | null | -9223372036854775808`,
		"double":                  `1 | 2.0`,
		"decimal":                 `1 | 18446744073709551615`,
		"JSON":                    `0.5 | 9007199254740993`,
		"[JSON]":                  `[1e400] | [1]`,
		"[[JSON]]":                `[[1, "a"], []] | [] | [null]`,
		"[[double]]":              `[[1], [0.5]]`,
		"date":                    `"2024-02-29" | "__debezium_unavailable_value"`,
		"timestamptz":             `"2024-02-29T01:02:03Z" | "2024-02-29 01:02:03+0100"`,
		"timestamp":               `"2024-02-29T01:02:03" | "2024-02-29 01:02"`,
		"string":                  `"2024-02-29T01:02:03" | "2024-02-29T01:02:03Z"`,
		"map<[string]>":           `{"1": []}`,
		"map<map<string>>":        `{"1": {}}`,
		"{a: JSON, b: boolean}":   `{"a": {"x": 1}} | {"a": [1], "b": true, "c": null}`,
		"{a: string, b: JSON}":    `{"a": "__debezium_unavailable_value", "b": 1` + strings.Repeat("0", 38) + `}`,
		"{+1: long, p99: long}":   `{"+1": 1, "p99": 2}`,
		"{404: long, ok: string}": `{"404": 1, "ok": "yes"}`,
	} {
		var records []string
		for value := range strings.SplitSeq(values, " | ") {
			records = append(records, `{"f":`+value+`}`)
		}

		found := mustInfer(t, "", records...)
		if text := typeText(found.Type); text != "{f: "+want+"}" {
			t.Errorf("%s: expected %s, found %s", values, want, text)
		}
		if unfit := len(records) - found.Fit.Whole; unfit > strings.Count(values, `| "__debezium`) || found.Fit.Failed > 0 {
			t.Errorf("%s: expected all to fit, found %+v", values, found.Fit)
		}
	}
}

func TestAnEmptyObjectOrListHasNoColumnYet(t *testing.T) {
	for _, value := range []string{`{}`, `{"a":null}`, `{"a":{},"b":null}`, `[{}]`, `[]`, `[null]`, `[[]]`, `{"a":[]}`} {
		found := mustInfer(t, "", `{"id":1,"f":`+value+`}`, `{"id":2,"f":null}`)
		if text := typeText(found.Type); text != "{id: long}" || found.Fit.Partial != 1 || found.Fit.Whole != 1 {
			t.Errorf("%s: expected no column, and that its record keeps its bytes, found %s and %+v", value, text, found.Fit)
		}
		if !strings.Contains(fmt.Sprint(found.Remarks), "has no values in it") {
			t.Errorf("%s: expected a remark, found %v", value, found.Remarks)
		}
	}
}

func TestWhatIsAtTheTop(t *testing.T) {
	for _, c := range []struct{ records, wantType, wantFit string }{
		{`1 | 2`, "long", "{2 0 0 0}"},
		{`1 | "a" | {"a":1}`, "JSON", "{3 0 0 0}"},
		{`[{"a":1}] | []`, "[{a: long}]", "{2 0 0 0}"},
		{`{"a":1} | {"a":2} | 7 | null | plain text |  | {"a":`, "{a: long}", "{2 1 1 3}"},
		{`plain text | null`, "", "{0 0 1 1}"},
		{strings.Repeat("[", 300) + strings.Repeat("]", 300), strings.Repeat("[", 16) + "JSON" + strings.Repeat("]", 16), "{1 0 0 0}"},
		{strings.Repeat(`{"a":`, 300) + "1" + strings.Repeat("}", 300), strings.Repeat("{a: ", 16) + "JSON" + strings.Repeat("}", 16), "{1 0 0 0}"},
	} {
		found := mustInfer(t, "", strings.Split(c.records, " | ")...)
		fit := fmt.Sprintf("{%d %d %d %d}", found.Fit.Whole, found.Fit.Partial, found.Fit.Failed, found.Fit.NotJSON)
		if text := typeText(found.Type); text != c.wantType || fit != c.wantFit {
			t.Errorf("%.100s: expected %s %s, found %s %s", c.records, c.wantType, c.wantFit, text, fit)
		}
	}
}

func TestNamesThatAreData(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	nested := func(n int, value func(i int) string) []string {
		return many(n, func(i int) string { return `{"f":` + value(i) + `}` })
	}
	keyed := func(n int, name func(i int) string) []string {
		return nested(n, func(i int) string { return fmt.Sprintf(`{%q:%d}`, name(i), i) })
	}

	for name, c := range map[string]struct {
		records []string
		want    string
	}{
		"one date":   {keyed(1, func(int) string { return "2024-02-29" }), "{f: map<long>}"},
		"numbers":    {keyed(3, func(i int) string { return fmt.Sprint(i) }), "{f: map<long>}"},
		"UUIDs":      {keyed(2, func(i int) string { return fmt.Sprintf("3f2b8c1e-aaaa-4bbb-8ccc-abcdefabcde%x", i) }), "{f: map<long>}"},
		"ids":        {keyed(2, func(i int) string { return fmt.Sprint("user_", 100+i) }), "{f: map<long>}"},
		"numbered":   {keyed(100, func(i int) string { return fmt.Sprint("sensor", i%12) }), "{f: map<long>}"},
		"few words":  {keyed(9, word), "{f: map<long>}"},
		"vocabulary": {keyed(5000, func(i int) string { return word(i % 60) }), "{f: map<long>}"},
		"very many": {nested(3, func(int) string {
			return objectOf(170, func(i int) string { return fmt.Sprintf(`%q:1.5`, word(i)) })
		}), "{f: map<double>}"},
		"of structs": {nested(40, func(i int) string { return fmt.Sprintf(`{%q:{"x":1,"at":"2024-02-29"}}`, word(i)) }), "{f: map<{at: date, x: long}>}"},
		"of maps": {nested(3000, func(i int) string {
			return fmt.Sprintf(`{%q:{%q:1}}`, word(i), word(rng.IntN(80)))
		}), "{f: map<map<long>>}"},
		"of several types": {nested(80, func(i int) string {
			return fmt.Sprintf(`{%q:%s}`, word(i), []string{"1", `"a"`, "[]"}[i%3])
		}), "{f: map<JSON>}"},
		"at the top": {many(20, func(i int) string { return fmt.Sprintf(`{%q:1}`, word(i)) }), "map<long>"},
		"beside columns": {many(400, func(i int) string {
			return fmt.Sprintf(`{"host":"a","up":1,"cpu%d":0.5}`, i%50)
		}), "{host: string, up: long, additional_properties: map<double>}"},
		"more than memory holds": {nested(40_000, func(i int) string {
			return fmt.Sprintf(`{%q:{"a":1,"b":2,"c":3}}`, word(i))
		}), "{f: map<{a: long, b: long, c: long}>}"},
		"Debezium's hstore": {
			[]string{`{"f":{"colour":"red"}}`, `{"f":{"__debezium_unavailable_value":"__debezium_unavailable_value"}}`}, "{f: map<string>}",
		},
	} {
		found := mustInfer(t, "", c.records...)
		if text := typeText(found.Type); text != c.want || found.Fit.Whole != len(c.records) {
			t.Errorf("%s: expected %s for all, found %.300s for %+v", name, c.want, text, found.Fit)
		}
	}
}

func TestNamesThatAreFields(t *testing.T) {
	values := []string{"1", `"a"`, "true", `{"id":1}`}

	for name, records := range map[string][]string{
		"a wide row": many(50, func(int) string {
			return objectOf(400, func(i int) string { return fmt.Sprintf(`"col%d":1`, i) })
		}),
		"logs with many attributes": many(5000, func(i int) string { return fmt.Sprintf(`{"level":"info",%q:"a"}`, word(i%120)) }),
		"events of many kinds": many(5000, func(i int) string {
			return fmt.Sprintf(`{"payload":{%q:%s}}`, word(i%80), values[i%len(values)])
		}),
		"one large object": append(many(100, func(int) string { return `{"f":{"a":"x"}}` }),
			`{"f":`+objectOf(20, func(i int) string { return fmt.Sprintf(`%q:"x"`, word(i)) })+`}`),
	} {
		found := mustInfer(t, "", records...)
		if text := typeText(found.Type); strings.Contains(text, "map") || found.Fit.Whole != len(records) {
			t.Errorf("%s: expected structs for all, found %.300s for %+v", name, text, found.Fit)
		}
	}
}

func TestTheRarestFieldsAreLeftOutOfATableThatIsFull(t *testing.T) {
	wide := objectOf(3000, func(i int) string { return fmt.Sprintf(`%q:%s`, word(i), []string{"1", `"a"`}[i%2]) })
	records := append(many(3, func(int) string { return wide }), many(5, func(int) string { return `{"zone":"a"}` })...)

	found := mustInfer(t, "", records...)
	hasZone := strings.Contains(typeText(found.Type), "zone: string")
	if n := len(found.Type.Fields); n > columns.MaxFields || !hasZone || found.Fit.Whole != 5 || found.Fit.Partial != 3 {
		t.Errorf("expected a full table that has the most common field, found %d fields, %v and %+v", n, hasZone, found.Fit)
	}
	if !strings.Contains(fmt.Sprint(found.Remarks), "have no column") {
		t.Errorf("expected a remark on the fields that are left out, found %v", found.Remarks)
	}
}

func TestWidening(t *testing.T) {
	uuids := objectOf(9, func(i int) string { return fmt.Sprintf(`"3f2b8c1e-aaaa-4bbb-8ccc-abcdefabcde%x":1`, i) })

	for _, c := range []struct{ first, later, wantType, misfits, retyped string }{
		{`{"a":1}`, `{"b":{"c":1}}`, "{a: long, b: {c: long}}", "[{b  object 1}]", "[]"},
		{`{"a":1}`, `{"a":2.0}`, "{a: long}", "[]", "[]"},
		{`{"a":1}`, `{"a":null}`, "{a: long}", "[]", "[]"},
		{`{"a":1}`, `"stray"`, "{a: long}", "[]", "[]"},
		{`{"a":0.5}`, `{"a":1}`, "{a: double}", "[]", "[]"},
		{`{"a":"x"}`, `{"a":"2024-02-29"}`, "{a: string}", "[]", "[]"},
		{`{"a":1,"b":null}`, `{"b":7}`, "{a: long, b: long}", "[{b  integer 1}]", "[]"},
		{`{"a":[]}`, `{"a":["x"]}`, "{a: [string]}", "[{a[]  string 1}]", "[]"},
		{`{"a":[],"b":1}`, `{"a":[7]}`, "{a: [long], b: long}", "[{a[]  integer 1}]", "[]"},
		{`{"a":{"1":1}}`, `{"a":{"name":2}}`, "{a: map<long>}", "[]", "[]"},
		{`{"a":{"x":1}}`, `{"a":` + uuids + `}`, "{a: {x: long, additional_properties: map<long>}}", "[{a.*  integer 9}]", "[]"},
		{`{"userId":1}`, `{"userID":2}`, "{userId: long, userID: long}", "[{userID  integer 1}]", "[]"},

		{`{"a":1}`, `{"a":0.5}`, "{a: double}", "[{a integer number 1}]", "[{a long double }]"},
		{`{"a":1}`, `{"a":18446744073709551615}`, "{a: decimal}", "[{a integer integer (decimal) 1}]", "[{a long decimal }]"},
		{`{"a":18446744073709551615}`, `{"a":0.5}`, "{a: JSON}", "[{a integer (decimal) number 1}]", "[{a decimal JSON text }]"},
		{`{"a":"2024-02-29"}`, `{"a":"soon"}`, "{a: string}", "[{a string (date) string 1}]", "[{a date string }]"},
		{`{"a":"2024-02-29"}`, `{"a":"2024-02-29T10:00:00Z"}`, "{a: string}", "[{a string (date) string (date-time) 1}]", "[{a date string }]"},
		{`{"a":"x"}`, `{"a":1}`, "{a: JSON}", "[{a string integer 1}]", "[{a string JSON text }]"},
		{`{"a":[{"b":1}]}`, `{"a":[{"b":true}]}`, "{a: [{b: JSON}]}", "[{a[].b integer boolean 1}]", "[{a[].b long JSON text }]"},
		{`{"a":[1]}`, `{"a":[0.5]}`, "{a: [double]}", "[{a[] integer number 1}]", "[{a list of long list of double }]"},

		// The column a__2 is another field's.
		{`{"a":1,"A":2}`, `{"a":0.5}`, "{A: long, a: double}", "[{a integer number 1}]", "[{a long double A}]"},
		{`{"a":1}`, `{"a":0.5,"a__2":3}`, "{a: double, a__2: long}", "[{a integer number 1} {a__2  integer 1}]", "[{a long double a__2}]"},
		{`{"a":{"b":1},"A":2}`, `{"a":{"b":0.5}}`, "{A: long, a: {b: double}}", "[{a.b integer number 1}]", "[{a.b long double }]"},

		// A field without a name is not the whole value, and its column is called _.
		{`{"":1}`, `{"":0.5}`, "{: double}", "[{(no name) integer number 1}]", "[{(no name) long double }]"},
		{`{"":1,"#":2}`, `{"#":0.5}`, "{#: double, : long}", "[{# integer number 1}]", "[{# long double (no name)}]"},
	} {
		first := mustInfer(t, "", c.first)
		later := mustInfer(t, first.Schema, c.later)

		found := []string{typeText(later.Type), fmt.Sprint(later.Misfits), fmt.Sprint(later.Retyped)}
		if want := []string{c.wantType, c.misfits, c.retyped}; !slices.Equal(found, want) {
			t.Errorf("%s, then %s: expected %q, found %q", c.first, c.later, want, found)
		}
		if reasons := mustParse(t, jsonSchema(later.Schema)).Reads(mustParse(t, jsonSchema(first.Schema))); len(reasons) > 0 {
			t.Errorf("%s, then %s: BACKWARD refuses it: %v", c.first, c.later, reasons)
		}
		if !IsInferred(jsonSchema(later.Schema)) {
			t.Errorf("%s has lost its mark", later.Schema)
		}
	}
}

func TestTheCommonSpellingComesFirst(t *testing.T) {
	found := mustInfer(t, "", `{"userID":1}`, `{"userId":2}`, `{"userId":3}`)
	if typeText(found.Type) != "{userId: long, userID: long}" || len(found.Remarks) != 1 || found.Remarks[0].Field != "userID" {
		t.Errorf("found %s, with the remarks %v", typeText(found.Type), found.Remarks)
	}
}

func TestWideningKeepsWhatAPersonHasWritten(t *testing.T) {
	const written = `{"title":"Order","required":["id"],"additionalProperties":false,"properties":{
		"id":{"type":"integer","minimum":1,"description":"Never reused."},
		"to":{"oneOf":[{"type":"null"},{"$ref":"#/definitions/a~1place"}]},
		"anything":{"type":"object"},
		"either":{"anyOf":[{"type":"array"},{"type":"object"}]}},
		"definitions":{"a/place":{"type":"object","additionalProperties":false,"properties":{"city":{"type":"string"}}}}}`

	found := mustInfer(t, written, `{"id":1,"to":{"zip":7},"anything":{"a":1},"either":[1]}`, `{"id":2,"to":null,"note":"x"}`)
	if text := typeText(found.Type); text != "{anything: JSON, either: JSON, id: long, note: string, to: {city: string, zip: long}}" {
		t.Errorf("found the columns %s", text)
	}
	for _, kept := range []string{`"title":"Order"`, `"required":["id"]`, `"minimum":1`, `"Never reused."`} {
		if !strings.Contains(found.Schema, kept) {
			t.Errorf("expected %s in %s", kept, found.Schema)
		}
	}

	reasons := mustParse(t, jsonSchema(found.Schema)).Reads(mustParse(t, jsonSchema(written)))
	if len(reasons) > 0 || IsInferred(jsonSchema(found.Schema)) || found.Fit.Whole != 2 {
		t.Errorf("expected a compatible schema without the mark that all fit, found %v and %+v", reasons, found.Fit)
	}
}

func TestDebeziumEnvelopes(t *testing.T) {
	const source = `{"connector":"postgresql","snapshot":"false","ts_ms":1,"ts_us":1000,"lsn":7,"xmin":null,"db":"2024-02-29","schema":"public","table":"t"}`
	envelope := func(op, before, after string) string {
		return fmt.Sprintf(`{"before":%s,"after":%s,"source":%s,"op":%q,"transaction":null}`, before, after, source, op)
	}
	field := func(of columns.Type, name string) columns.Type {
		at := slices.IndexFunc(of.Fields, func(f columns.Field) bool { return f.Name == name })
		if at < 0 {
			t.Fatalf("expected the field %s in %.300s", name, typeText(of))
		}
		return of.Fields[at].Type
	}

	// PostgreSQL allows 1,600 columns. These would be a map anywhere else.
	wide := objectOf(1600, func(i int) string { return fmt.Sprintf(`"%d":1`, i) })
	found := mustInfer(t, "", envelope("r", "null", wide), envelope("t", "null", "null"))
	if row := field(found.Type, "after"); !found.Envelopes || row.Kind != columns.Struct || len(row.Fields) != 1600 || found.Fit.Whole != 2 {
		t.Errorf("expected envelopes of 1600 columns, found %v, %d and %+v", found.Envelopes, len(row.Fields), found.Fit)
	}

	first := mustInfer(t, "", envelope("c", "null", `{"id":1,"tags":[1],"note":null}`))
	later := mustInfer(t, first.Schema,
		envelope("u", "null", `{"id":1,"tags":"__debezium_unavailable_value","note":"x"}`),
		envelope("d", `{"id":1,"gone":true}`, "null"))

	for _, found := range []*Inference{found, first, later} {
		if before, after := field(found.Type, "before"), field(found.Type, "after"); !reflect.DeepEqual(before, after) {
			t.Errorf("expected one type, found %.300s and %.300s", typeText(before), typeText(after))
		}
	}
	for name, want := range map[string]string{
		"after":  "{gone: boolean, id: long, note: string, tags: [long]}",
		"source": "{connector: string, db: string, lsn: long, schema: string, snapshot: string, table: string, ts_ms: long, ts_us: long}",
	} {
		if text := typeText(field(later.Type, name)); text != want {
			t.Errorf("%s: expected %s, found %s", name, want, text)
		}
	}
	if misfits := fmt.Sprint(later.Misfits); misfits != "[{after.gone  boolean 1} {after.note  string 1}]" || later.Fit.Failed > 0 {
		t.Errorf("found the misfits %s and %+v", misfits, later.Fit)
	}
}

func TestNovelty(t *testing.T) {
	novelty := NewNovelty(jsonSchema(mustInfer(t, "", `{"n":1,"byID":{"1":1}}`).Schema))

	for _, c := range []struct {
		record string
		isNew  bool
	}{
		{`{"n":1,"byID":{"1":1}}`, true}, {`{"n":2,"byID":{"2":1}}`, false}, {`not JSON`, false},
		{`{"n":0.5}`, true}, {`{"m":1}`, true}, {`{"m":2,"n":1.5}`, false},
	} {
		if found := novelty.IsNew([]byte(c.record)); found != c.isNew {
			t.Errorf("%s: expected %v, found %v", c.record, c.isNew, found)
		}
	}
}

// Whatever two records are, the second only widens the schema of the first.
func FuzzInference(f *testing.F) {
	f.Add(`{"a":[1,{"b":null}],"":{}}`, `{"a":{"2024-02-29":"2024-02-29"},"":{"x":1e400}}`)
	f.Add(`{"op":"c","before":null,"after":{"a":1}}`, `{"op":"d","before":{"a":"x"},"after":null,"source":7}`)
	f.Add(`{"properties":{"type":"null"},"$ref":"#"}`, `[]`)

	f.Fuzz(func(t *testing.T, a, b string) {
		first := mustInfer(t, "", a)
		later := mustInfer(t, first.Schema, b)
		if first.Schema == "" {
			return
		}

		if reasons := mustParse(t, jsonSchema(later.Schema)).Reads(mustParse(t, jsonSchema(first.Schema))); len(reasons) > 0 {
			t.Errorf("%s does not read %s: %v", later.Schema, first.Schema, reasons)
		}
	})
}
