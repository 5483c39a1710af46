package command

import (
	"testing"

	"thermocline/metadata/schema"
)

func TestTypeOfAFileThatBeginsWithAComment(t *testing.T) {
	const record = `{"type": "record", "name": "R", "fields": []}`

	for content, want := range map[string]schema.Type{
		"/* Licence */\n" + record:                schema.Avro,
		"// one\r\n// two\r\n/**/ " + record:      schema.Avro,
		"/* { */ syntax = \"proto3\"; /* end */{": schema.Protobuf,
		"// {\nmessage M {}":                      schema.Protobuf,
		"/* not closed " + record:                 schema.Protobuf,
		`/* Licence */ {"type": "object"}`:        schema.JSON,
		`/* Licence */ {"type": "string"}`:        "",
	} {
		if got := typeOf("order.json", content); got != want {
			t.Errorf("%q: expected %q, found %q", content, want, got)
		}
	}
}
