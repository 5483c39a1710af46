package encode

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	_ "time/tzdata" // for machines without a database of zones

	"thermocline/cmd/input"
	"thermocline/metadata/schema"
)

// example is an input, and what its records decode as. said has parts of the warnings and the error, with … between.
type example struct {
	flags            input.Format
	text, want, said string
}

// run reads and encodes an input as produce does, and decodes it again.
func run(t *testing.T, of schema.Schema, e example) (decoded, said string) {
	t.Helper()
	parsed, err := schema.Parse(of, nil)
	if err != nil {
		t.Fatal(err)
	}
	to, err := parsed.Encoder(1, "")
	if err != nil {
		t.Fatal(err)
	}

	f := &e.flags
	f.Kind, f.Encoding, f.Limit = cmp.Or(f.Kind, "csv"), cmp.Or(f.Encoding, "auto"), 4096
	f.EncodesValues = !f.EncodesKeys
	if err := f.Check(); err != nil {
		t.Fatal(err)
	}

	warn := func(s string) { said += "warning: " + s }
	encoder, err := New(to, f, warn)
	if err != nil {
		t.Fatal(err)
	}
	encode := encoder.Value
	if f.EncodesKeys {
		encode = encoder.Key
	}

	err = f.Read(strings.NewReader(e.text), func(r input.Record) error {
		encoded, err := encode(r)
		if err != nil {
			return err
		}

		text, err := parsed.Decode(encoded[5:])
		decoded += string(text)
		if !r.Timestamp.IsZero() {
			decoded += fmt.Sprint("@", r.Timestamp.UnixMilli())
		}
		return err
	}, warn)
	if err != nil {
		said += "error: " + err.Error()
	}

	return decoded, said
}

func check(t *testing.T, of schema.Schema, examples ...example) {
	t.Helper()
	for _, e := range examples {
		got, said := run(t, of, e)
		ok := got == e.want && (said == "") == (e.said == "")
		for part := range strings.SplitSeq(e.said, "…") {
			ok = ok && strings.Contains(said, part)
		}
		if !ok {
			t.Errorf("%q:\nexpected %q and %q\n   found %q and %q", e.text, e.want, e.said, got, said)
		}
	}
}

// avro makes a record of fields, each given as name:type.
func avro(fields ...string) schema.Schema {
	for i, field := range fields {
		name, of, _ := strings.Cut(field, ":")
		switch {
		case of == "date":
			of = `{"type":"int","logicalType":"date"}`
		case strings.Contains(of, "timestamp"):
			of = `["null",{"type":"long","logicalType":"` + of + `"}]`
		}
		fields[i] = fmt.Sprintf(`{"name":%q,"type":%s}`, name, of)
	}

	return schema.Schema{Text: `{"type":"record","name":"R","fields":[` + strings.Join(fields, ",") + `]}`}
}

func protobuf(fields string) schema.Schema {
	return schema.Schema{Type: schema.Protobuf, Text: `syntax = "proto3";
		import "google/protobuf/timestamp.proto"; import "google/type/date.proto"; message R {` + fields + `}`}
}

var (
	plain  = input.Format{}
	asJSON = input.Format{Kind: "json"}
)

func TestAValueHasTheTimeOfItsRecord(t *testing.T) {
	const want = `{"day":20516,"at":1772607300000}@1772607300000`
	stamped := func(kind, format, zone string) input.Format {
		return input.Format{Kind: kind, TimestampField: "at", TimestampFormat: format, Timezone: zone}
	}

	check(t, avro("day:date", "at:timestamp-millis"),
		example{stamped("csv", "", "+01:00"), "day,at\n2026-03-04,2026-03-04 07:55:00", want, ""},
		example{stamped("csv", "epoch-s", ""), "day,at\n2026-03-04,1772607300", want, ""},
		example{stamped("csv", "epoch-s", ""), "day,at\n20516,1772607300", want, ""},
		example{stamped("csv", "", ""), "day,at\n04.03.2026,1772607300", want, ""},
		example{stamped("json", "", ""), `{"day":20516,"at":1772607300}`, want, ""},
		example{stamped("csv", "20060102150405", ""), "day,at\n20260304,20260304065500", want, ""},
		example{stamped("csv", "1/2/2006 3:04 PM", "-08:00"), "day,at\n3/4/2026,3/3/2026 10:55 PM", want, ""},
		example{stamped("csv", "20060102", ""), "day,at\n20260304,2026-03-04 06:55:00+00:00", want, ""},
		example{stamped("csv", "", ""), "day,at\n20260304,2026-03-04 06:55", "", "error: …field day: 20260304 looks like a date…--timestamp-format '20060102'"},
		example{stamped("csv", "epoch-s", ""), "day,at\n20260304,1772607300", "", "error: …field day: 20260304 looks like a date"},
	)
}

func TestNumbersInFieldsOfTimes(t *testing.T) {
	seconds := input.Format{TimestampFormat: "epoch-s"}
	check(t, avro("at:timestamp-millis"),
		example{plain, "at\n1772607300000\n-86400000\n50000000000\n7", `{"at":1772607300000}{"at":-86400000}{"at":50000000000}{"at":7}`, ""},
		example{plain, "at\n1772607300", "", "error: …looks like seconds since 1970…'epoch-s', or 'epoch-ms'"},
		example{plain, "at\n1772607300000000", "", "error: …looks like microseconds"},
		example{plain, "at\n20260304065500", "", "error: …'20060102150405'"},
		example{plain, "at\n46085.25", "", "warning: …a spreadsheet's count…error: …a whole number"},
		example{seconds, "at\n1772607300.5\n-1", `{"at":1772607300500}{"at":-1000}`, ""},
		example{input.Format{TimestampFormat: "epoch-ms"}, "at\n1772607300", `{"at":1772607300}`, ""},
		example{asJSON, `{"at":1772607300} {"at":1772607301}`, `{"at":1772607300}{"at":1772607301}`, "warning: record 1…looks like seconds"},
		example{asJSON, `{"at":"1772607300"}`, "", "error: …looks like seconds"},
	)

	seconds.TimestampField = "s"
	check(t, avro(`s:"long"`, "at:timestamp-millis"),
		example{seconds, "s,at\n1,1772607300000\n1,500000000", `{"s":1,"at":1772607300000}@1000{"s":1,"at":500000000000}@1000`, ""},
	)
	check(t, avro("day:date"), example{plain, "day\n46085", `{"day":46085}`, "warning: line 2…a spreadsheet's count"})
}

func TestZonesMoveNoDateAndNoLocalTime(t *testing.T) {
	check(t, avro("day:date", "local:local-timestamp-millis"),
		example{input.Format{Timezone: "+13:00"}, "day,local\n1969-12-31,1970-01-01 00:01", `{"day":-1,"local":60000}`, ""},
		example{plain, "day,local\n1970-01-02 00:00:00,1970-01-01T00:01:00+05:00", `{"day":1,"local":60000}`, ""},
		example{plain, "day,local\n1970-01-02 06:55,", "", "error: …time of day would be lost"},
		example{plain, "day,local\n03/04/2026,", "", "error: …--timestamp-format '1/2/2006' or '2/1/2006'"},
	)
}

func TestTimesOfProtobuf(t *testing.T) {
	const at = `"2026-03-04T06:55:00Z"`
	check(t, protobuf(`google.protobuf.Timestamp at = 1; google.type.Date day = 2;`),
		example{input.Format{Timezone: "+01:00"}, "at,day\n2026-03-04 07:55:00,04.03.2026", `{"at":` + at + `,"day":{"year":2026,"month":3,"day":4}}`, ""},
		example{plain, "at,day\n1772607300,", `{"at":` + at + `}`, ""},
		example{plain, "at,day\n1000,", "", "error: …field at…'epoch-s' or 'epoch-ms'"},
	)
	check(t, protobuf(`repeated google.protobuf.Timestamp all = 1; map<string, R> by_name = 2;`),
		example{asJSON, `{"byName":{"a":{"all":["Mar 4, 2026 6:55 AM"]}}}`, `{"all":[],"by_name":{"a":{"all":[` + at + `],"by_name":{}}}}`, ""},
		example{asJSON, `{"byName":{"a":{"all":["soon"]}}}`, "", "error: …field byName.a.all[0]"},
	)
}

// ofEachFormat are three schemas of the same record.
func ofEachFormat() []schema.Schema {
	return []schema.Schema{
		avro(`name:"string"`, `paid:"boolean"`),
		protobuf(`string name = 1; bool paid = 2;`),
		{Type: schema.JSON, Text: `{"properties":{"name":{"type":"string"},"paid":{"type":"boolean"}},"required":["name","paid"]}`},
	}
}

func TestLettersAreNotLost(t *testing.T) {
	const western = "{\"name\":\"M\xfcller\",\"paid\":true}"
	for _, of := range ofEachFormat() {
		for _, kind := range []string{"json", "lines", "file"} {
			got, said := run(t, of, example{flags: input.Format{Kind: kind}, text: western})
			if got != "" || !strings.HasPrefix(said, "error: the value is not UTF-8") {
				t.Errorf("%s by %s: expected only an error, found %q and %q", kind, of.Type, got, said)
			}
		}
		check(t, of, example{input.Format{Kind: "json", Encoding: "windows-1252"}, western, `{"name":"Müller","paid":true}`, ""})
	}

	keys := input.Format{Kind: "lines", KeySeparator: ":", EncodesKeys: true}
	check(t, schema.Schema{Text: `"string"`}, example{keys, "Müller:1\n007:2\nM\xfcller:3", `"Müller""007"`, "error: the key is not UTF-8"})
}

func TestCellsAndHeadersAsTheyAreExported(t *testing.T) {
	const yes, no = `{"name":"1","paid":true}`, `{"name":"1","paid":false}`
	for _, of := range ofEachFormat() {
		check(t, of,
			example{plain, "name,paid\n1,1\n1,t\n1,Yes\n1,TRUE\n1,0\n1,f\n1,N", strings.Repeat(yes, 4) + strings.Repeat(no, 3), ""},
			example{plain, "NAME,Paid\n1,true", yes, ""},
			example{plain, "name,paid\n1,2", "", "error: …paid"},
			example{plain, "NAME,Name,paid\n1,2,true", "", `error: the columns "NAME" and "Name" both name the field name`},
		)
	}

	check(t, avro(`a:"int"`, `A:["boolean","int"]`), example{plain, "A,a\n1,2", `{"a":2,"A":1}`, ""})
	check(t, schema.Schema{Type: schema.JSON, Text: `{"properties":{"note":{"type":"integer"}}}`}, example{plain, "Note\n1", `{"Note":"1"}`, ""})
}

func TestPointsBetweenThousandsAreNotTakenForDecimalPoints(t *testing.T) {
	german := input.Format{DecimalComma: true, NumberColumns: []string{"price"}}
	const refused = `error: column "count"…separators of thousands`

	for _, of := range []schema.Schema{
		avro(`name:"string"`, `price:"double"`, `count:"int"`),
		protobuf(`string name = 1; double price = 2; int32 count = 3;`),
		{Type: schema.JSON, Text: `{"properties":{"name":{"type":"string"},"price":{"type":"number"},"count":{"type":"integer"}}}`},
	} {
		check(t, of,
			example{german, "name;price;count\na;1,5;2.000", "", refused},
			example{german, "name;price;count\na;1,5; -120.000", "", refused},
			example{german, "name;price;count\n2.000;1,5;2000", `{"name":"2.000","price":1.5,"count":2000}`, ""},
		)
	}

	check(t, avro(`price:"double"`, `count:"double"`),
		example{german, "price;count\n1,5;+1.250", "", refused},
		example{german, "price;count\n1,5;0.125\n1,5;1.25", `{"price":1.5,"count":0.125}{"price":1.5,"count":1.25}`, ""},
		example{plain, "price;count\n1.5;1.250", `{"price":1.5,"count":1.25}`, ""},
	)
}

func TestTextStaysTextInAUnionWithATime(t *testing.T) {
	of := schema.Schema{Text: `{"type":"record","name":"R","fields":[
		{"name":"v","type":["null",{"type":"long","logicalType":"timestamp-millis"},"string"]}]}`}

	check(t, of,
		example{asJSON, `{"v":"01234"}`, `{"v":"01234"}`, ""},
		example{asJSON, `{"v":"46085"}`, `{"v":"46085"}`, ""},
		example{asJSON, `{"v":"4 March 2026"}`, `{"v":"4 March 2026"}`, ""},
		example{plain, "v\n12345\n", `{"v":"12345"}`, ""},
		example{asJSON, `{"v":12345}`, `{"v":12345}`, ""},
		example{asJSON, `{"v":"2026-03-04T06:55:00Z"}`, `{"v":1772607300000}`, ""},
		example{asJSON, `{"v":{"long":"4 March 2026"}}`, `{"v":1772582400000}`, ""},
	)

	of = schema.Schema{Text: `[{"type":"int","logicalType":"date"},"string"]`}
	check(t, of,
		example{asJSON, `"2026-03-04"`, `20516`, ""},
		example{asJSON, `"2026-03-04T00:00:00+09:00"`, `"2026-03-04T00:00:00+09:00"`, ""},
	)
}

// JSON has no leading zeros, so such a cell goes through a float64, which would round a longer one.
func TestPaddedNumbersLoseNoDigits(t *testing.T) {
	check(t, avro(`id:"long"`),
		example{plain, "id\n007\n099999999999999", `{"id":7}{"id":99999999999999}`, ""},
		example{plain, "id\n09007199254740993", "", "error: …field id"},
	)
}

func TestALocalTimeMayBeOneThatTheZoneSkips(t *testing.T) {
	berlin := input.Format{Timezone: "Europe/Berlin"}
	check(t, avro("local:local-timestamp-millis"),
		example{berlin, "local\n2026-03-29 02:30", `{"local":1774751400000}`, ""},
	)
}
