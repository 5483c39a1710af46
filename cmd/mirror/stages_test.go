package mirror

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// copiedEnd is where the topics of a sweep end.
const copiedEnd = 2 * firstOffset

func appendRecords(t *testing.T, in *cluster, topic string, n int) {
	t.Helper()
	records := make([]*kgo.Record, n)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic}
	}
	must(t, in.raw.ProduceSync(t.Context(), records...).FirstErr())
}

func trim(t *testing.T, in *cluster, topic string, before int64) {
	t.Helper()
	var starts kadm.Offsets
	starts.AddOffset(topic, 0, before, -1)

	deleted, err := in.DeleteRecords(t.Context(), starts)
	must(t, err)
	must(t, deleted.Error())
}

var printedCommand = regexp.MustCompile("thermocline group ([^`)\n]*)")

// checksFor returns what the checks of a cut-over print, and whether they refuse.
func (s *sweep) checksFor(groups, topics string) (said string, refused bool) {
	var out strings.Builder
	m := s.mirror(topics)
	m.say.out = &out
	must(s.t, m.Groups.Set(groups))

	r, err := m.run(s.ctx, false, func(r *round) bool { return r.whole })
	must(s.t, err)
	m.checkReaders(s.ctx, &r.survey, r.groups)
	for _, err := range r.list {
		m.say.line("%v", err)
	}
	return out.String(), len(r.list) > 0
}

// adviceFor returns the commands in that, from refusals and warnings.
func (s *sweep) adviceFor(groups, topics string) string {
	said, _ := s.checksFor(groups, topics)

	var commands []string
	for _, found := range printedCommand.FindAllStringSubmatch(said, -1) {
		commands = append(commands, found[1])
	}
	return strings.Join(commands, "; ")
}

func (s *sweep) expectAdvice(groups, topics, expected string) {
	s.t.Helper()
	if found := s.adviceFor(groups, topics); found != expected {
		s.t.Errorf("%s with --topics %s: expected the commands %q, found %q", groups, topics, expected, found)
	}
}

func TestThePrintedCommandSkipsNoRecordThatOnlyTheTargetHas(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)
	for _, group := range []string{"on", "beyond", "back", "idle"} {
		must(t, s.commit(s.source, group, member{}, s.second, firstOffset))
	}
	s.openSecond()

	appendRecords(t, s.target, s.second, 8)
	appendRecords(t, s.source, s.second, 5)
	trim(t, s.target, s.second, 50)

	for group, c := range map[string]struct {
		there, here int64
		command     string
	}{
		"on":           {copiedEnd + 5, copiedEnd, "reset-offsets 'on' --topic second:0 --to-offset 400"},
		"begun":        {copiedEnd + 3, copiedEnd, "reset-offsets 'begun' --topic second:0 --to-offset 400"},
		"back":         {10, 50, "reset-offsets 'back' --topic second:0 --to-offset 50"},
		"beyond":       {copiedEnd + 6, noOffset, "delete-offsets 'beyond' --topic second:0"},
		"begun-beyond": {copiedEnd + 6, noOffset, ""},
	} {
		must(t, s.commit(s.source, group, member{}, s.second, c.there))
		s.expectAdvice(group+"|idle", s.second, c.command) // The notes of idle tell of the stopped cut-over.

		if c.here == noOffset {
			must(t, s.deleteOffset(s.target, &history{name: group}, s.second))
		} else {
			must(t, s.commit(s.target, group, member{}, s.second, c.here))
		}
		s.expectAdvice(group+"|idle", s.second, "")
	}
}

func TestALaterStageNamesTheGroupsThatAnEarlierOneLeftOut(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)
	for _, group := range []string{"back", "forth", "idle", "moved", "assigns"} {
		must(t, s.commit(s.source, group, member{}, s.first, firstOffset))
	}
	s.once()

	must(t, s.commit(s.source, "uncopied", member{}, s.first, 30))
	m := s.mirror(s.first)
	must(t, m.Groups.Set("none"))
	must(t, cuttingOver{m}.cutOver(s.ctx, 0, nil))

	appendRecords(t, s.target, s.first, 8)
	must(t, s.commit(s.source, "back", member{}, s.first, 20))
	must(t, s.commit(s.source, "forth", member{}, s.first, 300))

	moved := &history{name: "moved", members: liveMembers}
	must(t, s.join(moved))
	must(t, s.commitHere(moved, s.first, copiedEnd))
	must(t, s.commit(s.target, "assigns", member{}, s.first, copiedEnd+8))

	for _, topics := range []string{s.second, ".*"} {
		s.expectAdvice("uncopied", topics, "reset-offsets 'uncopied' --topic first:0 --to-offset 30")
		s.expectAdvice("back", topics, "reset-offsets 'back' --topic first:0 --to-offset 20")
		s.expectAdvice("forth", topics, "reset-offsets 'forth' --topic first:0 --to-offset 300")
		s.expectAdvice("idle|moved|assigns", topics, "")
	}

	// Another stage's topic that is still mirrored gets its offsets later.
	must(t, s.commit(s.source, "later", member{}, s.second, 30))
	s.expectAdvice("later", s.first, "")

	must(t, cuttingOver{s.mirror(s.second)}.cutOver(s.ctx, 0, nil))
}

func TestTheAdviceForAGroupThatIsAheadSparesEarlierStages(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)
	s.cutOver(s.first)

	// As release 0.3.0 leaves it: copied without a note, and set back in the source since.
	must(t, s.commit(s.target, "ahead", member{}, s.first, copiedEnd))
	must(t, s.commit(s.target, "ahead", member{}, s.second, firstOffset))
	must(t, s.commit(s.source, "ahead", member{}, s.second, 20))

	s.expectAdvice("ahead", s.second, "delete-offsets 'ahead' --topic second:0")
}

func TestNoCommandIsPrintedForAnOffsetInAnotherLog(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)
	must(t, s.commit(s.source, "lags", member{}, s.second, 2))
	s.openSecond()

	_, err := s.source.DeleteTopic(s.ctx, s.second)
	must(t, err)
	_, err = s.source.CreateTopic(s.ctx, 1, 1, nil, s.second)
	must(t, err)

	s.source = connect(t, s.source.raw.OptValue(kgo.SeedBrokers).([]string)[0]) // The other client keeps to the old topic's id.
	appendRecords(t, s.source, s.second, 7)
	must(t, s.commit(s.source, "lags", member{}, s.second, 7))

	s.expectAdvice("lags", s.second, "")
	s.expectAdvice("lags", s.first, "")
}

func TestMembersForAnEarlierStageDoNotShowThatAGroupHasReadALaterOne(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)
	g := &history{name: "both", members: liveMembers}
	must(t, s.commit(s.source, g.name, member{}, s.first, firstOffset))
	must(t, s.commit(s.source, g.name, member{}, s.second, firstOffset))
	s.once()
	s.cutOver(s.first)
	must(t, s.join(g))

	var out strings.Builder
	m := s.mirror(s.second)
	m.say.out = &out
	r, err := m.run(s.ctx, false, func(r *round) bool { return r.whole })
	must(t, err)
	must(t, m.renewCopies(s.ctx, r.groups))
	if !strings.Contains(out.String(), "are not renewed") {
		t.Errorf("expected a warning of the offsets that may expire, found %q", &out)
	}

	// Its note expires during a pause, and it is set back in the source.
	_, err = s.target.DeleteGroups(s.ctx, copiesPrefix+g.name)
	must(t, err)
	must(t, s.commit(s.source, g.name, member{}, s.second, 50))
	s.expectAdvice(g.name, s.second, "delete-offsets 'both' --topic second:0")
}

func TestALogThatCannotBeComparedGetsAWarning(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)
	s.openSecond()

	var out strings.Builder
	m := s.mirror(s.second)
	m.say.out = &out
	r, err := m.run(s.ctx, false, func(r *round) bool { return r.whole })
	must(t, err)
	pairs := m.measureMoved(s.ctx, &r.survey, r.moved)

	failing, cancel := context.WithCancel(s.ctx)
	cancel()

	kept := m.withoutOtherLogs(failing, pairs)
	if len(kept) != 1 || !strings.Contains(out.String(), s.second+" cannot be compared") {
		t.Errorf("expected the partition and a warning, found %d partitions and %q", len(kept), &out)
	}
}

func TestALeftOutGroupWhoseOffsetsCannotBeReadIsNotPassedOver(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)

	failing, cancel := context.WithCancel(s.ctx)
	cancel()

	readers, unknown := s.source.groupsThatRead(failing, []string{"billing"}, nil)
	if len(readers) != 0 || unknown["billing"] == nil {
		t.Errorf("expected the group with its error, found the readers %q and the errors %v", readers, unknown)
	}
}

func TestTheGroupsThatAPatternLeavesOutAreNamedBeforeTheCutOver(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)
	must(t, s.commit(s.source, "billing-eu", member{}, s.first, 40))
	must(t, s.commit(s.source, "billing-us", member{}, s.second, 40))

	const others = "|[^b].*"
	if said, refused := s.checksFor("billing*"+others, s.first); refused || !strings.Contains(said, `leaves out 1 group with offsets in these topics, such as ["billing-eu"]`) {
		t.Errorf("expected a warning of the one group that reads the topic, found %s", said)
	}
	if said, _ := s.checksFor("billing.*"+others, s.first); strings.Contains(said, "leaves out") {
		t.Errorf("with all groups chosen: expected no warning, found %s", said)
	}
}
