package archive

import (
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

func TestThinningLeavesAShortLivedTopicInOneCheckpoint(t *testing.T) {
	inBubble(t, 1, CutterOptions{Age: 2 * time.Minute, Delay: 10 * time.Minute, Window: 12 * time.Hour}, func(w *cutting) {
		w.after(20 * time.Minute)
		for n := range byte(3) {
			brief := metadata.Topic{Name: "brief", ID: metadata.TopicID{n + 1}, Shards: []metadata.ShardID{1}}
			_, err := metadata.CreateTopic(w.ctx, w.meta, brief)
			w.check(err)
			w.after(3 * time.Minute)

			_, _, err = metadata.DeleteTopic(w.ctx, w.meta, brief.Name, brief.ID)
			w.check(err)
		}

		expect := func(topics int) {
			t.Helper()
			cuts, err := Cuts(w.ctx, w.objects, "c")
			w.check(err)

			found := map[metadata.TopicID]bool{}
			for _, cut := range cuts {
				ids, err := topicIDsIn(w.ctx, w.objects, "c", cut.Number)
				w.check(err)
				for id := range ids {
					found[id] = true
				}
			}
			if len(found) != topics || len(cuts) > 150 {
				t.Errorf("expected %d topics in at most 150 checkpoints, found %d in %d", topics, len(found), len(cuts))
			}
		}

		w.after(10 * time.Hour)
		expect(3)
		w.after(3 * time.Hour)
		expect(0)
	})
}

// withBriefTopic lets a topic live for some checkpoints, and ends the broker's term.
// It returns the numbers of a checkpoint before its life, one in it, and one after it.
func (w *cutting) withBriefTopic() (before, during, after uint64) {
	w.after(20 * time.Minute)
	before = w.newest().Number

	brief := metadata.Topic{Name: "brief", ID: metadata.TopicID{1}, Shards: []metadata.ShardID{1}}
	_, err := metadata.CreateTopic(w.ctx, w.meta, brief)
	w.check(err)
	w.after(10 * time.Minute)
	during = w.newest().Number

	_, _, err = metadata.DeleteTopic(w.ctx, w.meta, brief.Name, brief.ID)
	w.check(err)
	w.after(10 * time.Minute)

	w.office.Store(-1)
	w.after(2 * time.Second)
	return before, during, w.newest().Number
}

var keepingADay = CutterOptions{Age: 2 * time.Minute, Delay: time.Hour, Window: 24 * time.Hour}

// A neighbour that goes in the same turn is no way to the topic.
func TestThinningAfterAPauseLeavesAShortLivedTopicInOneCheckpoint(t *testing.T) {
	inBubble(t, 1, keepingADay, func(w *cutting) {
		w.withBriefTopic()
		w.after(20 * time.Hour)
		w.elect(1)
		w.after(5 * time.Minute)

		cuts, err := Cuts(w.ctx, w.objects, "c")
		w.check(err)

		found := 0
		for _, cut := range cuts {
			ids, err := topicIDsIn(w.ctx, w.objects, "c", cut.Number)
			w.check(err)
			found += len(ids)
		}
		if found != 1 {
			t.Errorf("expected the topic in one checkpoint, found it in %d of %d", found, len(cuts))
		}
	})
}

func TestACheckpointIsSparedForAsLongAsTheStoreFails(t *testing.T) {
	inBubble(t, 1, keepingADay, func(w *cutting) {
		before, during, after := w.withBriefTopic()
		store := faulty.New(w.objects, 1)

		// The one before it has the topic too.
		var thinning Thinning
		spares := func() bool { return thinning.Spares(w.ctx, store, "c", during-1, during, after) }

		for _, failing := range []uint64{during - 1, during, after, before} {
			store.SetHook(func(op faulty.Op) error {
				if op.Kind == object.OpGet && op.Key == format.CutKey("c", failing) {
					return faulty.ErrSlowDown
				}
				return nil
			})
			if want := failing != before; spares() != want {
				t.Errorf("checkpoint %d cannot be read: expected %d to be spared: %t", failing, during, want)
			}
		}
	})
}

func TestExpiredCheckpointsMakeRoomForOthersToBeSpared(t *testing.T) {
	inBubble(t, 1, keepingADay, func(w *cutting) {
		before, during, after := w.withBriefTopic()

		// The first checkpoint and many later ones take up all room.
		thinning := Thinning{spared: map[uint64]bool{1: true}}
		for number := after; len(thinning.spared) < sparedMax; number++ {
			thinning.spared[number] = true
		}

		for oldest := uint64(1); oldest <= 2; oldest++ {
			thinning.Forget(oldest)
			if want := oldest == 2; thinning.Spares(w.ctx, w.objects, "c", before, during, after) != want {
				t.Errorf("the oldest checkpoint is %d: expected another to be spared: %t", oldest, want)
			}
		}
	})
}
