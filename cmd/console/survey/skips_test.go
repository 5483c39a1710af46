package survey

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/partition"
	"thermocline/tiering/format"
	"thermocline/tiering/object/faulty"
	"thermocline/wal/shard"
)

const skipLength = 1_000_000_000

// skip begins an incarnation with a skip. It returns the offset of the next record.
func (p *storedPartition) skip() (next int64) {
	p.shard.Epoch = int32(shard.FirstTerm(incarnationOf(p.shard.Epoch) + 1))

	from := p.shard.Partition(0).Next
	for _, b := range (partition.Skip{From: from, To: from + skipLength}).Batches() {
		p.append(b)
	}
	p.upload()
	p.shard.Epoch++
	return from + skipLength
}

// failOver is skip, and also returns the key of that segment. It is for a log with too few segments for a directory run,
// which could take this one at any moment.
func (p *storedPartition) failOver() (key string, next int64) {
	next = p.skip()

	segments := p.shard.Manifest().LevelZero()
	return format.ObjectKey("test", segments[len(segments)-1].Key), next
}

// makeRun uploads so many segments that the earlier ones go into a directory run.
func (p *storedPartition) makeRun() {
	for range 10 {
		p.upload(hoursAgo(1))
	}
	must(p.t, p.sealer.Settle(p.t.Context()))

	if left := len(p.shard.Manifest().LevelZero()); left > 10 {
		p.t.Fatalf("expected a run, found %d segments outside of one", left)
	}
}

func (p *storedPartition) skippedFrom(offset int64) (count int64, known bool) {
	return p.station.readable(p.t.Context(), p.held(), Place{Offset: offset}).Skipped(offset)
}

func TestALostSkipIsUnknownUntilItIsBack(t *testing.T) {
	for name, c := range map[string]struct {
		failovers     int64
		keptDirectory bool
		mergedWithout bool
	}{
		"with its directory": {failovers: 1},
		"only its batches":   {failovers: 1, keptDirectory: true},
		"before another":     {failovers: 2},
		"left out of a run":  {failovers: 1, mergedWithout: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newStoredPartition(t)
				p.upload(hoursAgo(5))
				key, next := p.failOver()
				for range c.failovers - 1 {
					next = p.skip()
				}
				p.upload(hoursAgo(1))

				if c.keptDirectory {
					_, _, err := p.station.beginningOf(t.Context(), p.held(), 1)
					must(t, err)
				}

				p.store.SetObject(key, faulty.Ailment{Lost: true})
				if c.mergedWithout {
					p.makeRun()
				}

				if count, known := p.skippedFrom(0); known {
					t.Errorf("expected that the skips are unknown, found %d skipped offsets", count)
				}
				if _, known := p.skippedFrom(next); !known && !c.keptDirectory {
					t.Error("the lag of a group behind the skip is unknown")
				}

				// The reader does not ask for a lost object again at once.
				p.store.SetObject(key, faulty.Ailment{})
				<-time.After(time.Minute)
				if count, known := p.skippedFrom(0); !known || count != c.failovers*skipLength {
					t.Errorf("the segment is back: expected %d skipped offsets, found %d, known: %v", c.failovers*skipLength, count, known)
				}
			})
		})
	}
}

// Beyond extentsWeighed, bytes are estimated from offsets.
func TestSkippedOffsetsWeighNothing(t *testing.T) {
	const records = 2 * extentsWeighed
	p := newStoredPartition(t)
	one := batchAt(hoursAgo(1))
	fill := func() {
		for range records {
			p.shard.Epoch++ // That ends an extent.
			p.append(one)
		}
		p.upload()
	}

	fill()
	next := p.skip()
	fill()

	for offset, waiting := range map[int64]int{records / 4: records * 7 / 4, next: records} {
		c, err := p.look(offset)
		must(t, err)

		if want := float64(waiting * len(one)); math.Abs(float64(c.bytes)-want) > want/100 {
			t.Errorf("from offset %d on: expected %.0f bytes, found %d", offset, want, c.bytes)
		}
	}
}

func TestSkippedOffsetsWeighNothingInTheTail(t *testing.T) {
	h := &held{View: partition.View{HotBytes: 4000, LogEnd: skipLength + 4}}
	r := Readable{Skips: []Skip{{From: 1, To: skipLength + 1}}}

	if bytes := h.hotBytesFrom(r, skipLength+1); bytes != 3000 {
		t.Errorf("three of four records follow the skip: expected 3000 bytes, found %d", bytes)
	}
}
