package archive

import (
	"errors"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// promote tells the cluster that its store has been a copy.
func (w *cutting) promote(p metadata.Promotion) {
	info := w.views[0].Cluster().Info
	info.Restored = metadata.Restoration{Cut: w.newest().Number, At: p.At, Shards: len(w.shards), Promoted: p}

	row := metadata.RestoredRows(nil, info, nil, nil)[0]
	_, err := w.meta.Commit(w.ctx, metadata.Txn{Writes: []metadata.Write{{Key: row.Key, Value: row.Value}}})
	w.check(err)
}

func (w *cutting) has(key string) bool {
	_, err := w.objects.Head(w.ctx, key)
	if !errors.Is(err, object.ErrNotFound) {
		w.check(err)
	}
	return err == nil
}

func TestACopysPastStaysForTheCopiersKeep(t *testing.T) {
	const keep = 5 * time.Hour
	inBubble(t, 1, CutterOptions{Age: 2 * time.Minute, Delay: 10 * time.Minute}, func(w *cutting) {
		w.after(5 * time.Minute)
		w.promote(metadata.Promotion{At: time.Now(), Keep: keep, Whole: true})

		w.after(keep - 10*time.Minute)
		if !w.has(format.CutKey("c", 1)) {
			t.Error("the copy's first checkpoint is gone before its time")
		}

		w.after(12 * time.Minute)
		if age := time.Since(w.views[0].Cuts().Oldest); age > 15*time.Minute {
			t.Errorf("expected the cluster's own window after that, found a checkpoint that is %v old", age)
		}
	})
}

func TestASnapshotBeyondACopysPointStaysForAWeek(t *testing.T) {
	inBubble(t, 1, CutterOptions{Age: 2 * time.Minute, Delay: time.Minute}, func(w *cutting) {
		w.after(time.Minute)
		w.promote(metadata.Promotion{At: time.Now().Add(time.Hour - 7*24*time.Hour), Keep: time.Minute})

		beyond := format.ObjectKey("c", format.Name{Kind: format.KindSnapshot, Shard: 1, Term: 1, Number: 7}.Key())
		w.put(beyond)
		w.shards[0].index = 1 << lifeBits
		w.snapshot(w.shards[0])

		w.after(59 * time.Minute)
		if !w.has(beyond) {
			t.Error("it is gone within the week")
		}
		w.after(2 * sweepEvery)
		if w.has(beyond) {
			t.Error("it is there after the week")
		}
	})
}

func TestAPromotedClusterDeletesNoCheckpointInTheOldSitesStore(t *testing.T) {
	inBubble(t, 1, CutterOptions{Age: 2 * time.Minute, Delay: time.Hour}, func(w *cutting) {
		w.after(5 * time.Minute)
		w.office.Store(-1)
		w.after(2 * time.Second)
		newest := w.newest().Number

		// The cluster was promoted from a copy that had only the first checkpoint.
		info := w.views[0].Cluster().Info
		info.Owner, info.Restored = "promoted", metadata.Restoration{Cut: 2, At: time.Now(), Shards: 1}
		row := metadata.RestoredRows(nil, info, nil, nil)[0]
		_, err := w.meta.Commit(w.ctx, metadata.Txn{Writes: []metadata.Write{{Key: row.Key, Value: row.Value}}})
		w.check(err)

		if replaced, err := IsPredecessorsStore(w.ctx, w.objects, info); !replaced {
			t.Errorf("expected the store to count as the old site's, found %v", err)
		}

		w.elect(1)
		w.after(5 * time.Minute)
		for number := uint64(1); number <= newest; number++ {
			cut, err := ReadHead(w.ctx, w.objects, "c", number)
			if err != nil || cut.Owner != "we" {
				t.Fatalf("expected the old site's checkpoint %d, found %+v and %v", number, cut, err)
			}
		}
	})
}
