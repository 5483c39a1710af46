package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// tableEnds returns, for each topic whose table outlives its records, the offsets up to which the plan has the
// same committed records as the former cluster. It must come before offsets are skipped.
func tableEnds(p *Plan) map[*metadata.Topic][]int64 {
	shards := map[metadata.ShardID]*partition.Set{}
	for _, s := range p.Shards {
		shards[metadata.ShardID(s.ID)] = s.State
	}

	all := map[*metadata.Topic][]int64{}
	for _, t := range outlivingTopics(p) {
		all[t] = make([]int64, len(t.Shards))
		for n, id := range t.Shards {
			if state := shards[id]; state != nil {
				all[t][n] = sharedEnd(p, state, partition.Key{Topic: t.ID, Partition: int32(n)})
			}
		}
	}
	return all
}

func sharedEnd(p *Plan, state *partition.Set, k partition.Key) int64 {
	v, served := state.View(k)
	if !served {
		return 0
	}

	// What lies below the log start could not be read again.
	return max(min(v.LogEnd, firstUndone(p, state, k)), v.LogStart)
}

// firstUndone is where the first transaction begins that does not return, or the greatest offset.
func firstUndone(p *Plan, state *partition.Set, k partition.Key) int64 {
	offset := int64(math.MaxInt64)
	if first, undone := p.undone[k]; undone {
		offset = first
	}
	if first, aborted := partition.StoredOf(state).FirstAborted(k); aborted {
		offset = min(offset, first)
	}
	return offset
}

// warnOfUndoneRows names the tables that keep rows of such a transaction, since their topics no longer say which those are.
func warnOfUndoneRows(p *Plan, o *Options) {
	for _, t := range outlivingTopics(p) {
		for _, s := range p.Shards {
			for n := range int32(len(t.Shards)) {
				k := partition.Key{Topic: t.ID, Partition: n}
				v, served := s.State.View(k)

				if first := firstUndone(p, s.State, k); served && first < v.LogStart {
					o.Say("warning: the table of %s may keep rows of transactions that do not return, in partition %d from offset %d to %d. The topic no longer has those records",
						t.Name, n, first, v.LogStart-1)
				}
			}
		}
	}
}

// checkTables adds a gap for each such table that is missing or damaged. A new one that is
// missing has lost nothing while its topic has all records.
func checkTables(ctx context.Context, p *Plan, o *Options) error {
	bucket := tables.Bucket{Store: o.Store, Cluster: p.Cluster}
	topics := outlivingTopics(p)
	reasons := make([]string, len(topics))

	notes, err := tableNotes(p, o, tableEnds(p))
	if err != nil {
		return err
	}

	err = eachTopic(ctx, topics, func(ctx context.Context, i int, t *metadata.Topic) error {
		err := checkTable(ctx, bucket, t, p.Copy)
		if err == nil && mayGoBack(t, notes[t]) {
			err = bucket.CheckRollback(ctx, t, notes[t], restoredLog(p, t))
		}

		switch {
		case errors.Is(err, tables.ErrNoTable) && hasAllRecords(p, t) && !lostChangelog(p, bucket, t, notes[t]):
		case errors.Is(err, tables.ErrNoTable):
			reasons[i] = "its table is missing, with any rows that only that had"
		case errors.Is(err, tables.ErrNoSnapshot):
			reasons[i] = fmt.Sprint("its table may lack rows: ", err)
		case errors.Is(err, tables.ErrDeletedKeys):
			reasons[i] = err.Error()
		case tables.Damaged(err):
			reasons[i] = fmt.Sprint("its table lacks rows: ", err)
		default:
			return err
		}
		return nil
	})

	for i, reason := range reasons {
		if reason != "" {
			p.Gaps = append(p.Gaps, Gap{Topic: topics[i].Name, Partition: anyPartition, Reason: reason})
		}
	}
	return err
}

func outlivingTopics(p *Plan) []*metadata.Topic {
	return slices.DeleteFunc(slices.Clone(p.Topics), func(t *metadata.Topic) bool { return !settings.TableOf(t.Config).Outlives() })
}

// eachTopic works on the tables of several topics at the same time. Clients wait for that in a planned promotion.
func eachTopic(ctx context.Context, topics []*metadata.Topic, fn func(ctx context.Context, i int, t *metadata.Topic) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(opens)

	for i, t := range topics {
		g.Go(func() error {
			if err := fn(ctx, i, t); err != nil {
				return fmt.Errorf("the table of %s: %w", t.Name, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// checkTable also fails if a copy has only an older version than its point has recorded. point may be nil.
func checkTable(ctx context.Context, bucket tables.Bucket, t *metadata.Topic, point *storecopy.Point) error {
	failure := bucket.Check(ctx, t, true)
	if point == nil || failure != nil && !errors.Is(failure, tables.ErrNoTable) {
		return failure
	}

	// The recorded version also tells a table that is missing from one that the store has failed to list.
	prefix := bucket.Prefix(t)
	_, err := bucket.Recorded(ctx, prefix, point.Tables[prefix])
	if failure != nil && tables.Damaged(err) {
		return failure
	}
	return cmp.Or(err, failure)
}

// mayGoBack tells whether a table may need more than its newest version.
func mayGoBack(t *metadata.Topic, note tables.Restored) bool {
	return settings.TableOf(t.Config).Upserts() || note.From != 0 || note.To != 0
}

// clocksDifferMilli allows for the clock of a table's writer being ahead of that of a shard's leader.
const clocksDifferMilli = 1000

func restoredLog(p *Plan, t *metadata.Topic) tables.RestoredLog {
	log := tables.RestoredLog{Starts: make([]int64, len(t.Shards)), CleanedTo: make([]int64, len(t.Shards)), CleanedBy: map[int]int64{}}

	for _, s := range p.Shards {
		for n := range t.Shards {
			v, served := s.State.View(partition.Key{Topic: t.ID, Partition: int32(n)})
			if !served {
				continue
			}

			log.Starts[n] = max(log.Starts[n], v.LogStart)
			log.CleanedTo[n] = max(log.CleanedTo[n], v.CleanedTo)

			// The older records of a partition that has moved are compacted in another shard, whose state may be newer.
			if s.lastEntry > 0 && len(v.Loans) == 0 {
				log.CleanedBy[n] = max(log.CleanedBy[n], s.lastEntry+clocksDifferMilli)
			}
		}
	}
	return log
}

func hasAllRecords(p *Plan, t *metadata.Topic) bool {
	return !slices.ContainsFunc(restoredLog(p, t).Starts, func(start int64) bool { return start > 0 })
}

// lostChangelog tells that the store may have had a table with every value of each key, and the topic has only the last ones.
func lostChangelog(p *Plan, bucket tables.Bucket, t *metadata.Topic, note tables.Restored) bool {
	switch {
	case !hasCompactedRows(p, t):
		return false
	case note.To != 0: // The table may have been switched off since.
		return true
	case p.Copy == nil:
		return false
	}

	unrecorded := p.Copy.RecentMilli == 0 // A copier of 0.3.0 records no versions.
	return unrecorded || p.Copy.Tables[bucket.Prefix(t)] > 0
}

// hasCompactedRows tells that a topic's table may have rows whose records compaction has removed.
func hasCompactedRows(p *Plan, t *metadata.Topic) bool {
	for _, s := range p.Shards {
		for n := range int32(len(t.Shards)) {
			if s.compacted[partition.Key{Topic: t.ID, Partition: n}] > 0 {
				return !settings.TableOf(t.Config).Upserts()
			}
		}
	}
	return false
}

// tableNotes returns what the restore tells each of those tables.
func tableNotes(p *Plan, o *Options, ends map[*metadata.Topic][]int64) (map[*metadata.Topic]tables.Restored, error) {
	was, err := metadata.CutCluster(cutRows(p.Cut))
	if err != nil {
		return nil, err
	}

	note := tables.Restored{From: was.Restored.Cut, At: p.Cut.UnixMilli, Unplanned: p.notClosed != nil}
	if !o.To.IsZero() {
		note.To = p.Cut.UnixMilli
	}

	notes := map[*metadata.Topic]tables.Restored{}
	for _, t := range outlivingTopics(p) {
		note.Ends, note.Deletions = ends[t], settings.DeletionsOf(t.Config)
		notes[t] = note
	}
	return notes, nil
}

// tellTables leaves word for those tables. It counts only once the plan's checkpoint is written.
func tellTables(ctx context.Context, p *Plan, o *Options, ends map[*metadata.Topic][]int64) error {
	notes, err := tableNotes(p, o, ends)
	if err != nil {
		return err
	}

	bucket := tables.Bucket{Store: o.Store, Cluster: p.Cluster}
	err = eachTopic(ctx, outlivingTopics(p), func(ctx context.Context, _ int, t *metadata.Topic) error {
		return bucket.NoteRestore(ctx, t, p.next, notes[t])
	})
	if err != nil {
		return err
	}
	return tables.NoteSwitchedOff(ctx, bucket, p.Topics, p.next)
}
