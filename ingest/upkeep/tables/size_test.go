package tables

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

	"thermocline/tiering"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
)

var commitsPerDay = flag.Int("tables.commits", 2, "how often a day TestMetadataStaysFlatOverAYear commits")

func produce(l *fakeLog, p, n int, timestamp func(i int) time.Time, rng *rand.Rand) {
	b := batch.NewBuilder(batch.BuilderOptions{})
	for i := range n {
		b.Add(timestamp(i).UnixMilli(), nil, fmt.Appendf(nil, `{"user":%d,"page":"/items/%x"}`, rng.IntN(1e6), rng.Uint64()))
	}
	l.add(p, b.Build())
}

// A query is planned from the metadata file, the manifest list and the manifests.
func TestMetadataStaysFlatOverAYear(t *testing.T) {
	t.Parallel()
	store, log, topic, now, rng := memory.New(memory.Options{}), newLog(2), newTopic(2, modeText), time.Unix(1e9, 0), rand.New(rand.NewPCG(1, 1))
	w, p := newWriter(t, store, log, &now), &progress{}
	var planned, objects [2]int64 // the most in the first month, and after it
	for i := range 365 * *commitsPerDay {
		produce(log, i%2, 5, func(int) time.Time { return now }, rng)
		settle(t, w, topic, p)
		now = now.Add(24 * time.Hour / time.Duration(*commitsPerDay))
		v, err := w.Load(t.Context(), topic)
		if err != nil {
			t.Fatal(err)
		}
		list, err := w.manifests(t.Context(), w.Prefix(topic), v.Current())
		if err != nil {
			t.Fatal(err)
		}
		size, later := int64(len(v.File)), min(i/(30**commitsPerDay), 1)
		for _, m := range list {
			size += m.Size
		}
		planned[later], objects[later] = max(planned[later], size), max(objects[later], int64(len(store.Keys())))
	}
	t.Logf("bytes to plan a query: %v; objects: %v", planned, objects)
	if planned[1] > 2*planned[0] || objects[1] > 2*objects[0] {
		t.Error("twelve times the history takes more than twice the metadata")
	}
}

// The month has a record a second, in large batches, each of which spans more than a day.
func TestAnHourOfAMonthIsASmallPart(t *testing.T) {
	t.Parallel()
	const partitions, perBatch, every = 6, 15_000, 6 * time.Second
	store, log, topic, now, rng := memory.New(memory.Options{}), newLog(partitions), newTopic(partitions, modeText), time.Unix(1e9, 0), rand.New(rand.NewPCG(1, 1))
	for p := range partitions {
		for at := now; at.Sub(now) < 30*24*time.Hour; at = at.Add(perBatch * every) {
			produce(log, p, perBatch, func(i int) time.Time { return at.Add(time.Duration(i) * every) }, rng)
		}
	}
	w := newWriter(t, store, log, &now)
	settle(t, w, topic, &progress{})
	v, err := w.Load(t.Context(), topic)
	if err != nil {
		t.Fatal(err)
	}
	read := make([]int64, 30*24) // by hour: footers, and the row groups that the hour's bounds do not exclude
	err = w.eachObject(t.Context(), w.Prefix(topic), v.Current(), func(o iceberg.Object) error {
		data, err := content(t.Context(), w.Bucket, w.Prefix(topic), o)
		if err != nil || !strings.HasPrefix(o.Name, "data") {
			return err
		}
		file, err := parquet.OpenFile(data, o.Size)
		if err != nil {
			return err
		}
		column, _ := file.Schema().Lookup("kafka_timestamp")
		var length [4]byte
		if _, err := data.ReadAt(length[:], o.Size-8); err != nil {
			return err
		}
		for i, group := range file.Metadata().RowGroups {
			first, last, _ := file.RowGroups()[i].ColumnChunks()[column.ColumnIndex].(*parquet.FileColumnChunk).Bounds()
			for hour := time.UnixMicro(first.Int64()).Sub(now) / time.Hour; hour <= min(time.UnixMicro(last.Int64()).Sub(now)/time.Hour, 30*24-1); hour++ {
				read[hour] += group.TotalCompressedSize
			}
		}
		for hour := range read {
			read[hour] += int64(binary.LittleEndian.Uint32(length[:]))
		}
		return nil
	})
	_, _, total := v.Totals()
	var sum int64
	for _, n := range read {
		sum += n
	}
	share := 100 * float64(sum) / float64(len(read)) / float64(total)
	if t.Logf("an hour takes %.2f %% of %d bytes on average", share, total); err != nil || share > 2 {
		t.Errorf("expected at most 2 %%: %v", err)
	}
}

func TestScrubNamesDamageAndARewriteRefusesIt(t *testing.T) {
	store, log, topic, now, rng := memory.New(memory.Options{}), newLog(1), newTopic(1, modeText), time.Unix(1e9, 0), rand.New(rand.NewPCG(1, 1))
	w, p := newWriter(t, store, log, &now), &progress{}
	produce(log, 0, 10, func(int) time.Time { return now }, rng)
	settle(t, w, topic, p)
	scrub := func(verify bool) (r tiering.ScrubReport) {
		if err := w.scrub(context.Background(), topic, false, verify, &r); err != nil {
			t.Fatal(err)
		}
		return r
	}
	if r := scrub(true); r.Damaged != 0 || r.Verified != 2 || r.Objects != 5 || r.Removed != 0 {
		t.Fatalf("a sound table: %+v", r)
	}
	data := store.Keys()[0]
	store.Corrupt(data, 20)
	if r := scrub(true); r.Damaged != 1 || r.Damage[0].Object != data {
		t.Errorf("a flipped bit: %+v", r)
	}
	log.start[0] = 5
	if _, err := w.maintain(t.Context(), topic, p); !errors.As(err, new(*damage)) {
		t.Errorf("expected the damage, found %v", err)
	}
	if _, err := store.Delete(t.Context(), []string{data}); err != nil || scrub(false).Damaged != 1 {
		t.Errorf("a missing file is not named: %v", err)
	}
}

func TestLagCountsFromTheOldestMissingRecord(t *testing.T) {
	var l lag
	began := time.Unix(1e9, 0)
	for i := range int64(1000) { // One partition flows, and the other is stuck at its first record.
		l.note(began.Add(time.Duration(i)*commitEvery), []*Bounds{{End: i}, {End: 1}})
		l.settle([]int64{i, 0})
	}
	if !l.since().Equal(began) || len(l.marks) > maxMarks {
		t.Errorf("behind since %v, with %d marks", l.since(), len(l.marks))
	}
	if l.settle([]int64{500, 1}); l.since().Before(began.Add(500*commitEvery)) || l.since().IsZero() {
		t.Errorf("halfway, behind since %v", l.since())
	}
}
