package iceberg

import (
	"bytes"
	"reflect"
	"testing"

	"thermocline/metadata/schema/columns"
)

func noProgress(int) error { return nil }

func fileOf(t *testing.T, schema Schema, rows ...Row) *bytes.Reader {
	var file bytes.Buffer
	w := NewWriter(&file, schema, noProgress)
	must(t, w.Write(rows))
	_, err := w.Close()
	must(t, err)
	return bytes.NewReader(file.Bytes())
}

// copyAndReadKeys returns the keys that a copy of a file is asked about, and those that are read from that copy.
func copyAndReadKeys(t *testing.T, file *bytes.Reader, schema Schema) (asked, read []RowKey) {
	keepAll := func(r RowKey) bool {
		r.Key = bytes.Clone(r.Key)
		asked = append(asked, r)
		return true
	}

	var copied bytes.Buffer
	w := NewWriter(&copied, schema, noProgress)
	must(t, w.CopyRows(file, file.Size(), CopyOptions{Keep: keepAll, Typed: true}))
	_, err := w.Close()
	must(t, err)

	must(t, ReadKeys(bytes.NewReader(copied.Bytes()), int64(copied.Len()), schema, func(r RowKey) {
		r.Key = bytes.Clone(r.Key)
		read = append(read, r)
	}))
	return asked, read
}

// A tombstone erases the rows with an empty key as those with any other, but never rows without a key.
func TestAnEmptyKeyIsAKey(t *testing.T) {
	schema := NewTable("").Schema()
	for _, key := range [][]byte{nil, {}, []byte("k")} {
		file := fileOf(t, schema, Row{Partition: 2, Offset: 7, Key: key})

		asked, read := copyAndReadKeys(t, file, schema)
		want := []RowKey{{Partition: 2, Offset: 7, Key: key, Tombstone: true}}
		if !reflect.DeepEqual(asked, want) || !reflect.DeepEqual(read, want) {
			t.Errorf("expected %#v, found %#v while copying and %#v after it", want, asked, read)
		}
	}
}

// In a file of version 0.2.0, a tombstone looks the same as a record whose fields are all null.
func TestAnOlderRowWithoutAValueMayBeATombstone(t *testing.T) {
	table := NewTable("")
	table.Schemas[0].Fields = table.Schemas[0].Fields[:kafkaColumns]
	table.Schema().mapping.RecordColumns = 0
	record := columns.Type{Kind: columns.Struct, Fields: []columns.Field{{Name: "age", Type: columns.Type{Kind: columns.Int}}}}
	must(t, table.Evolve(record))

	key := []byte("ann")
	file := fileOf(t, table.Schema(), Row{Offset: 0, Key: key, Value: []byte("v")}, Row{Offset: 1, Key: key})
	table.AddRecordColumns()

	asked, read := copyAndReadKeys(t, file, table.Schema())
	want := []RowKey{{Offset: 0, Key: key}, {Offset: 1, Key: key, Tombstone: true, Position: 1}}
	if !reflect.DeepEqual(asked, want) || !reflect.DeepEqual(read, want) {
		t.Errorf("expected %v, found %v while copying and %v after it", want, asked, read)
	}
}
