package schema

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"thermocline/metadata/schema/columns"
	"thermocline/metadata/schema/internal/source"
)

func proto2(body string) Schema {
	return Schema{Type: Protobuf, Text: `syntax = "proto2"; package p; ` + body}
}

// object is a JSON Schema with further keywords, and with a property a that holds text.
func object(keywords string) Schema {
	return jsonSchema(`{` + keywords + `,"type":"object","properties":{"a":{"type":"string"}}}`)
}

func property(draft, keywords string) Schema {
	return jsonSchema(`{"$schema":"` + draft + `","type":"object","properties":{"a":{"type":"string",` + keywords + `}}}`)
}

const (
	draft4    = "http://json-schema.org/draft-04/schema#"
	draft7    = "http://json-schema.org/draft-07/schema#"
	draft2019 = "https://json-schema.org/draft/2019-09/schema"
	textInA   = `{"a":"x"}`
)

// laxSchemas break their format's specification. Each comes with a record whose first field is a.
var laxSchemas = map[string]struct {
	schema Schema
	record string
}{
	"comments":                  {Schema{Text: "/* \" */ // }\n" + record(`{"name":"a","type":"string","doc":"\"// /*"}`).Text + " // end"}, textInA},
	"null for a string":         {record(`{"name":"a","type":"string","default":null}`), textInA},
	"quoted null":               {record(`{"name":"a","type":["null","int"],"default":"null"}`), `{"a":1}`},
	"number for an enum":        {record(`{"name":"a","type":{"type":"enum","name":"E","symbols":["x"],"default":0}}`), textInA},
	"quoted double":             {record(`{"name":"a","type":"double","default":"0.5"}`), `{"a":1.5}`},
	"short default for a fixed": {record(`{"name":"a","type":{"type":"fixed","name":"F","size":2},"default":"\u0000"}`), `{"a":"xy"}`},

	"empty required":          {object(`"$schema":"` + draft4 + `","required":[],"dependencies":{"a":[]}`), textInA},
	"repeated required":       {object(`"required":["a","a"]`), textInA},
	"empty allOf":             {object(`"allOf":[]`), textInA},
	"unknown draft":           {object(`"$schema":"urn:ours"`), textInA},
	"misspelt draft":          {object(`"$schema":"http://json-schema.org/draft-2019-09/schema#"`), textInA},
	"note among definitions":  {object(`"definitions":{"note":"none yet"}`), textInA},
	"repeated id":             {object(`"definitions":{"b":{"$id":"urn:same"},"c":{"$id":"urn:same"}}`), textInA},
	"unescaped $ref":          {object(`"allOf":[{"$ref":"#/definitions/100% <A>"}],"definitions":{"100% <A>":{}}`), textInA},
	"examples as text":        {property(draft7, `"examples":"x","$comment":7`), textInA},
	"negative length":         {property(draft7, `"maxLength":-1`), textInA},
	"exclusive without bound": {property(draft4, `"exclusiveMinimum":true`), textInA},
	"repeated enum value":     {property(draft7, `"enum":["x","x"]`), textInA},
	"pointer as id":           {property(draft2019, `"$id":"#/properties/a"`), textInA},
	"anchor as id":            {property(draft2019, `"$id":"#a"`), textInA},
	"parent lists children":   {inheritance, textInA},

	"unknown option":          {message(`string a = 1 [(rules.text).least = 1, (more) = { list: [1, 2] text: "}" }];`), textInA},
	"missing import":          {proto3(`import "rules.proto"; option (rules.all) = true; message M { string a = 1; }`), textInA},
	"repeated import":         {proto3(`import "google/type/date.proto"; import "google/type/date.proto"; message M { string a = 1; }`), textInA},
	"one JSON name":           {message(`string a = 1; string user_id = 2; string userId = 3;`), `{"a":"x","user_id":"y","userId":"z"}`},
	"one value in two enums":  {message(`F a = 1; enum E { NONE = 0; ON = 1; } enum F { ON = 0; NONE = 1; }`), `{"a":"NONE"}`},
	"similar enum values":     {message(`E a = 1; enum E { E_ON = 0; ON = 1; }`), `{"a":"ON"}`},
	"enum without zero":       {message(`E a = 1; enum E { ONE = 1; TWO = 2; }`), `{"a":"TWO"}`},
	"aliases without option":  {message(`E a = 1; enum E { ZERO = 0; NIL = 0; ONE = 1; }`), `{"a":"ONE"}`},
	"option without aliases":  {message(`E a = 1; enum E { option allow_alias = true; ZERO = 0; ONE = 1; }`), `{"a":"ONE"}`},
	"reserved and used":       {message(`reserved 1 to 3, 2; reserved "a", "a"; string a = 1;`), textInA},
	"no label in proto2":      {proto2(`message M { string a = 1; }`), textInA},
	"packed strings":          {message(`repeated string a = 1 [packed = true];`), `{"a":["x","y"]}`},
	"default in proto3":       {message(`string a = 1 [default = "y"];`), textInA},
	"options of another type": {message(`string a = 1 [packed = true, jstype = JS_STRING];`), textInA},
}

var inheritance = jsonSchema(`{"$ref":"#/definitions/Pet","definitions":{
	"Pet":{"type":"object","properties":{"a":{"type":"string"}},"oneOf":[{"$ref":"#/definitions/Cat"},{"$ref":"#/definitions/Dog"}]},
	"Cat":{"allOf":[{"$ref":"#/definitions/Pet"},{"not":{"required":["barks"]}}]},
	"Dog":{"allOf":[{"$ref":"#/definitions/Pet"},{"required":["barks"]}]}}}`)

// useSchema encodes a record, and reads it back as JSON and as a table's row.
func useSchema(t *testing.T, s Schema, resolve Resolver, record string) {
	t.Helper()
	p, err := Parse(s, resolve)
	if err != nil {
		t.Fatalf("%s: %v", s.Text, err)
	}

	encoder, err := p.Encoder(1, "")
	if err != nil {
		t.Fatal(err)
	}
	encoded, err := encoder.Encode([]byte(record))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := Split(nil, encoded)

	if decoded, err := p.Decode(rest); string(decoded) != record {
		t.Errorf("expected %s, found %s, %v", record, decoded, err)
	}

	decoder, rest, err := p.Columns()(rest)
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = decoder.Decode(rest, &columns.Arena{})
	if err != nil || len(decoder.Type.Fields) == 0 || decoder.Type.Fields[0].Name != "a" {
		t.Errorf("expected a row with the column a, found %+v, %v", decoder.Type, err)
	}
}

func TestLaxSchemas(t *testing.T) {
	for name, c := range laxSchemas {
		t.Run(name, func(t *testing.T) {
			s := NewState()
			_, _, err := s.Register(Request{Subject: "s", Schema: c.schema})
			if CodeOf(err) != InvalidSchema || !strings.Contains(err.Error(), "schema.registry.validation") {
				t.Errorf("strict: expected a refusal that names the setting, found %v", err)
			}
			imported(t, importing(t, "s"), "s", 7, c.schema)

			for _, normalize := range []bool{false, true} {
				request := Request{Subject: fmt.Sprint(normalize), Schema: c.schema, Lax: true, Normalize: normalize}
				_, proposal, err := s.Register(request)
				if err != nil {
					t.Fatal(err)
				}
				store(t, s, "", proposal)

				// A broker that is strict by now still serves the producers of this schema.
				request.Lax = false
				version, again, err := s.Register(request)
				if err != nil || again != nil {
					t.Fatalf("expected the version that exists, found %+v, %v", again, err)
				}
				useSchema(t, version.AsWritten(), s.Resolve, c.record)

				serialized, err := s.Serialized(version.Definition)
				if err != nil {
					t.Fatal(err)
				}
				useSchema(t, Schema{Type: version.Type, Text: serialized}, s.Resolve, c.record)

				if reasons, err := s.Check(Request{Subject: request.Subject, Schema: c.schema, Lax: true}, Latest); reasons != nil || err != nil {
					t.Errorf("expected it to be compatible with itself, found %v, %v", reasons, err)
				}
			}
		})
	}
}

func TestWhatLaxStillRefuses(t *testing.T) {
	for want, s := range map[string]Schema{
		`found "a-b"`:             record(`{"name":"a-b","type":"int"}`),
		"line 2, column 4":        {Text: "/* a\n*/ x"},
		"more after byte 6":       {Text: `"int" /* open`},
		"at '/type'":              jsonSchema(`{"type":"text"}`),
		"at '/title'":             jsonSchema(`{"title":7}`),
		"one of its symbols":      avroType(`{"type":"enum","name":"E","symbols":["A"],"default":"B"}`),
		"refers to itself":        jsonSchema(`{"allOf":[{"$ref":"#"}]}`),
		"never read":              jsonSchema(`{"$ref":"other.json"}`),
		"both have the same tag":  message(`int32 a = 1; int32 b = 1;`),
		"not recognized":          {Type: Protobuf, Text: `edition = "JSON name"; message M {}`},
		"at least one value":      message(`enum E {}`),
		"already defined":         message(`enum E { A = 0; A = 1; }`),
		"unknown type other.Type": proto3(`import "other.proto"; message M { other.Type a = 1; }`),
	} {
		if _, err := parse(s, noReferences, source.Lax); CodeOf(err) != InvalidSchema || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: expected a refusal with %q, found %v", s.Text, want, err)
		}
	}
}

func TestRepairedSchemasKeepTheirRules(t *testing.T) {
	for _, c := range []struct {
		schema         Schema
		valid, invalid string
	}{
		{object(`"required":["a","a"]`), textInA, `{}`},
		{property(draft7, `"enum":["x","x"]`), textInA, `{"a":"y"}`},
		{property(draft4, `"enum":[]`), `{}`, textInA},
		{jsonSchema(`{"items":[],"additionalItems":false}`), `[]`, `[1]`},
		{inheritance, `{"a":"x","barks":true}`, `{"a":1}`},
	} {
		p, err := Parse(c.schema, noReferences)
		if err != nil {
			t.Fatal(err)
		}
		encoder, _ := p.Encoder(1, "")

		if _, err := encoder.Encode([]byte(c.valid)); err != nil {
			t.Errorf("%s refuses %s: %v", c.schema.Text, c.valid, err)
		}
		if _, err := encoder.Encode([]byte(c.invalid)); err == nil {
			t.Errorf("%s accepts %s", c.schema.Text, c.invalid)
		}
	}
}

func TestAQuotedDefaultOfADoubleIsFilledIn(t *testing.T) {
	p, err := Parse(laxSchemas["quoted double"].schema, noReferences)
	if err != nil {
		t.Fatal(err)
	}
	encoder, _ := p.Encoder(1, "")

	encoded, err := encoder.Encode([]byte(`{}`))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := Split(nil, encoded)
	if decoded, err := p.Decode(rest); string(decoded) != `{"a":0.5}` {
		t.Errorf("found %s, %v", decoded, err)
	}
}

func TestUnknownOptionsTellSchemasApart(t *testing.T) {
	s := NewState()
	for _, least := range []string{"1", "2"} {
		request := Request{Subject: "s", Schema: message(`string a = 1 [(rules).least = ` + least + `];`), Lax: true, Normalize: true}
		_, proposal, err := s.Register(request)
		if proposal == nil || !strings.Contains(proposal.Definition.Text, "(rules).least = "+least) {
			t.Fatalf("expected a new version with the option, found %+v, %v", proposal, err)
		}
		store(t, s, "", proposal)
	}
}

// descriptorOf returns the form in which the serializers of Python and .NET send and fetch a schema.
func descriptorOf(t *testing.T, s Schema) (Schema, *descriptorpb.FileDescriptorProto) {
	t.Helper()
	text, err := NewState().Serialized(&Definition{Schema: s})
	if err != nil {
		t.Fatal(err)
	}

	raw, _ := base64.StdEncoding.DecodeString(text) // a mistake here leaves the file empty
	file := &descriptorpb.FileDescriptorProto{}
	if err := proto.Unmarshal(raw, file); err != nil {
		t.Fatal(err)
	}
	return Schema{Type: Protobuf, Text: text}, file
}

func TestDescriptorsNeedNothingThatIsMissing(t *testing.T) {
	_, file := descriptorOf(t, proto3(`import "rules.proto"; import public "google/protobuf/empty.proto";
		message M { google.protobuf.Empty a = 1 [(rules.set) = true]; }`))

	if _, err := protodesc.NewFile(file, protoregistry.GlobalFiles); err != nil {
		t.Error(err)
	}
	if unknown := file.MessageType[0].Field[0].GetOptions().GetUninterpretedOption(); unknown != nil {
		t.Errorf("found the options %v", unknown)
	}
}

func TestConnectsOptionsNeedNoImport(t *testing.T) {
	const small = `int32 a = 1 [(confluent.field_meta) = { params: [{key: "connect.type", value: "int16"}] }];`
	s := NewState()
	store(t, s, "", registration(t, s, "row", message(small)))

	outer := proto3(`import "row.proto"; option (.confluent.file_meta).doc = "d"; message Outer { M a = 1; }`)
	outer.References = []Reference{{Name: "row.proto", Subject: "row", Version: 1}}
	store(t, s, "", registration(t, s, "outer", outer))
	useSchema(t, outer, s.Resolve, `{"a":{"a":7}}`)

	store(t, s, "", registration(t, s, "theirs", Schema{Type: Protobuf, Text: `syntax = "proto3"; package io.confluent.rows; message M { ` + small + ` }`}))

	explicit := proto3(`import "confluent/meta.proto"; message M { ` + small + ` }`)
	if _, err := s.Lookup(Request{Subject: "row", Schema: explicit}, false); err != nil {
		t.Errorf("with the import: %v", err)
	}
}

func TestCustomOptionsAreNotThoseOfThisProgram(t *testing.T) {
	const header = `syntax = "proto3"; import "google/protobuf/descriptor.proto"; `

	// This is what generated code does, such as etcd's.
	_, library := descriptorOf(t, Schema{Type: Protobuf, Text: header + `package library; extend google.protobuf.FieldOptions { string since = 50001; }`})
	file, err := protodesc.NewFile(library, protoregistry.GlobalFiles)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := protoregistry.GlobalTypes.FindExtensionByName("library.since"); err != nil {
		if err := protoregistry.GlobalTypes.RegisterExtension(dynamicpb.NewExtensionType(file.Extensions().Get(0))); err != nil {
			t.Fatal(err)
		}
	}

	text := Schema{Type: Protobuf, Text: header + `package p; extend google.protobuf.FieldOptions { string note = 50001; }
		message M { string a = 1 [(note) = "x"]; }`}
	descriptor, _ := descriptorOf(t, text)

	s := NewState()
	proposal := registration(t, s, "s", descriptor)
	if !strings.Contains(proposal.Definition.Text, `note) = "x"`) {
		t.Errorf("expected the option note, found %s", proposal.Definition.Text)
	}
	store(t, s, "", proposal)

	if _, err := s.Lookup(Request{Subject: "s", Schema: text}, false); err != nil {
		t.Errorf("as text: %v", err)
	}
	useSchema(t, descriptor, noReferences, textInA)
}
