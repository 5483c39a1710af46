package iceberg

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// A file ends with its footer, the footer's length and the magic.
const (
	parquetMagic = "PAR1"
	trailerBytes = 4 + len(parquetMagic)
)

// ParquetWriter is the library's writer, for files in which some columns have no bounds.
//
// The library's option for that, SkipPageBounds, still writes a ColumnIndex for those columns, in which every page
// lies between the empty string and itself, or zero and itself. Engines that use the index then skip all pages.
// Parquet allows a column without one, but some readers fail on a file in which only some have one. So Close takes
// all of them out of the footer. Row groups keep their bounds.
type ParquetWriter[T any] struct {
	*parquet.GenericWriter[T]
	out *tailKeeper
	// amend, unless nil, sees the footer last.
	amend func(*format.FileMetaData)
}

// tailKeeper passes bytes on until the end of the file begins, which it keeps.
type tailKeeper struct {
	file io.Writer
	end  *bytes.Buffer
}

func (o *tailKeeper) Write(p []byte) (int, error) {
	if o.end != nil {
		return o.end.Write(p)
	}
	return o.file.Write(p)
}

// NewParquetWriter begins a file in which the columns with the given paths have no bounds.
func NewParquetWriter[T any](file io.Writer, unbounded [][]string, options ...parquet.WriterOption) *ParquetWriter[T] {
	for _, path := range unbounded {
		options = append(options, parquet.SkipPageBounds(path...), parquet.SkipPageStatistics(path...))
	}

	out := &tailKeeper{file: file}
	return &ParquetWriter[T]{GenericWriter: parquet.NewGenericWriter[T](out, options...), out: out}
}

// Close ends the file.
func (w *ParquetWriter[T]) Close() error {
	if err := w.Flush(); err != nil {
		return err
	}

	w.out.end = &bytes.Buffer{}
	if err := w.GenericWriter.Close(); err != nil {
		return err
	}

	end := w.out.end.Bytes()
	footerEnd := len(end) - trailerBytes
	footerStart := footerEnd - int(binary.LittleEndian.Uint32(end[footerEnd:]))
	footer := &format.FileMetaData{}
	if err := thrift.Unmarshal(&thrift.CompactProtocol{}, end[footerStart:footerEnd], footer); err != nil {
		return fmt.Errorf("rewriting the Parquet footer: %w", err)
	}

	dropIndexes(footer)
	if w.amend != nil {
		w.amend(footer)
	}

	if _, err := w.out.file.Write(end[:footerStart]); err != nil {
		return err
	}
	return writeFooter(w.out.file, footer)
}

// dropIndexes has a footer refer to no ColumnIndex. Their few bytes stay where they are, so that no other position changes.
func dropIndexes(footer *format.FileMetaData) {
	for _, group := range footer.RowGroups {
		for i := range group.Columns {
			group.Columns[i].ColumnIndexOffset = 0
			group.Columns[i].ColumnIndexLength = 0
		}
	}
}

func writeFooter(out io.Writer, footer *format.FileMetaData) error {
	end, err := thrift.Marshal(&thrift.CompactProtocol{}, footer)
	if err != nil {
		return err
	}

	end = binary.LittleEndian.AppendUint32(end, uint32(len(end)))
	_, err = out.Write(append(end, parquetMagic...))
	return err
}
