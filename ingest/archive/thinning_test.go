package archive

import (
	"testing"
	"time"

	"thermocline/metadata"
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
