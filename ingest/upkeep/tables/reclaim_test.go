package tables

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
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
	all.writer.pace = p.pace
	return all
}

// visitDue makes the visits that Run would, a few times over. It needs the clock of synctest.
func (p *people) visitDue(all *Tables) {
	for range 3 {
		for _, one := range all.due([]*metadata.Topic{p.topic}) {
			all.visit(p.Context(), one)
		}
		<-time.After(commitEvery)
		synctest.Wait()
	}
}

func TestReclaimWaitsWhileAnotherTableHasItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeople(t, 24*time.Hour)
		all := p.maintained()
		p.visitDue(all)
		p.compact()

		other := &progress{}
		all.writer.passing.Store(other)
		returned := make(chan error, 1)
		go func() { returned <- all.Reclaim(t.Context(), 1) }()
		p.visitDue(all)
		if len(returned) > 0 {
			t.Fatalf("Reclaim has returned %v while the table has %s", <-returned, p.values())
		}

		all.writer.endPass(other)
		p.visitDue(all)
		if len(returned) == 0 || p.values() != "first second tombstone" {
			t.Fatalf("Reclaim has returned: %v; the table has %s", len(returned) > 0, p.values())
		}
		must(t, <-returned)
	})
}

// leaderlessLog is a log whose one partition has no leader that responds.
type leaderlessLog struct{ Log }

func (leaderlessLog) Look(context.Context, *metadata.Topic, []int64) []*Bounds { return []*Bounds{nil} }

func TestTheErasureAgeIsZeroOnlyIfAllIsKnownToBeErased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeople(t, 24*time.Hour)
		all := p.maintained()
		expect := func(when string, zero bool) {
			t.Helper()
			if age := all.ErasureAge(1); (age == 0) != zero {
				t.Errorf("%s the age is %v", when, age)
			}
		}

		expect("before the first visit", false)
		p.visitDue(all)
		expect("with nothing to erase", true)

		all.writer.log = leaderlessLog{p.log}
		p.compact()
		p.visitDue(all)
		expect("while visits fail", false)

		all.writer.log = p.log
		p.visitDue(all)
		expect("while an erased value waits", false)
		if age := all.ErasureAge(2); age != 0 {
			t.Errorf("the age of another shard is %v", age)
		}
	})
}
