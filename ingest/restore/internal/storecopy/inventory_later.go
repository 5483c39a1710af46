package storecopy

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/archive"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// This file is the inventory of the segments that follow a snapshot. No row names them, and a Point says how far they go.

// unknownIndex stands for the end of a snapshot that is lost, which no segment follows, and for the end of an open reach.
const unknownIndex = math.MaxUint64

// laterSegments are those of a shard that follow its snapshot, as far as they are intact in the copy.
type laterSegments struct {
	shard uint32
	// They must have each Raft index above after, and up to last.
	after, last uint64
	neededBy    uint64

	mu     sync.Mutex
	intact []format.SegmentInfo
	// damaged tells that one has been reported by its key.
	damaged bool
}

// firstMissing returns the lowest Raft index that none of them has, or 0.
func (l *laterSegments) firstMissing() uint64 {
	slices.SortFunc(l.intact, func(a, b format.SegmentInfo) int { return cmp.Compare(a.FirstIndex, b.FirstIndex) })

	end := l.after
	for _, s := range l.intact {
		if s.FirstIndex <= end+1 && !s.Merged {
			end = max(end, s.LastIndex)
		}
	}

	if end >= l.last || l.last == unknownIndex {
		return 0
	}
	return end + 1
}

// openReaches has one without an end for each shard of a checkpoint.
func openReaches(cut *format.Cut) (map[uint32]Reach, error) {
	shards, err := metadata.CutShards(archive.Rows(cut))

	reaches := map[uint32]Reach{}
	for _, id := range shards {
		reaches[uint32(id)] = Reach{Index: unknownIndex}
	}
	return reaches, err
}

// reaches checks that a copy's point leaves out no segment that its copier has counted. A restore would do without them, and find no gap.
func (v *inventory) reaches(ctx context.Context, point *Point, cut *format.Cut) error {
	if !v.ownerKnown {
		return nil
	}

	for _, s := range cut.Snapshots {
		reach := point.Shards[s.Object.Shard]

		short, err := v.hasUncounted(ctx, reach)
		if err != nil {
			return err
		}
		if short || reach.Index == 0 {
			v.lacks("%s is damaged: expected all segments of shard %d, found them only up to Raft index %d. %s", StateKey(v.cluster), s.Object.Shard, reach.Index, anotherCopy)
		}
	}
	return nil
}

// hasUncounted tells whether the store has the last listed segment beyond a reach's index. A copier leaves only a merged or a lost one there.
func (v *inventory) hasUncounted(ctx context.Context, reach Reach) (bool, error) {
	last, _ := format.ParseName(reach.Listed) // A shard without segments has none.
	if last.Number <= reach.Index {
		return false, nil
	}

	key := format.ObjectKey(v.cluster, reach.Listed)
	var footer format.SegmentInfo
	info, err := v.store.Head(ctx, key)
	if err == nil {
		footer, err = readFooter(ctx, v.store, key, info.Size)
	}

	if lost(err) {
		return false, nil
	}
	return err == nil && !footer.Merged, err
}

// later checks the segments that follow a snapshot. Leaders may have uploaded the same entries twice, and only a
// restore can tell which upload counts. So each one is needed that the other store has.
func (v *inventory) later(ctx context.Context, l *laterSegments) error {
	segments, err := v.listLater(ctx, v.store, l)
	if err == nil && v.other != nil {
		segments, err = v.addOthers(ctx, l, segments)
	}
	if err != nil {
		return err
	}

	g, within := errgroup.WithContext(ctx)
	g.SetLimit(v.parallel)
	for _, s := range segments {
		g.Go(func() error { return v.laterSegment(within, l, s.Key) })
	}
	if err := g.Wait(); err != nil {
		return err
	}

	if missing := l.firstMissing(); missing != 0 && !l.damaged && !v.hasExpired(ctx, l.neededBy) {
		v.lacks("the segment of shard %d that begins at Raft index %d is missing, and was found in no store that was asked", l.shard, missing)
	}
	return nil
}

// addOthers adds the segments that only the other store has, as they were uploaded.
func (v *inventory) addOthers(ctx context.Context, l *laterSegments, own []object.Info) ([]object.Info, error) {
	others, err := v.listLater(ctx, v.other, l)
	if err != nil {
		return nil, err
	}

	if len(others) == 0 {
		if err := v.checkOtherLists(ctx, l.shard); err != nil {
			return nil, err
		}
	}

	all := slices.Clone(own)
	for _, other := range others {
		if _, there := slices.BinarySearchFunc(own, other.Key, func(i object.Info, key string) int { return cmp.Compare(i.Key, key) }); there {
			continue
		}

		info, err := readFooter(ctx, v.other, other.Key, other.Size)
		if err != nil && !lost(err) {
			return nil, fmt.Errorf("%s: %w", v.other, err)
		}
		if err == nil && !info.Merged {
			all = append(all, other)
		}
	}
	return all, nil
}

// checkOtherLists fails if the other store lists no segment of a shard, and has one of those that this store lists.
func (v *inventory) checkOtherLists(ctx context.Context, shard uint32) error {
	prefix := fmt.Sprintf("%s%d/", format.Prefix(v.cluster, format.KindSegment), shard)
	for _, err := range listing(ctx, v.other, prefix) {
		return err
	}

	var keys []string
	for info, err := range listing(ctx, v.store, prefix) {
		if err != nil {
			return err
		}
		keys = append(keys, info.Key)
	}

	if err := archive.CheckUnlisted(ctx, v.other, keys...); err != nil {
		return fmt.Errorf("%s: %w", v.other, err)
	}
	return nil
}

// listLater returns a store's segments that begin within l.
func (v *inventory) listLater(ctx context.Context, store object.Store, l *laterSegments) (found []object.Info, _ error) {
	for info, err := range listing(ctx, store, fmt.Sprintf("%s%d/", format.Prefix(v.cluster, format.KindSegment), l.shard)) {
		if err != nil {
			return nil, err
		}

		name, err := format.ParseName(strings.TrimPrefix(info.Key, v.cluster+"/"))
		if err == nil && name.Number > l.after && name.Number <= l.last && !ofRestore(name) {
			found = append(found, info)
		}
	}
	return found, nil
}

func (v *inventory) laterSegment(ctx context.Context, l *laterSegments, key string) error {
	var info format.SegmentInfo
	check := func(body object.Body, crc uint32) (err error) {
		info, err = checkSegment(key, body, crc)
		return err
	}

	intact, err := v.check(ctx, item{key: key, size: unknownSize, check: check, neededBy: l.neededBy})

	l.mu.Lock()
	defer l.mu.Unlock()
	if intact {
		l.intact = append(l.intact, info)
	}
	l.damaged = l.damaged || !intact
	return err
}
