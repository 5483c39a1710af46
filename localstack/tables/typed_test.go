//go:build stores

package tables

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/metadata/schema"
)

// typed are records of one topic, and the columns that each must fill.
var typed = []struct {
	format         schema.Type
	schema, record string
	columns        string
}{
	{schema.Avro, `{"type":"record","name":"Order","fields":[{"name":"id","type":"int"},{"name":"weight","type":"float"},{"name":"note","type":["null","string"]},
		{"name":"day","type":{"type":"int","logicalType":"date"}},{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
		{"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":7,"scale":2}},{"name":"_partition","type":"boolean"},{"name":"kafka_key","type":"string"},
		{"name":"lines","type":{"type":"array","items":{"type":"record","name":"Line","fields":[{"name":"sku","type":"string"},{"name":"tags","type":{"type":"array","items":["null","long"]}}]}}},
		{"name":"extra","type":{"type":"map","values":["string","double"]}},{"name":"next","type":["null","Order"]}]}`,
		`{"id":1,"weight":0.5,"note":"é","day":19000,"at":1700000000123,"price":-12.34,"_partition":true,"kafka_key":"k","lines":[{"sku":"a","tags":[1,null,3]},{"sku":"","tags":[]}],"extra":{"x":"y","z":2.5},"next":null}`,
		`{"kafka_schema_id":1,"kafka_record_type":"Order","id":1,"weight":0.5,"note":"é","day":"2022-01-08","at":"2023-11-14T22:13:20.123000+00:00","price":"-12.34","_partition__2":true,"kafka_key__2":"k",
		"lines":[{"sku":"a","tags":[1,null,3]},{"sku":"","tags":[]}],"extra":[["x",{"string":"y"}],["z",{"double":2.5}]]}`},
	{schema.Avro, `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"weight","type":"double"},{"name":"note","type":"int"},{"name":"ID","type":"string"},
		{"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":30,"scale":2}},
		{"name":"lines","type":{"type":"array","items":{"type":"record","name":"Line","fields":[{"name":"count","type":"int"},{"name":"sku","type":"string"}]}}}]}`,
		`{"id":5000000000,"weight":0.1,"note":7,"ID":"upper","price":-123456789012345678901234.56,"lines":[{"count":2,"sku":"b"}]}`,
		`{"kafka_schema_id":2,"kafka_record_type":"Order","id":5000000000,"weight":0.1,"note__2":7,"ID__2":"upper","price":"-123456789012345678901234.56","lines":[{"count":2,"sku":"b"}]}`},
	{schema.Protobuf, `syntax = "proto3"; import "google/protobuf/timestamp.proto";
		message Click { sint32 id = 1; uint64 big = 2; repeated int32 path = 3; map<int32, Inner> seen = 4; google.protobuf.Timestamp at = 5; Color color = 6;
		oneof who { string name = 7; bytes token = 8; } bool flag = 9; message Inner { double x = 1; } enum Color { RED = 0; BLUE = 1; } }`,
		`{"id":-3,"big":"18446744073709551615","path":[1,-2],"seen":{"4":{"x":1.5}},"at":"2020-01-02T03:04:05.000006Z","color":"BLUE","token":"AQI="}`,
		`{"kafka_schema_id":3,"kafka_record_type":"Click","id":-3,"big":"18446744073709551615","path":[1,-2],"seen":[[4,{"x":1.5}]],"at":"2020-01-02T03:04:05.000006+00:00","color":"BLUE","token":"0102","flag":false}`},
	{schema.JSON, `{"type":"object","properties":{"id":{"type":"integer"},"first name":{"type":["string","null"]},"any":{},
		"place":{"$ref":"#/definitions/p"}},"definitions":{"p":{"type":"object","properties":{"lat":{"type":"number"},"near":{"type":"array","items":{"type":"string"}}}}}}`,
		`{"id":4,"first name":"a\"\u00e9","any":[1,{"b":2}],"place":{"lat":1e-3,"near":["x"]}}`,
		`{"kafka_schema_id":4,"id":4,"first_name":"a\"é","any":"[1,{\"b\":2}]","place":{"lat":0.001,"near":["x"]}}`},
}

// register returns the id of a schema.
func register(t *testing.T, registry, subject string, s schema.Schema) int32 {
	body, err := json.Marshal(s)
	must(t, err)
	resp, err := http.Post(registry+"/subjects/"+subject+"/versions", "application/json", bytes.NewReader(body))
	must(t, err)

	var registered struct {
		ID      int32
		Message string
	}
	must(t, json.NewDecoder(resp.Body).Decode(&registered))
	must(t, resp.Body.Close())
	if registered.ID == 0 {
		t.Fatalf("%s: %s", subject, registered.Message)
	}
	return registered.ID
}

// typedRecords registers the schemas, and returns the records with the rows that they must become.
func typedRecords(t *testing.T, registry string) (records []*kgo.Record, rows []row) {
	add := func(value []byte, columns string) {
		at := time.Date(1999, 1, 1+len(records), 0, 0, 0, 0, time.UTC)
		r := row{"kafka_partition": 0.0, "kafka_offset": float64(len(records)), "kafka_timestamp": at.Format("2006-01-02T15:04:05+00:00"), "kafka_key": "ff"}
		r["kafka_tombstone"] = value == nil
		must(t, json.Unmarshal([]byte(columns), &r))
		r["kafka_headers"] = []any{row{"key": "h", "value": "01"}, row{"key": "\uFFFD", "key_bytes": "fe"}}
		headers := []kgo.RecordHeader{{Key: "h", Value: []byte{1}}, {Key: "\xfe"}}
		records, rows = append(records, &kgo.Record{Topic: "typed.v1", Key: []byte{0xff}, Value: value, Headers: headers, Timestamp: at}), append(rows, r)
	}
	for i, c := range typed {
		s := schema.Schema{Type: c.format, Text: c.schema}
		id := register(t, registry, "s"+string(rune('a'+i)), s)
		parsed, err := schema.Parse(s, nil)
		must(t, err)
		encoder, err := parsed.Encoder(id, "")
		must(t, err)
		value, err := encoder.Encode([]byte(c.record))
		must(t, err)
		add(value, c.columns)
	}
	short := slices.Clone(records[0].Value[:6])
	add(short, `{"kafka_schema_id":1,"kafka_record_type":"Order","kafka_value":"`+hex.EncodeToString(short)+`","kafka_error":"field weight: the record ends too early"}`)
	add([]byte("x"), `{"kafka_value":"78","kafka_error":"the value does not begin with the id of a schema"}`)
	add(nil, `{}`)
	return records, rows
}

func sameRows(t *testing.T, engine string, want, found []row) {
	t.Helper()
	slices.SortFunc(found, func(a, b row) int { return int(a["kafka_offset"].(float64) - b["kafka_offset"].(float64)) })
	if len(found) != len(want) {
		t.Fatalf("%s: expected %d rows, found %v", engine, len(want), found)
	}
	for i := range want {
		if engine == "pyiceberg" { // It rebuilds lists and maps of structs without their nulls.
			maps.DeleteFunc(found[i], func(column string, v any) bool { return want[i][column] == nil && reflect.DeepEqual(v, []any{}) })
		}
		if !reflect.DeepEqual(want[i], found[i]) {
			t.Errorf("%s:\nexpected %v\nfound    %v", engine, want[i], found[i])
		}
	}
}
