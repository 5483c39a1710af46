package iceberg

import (
	"errors"
	"fmt"
	"io"

	"github.com/parquet-go/parquet-go"
)

// ReadKeys calls fn for each row of a file that is not outdated. It decodes no other columns than those of a RowKey.
func ReadKeys(from io.ReaderAt, size int64, schema Schema, fn func(RowKey)) error {
	file, err := openFile(from, size)
	if err != nil {
		return err
	}

	var leaves []int
	for _, at := range []int{partitionColumn, offsetColumn, keyColumn, schema.recordColumnsAt() + tombstoneColumn} {
		leaf, found := file.Schema().Lookup(schema.Fields[at].Name)
		if !found {
			return fmt.Errorf("the file lacks the column %s", schema.Fields[at].Name)
		}
		leaves = append(leaves, leaf.ColumnIndex)
	}

	for _, group := range file.RowGroups() {
		if err := readGroupKeys(group, leaves, fn); err != nil {
			return err
		}
	}
	return nil
}

func readGroupKeys(group parquet.RowGroup, leaves []int, fn func(RowKey)) (err error) {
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

		partition, offset, key, tombstone := row[0], row[1], row[2], row[3]
		fn(RowKey{Partition: partition.Int32(), Offset: offset.Int64(), Key: keyOf(key), Tombstone: tombstone.IsNull() || tombstone.Boolean()})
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
