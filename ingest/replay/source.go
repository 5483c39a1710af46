package replay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"thermocline/index"
	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/wal/shard"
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
	// Lost are records that should be in the store and are not. From and To are equal where the
	// bucket does not tell how many.
	Lost []partition.Lost
	// Gaps are the losses that have no offsets: of the whole topic, or of a checkpoint.
	Gaps []restore.Gap
	// Deleted tells that Find has not found the name in use, and has taken the last topic that had it.
	Deleted bool

	// gapped are the partitions of which the bucket has lost something that it had.
	gapped map[int32]bool
	// terms are those of all shards.
	terms map[uint32]uint64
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
	topics, err := FindAll(ctx, store, []string{name}, at)
	if err != nil {
		return nil, err
	}
	return topics[0], nil
}

// FindAll is Find for several topics, all as of the same moment.
func FindAll(ctx context.Context, store object.Store, names []string, at time.Time) ([]*Topic, error) {
	if err := restore.CheckNotFilling(ctx, store); err != nil {
		return nil, err
	}

	plan, err := restore.Read(ctx, restore.Options{Store: store, To: at}, 0)
	if err != nil {
		return nil, err
	}

	topics := make([]*Topic, len(names))
	for i, name := range names {
		if topics[i], err = findIn(ctx, plan, store, name); err != nil {
			return nil, err
		}
	}
	return topics, nil
}

func findIn(ctx context.Context, plan *restore.Plan, store object.Store, name string) (*Topic, error) {
	if i := slices.IndexFunc(plan.Topics, func(t *metadata.Topic) bool { return t.Name == name }); i >= 0 {
		return collect(plan, store, name, plan.Topics[i].ID)
	}

	t, err := findHeld(ctx, plan, store, name)
	if err != nil {
		return nil, err
	}
	t.Deleted = true
	return t, nil
}

// findHeld finds the last topic of a name, which was deleted and may still be in snapshots. Shards forget it at
// different moments, so they may have a part of it, or an earlier topic of that name. A checkpoint has it whole,
// unless it came and went between two of them.
func findHeld(ctx context.Context, plan *restore.Plan, store object.Store, name string) (*Topic, error) {
	ids := held(plan, name)
	if len(ids) == 0 {
		return collect(plan, store, name, metadata.TopicID{})
	}

	var cut *format.Cut
	var last *metadata.Topic
	err := past(ctx, store, plan.Cluster, name, func(c *format.Cut, row *metadata.Topic) (bool, error) {
		if c.Number > plan.Cut.Number { // It came after the time that was asked for.
			return true, nil
		}

		if last == nil {
			cut, last = c, row
		}
		ids = slices.DeleteFunc(ids, func(id metadata.TopicID) bool { return id == row.ID })
		return len(ids) > 0, nil
	})

	switch {
	case err != nil:
		return nil, err
	case len(ids) > 1:
		return nil, fmt.Errorf("%w, and the bucket does not tell which was the last: %q in %s", ErrSeveral, name, store)
	case len(ids) == 1:
		return collect(plan, store, name, ids[0])
	}

	if t, err := collect(plan, store, name, last.ID); err == nil && len(t.Partitions) >= len(last.Shards) {
		return t, nil
	}
	return find(ctx, store, cut, last)
}

// held returns the ids of the topics of that name of which a shard has partitions.
func held(plan *restore.Plan, name string) (ids []metadata.TopicID) {
	for _, s := range plan.Shards {
		for _, h := range partition.StoredOf(s.State).Held() {
			if h.Topic == name && !h.Departed && !slices.Contains(ids, h.Key.Topic) {
				ids = append(ids, h.Key.Topic)
			}
		}
	}
	return ids
}

// FindDeleted looks up a topic that may have been deleted, in the newest cut that has it.
// The time is that checkpoint's own. The name may have stood for several topics: a client
// made it anew, or somebody brought it back in part. Those without records are passed
// over; of several that have some, the caller has to choose one by its time.
func FindDeleted(ctx context.Context, store object.Store, name string) (*Topic, time.Time, error) {
	if err := restore.CheckNotFilling(ctx, store); err != nil {
		return nil, time.Time{}, err
	}

	id, _, err := marker.Cluster(ctx, store)
	if errors.Is(err, object.ErrNotFound) {
		err = fmt.Errorf("%s has no %s: it is no cluster's store", store, format.MarkerKey)
	}
	if err != nil {
		return nil, time.Time{}, err
	}
	type was struct {
		topic *Topic
		at    time.Time
	}
	var full, empty []was
	err = past(ctx, store, id, name, func(c *format.Cut, row *metadata.Topic) (bool, error) {
		at := time.UnixMilli(c.UnixMilli)
		t, err := find(ctx, store, c, row)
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
		return nil, time.Time{}, fmt.Errorf("%w, nor has any of its checkpoints (restore.window.ms says how long it keeps the past): %q in %s", ErrNoTopic, name, store)
	case 1:
		return full[0].topic, full[0].at, nil
	}
	var which strings.Builder
	for _, w := range full {
		fmt.Fprintf(&which, "\n  --to %s  at most %d records", w.at.UTC().Format(ListedTime), w.topic.records())
	}
	return nil, time.Time{}, fmt.Errorf("%w: choose one of them:%s", ErrSeveral, which.String())
}

// ListedTime is the layout of the times by which FindDeleted lists topics.
const ListedTime = "2006-01-02T15:04:05.000Z07:00"

// FindListed returns the topic that FindDeleted gives for exactly that time, or nil. Unlike Find, it adds what was uploaded later.
func FindListed(ctx context.Context, store object.Store, name string, at time.Time) (found *Topic, _ error) {
	if err := restore.CheckNotFilling(ctx, store); err != nil {
		return nil, err
	}
	id, _, err := marker.Cluster(ctx, store)
	if errors.Is(err, object.ErrNotFound) { // Find explains that.
		return nil, nil
	} else if err != nil {
		return nil, err
	}

	err = past(ctx, store, id, name, func(c *format.Cut, row *metadata.Topic) (goesOn bool, err error) {
		if c.UnixMilli == at.UnixMilli() {
			found, err = find(ctx, store, c, row)
		}
		return found == nil, err
	})
	return found, err
}

// past calls fn for each topic that had a name, with the last checkpoint that has it and its row there,
// the newest first, until fn returns false.
func past(ctx context.Context, store object.Store, cluster, name string, fn func(*format.Cut, *metadata.Topic) (bool, error)) error {
	history, err := archive.OpenHistory(ctx, store, cluster)
	if err != nil {
		return err
	}
	seen := map[uint64]*metadata.Topic{} // nil for a checkpoint without one
	heads := map[uint64]*format.Cut{}
	has := func(number uint64) (bool, error) {
		if row, ok := seen[number]; ok {
			return row != nil, nil
		}
		cut, err := archive.ReadCut(ctx, store, cluster, number)
		if errors.Is(err, archive.ErrNoCut) || errors.Is(err, format.ErrCorrupt) { // its time was over meanwhile, or others stand in
			return false, nil
		}
		if err != nil {
			return false, err
		}
		topics, err := metadata.CutTopics(archive.Rows(cut))
		seen[number] = nil
		if i := slices.IndexFunc(topics, func(t *metadata.Topic) bool { return t.Name == name }); i >= 0 {
			seen[number], heads[number] = topics[i], &format.Cut{Number: number, UnixMilli: cut.UnixMilli}
		}
		return seen[number] != nil, err
	}
	// Each topic of the name is looked for by itself, so that a listing hides none of their last checkpoints.
	for done := map[metadata.TopicID]bool{}; ; {
		at, err := history.Find(ctx, func(number uint64) (bool, error) {
			ok, err := has(number)
			return ok && !done[seen[number].ID], err
		})
		if err != nil || at < 0 {
			return err
		}
		number := history.Cuts[at].Number
		done[seen[number].ID] = true
		if more, err := fn(heads[number], seen[number]); err != nil || !more {
			return err
		}
	}
}

// continues tells whether t is a later state of the same history. After a restore, or the recovery of a shard,
// the same offsets may hold other records. Any shard counts, since a partition may have moved through it.
func (t *Topic) continues(earlier *Topic) bool {
	for id, term := range earlier.terms {
		if shard.LaterIncarnation(t.terms[id], term) {
			return false
		}
	}
	return true
}

// records is how many offsets the topic has in the bucket.
func (t *Topic) records() (n int64) {
	for _, p := range t.Partitions {
		n += max(0, p.TieredEnd-p.LogStart)
	}
	return n
}

// find collects a topic as a checkpoint has it, with what was uploaded since.
func find(ctx context.Context, store object.Store, cut *format.Cut, row *metadata.Topic) (*Topic, error) {
	plan, err := restore.Read(ctx, restore.Options{Store: store}, cut.Number)
	if err != nil {
		return nil, err
	}
	return collect(plan, store, row.Name, row.ID)
}

// collect takes one topic out of what the bucket has.
func collect(plan *restore.Plan, store object.Store, name string, id metadata.TopicID) (*Topic, error) {
	t := &Topic{Name: name, ID: id, Cluster: plan.Cluster, gapped: map[int32]bool{}, terms: map[uint32]uint64{}}
	lenders, named := map[uint32]*format.Manifest{}, map[int32]bool{}
	committed := plan.CommittedWithoutMarkers()
	for _, s := range plan.Shards {
		lenders[s.ID] = s.State.Manifest()
		t.terms[s.ID] = s.State.Status().Term
		for _, k := range s.State.Keys() {
			if k.Topic != id {
				continue
			}
			if v, ok := s.State.View(k); ok {
				t.add(&v, lenders, committed)
			}
		}
		for _, l := range s.Lost {
			if l.Key.Topic == id {
				t.Lost, named[l.Key.Partition] = append(t.Lost, l), true
			}
		}
	}
	for _, g := range plan.Gaps {
		if g.Topic == name {
			t.gapped[g.Partition] = true
		}
		switch {
		case g.Topic == "" && g.Shard == 0 || g.Topic == name && g.Partition < 0:
			t.Gaps = append(t.Gaps, g)
		case g.Topic == name && !named[g.Partition]:
			t.Lost = append(t.Lost, partition.Lost{Key: partition.Key{Topic: id, Partition: g.Partition}, Topic: name, From: g.From, To: g.To})
		}
	}
	if i := slices.IndexFunc(plan.Topics, func(row *metadata.Topic) bool { return row.ID == id }); i >= 0 {
		t.complete(plan.Topics[i])
	}
	if len(t.Partitions)+len(t.Lost) == 0 {
		return nil, fmt.Errorf("%w: %q in %s", ErrNoTopic, name, store)
	}
	slices.SortFunc(t.Partitions, func(a, b Partition) int { return int(a.Number) - int(b.Number) })
	return t, nil
}

// add takes a partition in. committed are the producers whose unended transactions count all the same.
func (t *Topic) add(v *partition.View, lenders map[uint32]*format.Manifest, committed map[int64]bool) {
	if len(t.Config) == 0 {
		t.Config = v.Config
	}

	unended := v.Aborted(v.LogStart, v.TieredEnd) // to a revived state all of them are aborted
	unended = slices.DeleteFunc(slices.Clone(unended), func(a format.AbortedTransaction) bool { return committed[a.ProducerID] })

	t.Partitions = append(t.Partitions, Partition{
		Number: v.Key.Partition,
		Partition: index.Partition{
			Manifest: v.Manifest, Ref: v.Ref, LogStart: v.LogStart, TieredEnd: v.TieredEnd, Cleaned: v.GapsBelow(), Loans: v.Loans, Lenders: lenders,
		},
		Unended: unended,
	})
}

// complete adds what a topic's row has and snapshots are too old for: settings, and partitions without records.
func (t *Topic) complete(row *metadata.Topic) {
	t.Config = row.Config
	has := map[int32]bool{}
	for _, p := range t.Partitions {
		has[p.Number] = true
	}
	for n := range int32(len(row.Shards)) {
		if !has[n] {
			t.Partitions = append(t.Partitions, Partition{Number: n})
		}
	}
}
