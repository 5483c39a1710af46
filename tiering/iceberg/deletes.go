package iceberg

import (
	"errors"
	"fmt"
	"io"
	"math/bits"

	"github.com/parquet-go/parquet-go"
)

// The field ids that the specification gives the columns of a position delete file.
const (
	filePathID = 2147483546
	positionID = 2147483545
)

// Deletes is the position delete file of one data file. It has all deleted rows, so each one replaces the last.
type Deletes struct {
	Object
	Rows int64 `json:"rows"`
	// Since is the version that deleted the first of them.
	Since int64 `json:"since"`
}

// Positions is a set of a file's rows, at one bit for each. A nil one is empty.
type Positions []uint64

// NewPositions returns an empty set for a file with so many rows.
func NewPositions(rows int64) Positions { return make(Positions, rows/64+1) }

// Add adds a row.
func (p Positions) Add(row int64) { p[row/64] |= 1 << (row % 64) }

// Has tells whether a row is in the set.
func (p Positions) Has(row int64) bool { return row/64 < int64(len(p)) && p[row/64]&(1<<(row%64)) != 0 }

// Count returns the number of rows.
func (p Positions) Count() (rows int64) {
	for _, word := range p {
		rows += int64(bits.OnesCount64(word))
	}
	return rows
}

var deletesSchema = parquet.NewSchema("table", parquet.Group{
	"file_path": parquet.FieldID(parquet.Encoded(parquet.String(), &parquet.RLEDictionary), filePathID),
	"pos":       parquet.FieldID(parquet.Encoded(parquet.Leaf(parquet.Int64Type), &parquet.DeltaBinaryPacked), positionID),
})

// The positions of those columns.
const filePathColumn, positionColumn = 0, 1

// WriteDeletes writes the position delete file of a data file, which it names by the table's present location.
func (t *Table) WriteDeletes(out io.Writer, f *File, deleted Positions) error {
	const rowsPerWrite = 4096
	w := parquet.NewGenericWriter[any](out, deletesSchema, parquet.Compression(compression), parquet.DataPageVersion(1))

	paths := make([]parquet.Value, rowsPerWrite)
	path := parquet.ByteArrayValue([]byte(t.pathOf(f.Object))).Level(0, 0, filePathColumn)
	for i := range paths {
		paths[i] = path
	}

	positions := make([]parquet.Value, 0, rowsPerWrite)
	for row := range f.Rows {
		if deleted.Has(row) {
			positions = append(positions, parquet.Int64Value(row).Level(0, 0, positionColumn))
		}

		due := len(positions) == rowsPerWrite || row == f.Rows-1 && len(positions) > 0
		if !due {
			continue
		}
		_, pathErr := w.ColumnWriters()[filePathColumn].WriteRowValues(paths[:len(positions)])
		_, positionErr := w.ColumnWriters()[positionColumn].WriteRowValues(positions)
		if err := errors.Join(pathErr, positionErr); err != nil {
			return err
		}
		positions = positions[:0]
	}
	return w.Close()
}

// ReadDeletes reads the content of a data file's Deletes.
func ReadDeletes(content io.ReaderAt, f *File) (Positions, error) {
	file, err := openFile(content, f.Deletes.Size)
	if err != nil {
		return nil, err
	}

	deleted := NewPositions(f.Rows)
	add := func(row []parquet.Value) error {
		position := row[0].Int64()
		if position < 0 || position >= f.Rows {
			return fmt.Errorf("expected a position below %d, found %d", f.Rows, position)
		}
		deleted.Add(position)
		return nil
	}

	for _, group := range file.RowGroups() {
		if err := readColumns(group, []int{positionColumn}, add); err != nil {
			return nil, err
		}
	}
	return deleted, nil
}
