package archive

import (
	"context"
	"errors"
	"testing"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// past writes a checkpoint from before this cluster's controller began, with a snapshot of shard 1.
func (w *cutting) past(number uint64, owner string, index uint64) {
	name := format.Name{Kind: format.KindSnapshot, Shard: 1, Term: 1, Number: index}
	w.put(format.ObjectKey("c", name.Key()))
	_, err := WriteCut(w.ctx, w.objects, &format.Cut{Cluster: "c", Owner: owner, Number: number, Snapshots: []format.CutSnapshot{{Object: name, Term: 1}}})
	w.check(err)
}

// The second life was restored to index 500 of the first, and this one to 900. What became garbage in
// between, the second life's checkpoint needs, though its index is higher.
func TestGarbageWaitsForOtherLives(t *testing.T) {
	inBubble(t, 1, CutterOptions{Age: 2 * time.Minute, Delay: time.Hour}, func(w *cutting) {
		w.past(1, "first", 900)
		w.past(2, "second", 1<<32)
		w.past(3, "we", 2<<32)
		w.after(30 * time.Minute)
		if k := w.views[1].Cuts().Shards[1]; k.Kept > 500 || k.Newest != 2<<32 {
			t.Errorf("the brokers are told %+v", k)
		}
		w.after(time.Hour)
		if k := w.views[1].Cuts().Shards[1]; k.Kept != 2<<32 {
			t.Errorf("once the other lives' checkpoints have expired, the brokers are told %+v", k)
		}
	})
}

// hiding is a store whose listings lack a key.
type hiding struct {
	object.Store
	key string
}

// List implements object.Store.
func (h hiding) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	return h.Store.List(ctx, prefix, after, func(i object.Info) bool { return i.Key == h.key || fn(i) })
}

// What a checkpoint needs stays, also if no listing shows that checkpoint.
func TestCheckpointThatIsNotListed(t *testing.T) {
	for hidden := uint64(1); hidden <= 2; hidden++ {
		store := memory.New(memory.Options{})
		inBubble(t, 1, CutterOptions{Store: hiding{store, format.CutKey("c", hidden)}, Age: 2 * time.Minute, Delay: time.Hour}, func(w *cutting) {
			w.objects = store
			for n := uint64(1); n <= 3; n++ {
				w.past(n, "we", 10*n)
			}
			w.after(30 * time.Minute)
			if k, lacks := w.views[1].Cuts().Shards[1], w.broken(); k.Kept != 10 || len(lacks) > 0 {
				t.Errorf("checkpoint %d is hidden: the brokers are told %+v, and the store lacks %v", hidden, k, lacks)
			}
		})
	}
}

// headless is a store whose HEAD requests fail.
type headless struct{ object.Store }

// Head implements object.Store.
func (headless) Head(context.Context, string) (object.Info, error) {
	return object.Info{}, object.ErrUnavailable
}

func TestFailedProbeIsNoAbsentCheckpoint(t *testing.T) {
	if _, err := OpenHistory(t.Context(), headless{memory.New(memory.Options{})}, "c"); !errors.Is(err, object.ErrUnavailable) {
		t.Errorf("expected the store's error, found %v", err)
	}
}
