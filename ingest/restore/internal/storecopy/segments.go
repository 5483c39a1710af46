package storecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/archive"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/shard"
)

// listingsMax bounds how often one round lists the shards' new segments.
const listingsMax = 3

// tail is the segments of a shard that follow what the copy has.
type tail struct {
	shard uint32
	// floor is the Raft index that they should follow.
	floor uint64
	// skips tells that what lies between the copy's last segment and floor is left out.
	skips    bool
	listed   string
	segments []*segment
	// shown tells that a listing has had any key.
	shown bool
	// hasLast tells that one has had the last name of the round before.
	hasLast bool
}

type segment struct {
	name format.Name
	size int64
	// last is its last Raft index once it is in the copy. It stays 0 for one that is merged, gone or damaged.
	last uint64
	// unread tells that it was gone or damaged.
	unread bool
}

// copySegments copies the segments that were uploaded since the last round, and advances the round's point.
func (r *round) copySegments(ctx context.Context) error {
	// A source that is a copy itself may have been cut off.
	at := &format.Cut{Cluster: r.cluster, Owner: r.next.Owner, Number: r.next.Checkpoint}
	limit, err := ReadLimit(ctx, r.o.From, at)
	if err != nil {
		return fmt.Errorf("the source %s: %w", r.o.From, err)
	}
	if limit != nil {
		r.next.AsOf = limit.AsOf
	}
	r.sourcePoint = limit

	tails := r.tails()
	if err := r.listTails(ctx, tails, limit); err != nil {
		return err
	}
	if err := r.checkTailsShown(ctx, tails); err != nil {
		return fmt.Errorf("the source %s: %w", r.o.From, err)
	}
	if err := r.checkTailsFit(ctx, tails, limit); err != nil {
		return err
	}
	if err := checkTailsGoOn(ctx, r, tails); err != nil {
		return err
	}

	for _, t := range tails {
		for _, s := range t.segments {
			r.transfer.expect(s.size)
		}
	}
	r.expectReferences(tails)

	g, within := errgroup.WithContext(ctx)
	g.SetLimit(r.o.Parallel)
	for _, t := range tails {
		for _, s := range t.segments {
			g.Go(func() error { return r.copySegment(within, s) })
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}

	for _, t := range tails {
		if err := r.advance(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

// tails says where each shard's segments are wanted from. After a long absence that is the oldest fresh
// checkpoint: the source has merged earlier ones, and what is left of them comes with the snapshots' references.
func (r *round) tails() (tails []*tail) {
	follows := len(r.fresh) == 0 || !r.apart && r.fresh[0].Number == r.last.Checkpoint+1
	r.read.tails, r.read.owner = map[uint32]*tail{}, r.next.Owner

	for _, id := range slices.Sorted(maps.Keys(r.next.Shards)) {
		reach := r.next.Shards[id]
		t := &tail{shard: id, floor: reach.Index, listed: reach.Listed}
		if !follows && r.fresh[0].tiered(id) > t.floor {
			t.floor, t.skips = r.fresh[0].tiered(id), true
		}
		if earlier := r.outdated.tails[id]; earlier != nil && r.outdated.owner == r.next.Owner {
			t.resume(earlier)
		}
		tails, r.read.tails[id] = append(tails, t), t
	}
	return tails
}

// resume takes over what an earlier attempt has listed, unless that has left out segments which are wanted now.
func (t *tail) resume(earlier *tail) {
	if earlier.skips && (!t.skips || t.floor < earlier.floor) {
		return
	}

	t.listed, t.hasLast = earlier.listed, earlier.hasLast
	t.segments = slices.DeleteFunc(earlier.segments, func(s *segment) bool { return !t.wants(s.name) })
}

func (t *tail) wants(segment format.Name) bool { return !t.skips || segment.Number > t.floor }

// listTails lists until nothing new comes. A partition may have moved between the listings of two
// shards, and the later one's records are of no use without the earlier one's.
func (r *round) listTails(ctx context.Context, tails []*tail, limit *Point) error {
	count := func() (n int) {
		for _, t := range tails {
			n += len(t.segments)
		}
		return n
	}

	for range listingsMax {
		before := count()

		g, within := errgroup.WithContext(ctx)
		g.SetLimit(r.o.Parallel)
		for _, t := range tails {
			g.Go(func() error { return r.listTail(within, t, limit) })
		}
		if err := g.Wait(); err != nil {
			return fmt.Errorf("the source %s: %w", r.o.From, err)
		}

		if count() == before {
			break
		}
	}
	return nil
}

// listTail adds the segments after the last one listed. An upload that is repeated differs only in the
// random end of its name, and may sort before the first attempt, so the listing begins without that end.
func (r *round) listTail(ctx context.Context, t *tail, limit *Point) error {
	prefix := fmt.Sprintf("%s%d/", format.Prefix(r.cluster, format.KindSegment), t.shard)
	after, before := "", t.listed
	if before != "" {
		after = r.key(before[:strings.LastIndexByte(before, '-')+1])
	}

	known := map[format.Name]bool{}
	for _, s := range t.segments {
		known[s.name] = true
	}

	return r.polled().List(ctx, prefix, after, func(i object.Info) bool {
		t.shown = true
		key := strings.TrimPrefix(i.Key, r.cluster+"/")
		t.hasLast = t.hasLast || r.last != nil && key == r.last.Shards[t.shard].Listed
		name, err := format.ParseName(key)
		if err != nil || key == before || known[name] || ofRestore(name) {
			return true
		}
		if limit != nil && key > limit.Shards[t.shard].Listed {
			return false
		}

		t.listed = max(t.listed, key)
		if t.wants(name) {
			t.segments = append(t.segments, &segment{name: name, size: i.Size})
		}
		return true
	})
}

// checkTailsShown holds each empty listing against the segments that it should have begun with.
// A round that is repeated leaves that until a checkpoint has more than the copy.
func (r *round) checkTailsShown(ctx context.Context, tails []*tail) error {
	for _, t := range tails {
		isBehind := len(r.fresh) > 0 && r.newest().tiered(t.shard) > r.next.Shards[t.shard].Index
		if t.shown || r.isRepeated && !isBehind {
			continue
		}

		if t.listed != "" {
			if err := archive.CheckUnlisted(ctx, r.o.From, r.key(t.listed)); err != nil {
				return err
			}
		}
		if isBehind {
			if err := r.checkShardShown(ctx, t.shard); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkShardShown fails if the source lists no segment of a shard, and has one that the newest checkpoint refers to.
func (r *round) checkShardShown(ctx context.Context, id uint32) error {
	for _, err := range listing(ctx, r.o.From, fmt.Sprintf("%s%d/", format.Prefix(r.cluster, format.KindSegment), id)) {
		return err
	}

	snapshot, _ := r.newest().Snapshot(id)
	return archive.CheckUnlistedSegments(ctx, r.o.From, r.cluster, r.newest().manifests[snapshot.Object])
}

// ofRestore tells the segment with which a restore skips offsets. Its Raft index is the first of a life. It
// comes if a snapshot refers to it, since the restore may have been given up.
func ofRestore(segment format.Name) bool { return uint32(segment.Number) == 0 }

// checkTailsFit checks that the listed segments go with the round's checkpoint. Between two checkpoints
// a partition moves at most once, and only snapshots tell what a recovery has changed.
func (r *round) checkTailsFit(ctx context.Context, tails []*tail, limit *Point) error {
	checked := limit != nil && limit.Checkpoint == r.next.Checkpoint // by the copier that has written the source
	if checked || !slices.ContainsFunc(tails, func(t *tail) bool { return len(t.segments) > 0 }) {
		return nil
	}

	newer := false
	err := r.o.From.List(ctx, format.CutPrefix(r.cluster), format.CutKey(r.cluster, r.next.Checkpoint), func(i object.Info) bool {
		_, err := format.ParseCutKey(r.cluster, i.Key)
		newer = err == nil
		return !newer
	})
	if err != nil {
		return fmt.Errorf("the source %s: %w", r.o.From, err)
	}
	if newer {
		return errOutdated
	}

	for _, t := range tails {
		recovered := func(s *segment) bool { return shard.LaterIncarnation(s.name.Term, r.next.Shards[t.shard].Term) }
		if slices.ContainsFunc(t.segments, recovered) {
			return fmt.Errorf("shard %d was recovered, and no checkpoint of the source has that yet: try again in two minutes", t.shard)
		}
	}
	return nil
}

// copySegment copies a segment unless it is a merged one, which comes if a snapshot refers to it.
func (r *round) copySegment(ctx context.Context, s *segment) error {
	key := r.key(s.name.Key())
	it := item{key: key, size: s.size}

	var info format.SegmentInfo
	it.check = func(body object.Body, crc uint32) (err error) {
		info, err = checkSegment(key, body, crc)
		if err == nil && info.Merged {
			return errUnwanted
		}
		return err
	}

	there, err := r.transfer.has(ctx, it)
	switch {
	case err != nil:
		return err
	case there:
		if info, err = readFooter(ctx, r.o.To, key, s.size); lost(err) {
			err = fmt.Errorf("the destination %s: %s: delete this object, and it is copied again: %w", r.o.To, key, err)
		}
		r.transfer.skip(s.size)
	default:
		err = r.transfer.copy(ctx, it)
	}

	// A lost one may have been an orphan. That shows when the shard's segments are put in a row.
	if s.unread = errors.Is(err, ErrLoss); s.unread {
		return r.checkKept(ctx, r.next.Checkpoint)
	}
	if errors.Is(err, errUnwanted) || err == nil && info.Merged {
		return nil
	}
	if err != nil {
		return err
	}

	s.last = info.LastIndex
	r.transfer.remember(key)
	return nil
}

func readFooter(ctx context.Context, store object.Store, key string, size int64) (format.SegmentInfo, error) {
	if size < format.FooterFixedLen {
		return format.SegmentInfo{}, fmt.Errorf("expected a segment, found %d bytes: %w", size, format.ErrCorrupt)
	}

	footer := make([]byte, format.FooterFixedLen)
	if _, err := store.GetRange(ctx, key, size-format.FooterFixedLen, footer); err != nil {
		return format.SegmentInfo{}, err
	}

	info, _, err := format.SegmentEndOf(key, footer)
	return info, err
}

// checkSegment verifies a segment that no row names against its key and the checksums in its footer. crc is that of the body.
func checkSegment(key string, body object.Body, crc uint32) (format.SegmentInfo, error) {
	size := body.Size()
	footer := make([]byte, format.FooterFixedLen)
	if _, err := body.ReadAt(footer, size-format.FooterFixedLen); err != nil {
		return format.SegmentInfo{}, err
	}
	info, dataBytes, err := format.SegmentEndOf(key, footer)
	if err != nil {
		return info, err
	}

	dataEnd := format.SegmentHeaderLen + dataBytes
	if dataEnd > size {
		return info, fmt.Errorf("expected %d bytes of data, found %d in all", dataBytes, size)
	}
	rest := make([]byte, size-dataEnd)
	if _, err := body.ReadAt(rest, dataEnd); err != nil {
		return info, err
	}

	row, _, err := format.ReadRowless("", rest, size)
	if err == nil && row.CRC32C != crc {
		err = fmt.Errorf("expected CRC32C %08x, found %08x", row.CRC32C, crc)
	}
	return info, err
}

// advance puts a shard's copied segments in a row, and moves the round's point to its end. It leaves
// out the checkpoints from before a hole.
func (r *round) advance(ctx context.Context, t *tail) error {
	slices.SortFunc(t.segments, func(a, b *segment) int { return cmp.Compare(a.name.Number, b.name.Number) })

	// No segment is missing between the indexes since and end.
	since, end := t.floor, t.floor
	for _, s := range t.segments {
		if s.last > 0 && s.name.Number > end+1 {
			since = s.name.Number - 1
		}
		end = max(end, s.last)
	}

	// The newest checkpoint's references have all up to tiered.
	tiered := t.floor
	if len(r.fresh) > 0 {
		tiered = max(tiered, r.newest().tiered(t.shard))
	}
	if end < tiered {
		since, end = tiered, tiered
	}

	if since > tiered {
		if err := r.checkKept(ctx, r.next.Checkpoint); err != nil {
			return err
		}

		loss := fmt.Errorf("%w: the segment of shard %d that ends at Raft index %d is missing or damaged", ErrLoss, t.shard, since)
		if err := r.accept(loss); err != nil {
			return err
		}
		since = tiered
	}

	if err := r.checkLastSegments(ctx, t, end); err != nil {
		return err
	}

	if since > r.next.Shards[t.shard].Index {
		r.apart = true
		newest := r.newest()
		r.fresh = slices.DeleteFunc(r.fresh, func(c *checkpoint) bool { return c != newest && c.tiered(t.shard) < since })
	}

	reach := r.next.Shards[t.shard]
	reach.Index, reach.Listed = end, t.listed
	r.next.Shards[t.shard] = reach
	return nil
}

// checkLastSegments fails for an unread segment beyond a Raft index. No later one shows that hole, and no round would ask for it again.
// One that the source no longer lists was an orphan, and has been deleted.
func (r *round) checkLastSegments(ctx context.Context, t *tail, end uint64) error {
	for _, s := range t.segments {
		if !s.unread || s.name.Number <= end {
			continue
		}

		key := r.key(s.name.Key())
		for _, err := range listing(ctx, r.o.From, key) {
			if err == nil {
				err = r.accept(fmt.Errorf("%w: %s is missing or damaged", ErrLoss, key))
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *round) hasNewSegments() bool {
	return r.last == nil || !maps.Equal(r.last.Shards, r.next.Shards)
}
