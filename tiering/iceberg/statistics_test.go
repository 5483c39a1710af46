package iceberg_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"math/big"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"thermocline/cmd/parquetfile"
	"thermocline/metadata/schema/columns"
	"thermocline/tiering/iceberg"
	"thermocline/wal/batch"
)

// page is what a page really holds.
type page struct {
	values      []parquet.Value // without the nulls
	nulls, rows int64
}

func readPages(chunk parquet.ColumnChunk) (all []page, err error) {
	pages := chunk.Pages()
	defer func() { err = errors.Join(err, pages.Close()) }()

	for {
		p, err := pages.ReadPage()
		if err == io.EOF {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		values := make([]parquet.Value, p.NumValues())
		if n, err := p.Values().ReadValues(values); n < len(values) {
			return nil, fmt.Errorf("%d of %d values were read: %w", n, len(values), err)
		}
		if values[0].RepetitionLevel() != 0 {
			return nil, errors.New("a page begins within a row, which the offset index rules out")
		}

		var one page
		for _, v := range values {
			if v.RepetitionLevel() == 0 {
				one.rows++
			}
			if v.IsNull() {
				one.nulls++
			} else {
				one.values = append(one.values, v.Clone())
			}
		}
		all = append(all, one)
	}
}

func checkBounds(of parquet.Type, lower, upper []byte, values []parquet.Value) error {
	for _, v := range values {
		fixed := of.Kind() != parquet.ByteArray
		if fixed && (len(lower) != len(v.Bytes()) || len(upper) != len(v.Bytes())) {
			return fmt.Errorf("the bounds %x and %x are no values of this type", lower, upper)
		}
		if of.Compare(of.Kind().Value(lower), v) > 0 || of.Compare(of.Kind().Value(upper), v) < 0 {
			return fmt.Errorf("%v is not between %x and %x", v, lower, upper)
		}
	}
	return nil
}

func checkColumnIndex(of parquet.Type, index *format.ColumnIndex, pages []page) error {
	for _, n := range []int{len(index.NullPages), len(index.NullCounts), len(index.MinValues), len(index.MaxValues)} {
		if n != len(pages) {
			return fmt.Errorf("a list of the index has %d entries for %d pages", n, len(pages))
		}
	}

	previous := -1
	for i, p := range pages {
		if index.NullPages[i] != (len(p.values) == 0) || index.NullCounts[i] != p.nulls {
			return fmt.Errorf("page %d has %d nulls and %d values, and its index says %d, %v", i, p.nulls, len(p.values), index.NullCounts[i], index.NullPages[i])
		}
		if len(p.values) == 0 {
			continue
		}
		if err := checkBounds(of, index.MinValues[i], index.MaxValues[i], p.values); err != nil {
			return fmt.Errorf("page %d: %w", i, err)
		}

		for _, bounds := range [][][]byte{index.MinValues, index.MaxValues} {
			if previous < 0 {
				break
			}
			order := of.Compare(of.Kind().Value(bounds[previous]), of.Kind().Value(bounds[i]))
			if index.BoundaryOrder == format.Ascending && order > 0 || index.BoundaryOrder == format.Descending && order < 0 {
				return fmt.Errorf("page %d is against the order %v", i, index.BoundaryOrder)
			}
		}
		previous = i
	}
	return nil
}

func checkChunk(file []byte, chunk parquet.ColumnChunk, said *format.ColumnChunk, rows int64) error {
	pages, err := readPages(chunk)
	if err != nil {
		return err
	}
	var offsets format.OffsetIndex
	if err := thrift.Unmarshal(&thrift.CompactProtocol{}, file[said.OffsetIndexOffset:][:said.OffsetIndexLength], &offsets); err != nil {
		return err
	}

	var all page
	for i, p := range pages {
		if len(offsets.PageLocations) != len(pages) || offsets.PageLocations[i].FirstRowIndex != all.rows {
			return fmt.Errorf("page %d begins at row %d, and the offset index says %v", i, all.rows, offsets.PageLocations)
		}
		all = page{append(all.values, p.values...), all.nulls + p.nulls, all.rows + p.rows}
	}

	statistics := said.MetaData.Statistics
	if all.rows != rows || said.MetaData.NumValues != all.nulls+int64(len(all.values)) || statistics.NullCount != all.nulls {
		return fmt.Errorf("it has %d rows, %d nulls and %d values, and says %d, %d and %d", all.rows, all.nulls, len(all.values), rows, statistics.NullCount, said.MetaData.NumValues)
	}
	for _, bounds := range [][2][]byte{{statistics.MinValue, statistics.MaxValue}, {statistics.Min, statistics.Max}} {
		if bounds[0] == nil && bounds[1] == nil {
			continue
		}
		if err := checkBounds(chunk.Type(), bounds[0], bounds[1], all.values); err != nil {
			return err
		}
	}

	if said.ColumnIndexOffset == 0 {
		return nil
	}
	var index format.ColumnIndex
	if err := thrift.Unmarshal(&thrift.CompactProtocol{}, file[said.ColumnIndexOffset:][:said.ColumnIndexLength], &index); err != nil {
		return err
	}
	return checkColumnIndex(chunk.Type(), &index, pages)
}

// checkFile holds all that a file says of its values against them. It returns the columns that have bounds.
func checkFile(file []byte) (bounded []string, err error) {
	f, err := parquet.OpenFile(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		return nil, err
	}

	for g, group := range f.RowGroups() {
		for c, chunk := range group.ColumnChunks() {
			said := &f.Metadata().RowGroups[g].Columns[c]
			name := strings.Join(said.MetaData.PathInSchema, ".")
			if err := checkChunk(file, chunk, said, group.NumRows()); err != nil {
				return nil, fmt.Errorf("row group %d, column %s: %w", g, name, err)
			}
			if said.MetaData.Statistics.MaxValue != nil {
				bounded = append(bounded, name)
			}
		}
	}
	return bounded, nil
}

// everyType has a column, and a list, of each type.
func everyType() columns.Type {
	all := []columns.Type{{Kind: columns.Decimal, Precision: 9}, {Kind: columns.Decimal, Precision: 18}, {Kind: columns.Decimal, Precision: 20}, {Kind: columns.Decimal, Precision: 38}}
	for _, kind := range []columns.Kind{
		columns.Boolean, columns.Int, columns.Long, columns.Float, columns.Double, columns.Date, columns.Timestamp, columns.TimestampTZ, columns.String, columns.Binary,
	} {
		all = append(all, columns.Type{Kind: kind})
	}

	record := columns.Type{Kind: columns.Struct}
	for _, t := range all {
		name := fmt.Sprint(t.Kind, t.Precision)
		record.Fields = append(record.Fields, columns.Field{Name: name, Type: t}, columns.Field{Name: name + "s", Type: columns.ListOf(t)})
	}
	return record
}

// randomValue draws numbers around a centre.
func randomValue(rng *rand.Rand, t columns.Type, centre int64) columns.Value {
	if rng.IntN(10) == 0 {
		return columns.Value{}
	}
	n := centre + rng.Int64N(100)

	switch t.Kind {
	case columns.List:
		items := make([]columns.Value, rng.IntN(4))
		for i := range items {
			items[i] = randomValue(rng, t.Fields[0].Type, centre)
		}
		return columns.OfItems(items)
	case columns.Boolean:
		return columns.OfBool(centre > 0)
	case columns.Float, columns.Double:
		return columns.OfFloat([]float64{float64(n), math.NaN(), math.Inf(-1), math.Copysign(0, -1)}[rng.IntN(4)])
	case columns.String:
		return columns.OfBytes(fmt.Append(nil, strings.Repeat("é", rng.IntN(12)), n))
	case columns.Binary:
		return columns.OfBytes(bytes.Repeat([]byte{0xff}, rng.IntN(20)))
	case columns.Decimal:
		v, _ := columns.OfDecimal(big.NewInt(n), t.Precision)
		return v
	}
	return columns.OfInt(n)
}

func TestStatisticsAreTrue(t *testing.T) {
	t.Parallel()
	// Each third of the rows fills pages of its own: with nulls, or with numbers around a centre.
	const rowsPerThird = 300
	const nulls = math.MinInt64
	for seed, centres := range [][3]int64{{-500, nulls, 500}, {nulls, -1000, -500}, {500, -500, nulls}, {nulls, 500, -500}} {
		rng, record := rand.New(rand.NewPCG(uint64(seed), 0)), everyType()
		d := &columns.Decoder{Type: record, Decode: func(value []byte, _ *columns.Arena) (columns.Value, bool, error) {
			items := make([]columns.Value, len(record.Fields))
			for i := range items {
				if centre := centres[value[0]]; centre != nulls {
					items[i] = randomValue(rng, record.Fields[i].Type, centre)
				}
			}
			return columns.OfItems(items), false, nil
		}}
		table := iceberg.NewTable("")
		if err := table.Bind(d); err != nil {
			t.Fatal(err)
		}

		var written, copied bytes.Buffer
		w := iceberg.NewWriter(&written, table.Schema(), func(int) error { return nil })
		for third := range 3 {
			rows := make([]iceberg.Row, rowsPerThird)
			for i := range rows {
				rows[i] = iceberg.Row{Offset: int64(third*rowsPerThird + i), Key: fmt.Append(nil, i), Value: []byte{byte(third)}, Decoder: d, Headers: []batch.Header{{Key: []byte("h")}}}
			}
			if err := errors.Join(w.Write(rows), w.EndPages()); err != nil {
				t.Fatal(err)
			}
		}
		_, writeErr := w.Close()

		w = iceberg.NewWriter(&copied, table.Schema(), func(int) error { return nil })
		copyErr := w.CopyRows(bytes.NewReader(written.Bytes()), int64(written.Len()), iceberg.CopyOptions{})
		if _, err := w.Close(); errors.Join(writeErr, copyErr, err) != nil {
			t.Fatal(writeErr, copyErr, err)
		}

		for name, file := range map[string][]byte{"written": written.Bytes(), "copied": copied.Bytes()} {
			if bounded, err := checkFile(file); err != nil || !slices.Contains(bounded, "kafka_timestamp") {
				t.Errorf("seed %d, the %s file with bounds of %v: %v", seed, name, bounded, err)
			}
		}
	}
}

func TestStatisticsOfAReplayAreTrue(t *testing.T) {
	var file bytes.Buffer
	w := parquetfile.New(&file)
	put, end := w.Sink(0)
	for i := range int64(50_000) {
		text := fmt.Append(nil, "text ", i)
		if err := put(i, &batch.Record{Timestamp: -i, Key: text, Value: text, Headers: []batch.Header{{Key: text, Value: text}}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(end(), w.Close()); err != nil {
		t.Fatal(err)
	}

	if bounded, err := checkFile(file.Bytes()); err != nil || !slices.Equal(bounded, []string{"partition", "offset", "timestamp"}) {
		t.Errorf("with bounds of %v: %v", bounded, err)
	}
}

func TestTheLibrarysFalseIndexIsFound(t *testing.T) {
	type row struct{ Country string }
	var file bytes.Buffer
	if err := parquet.Write(&file, []row{{"DE"}}, parquet.SkipPageBounds("Country")); err != nil {
		t.Fatal(err)
	}
	if _, err := checkFile(file.Bytes()); err == nil {
		t.Error("SkipPageBounds writes no false index any more, or the check misses it")
	}
}

func TestEveryRowGroupLosesItsFalseIndex(t *testing.T) {
	type row struct{ Country string }
	var file bytes.Buffer
	w := iceberg.NewParquetWriter[row](&file, [][]string{{"Country"}}, parquet.MaxRowsPerRowGroup(1))
	_, err := w.Write([]row{{"DE"}, {"FR"}, {"IT"}})
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}

	if _, err := checkFile(file.Bytes()); err != nil {
		t.Error(err)
	}
}
