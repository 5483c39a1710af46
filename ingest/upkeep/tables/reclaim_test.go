package tables

import (
	"context"
	"log/slog"
	"runtime"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// maintained returns the Tables of a broker that leads the topic's shard, number 1.
func (p *people) maintained() *Tables {
	p.topic.Shards[0] = 1
	store := memory.New()
	_, err := metadata.CreateTopic(p.Context(), store, *p.topic)
	must(p, err)
	view, err := metadata.OpenView(p.Context(), store, metadata.ViewOptions{})
	must(p, err)
	p.Cleanup(view.Close)

	all := New(Options{
		Bucket: p.Bucket, Log: p.log, View: view, TempDir: p.tempDir, ErasureDeadline: p.deadline,
		Leads: func(metadata.ShardID) bool { return true }, Logger: slog.New(slog.DiscardHandler),
	})
	all.writer.pace, all.writer.now = p.pace, p.now
	return all
}

// maintainDue makes the rounds that Run would, a few times over. It cannot use synctest: the compressor's
// pool would carry its channels from one test into the next.
func (p *people) maintainDue(all *Tables) {
	for range 3 {
		for _, one := range all.due([]*metadata.Topic{p.topic}) {
			all.maintain(p.Context(), one)

			all.mu.Lock()
			one.due = time.Time{}
			all.mu.Unlock()
		}
		p.clock = p.clock.Add(commitEvery)
	}
}

func TestReclaimWaitsWhileAnotherTableHasItsTurn(t *testing.T) {
	p := newPeople(t, 24*time.Hour)
	all := p.maintained()
	p.maintainDue(all)
	p.compact()

	other := &progress{}
	all.writer.passing.Store(other)
	one := all.tables[p.topic.ID]
	returned := make(chan error, 1)
	go func() { returned <- all.Reclaim(t.Context(), 1) }()
	for asked := false; !asked && len(returned) == 0; runtime.Gosched() {
		all.mu.Lock()
		asked = one.reclaims > 0
		all.mu.Unlock()
	}

	p.maintainDue(all)
	if done, err := all.reclaimed(map[*table]int{one: 1}); done || err != nil || len(returned) > 0 {
		t.Fatalf("the request is served (%v) while the table has %s", err, p.values())
	}

	all.writer.endPass(other)
	p.maintainDue(all)
	if p.values() != "first second tombstone" {
		t.Fatalf("the table has %s", p.values())
	}
	must(t, <-returned)
}

// leaderlessLog is a log whose one partition has no leader that responds.
type leaderlessLog struct{ Log }

func (leaderlessLog) Look(context.Context, *metadata.Topic, []int64) []*Bounds { return []*Bounds{nil} }

func TestTheErasureAgeIsZeroOnlyIfAllIsKnownToBeErased(t *testing.T) {
	p := newPeople(t, 24*time.Hour)
	all := p.maintained()
	expect := func(when string, zero bool) {
		t.Helper()
		if age := all.ErasureAge(1); (age == 0) != zero {
			t.Errorf("%s the age is %v", when, age)
		}
	}

	expect("before the first round", false)
	p.maintainDue(all)
	expect("with nothing to erase", true)

	all.writer.log = leaderlessLog{p.log}
	p.compact()
	p.maintainDue(all)
	expect("while rounds fail", false)

	all.writer.log = p.log
	p.maintainDue(all)
	expect("while an erased value waits", false)
	if age := all.ErasureAge(2); age != 0 {
		t.Errorf("the age of another shard is %v", age)
	}
}
