package archive

import (
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// emptiedStore is for a broker that knows its cluster.
func (w *cutting) emptiedStore() (*Guarded, *faulty.Store, *memory.Store) {
	guarded, link, disk := emptiedStore()
	guarded.View = w.views[0]
	return guarded, link, disk
}

// shardWithSnapshot creates a shard, and returns the key of its snapshot.
func (w *cutting) shardWithSnapshot() string {
	shard := metadata.Shard{ID: 1, Replicas: []metadata.Replica{{ID: 11, Broker: 1}}}
	_, err := metadata.CreateShards(w.ctx, w.meta, w.views[0].Cluster().Fence, []metadata.Shard{shard})
	w.check(err)

	name := w.snapshot(w.shards[0])
	w.after(0)
	return format.ObjectKey("c", name.Key())
}

// A former site's copier brings that site's checkpoints, which have the same cluster id.
func TestOnlyTheClustersOwnNewestCheckpointConfirmsAStore(t *testing.T) {
	for name, c := range map[string]struct {
		owners []string
		counts bool
	}{
		"a former site's":             {[]string{"former"}, false},
		"its own after a former one":  {[]string{"former", "we"}, true},
		"another one's after its own": {[]string{"we", "later"}, false},
	} {
		inBubble(t, 1, CutterOptions{Age: time.Hour, Delay: time.Hour}, func(w *cutting) {
			guarded, _, disk := w.emptiedStore()
			for i, owner := range c.owners {
				_, err := WriteCut(w.ctx, disk, &format.Cut{Cluster: "c", Number: uint64(i + 1), Owner: owner, UnixMilli: time.Now().UnixMilli()})
				w.check(err)
			}

			if err := putInto(w.t, guarded, segmentKey(1)); (err == nil) != c.counts {
				w.t.Errorf("%s: expected the upload to count: %v, found %v", name, c.counts, err)
			}
		})
	}
}

// Each upload of a segment pays for this.
func TestASnapshotConfirmsAStoreWithOneRequest(t *testing.T) {
	inBubble(t, 1, CutterOptions{Age: time.Hour, Delay: time.Hour}, func(w *cutting) {
		guarded, link, disk := w.emptiedStore()
		w.check(putInto(w.t, disk, w.shardWithSnapshot()))

		err := putInto(w.t, guarded, segmentKey(1))
		reads := link.Counts(object.OpHead).Calls + link.Counts(object.OpGet).Calls + link.Counts(object.OpList).Calls
		if err != nil || reads != 1 {
			w.t.Errorf("expected an upload that counts after one read, found %d reads and %v", reads, err)
		}
	})
}

func TestASnapshotThatCannotBeLookedUpConfirmsNothing(t *testing.T) {
	for failure, counts := range map[error]bool{object.ErrCorrupt: true, object.ErrUnavailable: false, object.ErrDenied: false} {
		inBubble(t, 1, CutterOptions{Age: time.Hour, Delay: time.Hour}, func(w *cutting) {
			guarded, link, _ := w.emptiedStore()
			snapshot := w.shardWithSnapshot()
			link.SetHook(func(op faulty.Op) error {
				if op.Key == snapshot {
					return object.NewError("head", op.Key, failure, nil)
				}
				return nil
			})

			if err := putInto(w.t, guarded, segmentKey(1)); (err == nil) != counts {
				w.t.Errorf("%v: expected the upload to count: %v, found %v", failure, counts, err)
			}
		})
	}
}

func TestCheckpointNumbersRiseInAStoreThatHasLostAll(t *testing.T) {
	inBubble(t, 1, CutterOptions{Age: time.Minute, Delay: time.Hour}, func(w *cutting) {
		w.after(5 * time.Minute)
		before := w.views[0].Cuts().Newest

		disk := memory.New(memory.Options{})
		w.check(NewCutter(CutterOptions{Store: disk, View: w.views[0], Metadata: w.meta, Age: time.Minute}).write(w.ctx))

		if found, err := Cuts(w.ctx, disk, "c"); err != nil || before < 2 || len(found) != 1 || found[0].Number != before+1 {
			w.t.Errorf("expected the checkpoint after %d, found %v and %v", before, found, err)
		}
	})
}
