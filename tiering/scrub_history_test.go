package tiering_test

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/objecttest"
)

// dueOrphan puts a segment of a former term with the partitions 0 to 2, and lets its grace period pass.
func (s *scrubbed) dueOrphan() (key string) {
	s.t.Helper()
	var segment bytes.Buffer
	w, err := format.NewWriter(&segment, format.SegmentInfo{Cluster: cluster, Shard: 1, Term: 2, FirstIndex: 5, LastIndex: 6})
	if err != nil {
		s.t.Fatal(err)
	}
	for n := range int32(3) {
		err = errors.Join(err, w.BeginPartition(format.PartitionRef(n+1), format.Key{Partition: n}, "t"), w.Add(makeBatch(0, 1, 10, 1)))
	}
	if _, finished := w.Finish(); err != nil || finished != nil {
		s.t.Fatal(err, finished)
	}
	key = format.ObjectKey(cluster, format.Name{Kind: format.KindSegment, Shard: 1, Term: 2, Number: 5, Random: 1}.Key())
	objecttest.Put(s.t, s.store, key, segment.Bytes())
	s.scrub()
	s.now = s.now.Add(time.Hour)
	return key
}

func TestScrubKeepsAnOrphanForAnyOfItsPartitions(t *testing.T) {
	for _, verdict := range []tiering.Verdict{tiering.Redundant, tiering.Undecided, tiering.Diverged} {
		for odd := range int32(3) {
			s := newScrubbed(t)
			key := s.dueOrphan()
			s.o.Compare = func(_ context.Context, part tiering.OrphanPart) tiering.Verdict {
				if part.Key.Partition == odd {
					return verdict
				}
				return tiering.Redundant
			}
			if r := s.scrub(); s.there(key) != (verdict != tiering.Redundant) || (r.Diverged > 0) != (verdict == tiering.Diverged) {
				t.Errorf("verdict %d on partition %d: the orphan stays: %v, and the report is %+v", verdict, odd, s.there(key), r)
			}
		}
	}
}

func TestScrubKeepsAnOrphanWhileReadsFail(t *testing.T) {
	s := newScrubbed(t)
	key, store := s.dueOrphan(), &interfering{Store: s.store}
	store.get.Store(new(func() error { return object.ErrUnavailable }))
	s.o.Store = store
	if _, err := tiering.Scrub(ctx(t), s.o); !errors.Is(err, object.ErrUnavailable) || !s.there(key) {
		t.Errorf("expected the store's error and the orphan to stay, found %v and %v", err, s.there(key))
	}
}
