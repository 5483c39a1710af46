package schema

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"thermocline/metadata/schema/columns"
)

var embeddedValues = []struct{ schema, payload, want string }{
	{`{"type":"int8"}`, `-128`, "int -128"},
	{`{"type":"int16","optional":true,"default":3}`, `null`, "int null"},
	{`{"type":"int32"}`, `2147483648`, "error: expected an integer of at most 32 bits, found 2147483648"},
	{`{"type":"int64"}`, `9007199254740993`, "long 9007199254740993"},
	{`{"type":"float"}`, `0.1`, "float 0.10000000149011612"},
	{`{"type":"float"}`, `"NaN"`, "float NaN"},
	{`{"type":"double"}`, `"-Infinity"`, "double -Inf"},
	{`{"type":"double"}`, `1.0E-5`, "double 1e-05"},
	{`{"type":"boolean"}`, `true`, "boolean 1"},
	{`{"type":"string"}`, `"}\u00e9"`, "string }é"},
	{`{"type":"bytes"}`, `"AeJA"`, "binary 01e240"},
	{`{"type":"bytes"}`, `""`, "binary "},
	{`{"type":"bytes"}`, `"?"`, `error: expected base64, found "?"`},
	{`{"type":"array","items":{"type":"int32"}}`, `[1,null]`, "{element=int 1, element=int null}"},
	{`{"type":"map","keys":{"type":"string"},"values":{"type":"int32"}}`, `{"a":1}`, "{key=string a, value=int 1}"},
	{`{"type":"map","keys":{"type":"int32"},"values":{"type":"int32"}}`, `[[1,2],[null,3],[1,4]]`, "{key=int 1, value=int 4} partial"},
	{`{"type":"map","keys":{"type":"array","items":{"type":"int32"}},"values":{"type":"int32"}}`, `[[[1],2],[[3],4]]`,
		"{element={key={element=int 1}, value=int 2}, element={key={element=int 3}, value=int 4}}"},
	{`{"type":"struct","fields":[{"field":"z","type":"int32"},{"field":"a","type":"string"}]}`, `{"a":"x","z":1}`, "{z=int 1, a=string x}"},
	{`{"type":"struct","fields":[{"field":"z","type":"int32"}]}`, `{"y":1}`, "{z=int null} partial"},
	{`{"type":"struct","fields":[]}`, `{}`, "string {}"},
	{`{"type":"struct","name":"io.debezium.data.VariableScaleDecimal","fields":[{"field":"scale","type":"int32"},{"field":"value","type":"bytes"}]}`,
		`{"scale":3,"value":"AeJA"}`, "string 123.456"},
	{`null`, `{"a":[1]}`, `string {"a":[1]}`},
	{`{"type":"int32"}`, `1,"more":2`, `error: expected a JSON object of only "schema" and "payload", found other text`},
	{strings.Repeat(`{"type":"array","items":`, 20) + `null` + strings.Repeat(`}`, 20), strings.Repeat("[", 17) + strings.Repeat("]", 17),
		strings.Repeat("{element=", 16) + "string []" + strings.Repeat("}", 16)},
}

func TestEmbeddedValues(t *testing.T) {
	for _, c := range embeddedValues {
		expectEmbedded(t, c.schema, c.payload, c.want)
	}
}

func TestEmbeddedLeavesOtherDataAlone(t *testing.T) {
	var e Embedded
	for _, data := range []string{
		``, "\x00\x00\x00\x00\x01", `{"id":1}`, `{"schema":"public","payload":1}`, `{"schema":{"type":"int32"}}`,
		`{"schema":{"type":"int32"`, `{"payload":1}`, `{"payload":1,"schema":{"type":"int32"},"more":2}`,
	} {
		if _, _, ok, err := e.Find([]byte(data)); ok || err != nil || e.Len() > 0 {
			t.Errorf("%q: expected no record of the converter, found %v, %v and %d schemas", data, ok, err, e.Len())
		}
	}
}

func TestEmbeddedRefusesInvalidSchemas(t *testing.T) {
	var wide []string
	for i := range columns.MaxFields {
		wide = append(wide, fmt.Sprintf(`{"field":"f%d","type":"int8"}`, i))
	}

	for fields, want := range map[string]string{
		`{"field":"a","type":"uuid"}`:                             `found "uuid"`,
		`{"field":"a","type":"int8"},{"field":"a","type":"int8"}`: `"a" twice`,
		`7`:                     "expected a schema of Kafka Connect",
		strings.Join(wide, ","): columns.ErrTooWide.Error(),
	} {
		_, _, ok, err := new(Embedded).Find([]byte(`{"schema":{"type":"struct","fields":[` + fields + `]},"payload":{}}`))
		if !ok || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: expected an error with %s, found %v, %v", fields, want, ok, err)
		}
	}
}

func TestEmbeddedGivesEqualSchemasOneDecoder(t *testing.T) {
	const schemas = 40 // more than it recognizes by their beginning
	var e Embedded
	decoders := map[*columns.Decoder]bool{}
	for _, form := range []string{
		`{"schema":{"type":"int32","name":"n%d"},"payload":7}`,
		`{"payload":7,"schema":{"type":"int32","name":"n%d"}}`,
		" {\n\"schema\" : { \"type\": \"int32\", \"name\": \"n%d\" } ,\t\"payload\" : 7 }\n",
	} {
		for i := range 2 * schemas {
			n := i/4*2 + i%2 // 0, 1, 0, 1, 2, 3, 2, 3
			d, rest, ok, err := e.Find(fmt.Appendf(nil, form, n))
			if !ok || err != nil {
				t.Fatalf("%s: found %v, %v", form, ok, err)
			}

			decoders[d] = true
			if got := shown(d, rest); got != "int 7" || d.Name != fmt.Sprint("n", n) {
				t.Fatalf("%s: expected int 7 of n%d, found %s of %s", form, n, got, d.Name)
			}
		}
	}

	if len(decoders) != schemas || e.Len() != schemas {
		t.Errorf("expected %d schemas, found %d with %d decoders", schemas, e.Len(), len(decoders))
	}
}

// change is an update as Debezium's connector for PostgreSQL writes it.
var change = func() []byte {
	const row = `"type":"struct","fields":[{"type":"int32","optional":false,"field":"id"},{"type":"string","optional":true,"field":"note"},` +
		`{"type":"bytes","optional":true,"name":"org.apache.kafka.connect.data.Decimal","version":1,"parameters":{"scale":"2","connect.decimal.precision":"10"},"field":"total"},` +
		`{"type":"string","optional":true,"name":"io.debezium.time.ZonedTimestamp","version":1,"field":"at"}],"optional":true,"name":"shop.public.orders.Value"`
	const value = `{"id":1001,"note":"leave at the door","total":"AeJA","at":"2018-06-20T15:13:16.945104Z"}`

	return []byte(`{"schema":{"type":"struct","fields":[{` + row + `,"field":"before"},{` + row + `,"field":"after"},` +
		`{"type":"string","optional":false,"field":"op"}],"optional":false,"name":"shop.public.orders.Envelope","version":2},` +
		`"payload":{"before":` + value + `,"after":` + value + `,"op":"u"}}`)
}()

func TestEmbeddedDoesNotParseARecentSchema(t *testing.T) {
	var e Embedded
	key := []byte(`{"schema":{"type":"int32"},"payload":1001}`)
	allocations := testing.AllocsPerRun(100, func() {
		for _, data := range [][]byte{key, change} {
			if _, _, ok, err := e.Find(data); !ok || err != nil {
				t.Fatalf("%s: found %v, %v", data, ok, err)
			}
		}
	})

	if allocations > 0 {
		t.Errorf("expected no allocations, found %v", allocations)
	}
}

func BenchmarkEmbedded(b *testing.B) {
	var e Embedded
	var arena columns.Arena
	b.SetBytes(int64(len(change)))
	for b.Loop() {
		arena.Reset()
		d, rest, _, findErr := e.Find(change)
		_, _, err := d.Decode(rest, &arena)
		if err != nil || findErr != nil {
			b.Fatal(errors.Join(findErr, err))
		}
	}
}

func FuzzEmbedded(f *testing.F) {
	f.Add(change)
	f.Add([]byte(`{"payload":-1.5e3,"schema":{"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"1"}}}`))
	for _, c := range embeddedValues {
		f.Add([]byte(`{"schema":` + c.schema + `,"payload":` + c.payload + `}`))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		var e Embedded
		d, rest, ok, err := e.Find(data)
		if !ok || err != nil {
			return
		}

		again, restAgain, _, _ := e.Find(data)
		if again != d || !bytes.Equal(rest, restAgain) || !bytes.HasSuffix(data, rest) {
			t.Fatalf("expected the same decoder and suffix twice, found %q and %q", rest, restAgain)
		}

		// Showing a value also checks that it has the shape of its type.
		if first, second := shown(d, rest), shown(d, rest); first != second {
			t.Fatalf("expected the same value twice, found %s and %s", first, second)
		}
	})
}
