package iceberg

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
)

// ReadKeys calls fn for each row of a file that is not outdated. It decodes no other columns than those of a RowKey.
func ReadKeys(from io.ReaderAt, size int64, schema Schema, fn func(RowKey)) error {
	return ScanKeys(from, size, schema, KeyColumns{Offset: true, Tombstone: true}, fn)
}

// KeyColumns chooses the fields of a RowKey that are read beside its partition and key.
type KeyColumns struct{ Offset, Tombstone, Error bool }

// keyField is a column, and how it fills a RowKey.
type keyField struct {
	wanted bool
	column int
	set    func(*RowKey, parquet.Value)
}

// ScanKeys is ReadKeys for some columns. It reads each row group's with one call, so from may be a store.
func ScanKeys(from io.ReaderAt, size int64, schema Schema, want KeyColumns, fn func(RowKey)) error {
	ahead := &readAhead{from: from}
	file, err := openFile(ahead, size)
	if err != nil {
		return err
	}

	fields := slices.DeleteFunc([]keyField{
		{true, partitionColumn, func(r *RowKey, v parquet.Value) { r.Partition = v.Int32() }},
		{true, keyColumn, func(r *RowKey, v parquet.Value) { r.Key = keyOf(v) }},
		{want.Offset, offsetColumn, func(r *RowKey, v parquet.Value) { r.Offset = v.Int64() }},
		{want.Error, errorColumn, func(r *RowKey, v parquet.Value) { r.Error = keyOf(v) }},
		{want.Tombstone, schema.recordColumnsAt() + tombstoneColumn, func(r *RowKey, v parquet.Value) { r.Tombstone = v.IsNull() || v.Boolean() }},
	}, func(f keyField) bool { return !f.wanted })

	var leaves []int
	for _, f := range fields {
		name := schema.Fields[f.column].Name
		leaf, found := file.Schema().Lookup(name)
		if !found {
			return fmt.Errorf("the file lacks the column %s", name)
		}
		leaves = append(leaves, leaf.ColumnIndex)
	}

	var key RowKey
	visit := func(row []parquet.Value) error {
		for i, v := range row {
			fields[i].set(&key, v)
		}
		fn(key)
		key.Position++
		return nil
	}

	for i, group := range file.RowGroups() {
		if err := ahead.load(&file.Metadata().RowGroups[i], leaves); err != nil {
			return err
		}
		if err := readColumns(group, leaves, visit); err != nil {
			return err
		}
	}
	return nil
}

// readAhead serves the library's small reads from one large one.
type readAhead struct {
	from  io.ReaderAt
	start int64
	data  []byte
}

// load reads some columns of a row group, with those that lie between them.
func (r *readAhead) load(group *format.RowGroup, leaves []int) error {
	start, end := int64(math.MaxInt64), int64(0)
	for _, leaf := range leaves {
		chunk := &group.Columns[leaf].MetaData
		start = min(start, chunk.DataPageOffset)
		end = max(end, chunk.DataPageOffset+chunk.TotalCompressedSize)
	}

	// A row group ends with the row that fills it, and no record is as large as this.
	const mostBytes = 1 << 30
	if start < 0 || end < start || end-start > mostBytes {
		return fmt.Errorf("expected a row group of at most %d bytes, found one from %d to %d", mostBytes, start, end)
	}

	r.start = start
	r.data = slices.Grow(r.data[:0], int(end-start))[:end-start]
	_, err := io.ReadFull(io.NewSectionReader(r.from, start, end-start), r.data)
	return err
}

// ReadAt implements io.ReaderAt.
func (r *readAhead) ReadAt(p []byte, at int64) (int, error) {
	if at < r.start || at+int64(len(p)) > r.start+int64(len(r.data)) {
		return r.from.ReadAt(p, at)
	}
	return copy(p, r.data[at-r.start:]), nil
}

// readColumns calls fn with each row's values of some columns that do not repeat.
func readColumns(group parquet.RowGroup, leaves []int, fn func([]parquet.Value) error) (err error) {
	readers := make([]columnReader, len(leaves))
	for i, leaf := range leaves {
		readers[i].values = parquet.NewColumnChunkValueReader(group.ColumnChunks()[leaf])
		defer func() { err = errors.Join(err, readers[i].values.Close()) }()
	}

	row := make([]parquet.Value, len(leaves))
	for range group.NumRows() {
		for i := range readers {
			if row[i], err = readers[i].next(); err != nil {
				return err
			}
		}
		if err := fn(row); err != nil {
			return err
		}
	}
	return nil
}

// columnReader returns the values of a column one by one. Each is valid until the next call.
type columnReader struct {
	values parquet.ColumnChunkValueReader
	buffer [256]parquet.Value
	unread []parquet.Value
}

func (r *columnReader) next() (parquet.Value, error) {
	for len(r.unread) == 0 {
		n, err := r.values.ReadValues(r.buffer[:])
		if n == 0 && err != nil {
			return parquet.Value{}, err
		}
		r.unread = r.buffer[:n]
	}

	v := r.unread[0]
	r.unread = r.unread[1:]
	return v, nil
}
