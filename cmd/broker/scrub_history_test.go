package broker

import (
	"bytes"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/ingest/replica"
	"thermocline/ingest/upkeep"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
)

// A segment that nothing refers to goes only if the shard has the same records.
func TestScrubKeepsAnotherHistory(t *testing.T) {
	t.Parallel()
	b := startBrokers(t, 1, "tiering.delete.delay.ms", "1ms")[0]
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddr()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if err := cl.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	var r *replica.Replica
	until(t, func() error {
		for _, r = range b.replicas.Led() {
			if len(r.State().Manifest().Segments) > 0 {
				return nil
			}
		}
		return errors.New("nothing is in the store")
	})
	cluster, row := b.view.Cluster().Info.ID, r.State().Manifest().Segments[0]
	stored := make([]byte, row.Size)
	if _, err := b.uploads.GetRange(t.Context(), format.ObjectKey(cluster, row.Key), 0, stored); err != nil {
		t.Fatal(err)
	}
	same, _, err := batch.Next(stored[format.SegmentHeaderLen:])
	if err != nil {
		t.Fatal(err)
	}
	other := func(offset int64) batch.Batch {
		records := batch.NewBuilder(batch.BuilderOptions{})
		records.Add(1, nil, []byte("lost"))
		built := records.Build()
		built.Stamp(offset, same.LeaderEpoch())
		return built
	}
	key := r.State().Keys()[0]
	for _, k := range r.State().Keys() {
		if v, _ := r.State().View(k); v.Topic == "t" && v.LogEnd > 0 {
			key = k
		}
	}
	view, _ := r.State().View(key)
	for name, x := range map[string]struct {
		ref       format.PartitionRef
		lastIndex uint64
		batch     batch.Batch
		stays     bool
	}{
		"the same records":              {view.Ref, row.LastIndex, same, false},
		"other records at the offset":   {view.Ref, row.LastIndex, other(0), true},
		"records beyond the end":        {view.Ref, row.LastIndex, other(1), true},
		"a partition that it never had": {view.Ref + 1000, row.LastIndex, same, true},
		"entries beyond its log":        {view.Ref, row.LastIndex + 1000, same, true},
	} {
		t.Run(name, func(t *testing.T) {
			var segment bytes.Buffer
			w, err := format.NewWriter(&segment, format.SegmentInfo{Cluster: cluster, Shard: uint32(r.ID), Term: 1, FirstIndex: row.FirstIndex, LastIndex: x.lastIndex})
			if err != nil {
				t.Fatal(err)
			}
			err = errors.Join(w.BeginPartition(x.ref, key, "t"), w.Add(x.batch))
			if _, finished := w.Finish(); errors.Join(err, finished) != nil {
				t.Fatal(err, finished)
			}
			var keys []string
			for _, kind := range []format.Kind{format.KindSegment, format.KindRun} {
				keys = append(keys, format.ObjectKey(cluster, format.Name{Kind: kind, Shard: uint32(r.ID), Term: 1, Number: row.FirstIndex}.Key()))
				if err := b.uploads.Put(t.Context(), keys[len(keys)-1], bytes.NewReader(segment.Bytes()), object.PutOptions{CRC32C: object.CRC32C(segment.Bytes())}); err != nil {
					t.Fatal(err)
				}
			}
			until(t, func() error {
				found, err := b.upkeep.Scrub(t.Context(), r, upkeep.Wish{})
				if err == nil && found.Young > 0 {
					return errors.New("their time has not come")
				}
				if err != nil || (found.Diverged == 2) != x.stays {
					t.Fatalf("found %+v, %v", found, err)
				}
				return nil
			})
			for _, key := range keys {
				if _, err := b.uploads.Head(t.Context(), key); (err == nil) != x.stays {
					t.Errorf("%s: expected it to stay: %v, found %v", key, x.stays, err)
				}
			}
			if _, err := b.uploads.Delete(t.Context(), keys); err != nil {
				t.Fatal(err)
			}
			if _, err := b.upkeep.Scrub(t.Context(), r, upkeep.Wish{}); err != nil { // which forgets them
				t.Fatal(err)
			}
		})
	}
}
