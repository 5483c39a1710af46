package mirror

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
)

func batchAt(offset int64, epoch int32, values ...string) batch.Batch {
	b := batch.NewBuilder(batch.BuilderOptions{BaseOffset: offset, LeaderEpoch: epoch})
	for _, v := range values {
		b.Add(1000, []byte("key"), []byte(v))
	}
	return b.Build()
}

func TestOlderTargetsGetOnlySettingsThatTheyTake(t *testing.T) {
	from := config{}
	for name, value := range map[string]string{"retention.ms": "-1", "local.retention.ms": "3600000", "local.retention.bytes": "0", "unclean.leader.election.enable": "true"} {
		from[name] = kadm.Config{Key: name, Value: &value, Source: kmsg.ConfigSourceDynamicTopicConfig}
	}
	if changes, leftOut := (&topic{fromConfig: from, toConfig: config{"thermocline.table": {}}}).settingsToCopy(); len(changes) != 4 {
		t.Errorf("a current target: expected all to be copied, found %v left out", leftOut)
	}
	changes, leftOut := (&topic{fromConfig: from, toConfig: config{}}).settingsToCopy()
	if len(changes) != 2 || strings.Join(leftOut, " ") != "local.retention.ms=3600000 unclean.leader.election.enable=true" {
		t.Errorf("an older target: found %d changes, and %v left out", len(changes), leftOut)
	}
}

func TestGapsAreCovered(t *testing.T) {
	three := read{offset: 10, hw: 99, batches: []batch.Batch{batchAt(12, 4, "a", "b"), batchAt(14, -1, "c"), batchAt(20, 6, "d")}}
	for name, c := range map[string]struct {
		read read
		room int
		want string // first-last@epoch/records
	}{
		"compacted":        {three, 9, "10-11@3/0 12-13@4/2 14-14@4/1 15-19@4/0 20-20@6/1 "},
		"request is full":  {three, 2, "10-11@3/0 12-13@4/2 "},
		"nothing came":     {read{offset: 50, hw: 99}, 9, ""},
		"empty, far ahead": {read{offset: 3e9, hw: 3e9}, 9, "10-2147483656@3/0 2147483657-2999999999@3/0 "},
	} {
		last, found := lastBatch{end: 10, epoch: 3}, ""
		records, err := last.follow(&c.read, &c.room, nil)
		for err == nil && len(records) > 0 {
			var b batch.Batch
			if b, records, err = batch.Next(records); err == nil {
				found += fmt.Sprintf("%d-%d@%d/%d ", b.BaseOffset(), b.LastOffset(), b.LeaderEpoch(), b.Count())
				_, err = batch.CheckCopy(b)
			}
		}
		if err != nil || found != c.want {
			t.Errorf("%s: expected %q, found %q, %v", name, c.want, found, err)
		}
	}
	inside, room := lastBatch{end: 13}, 9
	if _, err := inside.follow(&three, &room, nil); !errors.Is(err, errDiverged) {
		t.Errorf("a batch across the copy's end: %v", err)
	}
}

func TestDifferencesAreFound(t *testing.T) {
	whole := batchAt(5, 1, "a", "b")
	cleaned, err := batch.Retain(whole, 5000, func(r batch.Record) bool { return r.OffsetDelta == 1 })
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		theirs, ours     batch.Batch
		same, ifCompacts bool
	}{
		"copy":          {whole, batchAt(5, 1, "a", "b"), true, true},
		"cleaned since": {cleaned, whole, false, true},
		"cleaned here":  {whole, cleaned, false, true}, // The rest of the log must explain that.
		"value":         {whole, batchAt(5, 1, "a", "c"), false, false},
		"offset":        {whole, batchAt(6, 1, "a", "b"), false, false},
		"epoch":         {whole, batchAt(5, 2, "a", "b"), false, false},
	} {
		if sameBatch(c.theirs, c.ours, false) != c.same || sameBatch(c.theirs, c.ours, true) != c.ifCompacts {
			t.Errorf("%s: expected %v, and %v in a compacted topic", name, c.same, c.ifCompacts)
		}
	}
}

func TestCutOverWaitsForEverybody(t *testing.T) {
	before := &round{survey: survey{pairs: []*pair{{from: log{end: 7}}}}, groups: []group{{positions: []position{{pair: &pair{}}}}}}
	for says, r := range map[string]*round{
		"producers":     {survey: survey{pairs: []*pair{{from: log{end: 8}}}}},
		"transaction":   {survey: survey{pairs: []*pair{{from: log{end: 7}, open: true}}}},
		"members":       {groups: []group{{inSource: true}}},
		"still commits": {groups: []group{{positions: []position{{pair: &pair{}, from: kadm.Offset{At: 3}}}}}},
		"lacks offsets": {groups: []group{{inTarget: true, positions: []position{{pair: &pair{}, to: kadm.Offset{At: -1}}}}}},
	} {
		if reason := r.inUse(before.usage()); !strings.Contains(reason, says) {
			t.Errorf("expected to wait for %s, found %q", says, reason)
		}
	}
}

func TestShareGroupsThatStayBehindAreNamed(t *testing.T) {
	var said strings.Builder
	m := &mirror{say: voice{out: &said, held: map[string]time.Time{}}}
	if err := m.Groups.Set("[a-z]+"); err != nil {
		t.Fatal(err)
	}
	from := kadm.ListedGroups{"app": {ProtocolType: "streams"}, "workers": {ProtocolType: "share"}, "taken": {}, "other-1": {ProtocolType: "share"}}
	chosen := m.chooseGroups(from, kadm.ListedGroups{"taken": {ProtocolType: "share"}})
	if text := said.String(); len(chosen) != 1 || chosen[0] != "app" || strings.Count(text, "is not copied") != 2 || !strings.Contains(text, `share group "workers"`) {
		t.Errorf("chose %q, and said %q", chosen, text)
	}
}

func TestComparedBytesDoNotCountAsCopied(t *testing.T) {
	m := meter{limit: 1}
	m.copied(3, 3)

	if wait := m.compare(1000); m.written() != 3 || wait < 10*time.Minute {
		t.Errorf("expected 3 bytes, and a wait for all of them, found %d and %v", m.written(), wait)
	}
}

func TestABatchThatIsCutOffCountsTowardsTheRate(t *testing.T) {
	whole, next := batchAt(0, 0, "first"), batchAt(1, 0, "second")
	m := newTestMirror(t, serving(t, whole, next[:len(next)-1]), startBroker(t), "t", ".*")
	m.meter.limit = 1

	l := &lane{mirror: m, troubles: &troubles{}, pairs: []*pair{{from: log{topic: "t", end: 2}, to: log{topic: "t"}}}}
	received, _ := l.step(t.Context())

	if want := len(whole) + len(next) - 1; received != want || m.meter.copied(received, 0) < time.Duration(want-10)*time.Second {
		t.Errorf("expected %d bytes, and a wait for all of them, found %d", want, received)
	}
}

func TestTimeLeftFollowsTheLag(t *testing.T) {
	for lag, want := range map[int64]string{0: "2.0 MB/s, caught up", 750: "750 records behind, 31s left", 1200: "not catching up yet"} {
		if found := (trend{{time.Unix(0, 0), 0, 1000}, {time.Unix(10, 0), 20e6, lag}}).String(); !strings.HasSuffix(found, want) {
			t.Errorf("expected …%s, found %s", want, found)
		}
	}
}

// A group that is set back in the source would miss records if it stayed where it was.
func TestOnlyCopiedOffsetsGoBack(t *testing.T) {
	pairs := map[string][]*pair{"t": {{to: log{end: 99}}}}
	at := func(offset int64) (offsets kadm.OffsetResponses) {
		if offset >= 0 {
			offsets.Add(kadm.OffsetResponse{Offset: kadm.Offset{Topic: "t", At: offset}})
		}
		return offsets
	}

	for name, c := range map[string]struct {
		source, target, copied int64
		due                    bool
	}{
		"new":                      {10, -1, -1, true},
		"behind":                   {60, 50, 50, true},
		"equal":                    {50, 50, 50, false},
		"set back":                 {10, 50, 50, true},
		"has moved, and read on":   {50, 60, 50, false},
		"has never been copied":    {10, 50, -1, false},
		"beyond the copy, at rest": {200, 99, 99, false},
	} {
		if p := positions(pairs, at(c.source), at(c.target), at(c.copied)); len(p) != 1 || p[0].isDue() != c.due {
			t.Errorf("%s: expected due = %v, found %+v", name, c.due, p)
		}
	}
}

func TestTheDriftIsCopiedToATargetThatKnowsIt(t *testing.T) {
	const drift = "thermocline.replay.max.drift.ms"
	from := config{drift: {Key: drift, Value: new("60000"), Source: kmsg.ConfigSourceDynamicTopicConfig}}

	changes, leftOut := (&topic{fromConfig: from, toConfig: config{drift: {Value: new("-1")}}}).settingsToCopy()
	if len(changes) != 1 || *changes[0].Value != "60000" || len(leftOut) != 0 {
		t.Errorf("expected the drift to be set, found %v and left out %v", changes, leftOut)
	}

	changes, leftOut = (&topic{fromConfig: from, toConfig: config{"thermocline.table": {}}}).settingsToCopy()
	if len(changes) != 0 || len(leftOut) != 1 {
		t.Errorf("an older target: expected the drift to be named as left out, found %v and %v", changes, leftOut)
	}
}

// inUse names only the offsets that the round before had too.
func TestAGroupsFirstCommitBeginsTheWaitAgain(t *testing.T) {
	pairs := []*pair{{}}
	before := &round{survey: survey{pairs: pairs}}
	now := &round{survey: survey{pairs: pairs}, groups: []group{{name: "new", positions: []position{{pair: pairs[0]}}}}}

	if now.inUse(before.usage()) == "" && now.usage().equal(before.usage()) {
		t.Error("expected the source not to pass for unused")
	}
}

// The target has no such topic.
func TestALaneWaitsForWhatItHasReceivedAndCountsWhatItHasCopied(t *testing.T) {
	records := batchAt(0, 0, strings.Repeat("a", 1000))
	m := newTestMirror(t, serving(t, records), startBroker(t), "t", ".*")

	began := time.Now()
	m.meter.limit, m.meter.paid = float64(len(records)), began

	l := &lane{mirror: m, troubles: &troubles{}, turns: make(chan struct{}, 1), most: 1}
	l.pairs = []*pair{{from: log{topic: "t", end: 1}, to: log{topic: "t"}}}
	l.run(t.Context(), began, false)

	if paid := m.meter.paid.Sub(began); paid < time.Second || m.meter.total() != 0 {
		t.Errorf("expected a wait of a second and no bytes, found %v and %d", paid, m.meter.total())
	}
}
