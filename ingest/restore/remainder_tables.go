package restore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"thermocline/ingest/partition"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// This file compares the tables that outlive their topics' records. Their rows may be in no segment of either store.

// keptTable is such a table, with the log starts of its topic.
type keptTable struct {
	topic *metadata.Topic
	// version is nil if the store has none that can be read.
	version   *tables.Version
	damage    error
	logStarts []int64
	// trimmed has, by partition, the offset below which somebody has deleted the rows.
	trimmed map[int32]int64
	// compacted tells that the table has every value of a key, and the topic may have only the last.
	compacted bool
	// unended has, by partition, the transactions that have not ended at this site. The table has none of their rows.
	unended map[int][]format.AbortedTransaction
	// firstRows is what tables.Bucket.FirstRows returns, or nil if that is not known.
	firstRows map[int32]int64
	// oldestRow is what tables.Bucket.OldestRow returns. It is known only with firstRows.
	oldestRow int64
}

// keptTables returns those of a plan, in the order of its topics.
func keptTables(ctx context.Context, store object.Store, plan *Plan) ([]keptTable, error) {
	shards := map[metadata.ShardID]*Shard{}
	for _, s := range plan.Shards {
		shards[metadata.ShardID(s.ID)] = s
	}

	cluster, err := metadata.CutCluster(cutRows(plan.Cut))
	if err != nil {
		return nil, err
	}

	topics := outlivingTopics(plan)
	list := make([]keptTable, len(topics))

	err = eachTopic(ctx, topics, func(ctx context.Context, i int, topic *metadata.Topic) error {
		t := keptTable{topic: topic, logStarts: make([]int64, len(topic.Shards)), compacted: hasCompactedRows(plan, topic)}
		t.unended = map[int][]format.AbortedTransaction{}

		for n, id := range topic.Shards {
			if s := shards[id]; s != nil {
				key := partition.Key{Topic: topic.ID, Partition: int32(n)}
				v, _ := s.State.View(key)
				t.logStarts[n] = v.LogStart
				t.unended[n] = partition.StoredOf(s.State).Abandoned(key)
			}
		}

		version, err := tables.Bucket{Store: store, Cluster: plan.Cluster}.Load(ctx, topic)
		switch {
		case err == nil:
			t.version = version
		case tables.Damaged(err):
			t.damage = err
		case !errors.Is(err, tables.ErrNoTable):
			return fmt.Errorf("%s: %w", store, err)
		}

		t.trimmed = t.trimsThatHold(cluster.Restored.Cut)
		list[i] = t
		return nil
	})
	return list, err
}

// trimsThatHold returns the offsets below which a table loses its rows, in a cluster that was restored from a checkpoint or 0.
//
// A checkpoint can have a trim to offset 50 in the topic's config, and a snapshot whose partition still begins at 0.
// The records are back then, and the table keeps their rows, also once retention has taken the records.
func (t keptTable) trimsThatHold(restoredFrom uint64) map[int32]int64 {
	trims := tables.Trimmed(t.topic)
	madeAfter := settings.DeletionsOf(t.topic.Config).Restore
	if madeAfter == restoredFrom || t.version == nil {
		return trims
	}

	for n, before := range trims {
		if n < 0 || int(n) >= len(t.logStarts) {
			continue
		}

		limit := t.version.StartOffset(n)
		if t.version.Restore == madeAfter { // The table has yet to follow the restore.
			limit = t.logStarts[n]
		}
		trims[n] = min(before, limit)
	}
	return trims
}

// keptTablesWithRows is keptTables, and also finds where the rows begin that the tables' own retention has left.
func keptTablesWithRows(ctx context.Context, store object.Store, plan *Plan) ([]keptTable, error) {
	list, err := keptTables(ctx, store, plan)
	if err != nil {
		return nil, err
	}

	err = eachTopic(ctx, outlivingTopics(plan), func(ctx context.Context, i int, topic *metadata.Topic) (err error) {
		if list[i].version == nil {
			return nil
		}

		bucket, t := tables.Bucket{Store: store, Cluster: plan.Cluster}, &list[i]
		if t.oldestRow, err = bucket.OldestRow(ctx, topic, t.version); err == nil {
			t.firstRows, err = bucket.FirstRows(ctx, topic, t.version)
		}
		if err != nil && !tables.Damaged(err) {
			return fmt.Errorf("%s: %w", store, err)
		}
		return nil
	})
	return list, err
}

// reaches tells whether the table goes as far as a partition's log start. Otherwise offsets lie in neither.
func (t keptTable) reaches(n int) bool {
	return t.version != nil && t.version.NextOffset(int32(n)) >= t.logStarts[n]
}

// first is the offset from which the table and the topic together have all of a partition.
func (t keptTable) first(n int) int64 {
	if !t.reaches(n) {
		return t.logStarts[n]
	}
	return min(t.version.StartOffset(int32(n)), t.logStarts[n])
}

// firstRow is the offset from which the table stands for a partition's records. In an upsert table, an offset
// without a row may have been replaced, or have deleted a key that the other site still has.
func (t keptTable) firstRow(n int32) int64 {
	if t.version != nil && settings.TableOf(t.topic.Config).Upserts() {
		return t.version.StartOffset(n)
	}
	return t.firstStoredRow(n)
}

// firstStoredRow is the offset below which the table has no row of a partition, and will get none.
func (t keptTable) firstStoredRow(n int32) int64 {
	if t.version == nil {
		return t.logStarts[n]
	}

	first, hasRows := t.firstRows[n]
	if t.firstRows != nil && !hasRows {
		first = t.version.NextOffset(n)
	}
	return max(first, t.version.StartOffset(n))
}

// inTopicFrom is the offset from which the topic has the record of each row.
func (t keptTable) inTopicFrom(n int) int64 {
	if t.compacted {
		return math.MaxInt64
	}
	return t.logStarts[n]
}

// lostSince is the offset below which a partition's rows are gone by accident, if that has not happened to the former table too.
// Rows that retention or a trim has taken do not count.
func (t keptTable) lostSince(former keptTable, n int) int64 {
	switch {
	case n >= len(t.logStarts) || former.version == nil:
		return 0
	case !t.reaches(n):
		return t.logStarts[n]
	case t.version.MissedBelow(int32(n)) > former.version.MissedBelow(int32(n)):
		return t.version.MissedBelow(int32(n))
	}
	return 0
}

// aheadFrom is the offset from which an old site's table may have rows that the promoted site has not got.
// That lies before the promoted site's end if the promotion has aborted a transaction which the old site has ended.
func (t keptTable) aheadFrom(ends *Ends, n int) int64 {
	from, aborted := ends.Of(partition.Key{Topic: t.topic.ID, Partition: int32(n)})

	for _, a := range aborted {
		same := func(u format.AbortedTransaction) bool {
			return u.ProducerID == a.ProducerID && u.FirstOffset == a.FirstOffset
		}
		if !slices.ContainsFunc(t.unended[n], same) {
			from = min(from, a.FirstOffset)
		}
	}
	return from
}

// rowsWithin describes the rows that the table has of a partition, from an offset on and below another. There may be none.
func (t keptTable) rowsWithin(n int, from, to int64) []string {
	if t.version == nil {
		return nil
	}

	from = max(from, t.firstRow(int32(n)))
	to = min(to, t.version.NextOffset(int32(n)))
	if from >= to {
		return nil
	}
	return []string{fmt.Sprintf("table %s, partition %d, offsets %d to %d", t.topic.Name, n, from, to-1)}
}

func tablesByTopic(list []keptTable) map[metadata.TopicID]keptTable {
	all := map[metadata.TopicID]keptTable{}
	for _, t := range list {
		all[t.topic.ID] = t
	}
	return all
}

// rowsLeftBehind describes the rows of a replaced site's tables that the promoted site lacks, and no export of records has.
//
// Say that the promoted site has got offsets 100 to 499, and the old topic begins at 800 now. Then the old table's rows
// below 100, and those from 500 to 799, are in no other place.
func rowsLeftBehind(ends *Ends, old, promoted []keptTable) (rows []string) {
	present := tablesByTopic(promoted)

	for _, t := range old {
		if t.damage != nil {
			rows = append(rows, fmt.Sprintf("any of table %s, which cannot be read there: %v", t.topic.Name, t.damage))
		}

		for n := range t.logStarts {
			got := ends.of(partition.Key{Topic: t.topic.ID, Partition: int32(n)})

			now := present[t.topic.ID]
			lost := now.lostSince(t, n)

			// Until the promoted site's table began to outlive its topic, it gave rows up that the old site was to keep.
			// Ends without digests are of 0.3.0, and do not tell since when.
			if ends.Digests != nil && !got.Outlives && n < len(now.logStarts) {
				lost = max(lost, now.first(n))
			}
			first := max(got.First, min(lost, got.Offset))

			rows = append(rows, t.rowsWithin(n, now.trimmed[int32(n)], first)...)
			rows = append(rows, t.rowsWithin(n, t.aheadFrom(ends, n), t.inTopicFrom(n))...)
		}
	}
	return rows
}

// rowsLostInAMove describes the rows of the old store's tables that lie between a table's end and its topic's start in the new one.
func rowsLostInAMove(ctx context.Context, plan *Plan, store, old object.Store) (rows []string, _ error) {
	present, err := keptTables(ctx, store, plan)
	if err != nil {
		return nil, err
	}
	former, err := keptTables(ctx, old, plan)
	if err != nil {
		return nil, err
	}

	for i, t := range present {
		for n, logStart := range t.logStarts {
			if t.version != nil {
				rows = append(rows, former[i].rowsWithin(n, t.version.NextOffset(int32(n)), logStart)...)
			}
		}
	}
	return rows, nil
}
