package debezium

import (
	"bytes"
	"reflect"
	"slices"
	"strconv"
	"sync"

	"thermocline/metadata/schema"
	"thermocline/metadata/schema/columns"
)

// OpCreate is the operation of an insertion.
const OpCreate = "c"

// The other operations.
const (
	opDelete   = "d"
	opRead     = "r"
	opTruncate = "t"
	opUpdate   = "u"
)

// envelope has the positions of the fields of Debezium's envelope in some schema. One that this lacks is -1.
type envelope struct {
	before, after, op, source int
	// The rest lie within source.
	connector, snapshot  int
	millis, micros       int
	lsn, file, pos       int
	db, namespace, table int
	// sameRows tells that before has the type of after.
	sameRows bool
}

// findEnvelope returns nil for any other type. rowKind is how the envelope has its row.
func findEnvelope(t columns.Type, rowKind columns.Kind) *envelope {
	e := &envelope{
		before: positionOf(t, "before", rowKind),
		after:  positionOf(t, "after", rowKind),
		op:     positionOf(t, "op", columns.String),
		source: positionOf(t, "source", columns.Struct),
	}
	if e.after < 0 || e.op < 0 {
		return nil
	}
	e.sameRows = e.before >= 0 && reflect.DeepEqual(t.Fields[e.before].Type, t.Fields[e.after].Type)

	var source columns.Type
	if e.source >= 0 {
		source = t.Fields[e.source].Type
	}
	text := func(name string) int { return positionOf(source, name, columns.String) }
	number := func(name string) int { return positionOf(source, name, columns.Long, columns.Int) }

	e.connector, e.snapshot = text("connector"), text("snapshot")
	e.millis, e.micros = number("ts_ms"), number("ts_us")
	e.lsn, e.file, e.pos = number("lsn"), text("file"), number("pos")
	e.db, e.namespace, e.table = text("db"), text("schema"), text("table")
	return e
}

func positionOf(t columns.Type, name string, kinds ...columns.Kind) int {
	return slices.IndexFunc(t.Fields, func(f columns.Field) bool { return f.Name == name && slices.Contains(kinds, f.Kind) })
}

func item(v columns.Value, at int) columns.Value {
	if at < 0 || at >= len(v.Items) {
		return columns.Value{}
	}
	return v.Items[at]
}

// event is what an envelope says.
type event struct {
	op  string
	row columns.Value
	// connector and table are empty if the envelope does not name them.
	connector, table string
	hasBefore        bool
	// beginsSnapshot tells that it has the first row that a snapshot has read of its table.
	beginsSnapshot bool

	committed, position int64
}

func (e *envelope) read(v columns.Value) event {
	source := item(v, e.source)
	text := func(at int) string { return string(item(source, at).Bytes) }

	ev := event{
		op:        string(item(v, e.op).Bytes),
		row:       item(v, e.after),
		connector: text(e.connector),
		table:     text(e.db) + "." + text(e.namespace) + "." + text(e.table),
		hasBefore: item(v, e.before).Set,
		committed: item(source, e.micros).Int,
	}
	if ev.committed == 0 {
		inMicros, _ := columns.OfMillis(item(source, e.millis).Int) // One that is out of range stays unknown.
		ev.committed = inMicros.Int
	}

	ev.beginsSnapshot = bytes.Contains(item(source, e.snapshot).Bytes, []byte("first"))

	// The rows of an incremental snapshot have the position of some other change.
	if !bytes.Contains(item(source, e.snapshot).Bytes, []byte("incremental")) {
		ev.position = max(item(source, e.lsn).Int, binlogPosition(item(source, e.file).Bytes, item(source, e.pos).Int))
	}
	return ev
}

// positionBits are those that a position has within a file of the binlog.
const positionBits = 40

// binlogPosition makes one number of a file of MySQL or MariaDB and a position in it. For mysql-bin.000003 and 154 that is 3<<40 + 154.
func binlogPosition(file []byte, position int64) int64 {
	const fileBits = 23

	number, err := strconv.ParseUint(string(file[bytes.LastIndexByte(file, '.')+1:]), 10, fileBits)
	if err != nil || position <= 0 || position >= 1<<positionBits {
		return 0
	}
	return int64(number)<<positionBits + position
}

// bareEnvelope decodes what JsonConverter writes with schemas.enable=false, while no subject has the source's columns. The row stays JSON text.
var bareEnvelope = sync.OnceValues(func() (*schema.Parsed, error) {
	return schema.Parse(schema.Schema{Type: schema.JSON, Text: `{"properties": {
		"before": {}, "after": {}, "op": {"type": "string"},
		"source": {"properties": {
			"db": {"type": "string"}, "schema": {"type": "string"}, "table": {"type": "string"},
			"connector": {"type": "string"}, "snapshot": {}, "ts_ms": {"type": "integer"}, "ts_us": {"type": "integer"},
			"lsn": {"type": "integer"}, "file": {"type": "string"}, "pos": {"type": "integer"}}}}}`}, nil)
})

func newBareDecoder() (*columns.Decoder, error) {
	parsed, err := bareEnvelope()
	if err != nil {
		return nil, err
	}

	d, _, err := parsed.ColumnsOf(columns.ConnectTypes)(nil)
	return d, err
}
