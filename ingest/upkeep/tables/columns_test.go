package tables

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

	"thermocline/metadata"
	"thermocline/metadata/schema"
	"thermocline/metadata/schema/columns"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/schemalog"
	"thermocline/wal/batch"
)

// typedTable is the table of a topic with one partition and schemas.
type typedTable struct {
	*testing.T
	*writer
	log      *fakeLog
	topic    *metadata.Topic
	schemas  *schemalog.Log
	progress progress
}

func newTypedTable(t *testing.T) *typedTable {
	now := time.Unix(1e9, 0)
	tt := &typedTable{T: t, log: newLog(1), topic: newTopic(1, modeSchema)}
	tt.schemas = schemalog.New(schemalog.Options{Store: memory.New(memory.Options{}), Cluster: "c", Logger: slog.New(slog.DiscardHandler)})
	tt.writer = newWriter(t, memory.New(memory.Options{}), tt.log, &now)
	tt.registry = tt.schemas.Read

	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	go tt.schemas.Run(ctx)
	return tt
}

// record is JSON text with its schema. Without one it is a tombstone.
type record struct {
	schema schema.Schema
	text   string
}

func (tt *typedTable) produce(r record) {
	var value []byte
	if r.schema.Text != "" {
		var err error
		value, err = register(tt, tt.schemas, fmt.Sprint("s", tt.log.end(0)), r.schema).Encode([]byte(r.text))
		must(tt, err)
	}
	b := batch.NewBuilder(batch.BuilderOptions{})
	b.Add(tt.log.end(0), []byte("k"), value)
	tt.log.add(0, b.Build())
}

// rows returns each row of the current snapshot as "column=value …", with the columns that are wanted and not null.
func (tt *typedTable) rows(wanted func(column string) bool) (rows []string) {
	settle(tt, tt.writer, tt.topic, &tt.progress)
	v, err := tt.Load(tt.Context(), tt.topic)
	must(tt, err)

	must(tt, tt.eachObject(tt.Context(), tt.Prefix(tt.topic), v.Current(), func(o iceberg.Object) error {
		if !strings.HasPrefix(o.Name, "data") {
			return nil
		}
		data, err := content(tt.Context(), tt.Bucket, tt.Prefix(tt.topic), o)
		must(tt, err)
		r := parquet.NewReader(data)
		for buf := make([]parquet.Row, 1); ; {
			if n, _ := r.ReadRows(buf); n == 0 {
				return r.Close()
			}
			cells := map[string]bool{}
			for _, value := range buf[0] {
				if name := strings.Join(r.Schema().Columns()[value.Column()], "."); wanted(name) && !value.IsNull() {
					cells[name+"="+value.String()] = true
				}
			}
			rows = append(rows, strings.Join(slices.Sorted(maps.Keys(cells)), " "))
		}
	}))
	return rows
}

func avroRecord(name, fields, text string) record {
	return record{schema.Schema{Type: schema.Avro, Text: `{"type":"record","name":"` + name + `","fields":[` + fields + `]}`}, text}
}

func protoRecord(fields, text string) record {
	const imports = `import "google/protobuf/wrappers.proto"; import "google/protobuf/struct.proto";`
	return record{schema.Schema{Type: schema.Protobuf, Text: `syntax = "proto3"; ` + imports + ` message P { ` + fields + ` }`}, text}
}

func jsonRecord(properties, text string) record {
	return record{schema.Schema{Type: schema.JSON, Text: `{"title":"J","type":"object","properties":{` + properties + `}}`}, text}
}

// Each case also runs with version 0.2.0 having taken its first record.
func TestFieldsFindTheirColumns(t *testing.T) {
	t.Parallel()
	amt := avroRecord("R", `{"name":"amt","type":"long"}`, `{"amt":1}`)
	amount := avroRecord("R", `{"name":"amount","aliases":["amt"],"type":"long"}`, `{"amount":2}`)
	counting := func(attribute, name string) record {
		return avroRecord("R", `{"name":"t","type":{"type":"long","`+attribute+`":"`+name+`"}}`, `{"t":9}`)
	}
	union := func(first, second string) record {
		event := func(name string) string {
			return `{"type":"record","name":"` + name + `","fields":[{"name":"n","type":"int"}]}`
		}
		return avroRecord("R", `{"name":"u","type":[`+event(first)+`,`+event(second)+`]}`, `{"u":{"a.Event":{"n":1}}}`)
	}
	constants := jsonRecord(`"kind":{"const":"order"},"id":{"anyOf":[{"type":"string","format":"uuid"},{"type":"string","format":"email"}]}`, `{"kind":"order","id":"a@b"}`)
	withA := protoRecord(`int32 a = 1;`, `{}`)
	withAB := protoRecord(`int32 a = 1; int32 b = 2;`, `{"b":2}`)
	wrapped := protoRecord(`google.protobuf.Int32Value n = 1; google.protobuf.Int32Value absent = 2;`, `{"n":0}`)

	for name, c := range map[string]struct {
		records     []record
		want, older string
	}{
		"an alias":                         {records: []record{amt, amount, amt}, want: "amt=1 | amt=2 | amt=1"},
		"an alias before its older schema": {records: []record{amount, amt}, want: "amount=2 | amount=1"},
		"a name that is used again": {
			records: []record{amount, avroRecord("R", `{"name":"amt","type":"long"},{"name":"amount","type":"long"}`, `{"amt":3,"amount":4}`)},
			want:    "amount=2 | amount=4 amt=3",
		},
		"a Protobuf number": {
			records: []record{protoRecord(`int32 amt = 1;`, `{"amt":1}`), protoRecord(`int64 amount = 1;`, `{"amount":2}`)},
			want:    "amt=1 | amt=2",
		},
		"fields that are numbered anew": {
			records: []record{protoRecord(`int32 a = 1; int32 b = 2;`, `{"a":1,"b":2}`), protoRecord(`int32 b = 1;`, `{"b":3}`)},
			want:    "a=1 b=2 | b=3",
		},
		"a number that was dropped": {
			records: []record{protoRecord(`int32 a = 1; int32 b = 2;`, `{"b":2}`), protoRecord(`int32 a = 1;`, `{}`), protoRecord(`int32 a = 1; int32 c = 2;`, `{"c":3}`)},
			want:    "a=0 b=2 | a=0 | a=0 c=3",
		},
		"a rename while an older schema is still in use": {
			records: []record{withA, withAB, withA, protoRecord(`int32 a = 1; int32 c = 2;`, `{"c":3}`)},
			want:    "a=0 | a=0 b=2 | a=0 | a=0 b=3",
		},
		"a dropped number while an older schema is still in use": {
			records: []record{withAB, withA, withAB, protoRecord(`int32 a = 1; int32 c = 2;`, `{"c":3}`)},
			want:    "a=0 b=2 | a=0 | a=0 b=2 | a=0 c=3",
		},
		"Avro's units": {
			records: []record{avroRecord("R", `{"name":"t","type":{"type":"int","logicalType":"time-millis"}}`, `{"t":9}`), counting("logicalType", "time-micros")},
			want:    "t=9 | t__2=9",
		},
		"Debezium's units": {
			records: []record{counting("connect.name", "io.debezium.time.Timestamp"), counting("connect.name", "io.debezium.time.MicroTimestamp"), counting("connect.name", "io.debezium.time.Timestamp")},
			want:    "t=9000 | t=9 | t=9000",
			older:   "t=9 | t__2=9 | t=9",
		},
		"names that become equal": {
			records: []record{jsonRecord(`"_id":{"type":"string"}`, `{"_id":"a"}`), jsonRecord(`"_id":{"type":"string"},"@id":{"type":"string"}`, `{"_id":"b","@id":"c"}`)},
			want:    "_id=a | _id=b _id__2=c",
		},
		"branches that differ in their namespace": {
			records: []record{union("a.Event", "b.Event"), union("b.Event", "a.Event")},
			want:    "u.Event.n=1 | u.Event.n=1",
		},
		"reserved names":  {records: []record{{}, jsonRecord(`"_change_type":{"type":"string"}`, `{"_change_type":"a"}`)}, want: " | _change_type__2=a"},
		"combining marks": {records: []record{{}, jsonRecord(`"ชื่อ":{"type":"string"}`, `{"ชื่อ":"a"}`)}, want: " | ชื่อ=a"},
		"constants and choices": {
			records: []record{constants, constants},
			want:    "id=a@b kind=order | id=a@b kind=order",
			older:   `id="a@b" kind="order" | id="a@b" kind="order"`,
		},
		"wrappers": {records: []record{wrapped, wrapped}, want: "n=0 | n=0", older: "n.value=0 | n.value=0"},
	} {
		for _, older := range []bool{false, true} {
			tt, want := newTypedTable(t), c.want
			for i, r := range c.records {
				tt.produce(r)
				if older && i == 0 {
					olderTable(t, tt.writer, tt.topic)
				} else if i%2 == 0 {
					settle(t, tt.writer, tt.topic, &tt.progress)
				}
			}

			if older && c.older != "" {
				want = c.older
			}
			found := strings.Join(tt.rows(func(column string) bool { return !strings.HasPrefix(column, "kafka_") }), " | ")
			if found != want {
				t.Errorf("%s, begun by 0.2.0: %v:\nexpected %s\nfound    %s", name, older, want, found)
			}
		}
	}
}

func TestValuesThatAreJSON(t *testing.T) {
	tt := newTypedTable(t)
	tt.produce(protoRecord(`google.protobuf.Struct s = 1;`, `{"s":{"b":{"c":[1,null]},"a":"x"}}`))
	found := tt.rows(func(column string) bool { return column == "s" })
	if !slices.Equal(found, []string{`s={"a":"x","b":{"c":[1,null]}}`}) {
		t.Errorf("found %q", found)
	}

	parsed, err := schema.Parse(jsonRecord(`"any":{},"n":{"type":"number"}`, "").schema, nil)
	must(t, err)
	d, _, err := parsed.Columns()(nil)
	must(t, err)
	for number, rounded := range map[string]bool{"9007199254740993": true, "9007199254740992": false, "0.1": false, "-1.50000000000000000e3": false, "1e-999": true, "0.0": false} {
		v, partial, err := d.Decode([]byte(`{"any": [1], "n": `+number+`}`), &columns.Arena{})
		if err != nil || partial != rounded || string(v.Items[0].Bytes) != "[1]" {
			t.Errorf("%s: found %q, and that its bytes are kept: %v: %v", number, v.Items[0].Bytes, partial, err)
		}
	}
}

func TestRowsSayWhatTheirRecordsWere(t *testing.T) {
	records := []record{
		avroRecord("bank.Deposited", `{"name":"cents","type":"long"}`, `{"cents":500}`),
		avroRecord("bank.Withdrawn", `{"name":"cents","type":"long"}`, `{"cents":500}`),
		avroRecord("Renamed", `{"name":"kafka_tombstone","type":["null","string"]}`, `{"kafka_tombstone":null}`),
		{},
		protoRecord(`int32 a = 1;`, `{}`),
		jsonRecord(`"a":{"type":"integer"}`, `{"a":1}`),
	}
	own := func(column string) bool {
		return strings.HasPrefix(column, "kafka_schema") || strings.HasPrefix(column, "kafka_record") || strings.HasPrefix(column, "kafka_tombstone")
	}

	tt := newTypedTable(t)
	for _, r := range records {
		tt.produce(r)
	}
	want := []string{
		"kafka_record_type=bank.Deposited kafka_schema_id=1 kafka_tombstone=false",
		"kafka_record_type=bank.Withdrawn kafka_schema_id=2 kafka_tombstone=false",
		"kafka_record_type=Renamed kafka_schema_id=3 kafka_tombstone=false",
		"kafka_tombstone=true",
		"kafka_record_type=P kafka_schema_id=4 kafka_tombstone=false",
		"kafka_record_type=J kafka_schema_id=5 kafka_tombstone=false",
	}
	if found := tt.rows(own); !slices.Equal(found, want) {
		t.Errorf("a new table has\n%s", strings.Join(found, "\n"))
	}

	// An older table keeps the user's column, and cannot tell a tombstone from a record of nulls.
	tt = newTypedTable(t)
	for _, r := range records[:4] {
		tt.produce(r)
	}
	olderTable(t, tt.writer, tt.topic)
	tt.produce(record{})
	want = []string{"kafka_tombstone__2=false", "kafka_tombstone__2=false", "", "", "kafka_tombstone__2=true"}
	if found := tt.rows(own); !slices.Equal(found, want) {
		t.Errorf("an older table has\n%s", strings.Join(found, "\n"))
	}
}
