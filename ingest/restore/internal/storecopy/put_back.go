package storecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// This file holds a copy's last records against its source. Checkpoints show only some sources that were put back
// from a snapshot: the copy's last one may be older than the snapshot, or have expired in the source.
//
// A segment's name is never used twice, so a source that has a shard's last segment has all before it too. One that
// lacks it may have merged it. It must then have the same records at the same offsets, as far as it still has any.

const (
	// partitionsCompared is how many of a segment's partitions are compared: those with the newest records.
	partitionsCompared = 4
	// lifeBits of a Raft index count the entries between two restores.
	lifeBits = 32
)

// errBehind means that nothing tells yet whether a source has lost a segment, or was put back.
var errBehind = errors.New("its newest checkpoint has not come so far. If that lasts, it was put back from a snapshot: keep this copy, and begin another in an empty place")

// lastRecords is one comparison of a copy's point with a checkpoint of the source.
type lastRecords struct {
	*Copier
	point  *Point
	newest *format.Cut
	// source is nil until a segment is missed there.
	source *Records
}

// checkLastRecords refuses a source that has other records than a point ends with in some shards.
func checkLastRecords(ctx context.Context, c *Copier, point *Point, newest *format.Cut, shards []uint32) error {
	if newest.Owner != point.Owner {
		return nil
	}

	l := &lastRecords{Copier: c, point: point, newest: newest}
	defer func() {
		if l.source != nil {
			l.source.Close()
		}
	}()

	var behind error
	for _, id := range shards {
		switch err := l.checkShard(ctx, id); {
		case errors.Is(err, errBehind):
			behind = cmp.Or(behind, err)
		case err != nil:
			return err
		}
	}
	return behind
}

// HasLastSegment tells that a store has the last segment which a point has listed of a shard, or that there is none.
func HasLastSegment(ctx context.Context, store object.Store, cluster string, reach Reach) (bool, error) {
	if reach.Listed == "" {
		return true, nil
	}

	_, err := store.Head(ctx, format.ObjectKey(cluster, reach.Listed))
	if errors.Is(err, object.ErrNotFound) {
		return false, nil
	}
	if err != nil && !lost(err) {
		return false, err
	}
	return true, nil
}

func (l *lastRecords) checkShard(ctx context.Context, id uint32) error {
	has, err := HasLastSegment(ctx, l.o.From, l.cluster, l.point.Shards[id])
	if err != nil {
		return fmt.Errorf("the source %s: %w", l.o.From, err)
	}
	if has {
		return nil
	}

	last, err := l.lastSegment(ctx, id)
	if err != nil && !lost(err) {
		return fmt.Errorf("the destination %s: %w", l.o.To, err)
	}

	// A restore to an earlier time may have given the offsets of a former life to other records.
	snapshot, _ := l.newest.Snapshot(id)
	if last == nil || last.index>>lifeBits < snapshot.Object.Number>>lifeBits {
		return nil
	}

	if err = l.openSource(ctx); err == nil {
		err = l.compare(ctx, id, last, snapshot.Object.Number >= last.index)
	}
	switch {
	case err == nil, errors.Is(err, ErrRefused):
		return err
	case errors.Is(err, errBehind):
		return fmt.Errorf("the source %s lacks %s, which the copy has, and %w", l.o.From, l.point.Shards[id].Listed, err)
	case lost(err): // The round names a lost snapshot.
		return nil
	}
	return fmt.Errorf("the source %s: %w", l.o.From, err)
}

// compare holds a segment's last records against the source. passed tells that the shard's snapshot is no older than they are.
func (l *lastRecords) compare(ctx context.Context, id uint32, last *lastSegment, passed bool) error {
	behind := !passed
	for _, copied := range last.records {
		v := l.source.View(copied.key)
		found, err := l.source.At(ctx, &v, copied.offset)
		if err != nil {
			return err
		}

		// After a move, the other shard's snapshot may be of any age.
		stayed := v.Manifest != nil && v.Manifest.Shard == id
		if found.Contradicts(copied.fingerprint) || stayed && passed && v.LogEnd <= copied.offset {
			return putBack(l.Copier)
		}
		behind = behind || stayed && v.TieredEnd <= copied.offset
	}

	if behind {
		return errBehind
	}
	return nil
}

// checkDescendantHasAll is for a source that was promoted from a restore of the copy's life. It has no checkpoint of that
// life, so only its records tell whether the restored bucket had come as far as the copy.
func checkDescendantHasAll(ctx context.Context, r *round) error {
	l := &lastRecords{Copier: r.Copier, point: r.last, newest: r.newest().Cut}
	if err := l.openSource(ctx); err != nil {
		return fmt.Errorf("the source %s: %w", r.o.From, err)
	}
	defer l.source.Close()

	for id := range r.last.Shards {
		last, err := l.lastSegment(ctx, id)
		if err != nil && !lost(err) {
			return fmt.Errorf("the destination %s: %w", r.o.To, err)
		}
		if last == nil {
			continue
		}

		lacks, err := l.lacksAny(ctx, last.records)
		if err != nil {
			return fmt.Errorf("the source %s: %w", r.o.From, err)
		}
		if lacks {
			return historiesDiffer(r)
		}
	}
	return nil
}

// lacksAny leaves out the records that retention, compaction or a topic's deletion may have taken from the source.
func (l *lastRecords) lacksAny(ctx context.Context, records []lastRecord) (bool, error) {
	for _, copied := range records {
		v := l.source.View(copied.key)
		found, err := l.source.At(ctx, &v, copied.offset)
		if err != nil {
			return false, err
		}

		mustHave := v.Manifest != nil && copied.offset >= max(v.LogStart, v.CleanedTo)
		if found.Contradicts(copied.fingerprint) || mustHave && found == NoRecord && copied.fingerprint != NoRecord {
			return true, nil
		}
	}
	return false, nil
}

func (l *lastRecords) openSource(ctx context.Context) error {
	if l.source != nil {
		return nil
	}

	shards := map[uint32]*partition.Set{}
	for _, s := range l.newest.Snapshots {
		state, err := archive.Load(ctx, l.o.From, l.cluster, s.Object)
		if err != nil {
			return err
		}
		shards[s.Object.Shard] = state
	}

	l.source = NewRecords(l.o.From, l.cluster, shards)
	return nil
}

// lastSegment is what a shard ends with in a copy.
type lastSegment struct {
	// index is its last Raft index.
	index   uint64
	records []lastRecord
}

type lastRecord struct {
	key         partition.Key
	offset      int64
	fingerprint Fingerprint
}

// lastSegment reads the point's segment that begins last, or returns nil. The last one listed may be a merge of old records.
func (l *lastRecords) lastSegment(ctx context.Context, id uint32) (*lastSegment, error) {
	var last format.Name
	var size int64
	for info, err := range listing(ctx, l.o.To, fmt.Sprintf("%s%d/", format.Prefix(l.cluster, format.KindSegment), id)) {
		if err != nil {
			return nil, err
		}

		name, err := format.ParseName(strings.TrimPrefix(info.Key, l.cluster+"/"))
		if err == nil && l.point.Has(name) && !ofRestore(name) && name.Number >= last.Number {
			last, size = name, info.Size
		}
	}
	if size < format.FooterFixedLen {
		return nil, nil
	}
	return readLastSegment(ctx, l.o.To, l.key(last.Key()), size)
}

func readLastSegment(ctx context.Context, store object.Store, key string, size int64) (*lastSegment, error) {
	read := func(from, to int64) ([]byte, error) {
		if from < 0 || from >= to || to > size {
			return nil, fmt.Errorf("%s: expected a range within %d bytes, found %d to %d: %w", key, size, from, to, format.ErrCorrupt)
		}
		p := make([]byte, to-from)
		n, err := store.GetRange(ctx, key, from, p)
		return p[:n], err
	}

	footer, err := read(size-format.FooterFixedLen, size)
	if err != nil {
		return nil, err
	}
	info, dataBytes, err := format.SegmentEndOf(key, footer)
	if err != nil {
		return nil, err
	}
	directory, err := read(format.SegmentHeaderLen+dataBytes, size)
	if err != nil {
		return nil, err
	}
	_, partitions, err := format.ReadRowless("", directory, size)
	if err != nil {
		return nil, err
	}

	slices.SortStableFunc(partitions, func(a, b *format.PartitionIndex) int { return cmp.Compare(b.MaxTimestamp, a.MaxTimestamp) })
	last := &lastSegment{index: info.LastIndex}
	for _, p := range partitions[:min(len(partitions), partitionsCompared)] {
		batches, err := read(p.Floor(p.LastOffset), p.Position+p.Length)
		if err != nil {
			return nil, err
		}
		last.records = append(last.records, lastRecord{p.Key, p.LastOffset, fingerprintIn(batches, p.LastOffset)})
	}
	return last, nil
}

// checkTailsGoOn is checkLastRecords for the shards whose listings lack the copy's last segment. Each such segment is compared once.
func checkTailsGoOn(ctx context.Context, r *round, tails []*tail) error {
	if r.last == nil {
		return nil
	}

	var shards []uint32
	news := len(r.fresh) > 0
	for _, t := range tails {
		listed := r.last.Shards[t.shard].Listed
		if listed != "" && !t.hasLast && r.compared[t.shard] != listed {
			shards = append(shards, t.shard)
		}
		news = news || len(t.segments) > 0
	}
	if len(shards) == 0 || !news {
		return nil
	}

	var newest *format.Cut
	if len(r.fresh) > 0 {
		newest = r.newest().Cut
	} else if head, err := archive.ReadHead(ctx, r.o.From, r.cluster, r.last.Checkpoint); err == nil {
		newest = head
	} else if lost(err) {
		return nil
	} else {
		return fmt.Errorf("the source %s: %w", r.o.From, err)
	}

	err := checkLastRecords(ctx, r.Copier, r.last, newest, shards)
	if errors.Is(err, errBehind) && r.o.AcceptLoss {
		return nil
	}
	if err != nil {
		return err
	}

	for _, id := range shards {
		r.compared[id] = r.last.Shards[id].Listed
	}
	return nil
}
