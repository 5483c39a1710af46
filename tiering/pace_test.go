package tiering

import (
	"context"
	"slices"
	"testing"
	"time"
)

func TestPaceFollowsIngest(t *testing.T) {
	p := pace{factor: 1.5}
	now := time.Unix(1000, 0)
	var total int64
	const ingest = 40 << 20 // bytes/s
	for range 600 {
		now = now.Add(100 * time.Millisecond)
		total += ingest / 10
		p.observe(now, total, Pending{})
	}
	if got := took(&p, now, 120<<20); got < 1900*time.Millisecond || got > 2100*time.Millisecond {
		t.Fatalf("120 MiB at 1.5 times 40 MiB/s took %v", got)
	}
	p.observe(now, total, Pending{Urgent: true})
	if got := took(&p, now, 120<<20); got != 0 {
		t.Fatalf("an urgent upload was held back for %v", got)
	}
}

func TestPaceFloor(t *testing.T) {
	p := pace{factor: 1.5}
	if got := took(&p, time.Unix(1000, 0), 16<<20); got < 1700*time.Millisecond || got > 2*time.Second {
		t.Fatalf("16 MiB at the floor of 8 MiB/s took %v", got)
	}
}

// A store that is slower than the pace, or a load that has just begun, leaves a backlog.
func TestBacklogHurries(t *testing.T) {
	p, now := pace{factor: 1.5}, time.Unix(1000, 0)
	p.observe(now, 0, Pending{Bytes: 64 << 20})
	if got := took(&p, now, 64<<20); got > backlogWithin || got < backlogWithin*9/10 || !p.unhurried() {
		t.Fatalf("one segment took %v; unhurried: %v", got, p.unhurried())
	}
	for _, behind := range []Pending{{Bytes: 4 * 64 << 20}, {Bytes: 1, Urgent: true}} {
		if p.observe(now, 0, behind); p.unhurried() {
			t.Errorf("no hurry with %+v", behind)
		}
	}
}

func TestUploadUnderWayBecomesUrgent(t *testing.T) {
	now := time.Unix(1000, 0)
	u := uploader{o: &Options{Tick: time.Second, Now: func() time.Time { return now }}, pace: &pace{factor: 1.5}}
	var pending Pending
	u.look = func(now time.Time) { u.pace.observe(now, 0, pending) }
	ended, cancel := context.WithCancel(t.Context()) // so that a wait is an error
	cancel()
	pacer := u.pacer()
	if pacer(ended, 1<<30) != nil || pacer(ended, 1) == nil {
		t.Fatal("expected the second piece to wait for the first")
	}
	now, pending.Urgent = now.Add(u.o.Tick), true
	if pacer(ended, 1) != nil {
		t.Error("the log fills, and the upload is still held back")
	}
}

func TestPaceOff(t *testing.T) {
	p := pace{factor: -1}
	if got := took(&p, time.Unix(1000, 0), 1<<30); got != 0 {
		t.Fatalf("held back for %v", got)
	}
}

// took sends n bytes in parts, as an adapter does, with a clock of its own.
func took(p *pace, start time.Time, n int) time.Duration {
	now := start
	const part = 256 << 10
	for ; n > 0; n -= part {
		now = now.Add(max(0, p.delay(now, part)))
	}
	return now.Sub(start)
}

// filling is a shard of which only the pending bytes are known.
type filling struct {
	Source
	bytes int64
}

func (f *filling) Pending() (Pending, bool) {
	return Pending{Bytes: f.bytes, OldestIndex: 1}, f.bytes > 0
}

func TestShardsThatFillAlikeSealApart(t *testing.T) {
	var due []int64
	for shard := range uint32(6) {
		f := &filling{}
		o := Options{Shard: shard + 1, Source: f, Now: func() time.Time { return time.UnixMilli(0) }}
		s := &Sealer{o: o.withDefaults(), dueBytes: defaultSegmentBytes}
		for !s.triggered() {
			f.bytes += 1 << 20
		}
		due = append(due, f.bytes)
	}
	slices.Sort(due)
	for i, n := range due {
		if n < rollBurst || n > defaultSegmentBytes || i > 0 && n-due[i-1] < defaultSegmentBytes/16 {
			t.Fatalf("expected first segments of well spread sizes, found %v", due)
		}
	}
}

// At its usual pace, an upload would take two thirds of a link of 100 Mbit/s from replication.
func TestUploadsYieldWhileProducersWaitForLinks(t *testing.T) {
	const ingest, segment = 2 << 20, 44 << 20
	p, now, total := pace{factor: 1.5}, time.Unix(1000, 0), int64(0)

	pending := Pending{Bytes: segment}
	pass := func(ticks int, waits uint64) time.Duration {
		for range ticks {
			now, total = now.Add(100*time.Millisecond), total+ingest/10
			pending.LinkWaits += waits
			p.observe(now, total, pending)
		}
		p.next = time.Time{}
		return took(&p, now, segment)
	}

	if got := pass(600, 1); got < 19*time.Second || got > segment/ingest*time.Second {
		t.Errorf("expected an upload that just keeps up with the producers, found %v for 22 s of records", got)
	}
	p.rolls.Add(1)
	if got := pass(1, 1); got < 8*time.Second || got > 10*time.Second {
		t.Errorf("expected a roll that takes less than half as long, found %v", got)
	}
	if got := pass(5, 0); got > backlogWithin {
		t.Errorf("the links are free again, and the upload takes %v", got)
	}

	pending.Urgent = true
	if got := pass(1, 1); got != 0 {
		t.Errorf("the log fills, and the upload is held back for %v", got)
	}
}
