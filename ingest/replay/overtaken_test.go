package replay

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/tiering/object"
	"thermocline/wal/shard"
)

// segmentsAt writes a segment for each timestamp, with one record that fills a read. It returns their keys.
func (l *living) segmentsAt(times ...int64) (keys []string) {
	for _, at := range times {
		l.write(0, make([]byte, readBytes), at)
		keys = append(keys, l.upload(true))
	}
	l.snapshot()
	return keys
}

// overtaken replays the topic after an object was deleted. meanwhile changes what the replay's next look finds.
func (l *living) overtaken(o Options, deleted string, meanwhile func(*Partition)) ([]string, []Lost) {
	o.Again = func(ctx context.Context) (*Topic, error) {
		now, err := Find(ctx, l.store, "events", time.Time{})
		if err == nil {
			meanwhile(&now.Partitions[0])
		}
		return now, err
	}

	got, r := l.replay(o, func() {
		_, err := l.store.Delete(l.t.Context(), []string{deleted})
		l.must(err)
	})
	return got, r.Lost()
}

// Only compaction that has seen records beyond the replay's end can have cost a key.
func TestWhatCompactionHasKeptIsReadToTheEnd(t *testing.T) {
	const end = 4
	for cleaned, want := range map[int64][]Lost{
		end:     nil,
		end + 1: {{Partition: 0, From: 1, To: 1, Err: errCompacted}},
	} {
		l := newLiving(t)
		rewritten := l.segmentsAt(10, 11, 12, 13)[1]
		body := make([]byte, 2*readBytes)
		n, err := l.store.GetRange(t.Context(), rewritten, 0, body)
		l.must(err)

		got, lost := l.overtaken(Options{From: Always, To: Forever}, rewritten, func(p *Partition) {
			p.Cleaned = cleaned
			l.put(strings.TrimPrefix(rewritten, cluster+"/"), body[:n])
		})
		if len(got) != end || !slices.Equal(lost, want) {
			t.Errorf("cleaned to %d: expected all records and %+v, found %q and %+v", cleaned, want, got, lost)
		}
	}
}

// Running the replay again helps against compaction, but not against a lost object.
func TestALostObjectIsNotBlamedOnCompaction(t *testing.T) {
	l := newLiving(t)
	keys := l.segmentsAt(10, 11, 12)

	_, lost := l.overtaken(Options{From: Always, To: Forever}, keys[1], func(p *Partition) { p.Cleaned = 4 })

	compacted := Lost{Partition: 0, From: 1, To: 1, Err: errCompacted}
	if len(lost) != 2 || lost[0] != compacted || lost[1].To != 2 || !errors.Is(lost[1].Err, object.ErrNotFound) {
		t.Errorf("expected %+v and then the loss of offset 1, found %+v", compacted, lost)
	}
}

// The trim has taken an old record that lay behind a new one.
func TestWhatATrimHasTakenBehindANewRecordIsNamed(t *testing.T) {
	for _, scanToEnd := range []bool{false, true} {
		l := newLiving(t)
		keys := l.segmentsAt(10, 100, 11, 12)

		got, lost := l.overtaken(Options{From: Always, To: 50, ScanToEnd: scanToEnd}, keys[2], func(p *Partition) { p.LogStart = 3 })

		want := []Lost{{Partition: 0, From: 2, To: 3, Err: errOvertaken}}
		if !slices.Equal(got, []string{"0/00@10", "0/03@12"}) || !slices.Equal(lost, want) {
			t.Errorf("ScanToEnd %v: expected two records and %+v, found %q and %+v", scanToEnd, want, got, lost)
		}
	}
}

// No snapshot lists the last two segments, so a second look at the bucket ends before the one that is gone.
// The replay may also take that look because an earlier object is gone.
func TestASegmentThatVanishesBeforeASnapshotListsItIsNamed(t *testing.T) {
	for alsoFirst, wantLost := range map[bool][][2]int64{false: {{2, 3}}, true: {{0, 1}, {2, 3}}} {
		l := newLiving(t)
		listed := l.segmentsAt(10, 11)
		l.write(0, make([]byte, readBytes), 12)
		gone := []string{l.upload(true)}
		l.write(0, make([]byte, readBytes), 13)
		l.upload(true)
		if alsoFirst {
			gone = append(gone, listed[0])
		}

		again := func(ctx context.Context) (*Topic, error) { return Find(ctx, l.store, "events", time.Time{}) }
		got, r := l.replay(Options{From: Always, To: Forever, Again: again}, func() {
			_, err := l.store.Delete(t.Context(), gone)
			l.must(err)
		})

		var lost [][2]int64
		accounted := int64(len(got))
		for _, x := range r.Lost() {
			lost = append(lost, [2]int64{x.From, x.To})
			accounted += x.To - x.From
		}
		if !slices.Equal(lost, wantLost) || accounted != 4 {
			t.Errorf("expected the other records and the losses %v, found %q and %v", wantLost, got, lost)
		}
	}
}

// A second look at the bucket would not know that the transaction was aborted.
func TestAbortedRecordsStayOutIfTheirMarkerVanishes(t *testing.T) {
	l := newLiving(t)
	l.snapshot()
	l.begin(0, 5, 11)
	l.upload(true)
	l.end(0, 5, false)
	marker := l.upload(true)

	again := func(ctx context.Context) (*Topic, error) { return Find(ctx, l.store, "events", time.Time{}) }
	got, r := l.replay(Options{From: Always, To: Forever, ReadCommitted: true, Again: again}, func() {
		_, err := l.store.Delete(t.Context(), []string{marker})
		l.must(err)
	})
	if lost := r.Lost(); len(got) > 0 || len(lost) == 0 || lost[0].From != 0 {
		t.Errorf("expected no records and a loss from offset 0 on, found %q and %+v", got, lost)
	}
}

// A restored or recovered shard has other records at the same offsets, and other transactions are aborted there.
func TestAReplayDoesNotGoOnInAnotherHistory(t *testing.T) {
	for elections, wantLost := range map[uint64]int{1000: 0, shard.FirstTerm(1) - term: 1} {
		l := newLiving(t)
		rewritten := l.segmentsAt(10, 11, 12)[1]
		body := make([]byte, 2*readBytes)
		n, err := l.store.GetRange(t.Context(), rewritten, 0, body)
		l.must(err)

		again := func(ctx context.Context) (*Topic, error) {
			l.put(strings.TrimPrefix(rewritten, cluster+"/"), body[:n])
			l.elections = elections
			l.segmentsAt(13)
			return Find(ctx, l.store, "events", time.Time{})
		}
		got, r := l.replay(Options{From: Always, To: Forever, Again: again}, func() {
			_, err := l.store.Delete(t.Context(), []string{rewritten})
			l.must(err)
		})

		if lost := r.Lost(); len(lost) != wantLost || len(got) != 3-wantLost || wantLost > 0 && !errors.Is(lost[0].Err, errOtherHistory) {
			t.Errorf("%d terms later: expected %d lost records, found %q and %+v", elections, wantLost, got, r.Lost())
		}
	}
}
