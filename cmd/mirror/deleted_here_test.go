package mirror

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/wal/batch"
)

// These tests are of a topic that has moved, and of which the target has removed records since.

func TestAProducerThatHasStayedIsNoticedBehindRemovedRecords(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)
	s.cutOver(s.first)
	appendRecords(t, s.target, s.first, 20)

	if said, refused := s.checksFor(".*", ".*"); refused || strings.Contains(said, "warning") {
		t.Fatalf("with all copied records: expected no word, found %s", said)
	}

	trim(t, s.target, s.first, copiedEnd+10)
	if said, refused := s.checksFor(".*", ".*"); refused || !strings.Contains(said, "no copied record is left to compare with") {
		t.Fatalf("without them: expected only a warning, found %s", said)
	}

	late := &kgo.Record{Topic: s.first, Timestamp: time.Now().Add(time.Second)}
	must(t, s.source.raw.ProduceSync(s.ctx, late).FirstErr())
	if said, refused := s.checksFor(".*", ".*"); !refused || !strings.Contains(said, "only the source has offset 400, which is dated after the cut-over") {
		t.Fatalf("after a write to the source: expected a refusal, found %s", said)
	}
}

func TestAnOffsetThatCompactionHasRemovedHereProvesNoCopy(t *testing.T) {
	copied, own := batchAt(99, 0, "copied"), batchAt(199, epochRoom, "own")

	for name, target := range map[string]*cluster{"no batch": serving(t, copied, own), "a gap": serving(t, copied, batch.Gap(100, 199, 0), own)} {
		for end, expected := range map[int64]bool{100: true, 107: false} {
			if found, err := target.lastBefore(t.Context(), &log{topic: "t", end: 199}, end); (found != nil) != expected || err != nil {
				t.Errorf("%s: expected a batch with offset %d: %v, found %v and %v", name, end-1, expected, found, err)
			}
		}
	}
}

func TestAGroupIsToldOfUnreadRecordsThatAreDeletedHere(t *testing.T) {
	t.Parallel()

	for stage, open := range map[string]func(*sweep){"ended": func(s *sweep) { s.cutOver(s.second) }, "stopped": (*sweep).openSecond} {
		s := newSweep(t, startBroker(t), startBroker(t), "", 0)
		for group, at := range map[string]int64{"idle": 10, "forth": 10, "back": 300, "ahead": 300, "moved": 10} {
			must(t, s.commit(s.source, group, member{}, s.second, at))
		}
		s.once()
		open(s)

		must(t, s.commit(s.source, "forth", member{}, s.second, 30))
		must(t, s.commit(s.source, "back", member{}, s.second, 0))
		moved := &history{name: "moved", members: liveMembers}
		must(t, s.join(moved))
		must(t, s.commitHere(moved, s.second, copiedEnd))
		trim(t, s.target, s.second, 80)

		for group, missed := range map[string]string{"idle": "10 to 79", "forth": "30 to 79", "back": "0 to 79", "ahead": "", "moved": ""} {
			said, _ := s.checksFor(group+"|ahead", ".*")
			_, named, _ := strings.Cut(said, "has yet to read the offsets ")
			if named, _, _ = strings.Cut(named, " of second/0"); named != missed {
				t.Errorf("%s, %s: expected the offsets %q to be named, found %s", stage, group, missed, said)
			}
		}
	}
}

func TestNoCommandIsPrintedForAPartitionThatOnlyTheSourceHas(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)
	s.cutOver(s.first)

	_, err := s.source.CreatePartitions(s.ctx, 1, s.first)
	must(t, err)
	var start kadm.Offsets
	start.AddOffset(s.first, 1, 0, -1)
	must(t, s.source.CommitAllOffsets(s.ctx, "new", start))

	if said, _ := s.checksFor("new", ".*"); strings.Contains(said, "reset-offsets") || !strings.Contains(said, "has 2 partitions in the source now, and 1 here") {
		t.Errorf("expected a warning of the partition, and no command, found %s", said)
	}
}

func TestAGroupThatStandsBeforeAMarkerHasNothingToMiss(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)

	producer := connect(t, s.source.raw.OptValue(kgo.SeedBrokers).([]string)[0], kgo.TransactionalID("x")).raw
	must(t, producer.BeginTransaction())
	must(t, producer.ProduceSync(s.ctx, &kgo.Record{Topic: s.first}).FirstErr())
	must(t, producer.EndTransaction(s.ctx, kgo.TryCommit))

	must(t, s.commit(s.source, "all", member{}, s.first, copiedEnd+1))
	must(t, s.commit(s.source, "nearly", member{}, s.first, copiedEnd))
	s.cutOver(s.first)
	trim(t, s.target, s.first, copiedEnd+2)

	if said, _ := s.checksFor("all|nearly", ".*"); strings.Contains(said, `"all" has yet`) || !strings.Contains(said, `"nearly" has yet`) {
		t.Errorf("expected a warning only of the group with an unread record, found %s", said)
	}
}
