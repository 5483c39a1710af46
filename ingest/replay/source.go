package replay

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/index"
	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

const (
	// loads is how many shards' states are read at the same time.
	loads = 4
	// aboveIndex and aboveTerm are how far the index and the term of a revived state, which nobody goes on
	// with, are above all that it has.
	aboveIndex, aboveTerm = 1 << 32, 1_000_000
)

// ErrNoTopic: the bucket has no such topic.
var ErrNoTopic = errors.New("replay: the bucket has no such topic")

// ErrSeveral: the name stood for several topics that had records.
var ErrSeveral = errors.New("several topics had this name, one after the other")

// Topic is a topic as the bucket has it.
type Topic struct {
	Name    string
	ID      metadata.TopicID
	Cluster string
	// Partitions are those that the bucket knows of, by number.
	Partitions []Partition
	// Config are the settings that were made for it.
	Config map[string]string
	// Lost are records that should be in the store and are not.
	Lost []partition.Lost
}

// Partition is one of a topic's partitions.
type Partition struct {
	Number int32
	index.Partition
	// Unended are the transactions with records in the store and no marker there: they were
	// under way at its end, or when the cluster was restored.
	Unended []format.AbortedTransaction
}

// Find looks a topic up: as it is in the bucket now, or as it was at a time, as far back
// as the cluster keeps cuts.
func Find(ctx context.Context, store object.Store, name string, at time.Time) (*Topic, error) {
	id, err := clusterOf(ctx, store)
	if err != nil {
		return nil, err
	}
	cut, err := newestOf(ctx, store, id, at)
	if err != nil {
		return nil, err
	}
	t, err := find(ctx, store, cut, name, metadata.TopicID{}, at.IsZero())
	if err != nil || !at.IsZero() {
		return t, err
	}
	// Shards forget a deleted topic at different moments, so what their newest snapshots
	// have may be a part of it. A cut has it whole.
	err = past(ctx, store, id, name, func(c *format.Cut, row *metadata.Topic, _ time.Time) (bool, error) {
		if row.ID != t.ID {
			return true, nil
		}
		if len(row.Shards) > len(t.Partitions) {
			whole, err := find(ctx, store, c, name, t.ID, true)
			if err != nil {
				return false, err
			}
			if len(whole.Partitions) > len(t.Partitions) {
				t = whole
			}
		}
		return false, nil
	})
	return t, err
}

// FindDeleted looks up a topic that may have been deleted, in the newest cut that has it.
// The time is when that was stored. The name may have stood for several topics: a client
// made it anew, or somebody brought it back in part. Those without records are passed
// over; of several that have some, the caller has to choose one by its time.
func FindDeleted(ctx context.Context, store object.Store, name string) (*Topic, time.Time, error) {
	id, err := clusterOf(ctx, store)
	if err != nil {
		return nil, time.Time{}, err
	}
	type was struct {
		topic *Topic
		at    time.Time
	}
	var full, empty []was
	seen := map[metadata.TopicID]bool{}
	err = past(ctx, store, id, name, func(c *format.Cut, row *metadata.Topic, at time.Time) (bool, error) {
		if seen[row.ID] {
			return true, nil
		}
		seen[row.ID] = true
		t, err := find(ctx, store, c, name, row.ID, true)
		switch {
		case errors.Is(err, ErrNoTopic): // just made, and nothing written
		case err != nil:
			return false, err
		case t.records() == 0:
			empty = append(empty, was{t, at})
		default:
			full = append(full, was{t, at})
		}
		return true, nil
	})
	if err != nil {
		return nil, time.Time{}, err
	}
	if len(full) == 0 {
		full = empty[:min(1, len(empty))]
	}
	switch len(full) {
	case 0:
		return nil, time.Time{}, fmt.Errorf("%w, nor has any of its cuts (restore.window.ms says how long it keeps the past): %q in %s", ErrNoTopic, name, store)
	case 1:
		return full[0].topic, full[0].at, nil
	}
	var which strings.Builder
	for _, w := range full {
		fmt.Fprintf(&which, "\n  --to %s  %d records", w.at.UTC().Format("2006-01-02T15:04:05.000Z07:00"), w.topic.records())
	}
	return nil, time.Time{}, fmt.Errorf("%w: choose one of them:%s", ErrSeveral, which.String())
}

// past calls fn with the cuts that have a topic of a name, its row, and when each was
// stored, the newest first, until fn returns false.
func past(ctx context.Context, store object.Store, cluster, name string, fn func(*format.Cut, *metadata.Topic, time.Time) (bool, error)) error {
	cuts, err := archive.Cuts(ctx, store, cluster)
	if err != nil {
		return err
	}
	for _, c := range cuts {
		cut, err := archive.ReadCut(ctx, store, cluster, c.Number)
		if errors.Is(err, archive.ErrNoCut) { // its time was over meanwhile
			continue
		}
		if err != nil {
			return err
		}
		rows := make([]metadata.Row, len(cut.Rows))
		for i, r := range cut.Rows {
			rows[i] = metadata.Row{Key: r.Key, Value: r.Value}
		}
		topics, err := metadata.CutTopics(rows)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(topics, func(t *metadata.Topic) bool { return t.Name == name })
		if i < 0 {
			continue
		}
		if more, err := fn(cut, topics[i], time.UnixMilli(c.StoredUnixMilli)); err != nil || !more {
			return err
		}
	}
	return nil
}

// records is how many offsets the topic has in the bucket.
func (t *Topic) records() (n int64) {
	for _, p := range t.Partitions {
		n += max(0, p.TieredEnd-p.LogStart)
	}
	return n
}

func clusterOf(ctx context.Context, store object.Store) (string, error) {
	m, err := marker.Read(ctx, store)
	if errors.Is(err, object.ErrNotFound) {
		return "", fmt.Errorf("%s has no %s: it is no cluster's store", store, format.MarkerKey)
	}
	return m.Cluster, err
}

// find collects a topic from the shards of a cut, with what was uploaded since if wanted.
// Without an id it is the one that has the name.
func find(ctx context.Context, store object.Store, cut *format.Cut, name string, id metadata.TopicID, since bool) (*Topic, error) {
	f := finder{store: store, cut: cut, name: name, id: id, since: since, found: map[metadata.TopicID]*Topic{}}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(loads)
	for _, s := range cut.Snapshots {
		g.Go(func() error { return f.look(ctx, s.Object.Shard) })
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	f.collect()
	t, err := f.only()
	if err != nil {
		return nil, err
	}
	slices.SortFunc(t.Partitions, func(a, b Partition) int { return int(a.Number) - int(b.Number) })
	return t, nil
}

// newestOf names one snapshot for each shard: the newest in the bucket, or what the
// newest cut before a time names.
func newestOf(ctx context.Context, store object.Store, cluster string, at time.Time) (*format.Cut, error) {
	if !at.IsZero() {
		cuts, err := archive.Cuts(ctx, store, cluster)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(cuts, func(c archive.CutInfo) bool { return c.StoredUnixMilli <= at.UnixMilli() })
		if i < 0 {
			return nil, fmt.Errorf("%s does not reach back to %s (restore.window.ms says how long it keeps the past)", store, at.UTC().Format(time.RFC3339))
		}
		return archive.ReadCut(ctx, store, cluster, cuts[i].Number)
	}
	newest := map[uint32]format.Name{}
	err := store.List(ctx, format.Prefix(cluster, format.KindSnapshot), "", func(i object.Info) bool {
		n, err := format.ParseName(strings.TrimPrefix(i.Key, cluster+"/"))
		if err != nil {
			return true // not ours
		}
		if old, ok := newest[n.Shard]; !ok || n.Term > old.Term || n.Term == old.Term && n.Number > old.Number {
			newest[n.Shard] = n
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	if len(newest) == 0 {
		return nil, fmt.Errorf("%s has no snapshot of a shard yet: brokers write the first some minutes after they began", store)
	}
	if err := eachShard(ctx, store, cluster, func(shard uint32) error {
		if _, ok := newest[shard]; !ok {
			return fmt.Errorf("%s has records of shard %d, but no snapshot yet: try again in a minute", store, shard)
		}
		return nil
	}); err != nil {
		return nil, err
	}
	cut := &format.Cut{Cluster: cluster}
	for _, n := range newest {
		cut.Snapshots = append(cut.Snapshots, format.CutSnapshot{Object: n, Term: n.Term})
	}
	return cut, nil
}

// eachShard calls fn with the shards that have segments: a page of LIST for each.
func eachShard(ctx context.Context, store object.Store, cluster string, fn func(uint32) error) error {
	prefix := format.Prefix(cluster, format.KindSegment)
	for after := ""; ; {
		var found *format.Name
		err := store.List(ctx, prefix, after, func(i object.Info) bool {
			n, err := format.ParseName(strings.TrimPrefix(i.Key, cluster+"/"))
			if err != nil {
				return true // not ours
			}
			found = &n
			return false
		})
		if err != nil || found == nil {
			return err
		}
		if err := fn(found.Shard); err != nil {
			return err
		}
		after = fmt.Sprintf("%s%d/~", prefix, found.Shard) // behind all names in its folder
	}
}

// finder collects the partitions of a name from all shards.
type finder struct {
	store object.Store
	cut   *format.Cut
	name  string
	id    metadata.TopicID
	since bool

	mu     sync.Mutex
	shards []*partition.Set // that have anything of the name
	lost   []partition.Lost
	found  map[metadata.TopicID]*Topic
}

// look adds what one shard has.
func (f *finder) look(ctx context.Context, shard uint32) error {
	set, err := archive.LoadShard(ctx, f.store, f.cut, shard)
	if err != nil {
		return err
	}
	upTo := uint64(math.MaxUint64)
	if !f.since {
		upTo = set.Status().Index
	}
	later, err := restore.Later(ctx, f.store, f.cut.Cluster, set.Manifest(), upTo)
	if err != nil {
		return err
	}
	status := set.Status()
	lost, err := set.Revive(later, partition.Beginning{Index: status.Index + aboveIndex, Term: status.Term + aboveTerm})
	if err != nil {
		return fmt.Errorf("shard %d: %w", shard, err)
	}
	if slices.ContainsFunc(set.Topics(), func(t partition.Topic) bool { return t.Name == f.name }) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.shards, f.lost = append(f.shards, set), append(f.lost, lost...)
	}
	return nil
}

// collect finds each partition in one of the shards, also if it was moving.
func (f *finder) collect() {
	partition.Reunite(f.shards)
	lenders := map[uint32]*format.Manifest{}
	for _, set := range f.shards {
		lenders[set.Manifest().Shard] = set.Manifest()
		f.add(set, lenders)
	}
}

func (f *finder) add(set *partition.Set, lenders map[uint32]*format.Manifest) {
	for _, k := range set.Keys() {
		v, ok := set.View(k)
		if !ok || v.Topic != f.name || f.id != (metadata.TopicID{}) && k.Topic != f.id {
			continue
		}
		t := f.found[k.Topic]
		if t == nil {
			t = &Topic{Name: f.name, ID: k.Topic, Cluster: f.cut.Cluster, Config: v.Config}
			f.found[k.Topic] = t
		}
		t.Partitions = append(t.Partitions, Partition{
			Number: k.Partition,
			Partition: index.Partition{
				Manifest: v.Manifest, Ref: v.Ref, LogStart: v.LogStart, TieredEnd: v.TieredEnd, Cleaned: v.GapsBelow(), Loans: v.Loans, Lenders: lenders,
			},
			Unended: v.Aborted(v.LogStart, v.TieredEnd), // to a revived state all of them are aborted
		})
		for _, l := range f.lost {
			if l.Key == k {
				t.Lost = append(t.Lost, l)
			}
		}
	}
}

// only returns the topic of the name. There can be two for some minutes, when one was
// deleted and another made: the snapshots of shards are of different moments.
func (f *finder) only() (*Topic, error) {
	switch len(f.found) {
	case 0:
		return nil, fmt.Errorf("%w: %q in %s", ErrNoTopic, f.name, f.store)
	case 1:
		for _, t := range f.found {
			return t, nil
		}
	}
	return nil, fmt.Errorf("topic %s was deleted and made again, and %s has parts of both: try again in ten minutes", f.name, f.store)
}
