package tables

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
)

// people is the table of a compacted topic, in which a tombstone at offset 3 erases the value at offset 0.
type people struct {
	*testing.T
	*writer
	store    *memory.Store
	log      *fakeLog
	topic    *metadata.Topic
	clock    time.Time
	progress progress
}

func newPeople(t *testing.T, deadline time.Duration) *people {
	p := &people{T: t, store: memory.New(memory.Options{}), log: newLog(1), topic: newTopic(1, modeText), clock: time.Now()}
	p.writer = newWriter(t, p.store, p.log, &p.clock)
	p.deadline = func() time.Duration { return deadline }

	b := batch.NewBuilder(batch.BuilderOptions{})
	b.Add(0, []byte("ann"), []byte("private"))
	b.Add(1, []byte("bob"), []byte("first"))
	b.Add(2, []byte("bob"), []byte("second"))
	b.Add(3, []byte("ann"), nil)
	p.log.add(0, b.Build())
	return p
}

func (p *people) compact() {
	p.log.retain(p, 0, func(offset int64) bool { return offset >= 2 })
	p.log.cleaned[0] = 4
}

// live runs rounds of the table for some time, as often as a broker would at least.
func (p *people) live(d time.Duration) {
	for end := p.clock.Add(d); p.clock.Before(end); p.clock = p.clock.Add(commitEvery) {
		settle(p, p.writer, p.topic, &p.progress)
	}
}

// inBucket tells whether any file has the erased value, whichever snapshot it belongs to.
func (p *people) inBucket() bool {
	v, err := p.Load(p.Context(), p.topic)
	must(p, err)
	files := 0
	for _, s := range v.Snapshots {
		cache := map[string][]textRow{}
		rows, err := rowsOf(p.Context(), p.Bucket, p.Prefix(p.topic), &s, cache)
		must(p, err)
		if rows[place{0, 0}] == "private" {
			return true
		}
		files = max(files, len(cache))
	}
	return strings.Count(strings.Join(p.store.Keys(), " "), ".parquet") > files
}

func (p *people) values() string {
	v, err := p.Load(p.Context(), p.topic)
	must(p, err)
	rows, err := rowsOf(p.Context(), p.Bucket, p.Prefix(p.topic), v.Current(), map[string][]textRow{})
	must(p, err)
	return strings.Join(slices.Sorted(maps.Values(rows)), " ")
}

// said returns whether the metric counts the table, and the warnings.
func (p *people) said() (counts bool, warnings string) {
	report := p.progress.report(p.topic)
	all := &Tables{tables: map[metadata.TopicID]*table{{}: {topic: p.topic, report: report}}}
	return !report.waitingSince.IsZero(), strings.Join(all.Warnings(func(*metadata.Topic) time.Duration { return -1 }), "\n")
}

// A restore leaves such a removal, and it lasts as long as time travel does.
func TestTheMetricCountsNoRemovalOfATableThatErasesNothing(t *testing.T) {
	p := progress{erasure: erasure{ByDefault: true, Removals: []removal{{Since: 1000}}}}

	for setting, counts := range map[string]bool{"auto": true, "true": true, "false": false} {
		topic := &metadata.Topic{Config: map[string]string{EraseSetting: setting}}
		if since := p.waitingSince(topic); since.IsZero() == counts {
			t.Errorf("%s=%s: expected it to count: %v, found the time %v", EraseSetting, setting, counts, since)
		}
	}
}

func TestAnErasedValueLeavesTheBucketWithinTheDeadline(t *testing.T) {
	for _, deadline := range []time.Duration{5 * time.Minute, 24 * time.Hour} {
		p := newPeople(t, deadline)
		p.live(2 * deadline)
		if counts, _ := p.said(); counts || p.values() != "first private second tombstone" {
			t.Fatalf("before compaction the table has %s, and the metric counts it: %v", p.values(), counts)
		}

		p.compact()
		for end := p.clock.Add(deadline); p.clock.Before(end); {
			p.live(deadline / 40)
			if counts, _ := p.said(); counts != p.inBucket() {
				t.Fatalf("the bucket has the value: %v; the metric says so: %v", p.inBucket(), counts)
			}
			p.progress = progress{} // Another broker takes over.
		}
		if p.inBucket() || p.values() != "first second tombstone" {
			t.Errorf("after %v the table has %s, and the bucket %v", deadline, p.values(), p.store.Keys())
		}
	}
}

func TestATombstoneThatTheTableHasMissedErasesToo(t *testing.T) {
	p := newPeople(t, time.Hour)
	p.live(time.Minute)

	for _, value := range [][]byte{nil, []byte("last")} {
		b := batch.NewBuilder(batch.BuilderOptions{})
		b.Add(4, append([]byte("bob"), value...), value)
		p.log.add(0, b.Build())
	}
	p.log.retain(t, 0, func(offset int64) bool { return offset == 5 })
	p.log.cleaned[0] = 6

	p.live(time.Hour)
	if p.values() != "last" {
		t.Errorf("the table has %s", p.values())
	}
}

func TestReclaimErasesAtOnce(t *testing.T) {
	p := newPeople(t, 24*time.Hour)
	p.live(time.Minute)
	p.compact()
	p.progress.reclaim = true
	p.live(time.Minute)
	if counts, _ := p.said(); counts || p.inBucket() || p.progress.reclaim {
		t.Errorf("the table has %s, and the bucket %v", p.values(), p.store.Keys())
	}
}

func TestAnOlderTableErasesByItsOwnersChoice(t *testing.T) {
	p := newPeople(t, time.Hour)
	olderTable(t, p.writer, p.topic)
	p.compact()

	for _, step := range []struct {
		setting, values string
		after           time.Duration
		told            bool
	}{
		{"auto", "first private second tombstone", 2 * time.Minute, true},
		{"auto", "first private second tombstone", 2 * time.Hour, true},
		{"false", "first private second tombstone", time.Minute, false},
		{"true", "first second tombstone", time.Hour, false},
	} {
		p.topic.Config[EraseSetting] = step.setting
		p.live(step.after)
		counts, warnings := p.said()
		if p.values() != step.values || counts != step.told || strings.Contains(warnings, EraseSetting+"=true") != step.told {
			t.Fatalf("with %s the table has %s; the metric counts it: %v; the warnings are %q", step.setting, p.values(), counts, warnings)
		}
	}
}

func TestARepairSaysHowFarItIs(t *testing.T) {
	p := newPeople(t, time.Hour)
	olderTable(t, p.writer, p.topic)
	c, err := p.open(t.Context(), p.topic)
	must(t, err)
	p.progress.remember(c, p.topic, nil)
	if _, warnings := p.said(); !strings.Contains(warnings, "is being repaired, 0 % done with 1 MiB left") {
		t.Errorf("before the repair the warnings are %q", warnings)
	}

	p.live(time.Minute)
	if _, warnings := p.said(); warnings != "" || p.values() != "first private second tombstone" {
		t.Errorf("after the repair the table has %s, and the warnings are %q", p.values(), warnings)
	}
}

// An incremental reader goes on from its last snapshot, if that is an ancestor of the current one.
func TestARestoredTableHasNoAncestors(t *testing.T) {
	p := newPeople(t, time.Hour)
	p.live(time.Minute)
	before, err := p.Load(t.Context(), p.topic)
	must(t, err)

	p.restore, p.progress = 1, progress{}
	p.live(commitEvery)
	after, err := p.Load(t.Context(), p.topic)
	must(t, err)
	first := after.Snapshots[0]
	if after.UUID == before.UUID || first.ID <= before.Current().ID || first.ParentID != 0 || p.values() != "first private second tombstone" {
		t.Errorf("the table %s has become %s, which begins with %+v and has %s", before.UUID, after.UUID, first, p.values())
	}
}

func TestAClockThatWasAheadPutsNoErasureOff(t *testing.T) {
	const deadline, ahead = time.Hour, 365 * 24 * time.Hour
	p := newPeople(t, deadline)
	p.live(time.Minute)
	p.compact()

	p.clock = p.clock.Add(ahead)
	p.live(time.Minute)
	p.clock = p.clock.Add(-ahead)

	p.live(deadline)
	if p.inBucket() || p.values() != "first second tombstone" {
		t.Errorf("the table has %s, and the bucket %v", p.values(), p.store.Keys())
	}
}
