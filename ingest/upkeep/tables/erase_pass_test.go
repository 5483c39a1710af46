package tables

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
)

// write adds a batch of one record.
func (p *people) write(key, value string) {
	b := batch.NewBuilder(batch.BuilderOptions{})
	if value == tombstone {
		b.Add(0, []byte(key), nil)
	} else {
		b.Add(0, []byte(key), []byte(value))
	}
	p.log.add(0, b.Build())
}

// compactAway finishes a round of compaction that has removed the records at some offsets.
func (p *people) compactAway(offsets ...int64) {
	p.log.retain(p, 0, func(offset int64) bool { return !slices.Contains(offsets, offset) })
	p.log.cleaned[0] = p.log.end(0)
}

// passWhileBehind runs a whole pass before the table takes any further record, as happens while it has a backlog.
func (p *people) passWhileBehind() {
	c, err := p.open(p.Context(), p.topic)
	must(p, err)

	p.progress.reclaim = true
	must(p, c.erase(p.Context(), p.topic, &p.progress, p.writer.log.Look(p.Context(), p.topic, nil)))
	if p.progress.pass != nil {
		p.Fatal("the pass has not finished")
	}
}

func TestAKeyThatIsDeletedTwiceWhileTheTableIsBehind(t *testing.T) {
	p := newPeople(t, time.Hour)
	p.write("ann", "again")
	p.live(time.Minute)

	p.write("ann", tombstone)
	p.compactAway(0, 1, 4) // The topic keeps both tombstones for its table.
	p.passWhileBehind()

	p.live(time.Hour)
	if counts, _ := p.said(); counts || p.values() != "first second tombstone" {
		t.Errorf("the table has %s, and the metric counts it: %v", p.values(), counts)
	}
}

// movedLog is a topic whose older records another shard has lent.
type movedLog struct{ *fakeLog }

func (l movedLog) Look(ctx context.Context, t *metadata.Topic, from []int64) []*Bounds {
	all := l.fakeLog.Look(ctx, t, from)
	all[0].Stored.Loans = []format.Loan{{}}
	return all
}

func TestALenderThatCompactsAfterThePass(t *testing.T) {
	p := newPeople(t, time.Hour)
	p.writer.log = movedLog{p.log}
	p.live(time.Minute)

	p.write("cy", "lent")
	p.write("cy", tombstone)
	p.compactAway() // The owner has finished, and the lender has not begun.
	p.passWhileBehind()
	p.live(time.Minute)
	p.compactAway(0, 1, 4)

	p.live(time.Hour)
	if counts, _ := p.said(); counts || p.values() != "first second tombstone tombstone" {
		t.Errorf("the table has %s, and the metric counts it: %v", p.values(), counts)
	}
}

func TestAPassOnABrokerThatDoesNotKnowANewPartitionYet(t *testing.T) {
	p := newPeople(t, time.Hour)
	wider := newLog(2)
	wider.batches[0] = p.log.batches[0]
	settle(t, newWriter(t, p.store, wider, &p.clock), newTopic(2, modeText), &progress{})

	p.compact()
	p.progress.reclaim = true
	if _, err := p.maintain(t.Context(), p.topic, &p.progress); err == nil {
		t.Error("the pass has judged a partition that it could not read")
	}

	wider.batches[0], wider.cleaned[0] = p.log.batches[0], p.log.cleaned[0]
	p.writer.log, p.topic = wider, newTopic(2, modeText)
	p.live(time.Minute)
	if p.values() != "first second tombstone" {
		t.Errorf("the table has %s", p.values())
	}
}

func TestAnOlderTableThatRetentionRewritesBeforeItsRepair(t *testing.T) {
	p := newPeople(t, time.Hour)
	p.topic.Config[EraseSetting] = "true"
	olderTable(t, p.writer, p.topic)

	// Version 0.2.0 has gone past a tombstone of bob at offset 4 without seeing it.
	p.write("bob", tombstone)
	p.write("cy", "last")
	p.compactAway(0, 1, 2, 3, 4)
	c, err := p.open(t.Context(), p.topic)
	must(t, err)
	c.offsets.Next[0], c.erasure.Missed = 5, 0
	must(t, c.commit(t.Context(), ""))

	p.log.start[0] = 1
	p.live(time.Hour)
	if counts, _ := p.said(); counts || p.values() != "last" {
		t.Errorf("the table has %s, and the metric counts it: %v", p.values(), counts)
	}
}

func TestADamagedTableLetsOthersErase(t *testing.T) {
	p := newPeople(t, time.Hour)
	damagedTopic, damagedProgress := newTopic(1, modeText), &progress{}
	damagedTopic.Name = "damaged"
	settle(t, p.writer, damagedTopic, damagedProgress)
	p.live(time.Minute)
	p.compact()

	// Its pass takes several rounds, and after the first it loses its manifest list.
	p.fileBytes, damagedProgress.reclaim = 1, true
	_, err := p.maintain(t.Context(), damagedTopic, damagedProgress)
	must(t, err)
	p.fileBytes = fileBytes
	v, err := p.Load(t.Context(), damagedTopic)
	must(t, err)
	_, err = p.store.Delete(t.Context(), []string{p.Prefix(damagedTopic) + v.Current().List()})
	must(t, err)

	for range 60 {
		if _, err := p.maintain(t.Context(), damagedTopic, damagedProgress); err == nil {
			t.Fatal("the damage has gone unnoticed")
		}
		p.live(time.Minute)
	}
	if p.values() != "first second tombstone" {
		t.Errorf("the other table has %s", p.values())
	}
}

// slowManifests lets a few manifests take as long to read as the hundreds of a large table do.
type slowManifests struct {
	object.Store
	clock *time.Time
}

func (s slowManifests) GetRange(ctx context.Context, key string, at int64, p []byte) (int, error) {
	if strings.HasSuffix(key, ".avro") {
		*s.clock = s.clock.Add(appendTime / 3)
	}
	return s.Store.GetRange(ctx, key, at, p)
}

func TestAPassGetsThroughMoreManifestsThanOneStepCanRead(t *testing.T) {
	p := newPeople(t, time.Hour)
	for range 5 {
		p.write("bob", "x")
		p.live(commitEvery)
	}

	c, err := p.open(t.Context(), p.topic)
	must(t, err)
	_, files, err := c.newestFiles(t.Context())
	must(t, err)
	for i := range files {
		must(t, c.setFiles(t.Context(), i, files[i:i+1], nil))
	}
	must(t, c.commit(t.Context(), iceberg.Replace))

	p.compact()
	p.Store, p.progress.reclaim = slowManifests{p.store, &p.clock}, true
	p.live(commitEvery)
	if p.values() != "first second tombstone x x x x x" {
		t.Errorf("the table has %s", p.values())
	}
}
