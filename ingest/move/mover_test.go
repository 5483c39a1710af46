package move_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"testing"
	"time"

	"thermocline/ingest/journal"
	"thermocline/ingest/move"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// wanted is a world without faults in which partition 0, with a record, is to go from shard 1 to 2.
func wanted(t *testing.T) (w *world, source, target *leader) {
	w = newWorld(1, bugs{})
	t.Cleanup(w.view.Close)
	w.calm = true
	w.logs[0].produce(w.shards[1], 0, 0)
	w.want("t", 0, 2)
	return w, w.leaders[0], w.leaders[1]
}

// Lent records are found by the lender's newest snapshot, and an idle shard stores no other.
func TestLenderReplacesADamagedSnapshot(t *testing.T) {
	w, source, _ := wanted(t)
	w.settle()
	source.m.stored = nil
	if source.work(); source.m.stored == nil {
		t.Error("the snapshot stays damaged")
	}
}

// lose has all questions of a kind get lost.
func (w *world) lose(kind move.Kind) {
	w.asked = func(q move.Question) error {
		if q.Kind == kind {
			return errFault
		}
		return nil
	}
}

func TestWritersDoNotWaitForADeadTarget(t *testing.T) {
	w, source, _ := wanted(t)
	w.lose(move.Offer)
	if source.work(); w.kept != 1 || !w.logs[0].produce(source.m, 0, 0) {
		t.Errorf("%d moves are kept, or the partition stays frozen", w.kept)
	}
}

// From the freeze on neither metadata nor snapshots are needed, not by new leaders either.
func TestMoveIsServedWithoutMetadata(t *testing.T) {
	w, source, target := wanted(t)
	w.asked = func(move.Question) error { w.away = true; w.lose(move.Given); return nil }
	source.work()
	w.asked = nil
	w.elect(source.m)
	w.elect(target.m)
	w.leaders[0].work()
	if row := w.view.Topic("t"); row.Shards[0] != 2 || row.Stored().Shards[0] != 1 || !w.logs[0].produce(target.m, 0, 0) {
		t.Errorf("the target does not serve, or nobody knows: %+v", row)
	}
	if w.want("t", 1, 3); w.view.Topic("t").Shards[0] != 2 {
		t.Error("another change of the row has made the view forget")
	}
	w.away = false
	w.settle()
}

func TestTargetThatHasLostItsCopyGetsAnother(t *testing.T) {
	w, source, target := wanted(t)
	before := imageOf(target.set)
	source.work()
	must(errors.Join(target.m.set.Restore(bytes.NewReader(before)), target.m.follower.Restore(bytes.NewReader(before))))
	target.m.index = target.set.Status().Index
	w.settle()
}

// A restore to a point in time takes no later segments.
func TestTargetsSnapshotAheadOfTheSources(t *testing.T) {
	w, source, target := wanted(t)
	w.seal(source.m)
	sets := []*partition.Set{stateOf(1, imageOf(source.set))}
	w.logs[0].produce(source.m, 0, 0)
	source.work()
	partition.Reunite(append(sets, stateOf(2, imageOf(target.set))))
	if v, ok := sets[0].View(keyOf(0)); !ok || v.LogEnd != 1 {
		t.Error("the copy with a hole has prevailed")
	}
}

// The newest cut is from before a partition came back, its segments from after.
func TestRestoreAfterAReturn(t *testing.T) {
	w, source, target := wanted(t)
	for range 4 {
		source.work()
		target.work()
	}
	w.makeCut()
	source.work()
	w.want("t", 0, 1)
	if target.work(); !w.logs[0].produce(source.m, 0, 0) {
		t.Fatal("the partition is not back")
	}
	w.seal(source.m)
	w.checkRestore()
}

// A cut has a slot as settled in both shards: it stays with its partition.
func TestRestoreOfASlotInTwoShards(t *testing.T) {
	w, source, target := wanted(t)
	w.want(metadata.OffsetsTopic, 0, 2)
	if source.work(); !w.commitOffset(target.m, 0) {
		t.Fatal("the slot has not moved")
	}
	target.m.stored = imageOf(target.set)
	w.makeCut()
	w.checkRestore()
}

func TestParcelOfManyPieces(t *testing.T) {
	w, source, target := wanted(t)
	_, err := source.m.apply(&partition.CoordinatorWrite{Records: []partition.CoordinatorRecord{{Key: "k", Value: make([]byte, 3<<20)}}})
	must(err)
	w.want(metadata.OffsetsTopic, 0, 2)
	if source.work(); target.set.Slot(0).Bytes() < 3<<20 {
		t.Error("the slot has not arrived")
	}
}

// A freeze of 200 ms, where they may take a hundredth of the time, is followed by a pause of 19.8 s.
func TestMovesArePaced(t *testing.T) {
	w, source, target := wanted(t)
	source.Pace.Share = func() float64 { return 0.01 }
	w.asked = func(move.Question) error { w.now = w.now.Add(100 * time.Millisecond); return nil }
	source.work()
	w.asked = nil
	w.want(metadata.OffsetsTopic, 0, 2)
	for second := range 21 {
		if w.given != 1 {
			t.Fatalf("%d moves after %d s", w.given, second)
		}
		source.work()
		target.work()
		w.makeCut()
		w.now = w.now.Add(time.Second)
	}
	if w.given != 2 {
		t.Error("the next move has not come")
	}
}

// A freeze that is given up costs writers its time, and the next move its turn.
func TestFreezeAllowsForASlowStore(t *testing.T) {
	w, source, _ := wanted(t)
	var allowed time.Duration
	w.sealing = func(ctx context.Context) {
		deadline, _ := ctx.Deadline()
		allowed = time.Until(deadline)
		w.now = w.now.Add(4 * time.Second)
	}
	w.asked = func(q move.Question) error {
		if q.Kind == move.Greet {
			w.logs[0].produce(source.m, 0, 0)
		}
		return nil
	}

	source.work()
	if allowed < 4*time.Second || allowed > 10*time.Second {
		t.Errorf("seals take 4 s, and the one that writers wait for may take %v", allowed)
	}
}

func TestSealsBeforeAFreeze(t *testing.T) {
	for name, millis := range map[string][]time.Duration{
		"a quick store":              {3000, 400, 100},
		"a distant store":            {3000, 400, 300},
		"a full link":                {5000, 3300, 2200, 1400, 900},
		"uploads as slow as writers": slices.Repeat([]time.Duration{15000}, 8),
	} {
		w, source, _ := wanted(t)
		seals := 0
		w.sealing = func(context.Context) {
			w.now = w.now.Add(millis[min(seals, len(millis)-1)] * time.Millisecond)
			seals++
		}
		w.asked = func(move.Question) error {
			w.sealing = nil
			return nil
		}

		source.work()
		if seals != len(millis) || w.given != 1 {
			t.Errorf("%s: expected a move after %d seals, found %d after %d", name, len(millis), w.given, seals)
		}
	}
}

func TestMoveEndsWithACut(t *testing.T) {
	w, source, target := wanted(t)
	for range 10 {
		source.work()
		target.work()
	}
	if rows := w.view.Cluster().Moves; rows[2].Phase != metadata.MoveDone {
		t.Errorf("expected a move that waits for a cut, found %+v", rows)
	}
}

func TestNothingMovesBesideAnOldBroker(t *testing.T) {
	w, source, _ := wanted(t)
	now := w.past[len(w.past)-1]
	now.cluster = metadata.NewCluster(now.cluster.Info, []*metadata.Broker{{ID: 1, Alive: true, StateVersion: 3}}, now.cluster.Shards, nil)
	if source.work(); len(w.view.Cluster().Moves) > 0 {
		t.Error("a move has begun")
	}
}

func TestWhatArrivedOfADeletedTopicGoes(t *testing.T) {
	w, _, target := wanted(t)
	w.settle()
	w.deleted = topicID
	target.work()
	if _, here := target.set.View(partition.Key{Topic: topicID}); here {
		t.Error("the partition stays")
	}
}

func TestWhatNoMoveCarriesHoldsNothingBack(t *testing.T) {
	w, source, _ := wanted(t)
	value := make([]byte, partition.MaxCoordinatorValue)
	for i := range uint64(partition.MaxParcel / len(value)) {
		_, err := source.m.apply(&partition.CoordinatorWrite{After: i, Records: []partition.CoordinatorRecord{{Key: fmt.Sprint(i), Value: value}}})
		must(err)
	}
	w.want(metadata.OffsetsTopic, 0, 3)
	source.work()
	if left := w.view.Topic(metadata.OffsetsTopic).Wanted; w.given != 1 || w.kept != 0 || len(left) > 0 || source.Stats.Failed.Load() != 1 {
		t.Errorf("%d moves given, %d frozen in vain, %d told of as failed; still wanted: %v", w.given, w.kept, source.Stats.Failed.Load(), left)
	}
}

func TestFailingTargetHoldsNoOtherBack(t *testing.T) {
	w, source, _ := wanted(t)
	w.lose(move.Offer)
	source.work()
	w.asked = nil
	w.want(metadata.OffsetsTopic, 0, 3)
	source.work()
	if source.work(); !w.commitOffset(w.shards[3], 0) {
		t.Error("the slot waits for the end of another target's pause")
	}
}

// The target comes back twice from the same objects, the second time after the intent has gone.
func TestRebuiltTwiceFromOneSnapshot(t *testing.T) {
	w, source, target := wanted(t)
	source.work()
	w.logs[0].produce(target.m, 0, 0)
	w.seal(target.m)
	behind := target.m.lagging
	w.rebuild(source.m)
	w.rebuild(target.m)
	w.want("t", 0, 3)
	w.makeCut()
	for range 3 {
		w.leaders[0].work()
	}
	target.m.lagging = behind
	w.rebuild(target.m)
	if w.checkOwners(); w.given != 2 || w.disowned != 2 {
		t.Errorf("%d moves given, %d partitions disowned", w.given, w.disowned)
	}
}

// echoAll delivers all messages once more.
func (w *world) echoAll() {
	for _, deliver := range w.echoes {
		deliver()
	}
}

func TestLateRecallDropsNothing(t *testing.T) {
	w, source, target := wanted(t)
	source.work()
	w.rebuild(source.m)
	w.leaders[0].work() // recalls, and gives
	w.rebuild(target.m)
	w.leaders[0].work() // offers again
	w.echoAll()
	w.settle()
}

func TestRecallOfADeposedLeaderDropsNothing(t *testing.T) {
	w, source, target := wanted(t)
	source.work()
	w.rebuild(source.m)
	deposed := w.leaders[0]
	w.elect(source.m)
	w.leaders[0].work() // recalls, and gives
	w.rebuild(target.m)
	w.leaders[0].work() // offers again
	deposed.work()      // is still in doubt
	w.settle()
}

// The partition returns to a shard whose term has leapt, and must not get the base that it had there.
func TestLateNoticeOfAnEarlierStay(t *testing.T) {
	w, _, target := wanted(t)
	target.m.term += 1e6
	w.elect(target.m)
	w.settle()
	w.want("t", 0, 1)
	w.settle()
	late := w.echoes
	target.m.term += 1e6
	w.elect(target.m)
	w.want("t", 0, 2)
	w.settle()
	w.echoes = late
	w.echoAll()
	w.settle()
}

// The metadata have gone back, so that a partition has returned before its departure was stored.
func TestRebuiltFromBeforeADepartureAndAReturn(t *testing.T) {
	w, source, _ := wanted(t)
	source.work()
	given := imageOf(source.set)
	w.settle()
	w.want("t", 0, 1)
	w.leaders[1].work()
	w.logs[0].produce(source.m, 0, 0)
	w.seal(source.m)
	source.m.stored = given
	if w.rebuild(source.m); w.disowned != 1 {
		t.Errorf("%d partitions are left to their source", w.disowned)
	}
}

// A consumer that has read on in the target would hear that its offset is out of range, and begin anew.
func TestWhatIsInDoubtIsNotRead(t *testing.T) {
	w, source, target := wanted(t)
	source.work()
	w.logs[0].produce(target.m, 0, 0)
	w.rebuild(source.m)
	if v, read := source.m.set.View(keyOf(0)); read || w.doubts != 1 {
		t.Errorf("%d sources in doubt; this one tells that the log ends at %d of %d", w.doubts, v.LogEnd, len(w.logs[0].epochs))
	}
	w.settle()
}

func TestRebuiltSourceTellsNoEpochThatFalls(t *testing.T) {
	w, source, _ := wanted(t)
	expect := func(when string, row *metadata.Topic, hidden bool) {
		if w.view.Cluster().EpochMayFall(row, 0) != hidden {
			t.Errorf("%s: expected the epoch to be hidden: %v", when, hidden)
		}
	}
	w.rebuild(source.m)
	w.makeCut()
	w.leaders[0].work()
	expect("rebuilt before the move", w.view.Topic("t").Stored(), false)
	w.rebuild(source.m)
	expect("rebuilt during the move", w.view.Topic("t"), true)
	w.leaders[0].work()
	expect("without the notice", w.view.Topic("t").Stored(), true)
	expect("with the notice", w.view.Topic("t"), false)
}

// retire stands for the fencing of transactional ids: it changes each value in their slots.
func retire(s *partition.Set) {
	s.EachSlot(func(slot uint32, records iter.Seq2[string, []byte]) (changes []partition.CoordinatorRecord) {
		for key := range records {
			if slot >= journal.FirstTransactions {
				changes = append(changes, partition.CoordinatorRecord{Key: key, Value: []byte("retired")})
			}
		}
		return changes
	})
}

// A coordinator that a target has served and lost is behind its participants in the source's copy.
func TestCopyThatIsOfferedAgainIsRetired(t *testing.T) {
	for lost, want := range map[bool]string{false: "", true: "retired"} {
		w := newWorld(1, bugs{})
		t.Cleanup(w.view.Close)
		w.calm = true
		from := w.view.CoordinatorSlots()[1]
		source, target := w.leaders[from-1], w.leaders[from%shards]
		if !w.commitOffset(source.m, 1) {
			t.Fatal("the slot takes no write")
		}
		w.want(metadata.OffsetsTopic, 1, target.ID)
		before := imageOf(target.set)
		if source.work(); lost {
			must(errors.Join(target.m.set.Restore(bytes.NewReader(before)), target.m.follower.Restore(bytes.NewReader(before))))
			target.m.index = target.set.Status().Index
		}
		w.settle()
		if got, ok := maps.Collect(target.m.set.Slot(journal.FirstTransactions + 1).All())["~0"]; !ok || string(got) != want {
			t.Errorf("lost %v: expected %q, found %q, %v", lost, want, got, ok)
		}
	}
}

// Each try would cause a checkpoint, with which the promotion's last round begins again.
func TestAClosedShardBeginsNoMove(t *testing.T) {
	w, source, _ := wanted(t)
	_, err := source.Commit(ctx, &partition.Close{Token: 1})
	must(err)

	w.asked = func(q move.Question) error {
		t.Errorf("expected no question of a closed shard, found one of kind %v", q.Kind)
		return nil
	}
	w.makeCut()
	before := w.meta.Revision()
	if source.work(); w.meta.Revision() != before {
		t.Error("a closed shard has begun a move")
	}

	w.asked = nil
	_, err = source.Commit(ctx, &partition.Close{})
	must(err)
	w.settle() // It fails unless the partition moves now.
}
