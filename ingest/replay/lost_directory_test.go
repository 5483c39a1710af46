package replay

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// loseFence leaves a partition with these segments, and a fence for all others that the store does not have.
func loseFence(p *Partition, segments []format.SegmentRow) {
	fence := p.Manifest.Fence
	fence.Key = format.Name{Kind: format.KindFence, Shard: 1, Term: term}.Key()
	fence.Size, fence.Blocks = 1<<20, []format.FenceKey{{Partition: p.Ref}}
	p.Manifest = &format.Manifest{Shard: 1, Segments: segments, Fence: fence}
}

func TestALostDirectoryEndsAtTheFirstRecordBehindIt(t *testing.T) {
	const records = 12
	for listed := 1; listed < records; listed++ {
		l := newLiving(t)
		l.write(0, nil, make([]int64, listed)...)
		l.upload(true)
		l.write(0, nil, make([]int64, records-listed)...)
		l.upload(true)
		l.snapshot()

		topic, err := Find(t.Context(), l.store, "events", time.Time{})
		l.must(err)
		p := &topic.Partitions[0]
		loseFence(p, p.Manifest.Segments[1:])

		got, r := l.read(topic, Options{From: Always, To: Forever})
		if lost := r.Lost(); len(got) != records-listed || len(lost) != 1 || lost[0].From != 0 || lost[0].To != int64(listed) {
			t.Errorf("expected the loss of the first %d records only, found %q and the loss of %+v", listed, got, lost)
		}
	}
}

// A directory is lost, and the store goes away during the search for what lies behind it.
func TestAnOutageDoesNotWidenTheLossOfADirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, store := beginBehindFaults(t)
		loseFence(p.p, nil)
		store.SetAway(true)

		if next, err := p.behindLostDirectory(t.Context(), 0); !errors.Is(err, object.ErrUnavailable) {
			t.Errorf("expected the store's error, found the offset %d and the error %v", next, err)
		}
	})
}
