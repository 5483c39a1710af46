package schema

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"thermocline/metadata/schema/internal/protobuf"
	"thermocline/metadata/schema/internal/source"
)

func record(fields string) Schema {
	return Schema{Type: Avro, Text: `{"type":"record","name":"R","namespace":"n","fields":[` + fields + `]}`}
}

func avroType(text string) Schema { return record(`{"name":"f","type":` + text + `}`) }

func proto3(body string) Schema {
	return Schema{Type: Protobuf, Text: `syntax = "proto3"; package p; ` + body}
}

func message(fields string) Schema { return proto3(`message M { ` + fields + ` }`) }

// generated is a descriptor as generated code has it, without JSON names.
var generated = func() Schema {
	file := &descriptorpb.FileDescriptorProto{}
	_ = prototext.Unmarshal([]byte(`name: "m.proto" package: "p" syntax: "proto3" message_type { name: "M"
		field { name: "a_b" number: 1 label: LABEL_OPTIONAL type: TYPE_INT32 } field { name: "c" number: 2 label: LABEL_OPTIONAL type: TYPE_INT32 } }`), file)
	raw, _ := proto.Marshal(file) // a mistake here fails the tests that use it
	return Schema{Type: Protobuf, Text: base64.StdEncoding.EncodeToString(raw)}
}()

func jsonSchema(text string) Schema { return Schema{Type: JSON, Text: text} }

func noReferences(Reference) (Schema, error) { return Schema{}, errors.New("there are none") }

func mustParse(t testing.TB, s Schema) *Parsed {
	t.Helper()
	p, err := parse(s, noReferences, source.Strict)
	if err != nil {
		t.Fatalf("%s: %v", s.Text, err)
	}
	return p
}

// changes are pairs of a writer and a reader, with a part of the refusal.
var changes = []struct {
	writer, reader Schema
	want           string
}{
	{record(``), record(`{"name":"a","type":"int","default":1}`), ""},
	{record(``), record(`{"name":"a","type":["null","int"]}`), "field a: the writer lacks"},
	{record(`{"name":"a","type":"int"}`), record(`{"name":"b","aliases":["a"],"type":"double"}`), ""},
	{avroType(`{"type":"array","items":"long"}`), avroType(`{"type":"array","items":"int"}`), "field f[]: the reader's int cannot read the writer's long"},
	{avroType(`["null","int"]`), avroType(`"int"`), "writer's null"},
	{avroType(`["null",{"type":"record","name":"I","fields":[]}]`), avroType(`["null",{"type":"record","name":"I","fields":[{"name":"x","type":"int"}]}]`), "field f.x"},
	{avroType(`{"type":"enum","name":"E","symbols":["A","B"]}`), avroType(`{"type":"enum","name":"E","symbols":["A"]}`), "lacks the symbols B"},
	{avroType(`{"type":"enum","name":"E","symbols":["A","B"]}`), avroType(`{"type":"enum","name":"E","symbols":["A"],"default":"A"}`), ""},
	{avroType(`{"type":"fixed","name":"F","size":2}`), avroType(`{"type":"fixed","name":"G","size":2}`), "another name"},
	{avroType(`["null","R"]`), avroType(`["null","R","int"]`), ""},
	{avroType(`"int"`), message(``), "different formats"},

	{message(`int32 a = 1; string b = 2; bool gone = 3;`), message(`uint64 x = 1; repeated bytes b = 2; double c = 4;`), ""},
	{message(`int32 a = 1;`), message(`sint32 a = 1;`), "field p.M.a: number 1 is of the type sint32"},
	{message(`repeated int32 a = 1;`), message(`int32 a = 1;`), "repeated in only one"},
	{message(`map<string, int32> a = 1;`), message(`map<string, int64> b = 1;`), ""},
	{message(`map<string, int32> a = 1;`), message(`map<string, string> a = 1;`), "AEntry.value"},
	{message(`map<int32, M> a = 1;`), message(`repeated AEntry a = 1; message AEntry { option map_entry = true; int64 key = 1; M value = 2; }`), ""},
	{message(`int32 a_b = 1; int32 c = 2;`), generated, ""},
	{message(`message I {}`), message(``), "lacks the message p.M.I"},
	{message(`message I {} message J {} I a = 1;`), message(`message I {} message J {} J a = 1;`), "type p.M.J"},
	{message(``), Schema{Type: Protobuf, Text: `syntax = "proto3"; package q; message M {}`}, `package is "q"`},
	{message(`int32 a = 1;`), message(`oneof o { int32 a = 1; int32 b = 2; }`), ""},
	{message(`oneof o { int32 a = 1; } int32 b = 2;`), message(`oneof o { int32 a = 1; int32 b = 2; }`), "field p.M.b: the writer may set both"},
	{message(`oneof o { int32 a = 1; int32 b = 2; }`), message(`oneof o { int32 a = 1; }`), "field p.M.b: the reader's oneof o lacks"},
	{message(`oneof o { int32 a = 1; int32 b = 2; }`), message(`oneof renamed { int32 a = 1; }`), "field p.M.b: the reader's oneof renamed lacks"},
	{message(`oneof o { int32 a = 1; int32 b = 2; }`), message(`oneof renamed { int32 a = 1; int32 b = 2; }`), ""},
	{message(`oneof o { int32 a = 1; int32 b = 2; }`), message(`oneof o { int32 a = 1; } int32 b = 2;`), ""},
	{message(`oneof o { int32 a = 1; int32 b = 2; }`), message(`oneof o { int32 a = 1; } oneof own { int32 b = 2; }`), ""},
	{message(`oneof o { int32 a = 1; int32 b = 2; }`), message(`oneof o { int32 a = 1; } string b = 2;`), "field p.M.b: number 2 is of the type string"},
	{message(`oneof o { int32 a = 1; int32 b = 2; } oneof q { int32 c = 3; }`), message(`oneof o { int32 a = 1; } oneof q { int32 c = 3; int32 b = 2; }`), "the writer may set both"},
	{message(`oneof o { int32 a = 1; int32 b = 2; }`), message(``), ""},
	{message(`optional int32 a = 1;`), message(`int32 a = 1;`), ""},
	{Schema{Type: Protobuf, Text: `message M {}`}, Schema{Type: Protobuf, Text: `message M { required int32 a = 1; }`}, "field M.a: the reader requires"},
	{Schema{Type: Protobuf, Text: `message M { required int32 a = 1; }`}, Schema{Type: Protobuf, Text: `message M {}`}, "field M.a: the writer requires"},

	{jsonSchema(`{"type":"object"}`), jsonSchema(`{"type":"object","properties":{"a":{"type":"string"}}}`), "field a: the writer's object is open"},
	{jsonSchema(`{"type":"object","additionalProperties":false}`), jsonSchema(`{"properties":{"a":{"type":"string"}},"additionalProperties":false}`), ""},
	{jsonSchema(`{"properties":{"a":{}},"additionalProperties":false}`), jsonSchema(`{"additionalProperties":false}`), "field a: the writer allows it"},
	{jsonSchema(`{"properties":{"a":{"type":"string"}}}`), jsonSchema(`{}`), ""},
	{jsonSchema(`{"properties":{"a":{}}}`), jsonSchema(`{"required":["a"]}`), "field a: the reader requires"},
	{jsonSchema(`{"type":"integer","minimum":1}`), jsonSchema(`{"type":["number","null"],"exclusiveMinimum":0}`), ""},
	{jsonSchema(`{"items":{"type":"number"}}`), jsonSchema(`{"items":{"type":"integer"}}`), "field []: the writer allows number"},
	{jsonSchema(`{"enum":["a","b"]}`), jsonSchema(`{"type":"string","pattern":"^a"}`), `the value "b"`},
	{jsonSchema(`{"oneOf":[{"type":"null"},{"type":"string"}]}`), jsonSchema(`{"type":["null","string"]}`), ""},
	{jsonSchema(`{"type":["null","string"]}`), jsonSchema(`{"oneOf":[{"type":"null"},{"type":"string"},{"type":"integer"}]}`), ""},
	{jsonSchema(`{"type":"string","pattern":"^(?!x)"}`), jsonSchema(`{"pattern":"^(?!x)","title":"t"}`), ""},
	{jsonSchema(`{"type":"object","properties":{"next":{"$ref":"#"},"n":{"type":"integer"}}}`), jsonSchema(`{"properties":{"next":{"$ref":"#"},"n":{"type":"number"}}}`), ""},
	{jsonSchema(`{"$schema":"https://json-schema.org/draft/2020-12/schema","allOf":[{"properties":{"a":{}}}],"unevaluatedProperties":false}`),
		jsonSchema(`{"$schema":"https://json-schema.org/draft/2020-12/schema","allOf":[{"properties":{"a":{},"b":{"type":"null"}}}],"unevaluatedProperties":false}`), ""},
}

func TestCompatibility(t *testing.T) {
	for _, c := range changes {
		got := strings.Join(mustParse(t, c.reader).Reads(mustParse(t, c.writer)), "; ")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("writer %s\nreader %s\nexpected %q, found %q", c.writer.Text, c.reader.Text, c.want, got)
		}
		if own := mustParse(t, c.reader).Reads(mustParse(t, c.reader)); own != nil {
			t.Errorf("%s does not read its own data: %v", c.reader.Text, own)
		}
	}
}

func TestLongListsStayWithinTheBudget(t *testing.T) {
	for list, item := range map[string]string{"enum": `"v%d-%d"`, "oneOf": `{"type":"object","properties":{"k":{"const":%d},"v":{"maxLength":%d}}}`} {
		writer, reader := jsonSchema(`{"`+list+`":[`+doubling(map[string]int{"enum": 9000, "oneOf": 300}[list], item)+`]}`), Schema{Type: JSON}
		reader.Text = strings.Replace(writer.Text, "[", "["+fmt.Sprintf(item, 0, 0)+",", 1)
		if reasons := mustParse(t, reader).Reads(mustParse(t, writer)); reasons != nil {
			t.Errorf("%s: found %v", list, reasons)
		}
	}
}

// doubling makes n parts of a format, each with its number and twice the number before.
func doubling(n int, format string) string {
	var parts []string
	for i := 1; i <= n; i++ {
		parts = append(parts, fmt.Sprintf(format, i, i-1))
	}
	return strings.Join(parts, ",")
}

const emptyRecords = `{"name":"f0","type":{"type":"record","name":"T0","fields":[]}},`

func TestRefusals(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(`{}`), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, s := range map[string]Schema{
		"line 2, column 2":        {Text: "{\n x"},
		`field f: the type "N"`:   avroType(`"N"`),
		"field a: the default":    record(`{"name":"a","type":"int","default":"1"}`),
		`found "a-b"`:             record(`{"name":"a-b","type":"int"}`),
		"union has int twice":     avroType(`["int","int"]`),
		"n.R is defined twice":    avroType(`{"type":"fixed","name":"R","size":1}`),
		"JSON is nested more":     {Text: strings.Repeat(`{"type":"array","items":`, 300) + `"int"` + strings.Repeat("}", 300)},
		"1048576 are allowed":     {Text: strings.Repeat(" ", MaxBytes) + `"int"`},
		"32 MiB as JSON":          record(emptyRecords + doubling(60, `{"name":"f%[1]d","type":{"type":"record","name":"T%[1]d","fields":[{"name":"a","type":"T%[2]d","default":{}},{"name":"b","type":"T%[2]d","default":{}}]}}`)),
		`found "XML"`:             {Type: "XML", Text: "<a/>"},
		"line 1:":                 message(`int32 a;`),
		"neither built in":        proto3(`import "` + secret + `";`),
		"file is nested more":     proto3(`option (a) = ` + strings.Repeat(`{ /*}*/ a: "}" b: `, 10_000)),
		"20000 declarations":      proto3(strings.Repeat(";", 30_000)),
		"2000 oneofs":             message(strings.Repeat("optional int32 a = 1;", 2001)),
		"descriptor in base64":    {Type: Protobuf, Text: "abcd"},
		"never read":              jsonSchema(`{"$ref":"file://` + secret + `"}`),
		"at '/type'":              jsonSchema(`{"type":"text"}`),
		"exponent beyond":         jsonSchema(`{"minimum":1e999999999}`),
		"refers to itself":        jsonSchema(`{"allOf":[{"$ref":"#"}]}`),
		"subschemas to one value": jsonSchema(`{"$ref":"#/definitions/d60","definitions":{"d0":{},` + doubling(60, `"d%d":{"allOf":[{"$ref":"#/definitions/d%[2]d"},{"$ref":"#/definitions/d%[2]d"}]}`) + `}}`),
		"subschemas, more than":   jsonSchema(`{"anyOf":[` + strings.Repeat("true,", 20_000) + `true]}`),
	} {
		if _, err := parse(s, noReferences, source.Strict); CodeOf(err).Status() != 422 || !strings.Contains(err.Error(), want) {
			t.Errorf("%.100s: expected a refusal with %q, found %.300v", s.Text, want, err)
		}
	}
}

// records have bytes that follow from the formats' specifications.
var records = []struct {
	of                      Schema
	message, in, bytes, out string
}{
	{record(`{"name":"a","type":"long"},{"name":"b","type":"string"}`), "", `{"a":27,"b":"foo"}`, "3606666f6f", ""},
	{avroType(`{"type":"array","items":"long"}`), "", `{"f":[3,27]}`, "04063600", ""},
	{avroType(`["null","string"]`), "", `{"f":{"string":"a"}}`, "020261", `{"f":"a"}`},
	{avroType(`["string","null"]`), "", `{}`, "02", `{"f":null}`},
	{avroType(`{"type":"map","values":["boolean","double"]}`), "", `{"f":{"a":true,"b":1.5}}`, "0402610001026202000000000000f83f00", ""},
	{avroType(`"bytes"`), "", `{"f":"\u0000ÿ"}`, "0400ff", ""},
	{avroType(`{"type":"fixed","name":"D","size":3,"logicalType":"decimal","precision":5,"scale":2}`), "", `{"f":-1.28}`, "ffff80", ""},
	{avroType(`{"type":"bytes","logicalType":"decimal","precision":5,"scale":2}`), "", `{"f":1.28}`, "040080", ""},
	{avroType(`{"type":"long","logicalType":"timestamp-millis"}`), "", `{"f":"1970-01-01T01:00:00.001+01:00"}`, "02", `{"f":1}`},
	{record(`{"name":"e","type":{"type":"enum","name":"E","symbols":["A","B"]},"default":"B"}`), "", `{}`, "02", `{"e":"B"}`},
	{message(`int32 a = 1; string b_c = 2;`), "", `{"a":150}`, "00089601", `{"a":150,"b_c":""}`},
	{proto3(`import "google/type/date.proto"; message A {} message B { message C { google.type.Date d = 1; } }`), "p.B.C", `{"d":{"year":1,"month":2,"day":3}}`, "0402000a06080110021803", ""},
	{jsonSchema(`{"type":"array"}`), "", `[ 1]`, "5b20315d", `[1]`},
}

func TestRecords(t *testing.T) {
	for _, r := range records {
		p := mustParse(t, r.of)
		e, err := p.Encoder(7, r.message)
		if err != nil {
			t.Fatal(err)
		}
		encoded, err := e.Encode([]byte(r.in))
		if got := hex.EncodeToString(encoded); err != nil || got != "0000000007"+r.bytes {
			t.Errorf("%s: expected %s, found %s, %v", r.in, r.bytes, got, err)
			continue
		}
		if r.out == "" {
			r.out = r.in
		}
		for _, header := range [][]byte{nil, encoded[:5]} {
			tag, rest, _ := Split(header, encoded[len(header):])
			if got, err := p.Decode(rest); tag.ID != 7 || string(got) != r.out {
				t.Errorf("%s: expected %s, found %v, %s, %v", r.bytes, r.out, tag, got, err)
			}
		}
	}
}

func TestRecordsThatDoNotFit(t *testing.T) {
	for want, c := range map[string]struct {
		of Schema
		in string
	}{
		"field f[1]: expected int, found 2147483648": {avroType(`{"type":"array","items":"int"}`), `{"f":[1,2147483648]}`},
		"field g: the record n.R has no such":        {avroType(`"int"`), `{"f":1,"g":2}`},
		"field f: it is missing":                     {avroType(`"int"`), `{}`},
		"expected one of null, int; found 1.5":       {avroType(`["null","int"]`), `{"f":1.5}`},
		"1 of them after the point":                  {avroType(`{"type":"bytes","logicalType":"decimal","precision":5,"scale":1}`), `{"f":1.25}`},
		"expected a date such as":                    {avroType(`{"type":"int","logicalType":"date"}`), `{"f":"04.03.2026"}`},
		"expected a time such as":                    {avroType(`["null",{"type":"long","logicalType":"timestamp-millis"}]`), `{"f":"04.03.2026 06:55"}`},
		"half of a character":                        {avroType(`"string"`), `{"f":"\\ud83c \ud83c\udf0a \ud83c"}`},
		"expected UTF-8":                             {avroType(`"string"`), "{\"f\":\"M\xfcller\"}"},
		`unknown field "b"`:                          {message(`int32 a = 1;`), `{"b":1}`},
		"at '/a'":                                    {jsonSchema(`{"properties":{"a":{"type":"string"}}}`), `{"a":1}`},
	} {
		e, _ := mustParse(t, c.of).Encoder(1, "")
		if _, err := e.Encode([]byte(c.in)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: expected %q, found %v", c.in, want, err)
		}
	}
	for bytes, of := range map[string]Schema{
		"":                   record(emptyRecords + doubling(60, `{"name":"f%[1]d","type":{"type":"record","name":"T%[1]d","fields":[{"name":"a","type":"T%[2]d"},{"name":"b","type":"T%[2]d"}]}}`)),
		"feffffffffffffff7f": avroType(`{"type":"array","items":"null"}`),
		"feffffff0f":         avroType(`"string"`),
		"0202":               avroType(`"int"`),
		"0208":               message(``),
	} {
		raw, _ := hex.DecodeString(bytes)
		if out, err := mustParse(t, of).Decode(raw); err == nil {
			t.Errorf("%s: expected an error, found %.100s", bytes, out)
		}
	}
}

// generator makes small JSON Schemas and values, of so few parts that they often fit each other.
type generator struct{ *rand.Rand }

func (g generator) one(of ...string) string { return of[g.IntN(len(of))] }

func (g generator) value(depth int) string {
	if depth == 0 || g.IntN(3) == 0 {
		return g.one(`null`, `true`, `0`, `1`, `2`, `1.5`, `""`, `"a"`, `"bb"`, `[]`, `{}`)
	}
	return g.fill(g.one(`[$]`, `[$,$]`, `{"a":$}`, `{"b":$}`, `{"ax":$}`, `{"a":$,"b":$}`, `{"a":$,"c":$}`), func() string { return g.value(depth - 1) })
}

func (g generator) fill(pattern string, part func() string) string {
	for strings.Contains(pattern, "$") {
		pattern = strings.Replace(pattern, "$", part(), 1)
	}
	return pattern
}

func (g generator) keyword(depth int) string {
	if depth == 0 || g.IntN(2) == 0 {
		return g.one(`"type":"object"`, `"type":"integer"`, `"type":["number","string"]`, `"type":"array"`, `"enum":[1,"a",null]`, `"enum":[[],1]`, `"const":1`, `"minimum":1`,
			`"exclusiveMinimum":1`, `"maximum":1`, `"exclusiveMaximum":2`, `"multipleOf":2`, `"minLength":1`, `"maxLength":1`, `"pattern":"a"`, `"required":["a"]`, `"maxItems":1`,
			`"minItems":1`, `"uniqueItems":true`, `"maxProperties":1`, `"dependentRequired":{"a":["b"]}`, `"maxContains":1`, `"minContains":0`)
	}
	return g.fill(g.one(`"properties":{"a":$}`, `"properties":{"a":$,"b":$}`, `"additionalProperties":$`, `"patternProperties":{"^a":$}`, `"patternProperties":{"x":$}`, `"items":$`,
		`"prefixItems":[$]`, `"contains":$`, `"anyOf":[$,$]`, `"allOf":[$,$]`, `"not":$`, `"if":$,"then":$`, `"if":$,"else":$`, `"propertyNames":$`, `"dependentSchemas":{"a":$}`,
		`"unevaluatedProperties":$`, `"unevaluatedItems":$`), func() string {
		if g.IntN(4) == 0 {
			return g.one("true", "false")
		}
		return "{" + g.keyword(depth-1) + "}"
	})
}

// A reader that is called compatible must accept each value that the writer does, as the validator sees it.
func TestJSONVerdictsHold(t *testing.T) {
	g, compatible := generator{rand.New(rand.NewPCG(1, 2))}, 0
	var values []string
	for range 100 {
		values = append(values, g.value(2))
	}
	for range 150 {
		keywords := []string{g.keyword(2), g.keyword(2), g.keyword(2), g.keyword(1)}
		var family []*Parsed
		var accepted [][]bool
		for subset := range 1 << len(keywords) {
			text := `{"$schema":"https://json-schema.org/draft/2020-12/schema"`
			for i, k := range keywords {
				if subset>>i&1 == 1 {
					text += "," + k
				}
			}
			p := mustParse(t, jsonSchema(text+"}"))
			e, _ := p.Encoder(1, "")
			var row []bool
			for _, v := range values {
				_, err := e.Encode([]byte(v))
				row = append(row, err == nil)
			}
			family, accepted = append(family, p), append(accepted, row)
		}
		for r, reader := range family {
			for w, writer := range family {
				if r == w || reader.Reads(writer) != nil {
					continue
				}
				compatible++
				for i, v := range values {
					if accepted[w][i] && !accepted[r][i] {
						t.Fatalf("writer %s\nreader %s\nare called compatible, but for %s", writer.format.Text(), reader.format.Text(), v)
					}
				}
			}
		}
	}
	if compatible < 8000 {
		t.Errorf("only %d pairs are called compatible", compatible)
	}
}

// FuzzSchemas wants a normal form that is a schema again, and its own normal form.
func FuzzSchemas(f *testing.F) {
	for _, c := range changes {
		f.Add(string(c.reader.Type), c.reader.Text, c.writer.Text)
	}
	f.Fuzz(func(t *testing.T, of, text, other string) {
		p, err := parse(Schema{Type: Type(of), Text: text}, noReferences, source.Strict)
		if err != nil {
			return
		}
		if q, err := Parse(Schema{Type: Type(of), Text: other}, noReferences); err == nil {
			p.Reads(q)
			q.Reads(p)
		}
		_, normal, err := p.format.Forms()
		if err != nil {
			return
		}
		if _, again, err := mustParse(t, Schema{Type: Type(of), Text: normal}).format.Forms(); again != normal {
			t.Errorf("the normal form %s has the normal form %s, %v", normal, again, err)
		}
	})
}

// FuzzDescriptors changes a descriptor's bytes, which changes of its base64 seldom leave readable.
func FuzzDescriptors(f *testing.F) {
	for _, c := range changes {
		if file, ok := mustParse(f, c.reader).format.(*protobuf.Schema); ok {
			text, _ := file.Serialized() // TestProtobufAsTextAndDescriptor checks it
			raw, _ := base64.StdEncoding.DecodeString(text)
			f.Add(raw)
		}
	}
	f.Fuzz(func(_ *testing.T, raw []byte) {
		if p, err := Parse(Schema{Type: Protobuf, Text: base64.StdEncoding.EncodeToString(raw)}, noReferences); err == nil {
			_, _, _ = p.format.Forms() // none of this may panic
			_, _ = p.Decode(append([]byte{0}, raw...))
			p.Reads(p)
		}
	})
}

// FuzzRecords wants whatever is encoded to decode.
func FuzzRecords(f *testing.F) {
	for _, r := range records {
		raw, _ := hex.DecodeString(r.bytes)
		f.Add(string(r.of.Type), r.of.Text, raw, []byte(r.in))
	}
	for _, c := range laxSchemas {
		f.Add(string(c.schema.Type), c.schema.Text, []byte{0, 8, 1}, []byte(c.record))
	}
	f.Fuzz(func(t *testing.T, of, text string, raw, in []byte) {
		p, err := Parse(Schema{Type: Type(of), Text: text}, noReferences)
		if err != nil {
			return
		}
		_, _ = p.Decode(raw) // it must not panic
		e, err := p.Encoder(1, "")
		if err != nil {
			return
		}
		if encoded, err := e.Encode(in); err == nil && len(in) < 200 {
			if _, err := p.Decode(encoded[5:]); err != nil && !strings.Contains(err.Error(), "levels deep") {
				t.Errorf("%s became %x, which does not decode: %v", in, encoded, err)
			}
		}
	})
}
