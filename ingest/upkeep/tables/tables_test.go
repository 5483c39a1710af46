package tables

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/object/memory"
)

func TestWarnings(t *testing.T) {
	failed, ago := errors.New("no leader"), func(d time.Duration) time.Time { return time.Now().Add(-d) }
	for name, c := range map[string]struct {
		table *table
		kept  time.Duration
		want  string
	}{
		"up to date":                {&table{behind: ago(time.Minute)}, -1, ""},
		"one failure":               {&table{err: failed}, -1, ""},
		"two failures":              {&table{err: failed, again: true}, -1, "failed to update and is 0s behind: no leader"},
		"far behind":                {&table{behind: ago(time.Hour)}, -1, "the table of orders is 1h0m"},
		"behind half the retention": {&table{behind: ago(time.Minute)}, 100 * time.Second, "retention removes records after 1m40s"},
	} {
		c.table.topic = &metadata.Topic{Name: "orders"}
		all := &Tables{o: Options{SegmentAge: time.Minute}, tables: map[metadata.TopicID]*table{{}: c.table}}
		said := strings.Join(all.Warnings(func(*metadata.Topic) time.Duration { return c.kept }), "\n")
		if !strings.Contains(said, c.want) || (said == "") != (c.want == "") {
			t.Errorf("%s: found %q, want %q", name, said, c.want)
		}

		all.o.Retention = func(*metadata.Topic) time.Duration { return c.kept }
		if late := all.IsLate(&all.Status()[0]); late != (said != "" && c.table.err == nil) {
			t.Errorf("%s: late is %v, and the warning %q", name, late, said)
		}
	}
}

// heldLog has a transaction open from each partition's first record on.
type heldLog struct{ *fakeLog }

func (l heldLog) Look(ctx context.Context, topic *metadata.Topic, from []int64) []*Bounds {
	all := l.fakeLog.Look(ctx, topic, from)
	for _, b := range all {
		b.Stable = 0
	}
	return all
}

func TestANewWriterDoesNotKnowHowFarBehindATableIs(t *testing.T) {
	log, topic, now := newLog(1), newTopic(1, modeText), time.Unix(1e9, 0)
	produce(log, 0, 3, func(int) time.Time { return now }, rand.New(rand.NewPCG(1, 1)))
	w := newWriter(t, memory.New(memory.Options{}), log, &now)

	takingOver := func(p *progress) bool {
		settle(t, w, topic, p)
		all := &Tables{tables: map[metadata.TopicID]*table{{}: {topic: topic, report: p.report(topic)}}}
		return all.Status()[0].TakingOver
	}

	var first, second progress
	w.log = heldLog{log}
	if takingOver(&first) {
		t.Error("the writer that has created the table counts as taking it over")
	}
	if !takingOver(&second) {
		t.Error("the next writer vouches for a table that lacks older records")
	}

	w.log = log
	if takingOver(&second) {
		t.Error("the next writer has caught up, and still counts as taking over")
	}
}
