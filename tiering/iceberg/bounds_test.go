package iceberg

import (
	"bytes"
	"math"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

	"thermocline/metadata/schema/columns"
)

var boundedType = columns.Type{Kind: columns.Struct, Fields: []columns.Field{
	{Name: "a", Type: columns.Type{Kind: columns.Long}},
	{Name: "b", Type: columns.Type{Kind: columns.String}},
	{Name: "c", Type: columns.Type{Kind: columns.Double}},
	{Name: "d", Type: columns.Type{Kind: columns.Decimal, Precision: 30, Scale: 2}},
}}

// randomRecord has nulls, long strings, the last character of Unicode, both zeros, and seldom NaN.
func randomRecord(t *testing.T, rng *rand.Rand) []columns.Value {
	letters := []string{"a", "z", "é", "\ud7ff", "\U0010ffff"}
	text := strings.Repeat(letters[rng.IntN(len(letters))], rng.IntN(40)) + letters[rng.IntN(len(letters))]

	number := []float64{0, math.Copysign(0, -1), rng.NormFloat64(), math.Inf(1)}[rng.IntN(4)]
	if rng.IntN(60) == 0 {
		number = math.NaN()
	}
	decimal, err := columns.OfDecimal(big.NewInt(rng.Int64N(1<<20)-1<<19), 30)
	must(t, err)

	all := []columns.Value{columns.OfInt(rng.Int64() - 1<<62), columns.OfBytes([]byte(text)), columns.OfFloat(number), decimal}
	all[rng.IntN(len(all))] = columns.Value{}
	return all
}

// single returns a value in Iceberg's encoding.
func single(kind columns.Kind, v columns.Value) []byte {
	if kind == columns.Long || kind == columns.Double {
		return parquet.Int64Value(v.Int).Bytes()
	}
	return v.Bytes
}

func checkFileBounds(t *testing.T, f File, records [][]columns.Value) {
	t.Helper()
	if len(f.Columns) != len(boundedType.Fields) || f.Rows != int64(len(records)) {
		t.Fatalf("expected %d rows and the bounds of each column, found %+v", len(records), f)
	}

	for i, b := range f.Columns {
		kind, nulls := boundedType.Fields[i].Kind, int64(0)
		for _, record := range records {
			v := record[i]
			isNaN := kind == columns.Double && math.IsNaN(math.Float64frombits(uint64(v.Int)))

			switch {
			case !v.Set:
				nulls++
			case len(b.Upper) == 0 && (kind == columns.Long || kind == columns.Decimal):
				t.Errorf("the %s column has no bounds", kind)
			case len(b.Upper) == 0:
			case isNaN || compareBounds(kind, b.Lower, single(kind, v)) > 0 || compareBounds(kind, b.Upper, single(kind, v)) < 0:
				t.Errorf("the %s %x is not between %x and %x", kind, single(kind, v), b.Lower, b.Upper)
			}
		}
		if nulls != b.Nulls {
			t.Errorf("the %s column has %d nulls, and says %d", kind, nulls, b.Nulls)
		}
	}
}

func TestBoundsAreTrueOfWrittenAndJoinedFiles(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var records [][]columns.Value
		decoder := &columns.Decoder{Type: boundedType, Decode: func(record []byte, _ *columns.Arena) (columns.Value, bool, error) {
			return columns.OfItems(records[record[0]]), false, nil
		}}
		table := NewTable("")
		must(t, table.Bind(decoder))

		var joined bytes.Buffer
		joiner := NewJoiner(&joined, table.Schema())
		for range 3 {
			var rows []Row
			for range 1 + rng.IntN(8) {
				rows = append(rows, Row{Offset: int64(len(records)), Value: []byte{byte(len(records))}, Decoder: decoder})
				records = append(records, randomRecord(t, rng))
			}

			var content bytes.Buffer
			w := NewWriter(&content, table.Schema(), noProgress)
			must(t, w.Write(rows))
			f, err := w.Close()
			must(t, err)
			checkFileBounds(t, f, records[len(records)-len(rows):])

			f.Size = int64(content.Len())
			must(t, joiner.Add(f, bytes.NewReader(content.Bytes())))
		}

		f, err := joiner.Close()
		must(t, err)
		checkFileBounds(t, f, records)

		type row struct {
			Offset int64   `parquet:"kafka_offset"`
			Text   *string `parquet:"b,optional"`
		}
		read, err := parquet.Read[row](bytes.NewReader(joined.Bytes()), int64(joined.Len()))
		must(t, err)
		for i, record := range records {
			if r := read[i]; r.Offset != int64(i) || (r.Text != nil) != record[1].Set || r.Text != nil && *r.Text != string(record[1].Bytes) {
				t.Fatalf("seed %d: row %d of the joined file is %+v", seed, i, r)
			}
		}
	}
}

func TestAWeekOfSnapshotsTakesLittleRoom(t *testing.T) {
	const every, week = 15 * time.Second, 7 * 24 * time.Hour
	table := NewTable("")
	table.Location = "s3://bucket/prefix/F6NHHV4MSB5HI5ZJYEABIE/tables/orders/0123456789abcdef0123456789abcdef"

	began := time.Unix(1e9, 0)
	for now := began; now.Sub(began) <= week; now = now.Add(every) {
		table.Version++
		table.UpdatedMilli = now.UnixMilli()
		table.AddSnapshot(Append, "metadata/0000000001-CZB5ZI7HMI2KNJDZ-list.avro", nil)
		if table.Version%240 == 1 {
			table.Thin(now)
		}
	}

	file, err := table.Encode()
	must(t, err)
	if len(file) > 2<<20+1<<18 || table.Snapshots[0].ID != 1 {
		t.Errorf("the metadata file has %d bytes, with %d snapshots from number %d on", len(file), len(table.Snapshots), table.Snapshots[0].ID)
	}

	for i, s := range table.Snapshots[1:] {
		gap := time.Duration(s.AtMilli-table.Snapshots[i].AtMilli) * time.Millisecond
		withinADay := table.UpdatedMilli-s.AtMilli < (24 * time.Hour).Milliseconds()
		if gap > thinTo || withinADay && gap > every {
			t.Fatalf("snapshot %d comes %v after the one before it", s.ID, gap)
		}
	}
}
