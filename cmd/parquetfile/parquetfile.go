// Package parquetfile writes records as Parquet files, which DuckDB, Spark, pandas and the
// like read as they are.
//
// By parquet-go: it writes rows with bounded memory, in Go alone. arrow-go would bring
// gRPC, flatbuffers and thrift for the same file.
package parquetfile

import (
	"io"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress/zstd"

	"thermocline/ingest/replay"
	"thermocline/tiering/iceberg"
	"thermocline/wal/batch"
)

// chunkBytes are gathered of a partition before they are written.
const chunkBytes = 256 << 10

// Row is a record. Key and value are bytes, since they may be anything;
// null is a record without one.
type Row struct {
	Partition int32    `parquet:"partition"`
	Offset    int64    `parquet:"offset,delta"`
	Timestamp int64    `parquet:"timestamp,timestamp(millisecond)"`
	Key       *[]byte  `parquet:"key,optional"`
	Value     *[]byte  `parquet:"value,optional"`
	Headers   []Header `parquet:"headers,list"`
}

// TopicRow is a record in a file of several topics.
type TopicRow struct {
	Row
	Topic string `parquet:"topic,dict"`
}

// Header is one header of a record.
type Header struct {
	Key   string  `parquet:"key"`
	Value *[]byte `parquet:"value,optional"`
	// KeyBytes has a key that is not UTF-8 as it was. Key then has U+FFFD for what is not: readers
	// refuse the whole column otherwise.
	KeyBytes *[]byte `parquet:"key_bytes,optional"`
}

const (
	// groupRows and groupBytes end a row group, which is held in memory until then.
	groupRows  = 1_000_000
	groupBytes = 64 << 20
	// rowsAtOnce are gathered of a partition before they are written.
	rowsAtOnce = 1000
)

// Writer writes one file, for several partitions at once.
type Writer struct {
	mu          sync.Mutex // guards what follows
	w           rowWriter
	rows, bytes int
}

// rowWriter hides which kind of rows a file has.
type rowWriter interface {
	write([]TopicRow) error
	Flush() error
	Close() error
}

// converter is the rowWriter of a file whose rows are of type T.
type converter[T any] struct {
	*iceberg.ParquetWriter[T]
	convert func(TopicRow) T
}

func (c *converter[T]) write(rows []TopicRow) error {
	converted := make([]T, len(rows))
	for i, r := range rows {
		converted[i] = c.convert(r)
	}

	_, err := c.Write(converted)
	return err
}

// New begins a file of one topic, which has a Row for each record.
func New(out io.Writer) *Writer {
	return newWriter(out, func(r TopicRow) Row { return r.Row })
}

// NewWithTopics begins a file that has a TopicRow for each record.
func NewWithTopics(out io.Writer) *Writer {
	return newWriter(out, func(r TopicRow) TopicRow { return r })
}

func newWriter[T any](out io.Writer, convert func(TopicRow) T) *Writer {
	// The smallest and the largest of users' bytes would be copied whole into the footer, for each row group.
	var unbounded [][]string
	for _, column := range parquet.SchemaOf(new(T)).Columns() {
		if !slices.Contains([]string{"partition", "offset", "timestamp"}, column[0]) {
			unbounded = append(unbounded, column)
		}
	}

	compression := parquet.Compression(&zstd.Codec{Level: zstd.SpeedFastest})
	w := iceberg.NewParquetWriter[T](out, unbounded, compression)
	return &Writer{w: &converter[T]{ParquetWriter: w, convert: convert}}
}

// Sink takes the records of one partition; end says that they have all come.
func (p *Writer) Sink(partition int32) (put replay.Sink, end func() error) {
	putAny, end := p.Records()
	return func(offset int64, r *batch.Record) error { return putAny("", partition, offset, r) }, end
}

// Records is a replay.Output. The rows of one sink keep their order.
func (p *Writer) Records() (put replay.TopicSink, end func() error) {
	var rows []TopicRow
	size := 0
	end = func() error {
		err := p.add(rows, size)
		rows, size = rows[:0], 0
		return err
	}
	return func(topic string, partition int32, offset int64, r *batch.Record) error {
		row := Row{Partition: partition, Offset: offset, Timestamp: r.Timestamp, Key: kept(r.Key), Value: kept(r.Value)}
		for _, h := range r.Headers {
			header := Header{Key: string(h.Key), Value: kept(h.Value)}
			if !utf8.Valid(h.Key) {
				header.Key, header.KeyBytes = strings.ToValidUTF8(header.Key, "\uFFFD"), kept(h.Key)
			}
			row.Headers = append(row.Headers, header)
			size += len(h.Key) + len(h.Value)
		}
		rows = append(rows, TopicRow{Row: row, Topic: topic})
		if size += len(r.Key) + len(r.Value); len(rows) < rowsAtOnce && size < chunkBytes {
			return nil
		}
		return end()
	}, end
}

// kept is a copy; nil stays nil.
func kept(p []byte) *[]byte {
	if p == nil {
		return nil
	}
	c := append([]byte{}, p...)
	return &c
}

func (p *Writer) add(rows []TopicRow, size int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.w.write(rows); err != nil {
		return err
	}
	p.rows, p.bytes = p.rows+len(rows), p.bytes+size
	if p.rows < groupRows && p.bytes < groupBytes {
		return nil
	}
	p.rows, p.bytes = 0, 0
	return p.w.Flush()
}

// Close writes what makes the file readable.
func (p *Writer) Close() error { return p.w.Close() }
