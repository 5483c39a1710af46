package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/partition"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

const (
	// requestsAtOnce bounds the concurrent requests for checkpoints.
	requestsAtOnce = 16
	// probesMin and probesMax bound how many numbers are probed beyond an end of a listing.
	probesMin, probesMax = 16, 4096
	// probesAlone is that number for a listing that shows no spacing to go by.
	probesAlone = 128
)

// ListAll lists a prefix, and asks again after the last key until nothing more comes, so that a
// listing which ends early loses nothing.
func ListAll(ctx context.Context, store object.Store, prefix, after string, fn func(object.Info)) error {
	_, confirms := store.(confirming)
	for {
		from := after
		err := store.List(ctx, prefix, from, func(i object.Info) bool {
			after = max(after, i.Key)
			fn(i)
			return true
		})
		if err != nil || after == from || confirms {
			return err
		}
	}
}

// probe asks by name for the checkpoints numbered first to last, and returns those that exist,
// the oldest first.
func probe(ctx context.Context, store object.Store, cluster string, first, last uint64) ([]CutInfo, error) {
	if first > last {
		return nil, nil
	}

	found := make([]CutInfo, last-first+1)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requestsAtOnce)
	for i := range found {
		g.Go(func() error {
			number := first + uint64(i)
			info, err := store.Head(ctx, format.CutKey(cluster, number))
			if err == nil {
				found[i] = CutInfo{Number: number, Size: info.Size, StoredUnixMilli: info.ModifiedUnixMilli}
			} else if !errors.Is(err, object.ErrNotFound) {
				return fmt.Errorf("checkpoint %d of cluster %s: %w", number, cluster, err)
			}
			return nil
		})
	}

	err := g.Wait()
	return slices.DeleteFunc(found, func(c CutInfo) bool { return c.Number == 0 }), err
}

// probeNewer appends to a listing, the oldest first, the newer checkpoints that it left out. Old
// ones are thinned out, so the spacing at the listing's end says how far the next may be.
func probeNewer(ctx context.Context, store object.Store, cluster string, cuts []CutInfo) ([]CutInfo, error) {
	for {
		last := uint64(0)
		reach := uint64(probesAlone)
		if n := len(cuts); n > 0 {
			last = cuts[n-1].Number
			if n > 1 {
				reach = 2 * (last - cuts[n-2].Number)
			} else if last == 1 {
				reach = probesMin
			}
		}

		more, err := probe(ctx, store, cluster, last+1, last+min(max(reach, probesMin), probesMax))
		if err != nil || len(more) == 0 {
			return cuts, err
		}
		cuts = append(cuts, more...)
	}
}

// History reads a cluster's checkpoints. It goes by their numbers and by the times written in
// them, never by modification times, which a copy of the bucket does not keep. One goroutine uses it.
type History struct {
	// Cuts are the checkpoints known so far, the newest first.
	Cuts []CutInfo

	store   object.Store
	cluster string
	heads   map[uint64]*format.Cut // nil for one that cannot be read
	probed  map[uint64]bool        // the numbers below these checkpoints were probed
}

// OpenHistory lists a cluster's checkpoints.
func OpenHistory(ctx context.Context, store object.Store, cluster string) (*History, error) {
	cuts, err := Cuts(ctx, store, cluster)
	return newHistory(store, cluster, cuts), err
}

func newHistory(store object.Store, cluster string, cuts []CutInfo) *History {
	return &History{Cuts: cuts, store: store, cluster: cluster, heads: map[uint64]*format.Cut{}, probed: map[uint64]bool{}}
}

// Head returns a checkpoint without its rows, or nil if it is damaged or gone. It reads the next
// older ones along with it.
func (h *History) Head(ctx context.Context, number uint64) (*format.Cut, error) {
	if head, ok := h.heads[number]; ok {
		return head, nil
	}

	at, _ := slices.BinarySearchFunc(h.Cuts, number, func(c CutInfo, n uint64) int { return cmp.Compare(n, c.Number) })
	batch := h.Cuts[at:min(at+requestsAtOnce, len(h.Cuts))]
	heads := make([]*format.Cut, len(batch))
	g, ctx := errgroup.WithContext(ctx)
	for i, c := range batch {
		g.Go(func() error {
			head, err := readHead(ctx, h.store, h.cluster, c)
			if err == nil {
				heads[i] = head
			} else if !errors.Is(err, object.ErrNotFound) && !errors.Is(err, object.ErrRange) && !errors.Is(err, format.ErrCorrupt) {
				return err
			}
			return nil
		})
	}

	if err := g.Wait(); err != nil {
		return nil, err
	}

	for i, c := range batch {
		h.heads[c.Number] = heads[i]
	}
	return h.heads[number], nil
}

// Find returns the place in Cuts of the newest checkpoint that matches, or -1. The listing may have
// left out a better match, so the numbers that follow the match are probed by name; without a
// match all missing numbers are. match may be called more than once with a number.
func (h *History) Find(ctx context.Context, match func(number uint64) (bool, error)) (int, error) {
	for {
		at := -1
		for i := 0; i < len(h.Cuts) && at < 0; i++ {
			if ok, err := match(h.Cuts[i].Number); err != nil {
				return -1, err
			} else if ok {
				at = i
			}
		}

		first := max(at-1, 0)
		last := at - 1
		known := len(h.Cuts)
		if at < 0 {
			last = known - 1
		}
		for i := last; i >= first; i-- { // from the back, since each step inserts behind i
			if err := h.probeBelow(ctx, i); err != nil {
				return -1, err
			}
		}

		if len(h.Cuts) == known {
			return at, nil
		}
	}
}

// probeBelow adds the checkpoints that the listing left out between Cuts[i] and the next older one.
func (h *History) probeBelow(ctx context.Context, i int) error {
	number := h.Cuts[i].Number
	if h.probed[number] || number == 0 {
		return nil
	}

	first := number - min(number-1, probesAlone)
	if i+1 < len(h.Cuts) {
		first = max(h.Cuts[i+1].Number+1, number-min(number, probesMax))
	}

	found, err := probe(ctx, h.store, h.cluster, first, number-1)
	if err != nil {
		return err
	}

	h.probed[number] = true
	slices.Reverse(found)
	h.Cuts = slices.Insert(h.Cuts, i+1, found...)
	return nil
}

// AllSnapshots lists the snapshots of all shards, whether or not a checkpoint names them.
func AllSnapshots(ctx context.Context, store object.Store, cluster string) (list []format.Name, err error) {
	err = eachSnapshot(ctx, store, cluster, func(_ string, name format.Name) { list = append(list, name) })
	return list, err
}

// LoadManifest reads the manifest of a snapshot, and not the rest of it.
func LoadManifest(ctx context.Context, store object.Store, cluster string, name format.Name) (*format.Manifest, error) {
	image, err := openImage(ctx, store, cluster, name)
	if err != nil {
		return nil, err
	}
	return partition.ReadManifest(name.Shard, image)
}

// LoadProducerIDs reads how many producer ids a snapshot's shard has used, and not the rest of it.
func LoadProducerIDs(ctx context.Context, store object.Store, cluster string, name format.Name) (int64, error) {
	image, err := openImage(ctx, store, cluster, name)
	if err != nil {
		return 0, err
	}
	return partition.ReadProducerIDs(name.Shard, image)
}
