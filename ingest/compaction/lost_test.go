package compaction

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

const cluster = "cluster"

// stored is a shard with the compacted partitions 1 and 2, in real objects.
type stored struct {
	*tiering.Sealer
	t      *testing.T
	shard  *tieringtest.Shard
	store  *faulty.Store
	marks  [3]int64
	hidden []string
}

func newStored(t *testing.T) *stored {
	s := &stored{t: t, shard: tieringtest.New(1), store: faulty.New(memory.New(memory.Options{}), 1)}
	var err error
	s.Sealer, err = tiering.Start(tiering.Options{Cluster: cluster, Shard: 1, Term: 1, Source: s.shard, Committer: s.shard, Store: s.store,
		SegmentBytes: 1 << 40, SegmentAge: time.Hour, Tick: time.Hour, PaceFactor: -1, GatherBytes: 4 << 10, PieceBytes: 1})
	s.must(err)
	t.Cleanup(s.Stop)
	return s
}

func (s *stored) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *stored) Lent() []partition.Lent { return nil }

func (s *stored) Partitions(after format.PartitionRef, _ int, dst []partition.Bounds) []partition.Bounds {
	for ref := after + 1; ref <= 2; ref++ {
		p := s.shard.Partition(ref)
		dst = append(dst, partition.Bounds{Ref: ref, Key: partition.Key{Partition: int32(ref)}, TieredEnd: p.Next, Decided: p.Next, ColdBytes: 1, CleanedTo: s.marks[ref]})
	}
	return dst
}

func (s *stored) View(k partition.Key) (partition.View, bool) {
	p := s.shard.Partition(format.PartitionRef(k.Partition))
	return partition.View{Key: k, Ref: p.Ref, Manifest: s.shard.Manifest(), LogStart: p.From, TieredEnd: p.Next}, true
}

func (s *stored) MarkCleaned(_ context.Context, cleaned []partition.Cleaned) error {
	for _, c := range cleaned {
		s.marks[c.Ref] = c.UpTo
	}
	return nil
}

// put seals a segment with one record for each of some partitions; a nil value deletes the key.
func (s *stored) put(key string, value []byte, refs ...format.PartitionRef) {
	s.shard.Append(refs, func(format.PartitionRef, int64) batch.Batch {
		return batch.NewBuilder(batch.BuilderOptions{}).Add(1, []byte(key), value).Build()
	})
	s.must(s.Roll(s.t.Context()))
}

// hide has the store deny the objects of a kind that it has now.
func (s *stored) hide(kind format.Kind) {
	s.must(s.store.List(s.t.Context(), cluster+"/", "", func(i object.Info) bool {
		if name, err := format.ParseName(i.Key[len(cluster+"/"):]); err == nil && name.Kind == kind {
			s.hidden = append(s.hidden, i.Key, format.ObjectKey(cluster, name.Twin().Key()))
		}
		return true
	}))
	s.ail(faulty.Ailment{Lost: true})
}

func (s *stored) ail(a faulty.Ailment) {
	for _, key := range s.hidden {
		s.store.SetObject(key, a)
	}
}

// compact runs compaction for long enough that what is hidden counts as lost.
func (s *stored) compact() {
	ctx, cancel := context.WithTimeout(s.t.Context(), 50*time.Minute)
	defer cancel()
	r := index.NewReader(s.store, index.Options{Cluster: cluster})
	defer r.Close()
	Run(ctx, Options{
		Shard: s, Store: r, Turn: make(chan struct{}, 1), Stats: &Stats{}, Logger: slog.New(slog.DiscardHandler), Now: time.Now,
		Limits: func() Limits { return Limits{Every: time.Minute, Memory: 1 << 20, BytesPerSecond: 1 << 20} },
		Topic:  func(metadata.TopicID) (settings.Topic, bool) { return compacted, true },
	})
}

// age has the rounds done that a tombstone needs to go.
func (s *stored) age() {
	for range 2 {
		s.put("z", []byte("v"), 1, 2)
		s.compact()
	}
}

// keysOf lists the keys that a consumer reads; a minus follows that of a tombstone.
func keysOf(t *testing.T, r *index.Reader, p index.Partition) (got string) {
	t.Helper()
	for at := p.LogStart; at < p.TieredEnd; {
		d, err := r.Read(t.Context(), index.ReadRequest{Partition: p, Offset: at, MaxBytes: 1, MinOne: true})
		if err != nil {
			t.Fatal(err)
		}
		err = batch.Iterate(d.Pieces[0], func(r batch.Record) bool {
			if got += string(r.Key); r.Value == nil {
				got += "-"
			}
			return true
		})
		if err != nil {
			t.Fatal(err)
		}
		at = d.NextOffset
		d.Release()
	}
	return got
}

// expect compares the keys that a consumer reads.
func (s *stored) expect(ref format.PartitionRef, want string) {
	s.t.Helper()
	r := index.NewReader(s.store, index.Options{Cluster: cluster})
	defer r.Close()
	l := s.shard.Partition(ref)
	p := index.Partition{Manifest: s.shard.Manifest(), Ref: ref, LogStart: l.From, TieredEnd: l.Next, Cleaned: l.Next}
	if got := keysOf(s.t, r, p); got != want {
		s.t.Errorf("partition %d: expected %q, found %q", ref, want, got)
	}
}

// A key that is deleted while its value is lost is still deleted when that is back. Other partitions
// are compacted meanwhile, and so is this one once its log start has passed the loss.
func TestDeletedKeysDoNotComeBack(t *testing.T) {
	for name, c := range map[string]struct {
		lose func(*stored)
		left string
	}{
		"segment":                {func(s *stored) { s.compact(); s.hide(format.KindSegment) }, "cbz"},
		"run":                    {func(s *stored) { s.compact(); s.hide(format.KindRun) }, "cbz"},
		"segment before its run": {func(s *stored) { s.hide(format.KindSegment) }, "acba-z"},
	} {
		for end, back := range map[string]bool{" is back": true, " is given up": false} {
			t.Run(name+end, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := newStored(t)
					s.put("a", []byte("v"), 1)
					s.put("c", []byte("v"), 1)
					c.lose(s)
					for range 8 { // a run
						s.put("b", []byte("v"), 1, 2)
					}
					s.put("a", nil, 1, 2)
					s.age()
					s.age()
					left := c.left
					if s.expect(2, "bz"); back {
						s.ail(faulty.Ailment{})
					} else {
						s.shard.SetLogStart(1, 2)
						left = "bz"
					}
					s.age()
					s.expect(1, left)
				})
			})
		}
	}
}

// Compaction opens no gap between a lost segment and the log start that has passed it.
func TestLossStaysBelowTheLogStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStored(t)
		s.put("a", []byte("v"), 1)
		s.hide(format.KindSegment)
		s.ail(faulty.Ailment{}) // until it is in a run
		for range 7 {
			s.put("b", []byte("v"), 1)
		}
		s.must(s.Settle(t.Context()))
		s.ail(faulty.Ailment{Lost: true})
		s.shard.SetLogStart(1, 1)
		s.age()
		s.expect(1, "bz")
	})
}
