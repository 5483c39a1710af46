package iceberg

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"thermocline/metadata/schema"
	"thermocline/metadata/schema/columns"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func describe(fields []columns.Field) string {
	var parts []string
	for _, f := range fields {
		if parts = append(parts, fmt.Sprint(f.ID, ":", f.Name, ":", f.Kind)); f.Fields != nil {
			parts[len(parts)-1] += "<" + describe(f.Fields) + ">"
		}
	}
	return strings.Join(parts, " ")
}

func TestEvolution(t *testing.T) {
	of := func(name string, kind columns.Kind, inner ...columns.Field) columns.Field {
		return columns.Field{Name: name, Type: columns.Type{Kind: kind, Fields: inner}}
	}
	list := func(inner ...columns.Field) columns.Field {
		return of("l", columns.List, of("element", columns.Struct, inner...))
	}
	table := NewTable("")
	for _, step := range []struct {
		fields  []columns.Field
		want    string
		schemas int
	}{
		{[]columns.Field{of("a", columns.Int), list(of("x", columns.Float))}, "15:a:int 16:l:list<17:element:struct<18:x:float>>", 2},
		{[]columns.Field{of("a", columns.Long), list(of("y", columns.Date), of("x", columns.Double))}, "15:a:long 16:l:list<17:element:struct<18:x:double 19:y:date>>", 3},
		{[]columns.Field{of("a", columns.Int)}, "15:a:long 16:l:list<17:element:struct<18:x:double 19:y:date>>", 3},
		{[]columns.Field{of("a", columns.String), of("A", columns.Long), of("kafka_error", columns.String), of("_file", columns.Int), of("a.b", columns.Int)},
			"15:a:long 16:l:list<17:element:struct<18:x:double 19:y:date>> 20:a__2:string 21:A__3:long 22:kafka_error__2:string 23:_file__2:int 24:a_b:int", 4},
		{[]columns.Field{of("A", columns.Int), of("a", columns.String)},
			"15:a:long 16:l:list<17:element:struct<18:x:double 19:y:date>> 20:a__2:string 21:A__3:long 22:kafka_error__2:string 23:_file__2:int 24:a_b:int", 4},
	} {
		must(t, table.Evolve(columns.Type{Kind: columns.Struct, Fields: step.fields}))
		file, err := table.Encode()
		must(t, err)
		read, err := ParseTable(file)
		must(t, err)
		if found := describe(read.Schema().Fields[kafkaColumns+recordColumns:]); found != step.want || len(read.Schemas) != step.schemas || !reflect.DeepEqual(read, table) {
			t.Fatalf("expected %s in schema %d, found %s in %d", step.want, step.schemas, found, len(read.Schemas))
		}
	}
	if first := describe(table.Schemas[1].Fields[kafkaColumns+recordColumns:]); !strings.Contains(first, "x:float") {
		t.Errorf("an older schema has changed: %s", first)
	}
}

// What a release has written must stay readable.
func TestOwnRecordsOfVersionOne(t *testing.T) {
	const record = `[{"name":"data/1-x.parquet","size":9,"crc32c":8,"version":1,"schema":2,"rows":3,"offsets":{"4":[5,7]},"times":[-1,6],"untimed":1}]`
	want := []File{{Object: Object{"data/1-x.parquet", 9, 8, 1}, SchemaID: 2, Rows: 3, Offsets: map[int32]Range{4: {5, 7}}, Times: Range{-1, 6}, Untimed: 1}}
	text, err := json.Marshal(want)
	must(t, err)
	data, _, err := NewTable("").EncodeManifest(want)
	must(t, err)
	if found, err := Decode[File](data); err != nil || !reflect.DeepEqual(found, want) || string(text) != record {
		t.Errorf("found %v, %v, written as %s", found, err, text)
	}
	for n := range bytes.Index(data, []byte(syncMarker)) - 1 {
		if _, err := Decode[File](data[:n]); err == nil {
			t.Fatalf("the first %d bytes pass for a manifest", n)
		}
	}
}

var nested = []struct {
	schema.Schema
	record string
}{
	{schema.Schema{Type: schema.Avro, Text: `{"type":"record","name":"R","fields":[{"name":"m","type":{"type":"map","values":{"type":"array","items":["null","int","R"]}}},
		{"name":"e","type":{"type":"enum","name":"E","symbols":["A"]}},{"name":"n","type":{"type":"array","items":{"type":"record","name":"N","fields":[]}}},
		{"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":12,"scale":1}}]}`},
		`{"m":{"a":[1,null,{"m":{},"e":"A","n":[],"d":0}],"b":[]},"e":"A","n":[{}],"d":-1.5}`},
	{schema.Schema{Type: schema.Protobuf, Text: `syntax = "proto3"; message M { map<string, M> m = 1; repeated fixed64 f = 2; oneof o { I i = 3; float x = 4; } repeated I all = 5;
		message I { repeated string s = 1; map<bool, E> e = 2; optional sint64 z = 3; } enum E { A = 0; } }`},
		`{"m":{"k":{"x":1}},"f":[1,2],"i":{"s":["a",""],"e":{"true":"A"}},"all":[{},{"z":-1}]}`},
	{schema.Schema{Type: schema.JSON, Text: `{"properties":{"m":{"type":"object","additionalProperties":{"type":"array","items":{"type":["integer","null"]}}},"self":{"$ref":"#"},"b":{"type":"boolean"}}}`},
		`{"m":{"a":[1,null],"b":[]},"self":{"self":{"b":true}},"other":1}`},
}

func rowsOf(t *testing.T, file []byte) (rows []string) {
	r := parquet.NewReader(bytes.NewReader(file))
	for buf := make([]parquet.Row, 1); ; {
		n, err := r.ReadRows(buf)
		if n == 1 {
			rows = append(rows, fmt.Sprintf("%+v", buf[0]))
		}
		if err == io.EOF {
			return rows
		}
		must(t, err)
	}
}

// FuzzRows: whatever a record holds, it becomes one row, leaves its neighbours alone, and survives a rewrite.
func FuzzRows(f *testing.F) {
	var finders []func([]byte) (*columns.Decoder, []byte, error)
	var sound [][]byte
	for i, c := range nested {
		parsed, err := schema.Parse(c.Schema, nil)
		must(f, err)
		encoder, err := parsed.Encoder(1, "")
		must(f, err)
		value, err := encoder.Encode([]byte(c.record))
		must(f, err)
		finders, sound = append(finders, parsed.Columns()), append(sound, value[5:])
		for n := 0; n <= len(sound[i]); n += 3 {
			f.Add(uint8(i), sound[i][:n])
		}
		f.Add(uint8(i), append([]byte{0, 0xfe, 0xff, 0xff, 0xff, 0x0f}, sound[i]...))
	}
	f.Fuzz(func(t *testing.T, format uint8, value []byte) {
		table, which := NewTable(""), int(format)%len(nested)
		var rows []Row
		for _, value := range [][]byte{sound[which], value, sound[which]} {
			d, rest, err := finders[which](value)
			if rows = append(rows, Row{Value: value, Decoder: d, Skip: len(value) - len(rest), Err: err}); d != nil {
				must(t, table.Evolve(d.Type))
			}
		}
		var first, second bytes.Buffer
		w := NewWriter(&first, table.Schema(), func(int) error { return nil })
		must(t, w.Write(rows))
		written, err := w.Close()
		must(t, err)
		w = NewWriter(&second, table.Schema(), func(int) error { return nil })
		must(t, w.Copy(bytes.NewReader(first.Bytes()), int64(first.Len()), func(int32) int64 { return 0 }))
		copied, err := w.Close()
		must(t, err)
		read := rowsOf(t, first.Bytes())
		if len(read) != 3 || read[0] != read[2] || strings.Contains(read[0], "field ") || !reflect.DeepEqual(read, rowsOf(t, second.Bytes())) || !reflect.DeepEqual(written, copied) {
			t.Fatalf("found the rows\n%s", strings.Join(read, "\n"))
		}
	})
}

func TestAValueIsKeptIfItsColumnsLackAPart(t *testing.T) {
	for _, partial := range []bool{false, true} {
		d := &columns.Decoder{Type: columns.Type{Kind: columns.Long}, Decode: func([]byte, *columns.Arena) (columns.Value, bool, error) {
			return columns.OfInt(1), partial, nil
		}}
		table := NewTable("")
		must(t, table.Evolve(d.Type))
		var file bytes.Buffer
		w := NewWriter(&file, table.Schema(), func(int) error { return nil })
		must(t, w.Write([]Row{{Value: []byte("as produced"), Decoder: d}}))
		_, err := w.Close()
		must(t, err)
		if rows := rowsOf(t, file.Bytes()); len(rows) != 1 || strings.Contains(rows[0], "as produced") != partial {
			t.Errorf("decoded in part: %v: found %s", partial, rows)
		}
	}
}

// Decimals are stored without their point, so 1.5 would read as 0.15 in a column with two places.
func TestADecimalOfAnotherScaleGetsAnotherColumn(t *testing.T) {
	table := NewTable("")
	for _, scale := range []int{2, 1, 3, 2} {
		price := columns.Field{Name: "price", Type: columns.Type{Kind: columns.Decimal, Precision: 9, Scale: scale}}
		must(t, table.Evolve(columns.Type{Kind: columns.Struct, Fields: []columns.Field{price}}))
	}

	var scales []int
	for _, f := range table.Schema().Fields[kafkaColumns+recordColumns:] {
		scales = append(scales, f.Scale)
	}
	if want := []int{2, 1, 3}; !reflect.DeepEqual(scales, want) {
		t.Errorf("expected columns of the scales %v, found %v", want, scales)
	}
}
