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
	footer, err := withoutIndexes(end[footerStart:footerEnd])
	if err != nil {
		return fmt.Errorf("rewriting the Parquet footer: %w", err)
	}

	end = append(end[:footerStart], footer...)
	end = binary.LittleEndian.AppendUint32(end, uint32(len(footer)))
	_, err = w.out.file.Write(append(end, parquetMagic...))
	return err
}

// withoutIndexes returns a footer that does not refer to any ColumnIndex. Their few bytes stay where they are,
// so that no other position changes.
func withoutIndexes(footer []byte) ([]byte, error) {
	protocol := &thrift.CompactProtocol{}
	var file format.FileMetaData
	if err := thrift.Unmarshal(protocol, footer, &file); err != nil {
		return nil, err
	}

	for _, group := range file.RowGroups {
		for i := range group.Columns {
			group.Columns[i].ColumnIndexOffset = 0
			group.Columns[i].ColumnIndexLength = 0
		}
	}
	return thrift.Marshal(protocol, &file)
}
