package metadata

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Restoration says that a cluster was founded out of what its store has.
type Restoration struct {
	// Cut is the one that it was founded from; 0: it was founded new.
	Cut uint64
	// At is when that was made.
	At time.Time
	// Shards is how many it has from the beginning.
	Shards int
	// Former are the owners of the clusters that it descends from, unless they were known to be replaced.
	Former Owners
	// Promoted is zero unless its store has been a copy.
	Promoted Promotion
	// Defaults is CutDefaults of the checkpoint that was restored.
	Defaults string
}

// Promotion says that a store was a copy, which has kept what the cluster had deleted.
type Promotion struct {
	// At is when that ended. Later restores leave it as it is.
	At time.Time
	// Keep is how long the copier kept a checkpoint after the next one.
	Keep time.Duration
	// Whole tells that the cluster has got all that the copy had, and was not restored since. Then
	// nothing else in the store is worth more than Keep.
	Whole bool
	// Site tells promotions apart: it is the owner that this one has drawn. Restores in the store keep it.
	// It is empty after a promotion by version 0.3.0.
	Site string
}

// KeptUntil is when the copier would have let go of the last of its past; the zero time without a promotion.
func (p Promotion) KeptUntil() time.Time { return p.At.Add(p.Keep) }

// formerKept is for how long at least a restored cluster deletes nothing that it does not
// know: it may be of the cluster that was before, should that live after all, or be
// wanted by a restore to an earlier time.
const formerKept = 7 * 24 * time.Hour

// Spares tells whether the store may have something from before that did not return, and has to stay for now.
func (r Restoration) Spares(now time.Time) bool {
	return !r.At.IsZero() && !r.Promoted.Whole && now.Sub(r.At) < formerKept
}

// Owners are the last few of a cluster, the latest first. The rest are empty.
type Owners [3]string

// List returns those that are not empty.
func (o Owners) List() []string {
	return slices.DeleteFunc(o[:], func(owner string) bool { return owner == "" })
}

type restoredRow struct {
	Cut    uint64 `json:"cut"`
	At     int64  `json:"at_unix_milli"`
	Shards int    `json:"shards"`
	// Older binaries do without these.
	Former   []string      `json:"former_owners,omitempty"`
	Promoted *promotionRow `json:"promoted,omitempty"`
	Defaults string        `json:"defaults,omitempty"`
}

type promotionRow struct {
	At    int64  `json:"at_unix_milli"`
	Keep  int64  `json:"keep_ms"`
	Whole bool   `json:"whole,omitempty"`
	Site  string `json:"site,omitempty"`
}

func (p Promotion) row() *promotionRow {
	if p.At.IsZero() {
		return nil
	}
	return &promotionRow{At: p.At.UnixMilli(), Keep: p.Keep.Milliseconds(), Whole: p.Whole, Site: p.Site}
}

func (r *promotionRow) promotion() Promotion {
	if r == nil {
		return Promotion{}
	}
	return Promotion{At: time.UnixMilli(r.At), Keep: time.Duration(r.Keep) * time.Millisecond, Whole: r.Whole, Site: r.Site}
}

// Life tells a cluster from those of the same id that were before: a data directory of
// one is of no use to another.
func (c *ClusterInfo) Life() string {
	if c.Restored.Cut == 0 {
		return c.ID
	}
	return fmt.Sprintf("%s (restored, cut %d)", c.ID, c.Restored.Cut)
}

// FindCluster returns the cluster row, or ErrNotFound before the cluster is founded.
func FindCluster(ctx context.Context, s Store) (ClusterInfo, error) {
	r, err := s.Get(ctx, keyCluster)
	if err != nil {
		return ClusterInfo{}, fmt.Errorf("cluster id: %w", err)
	}
	return decodeCluster(r)
}

// CutCluster returns what a cut's rows say of the cluster.
func CutCluster(rows []Row) (ClusterInfo, error) {
	for _, r := range rows {
		if r.Key == keyCluster {
			return decodeCluster(r)
		}
	}
	return ClusterInfo{}, fmt.Errorf("rows of a checkpoint: expected the cluster's, found none: %w", ErrCorrupt)
}

// CutTopics returns the topics of a cut's rows, by key.
func CutTopics(rows []Row) (topics []*Topic, err error) {
	for _, r := range rows {
		if kindOf(r.Key) == prefixTopics {
			t, err := decodeTopic(r)
			if err != nil {
				return nil, err
			}
			topics = append(topics, t)
		}
	}
	return topics, nil
}

// CutShards returns the shards of a cut's rows, in order.
func CutShards(rows []Row) (shards []ShardID, err error) {
	for _, r := range rows {
		if kindOf(r.Key) == prefixShards {
			s, err := decodeShard(r)
			if err != nil {
				return nil, err
			}
			shards = append(shards, s.ID)
		}
	}
	return shards, nil
}

// CutBrokers returns the brokers of a cut's rows.
func CutBrokers(rows []Row) (brokers []*Broker, err error) {
	for _, r := range rows {
		if kindOf(r.Key) == prefixBrokers {
			b, err := decodeBroker(r)
			if err != nil {
				return nil, err
			}
			brokers = append(brokers, b)
		}
	}
	return brokers, nil
}

// RestoredRows makes of a cut's rows those from which the cluster is founded anew.
// Where its shards are is left to the new one. found are topics that take the place of
// the rows' own, or that the rows lack; deleted are those whose partitions the shards
// still have to let go of.
func RestoredRows(rows []Row, info ClusterInfo, found, deleted []*Topic) []Row {
	values := map[string][]byte{}
	for _, r := range rows {
		if slices.Contains(restoredKinds, kindOf(r.Key)) {
			values[r.Key] = r.Value
		}
	}
	if former, err := CutCluster(rows); err == nil { // without it no restore has come this far
		info.RetentionFrom = former.RetentionFrom
	}
	values[keyCluster] = encodeCluster(info)
	for _, t := range found {
		values[topicKey(t.Name)] = encodeTopic(t)
		if t.HasSlots() {
			values[keyCoordinators] = encodeCoordinators(t.Shards)
		}
	}
	for _, t := range deleted {
		values[deletedKey(t.ID)] = encodeTopic(t.deletion())
	}
	out := make([]Row, 0, len(values))
	for _, key := range slices.Sorted(maps.Keys(values)) {
		out = append(out, Row{Key: key, Value: values[key]})
	}
	return out
}

// restoredKinds are the rows that a restored cluster begins with.
var restoredKinds = []string{keyCluster, keyStore, keyCoordinators, prefixTopics, prefixDeleted, prefixConfigs}

// foundingRow names the metadata store that a cluster is founded in.
type foundingRow struct {
	V  int    `json:"v"`
	ID string `json:"id"`
}

// EnsureFounding returns the name of this metadata store, and makes it the proposed
// one if it has none: so that one cut does not become two clusters.
func EnsureFounding(ctx context.Context, s Store, proposed string) (string, error) {
	for range updateAttempts {
		r, err := s.Get(ctx, keyFounding)
		if err == nil {
			var row foundingRow
			err = decodeJSON(r, &row)
			return row.ID, err
		}
		if errors.Is(err, ErrNotFound) {
			row := encodeJSON(foundingRow{V: jsonVersion, ID: proposed})
			_, err = s.Commit(ctx, Txn{Guards: []Guard{{Key: keyFounding}}, Writes: []Write{{Key: keyFounding, Value: row}}})
		}
		if err != nil && !errors.Is(err, ErrFenced) {
			return "", fmt.Errorf("founding: %w", err)
		}
	}
	return "", fmt.Errorf("bootstrapping: row came and went %d times: %w", updateAttempts, ErrFenced)
}

// HasFounding tells whether EnsureFounding was called: this metadata store is then meant for a cluster that returns from its bucket.
func HasFounding(ctx context.Context, s Store) (bool, error) {
	_, err := s.Get(ctx, keyFounding)
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// FoundRestored founds a cluster from RestoredRows and the snapshots of its shards, the
// cluster's own row last: so it is there as a whole or not at all. Several brokers may
// do it at the same time, and do it again after one that was cut short.
func FoundRestored(ctx context.Context, s Store, rows []Row, snapshots []SnapshotPointer) (ClusterInfo, error) {
	writes, err := foundingWrites(ctx, s, rows, snapshots)
	if err != nil {
		return ClusterInfo{}, err
	}
	err = commitAll(ctx, s, writes, Guard{Key: keyCluster})
	if err != nil && !errors.Is(err, ErrFenced) { // fenced: another broker was faster
		return ClusterInfo{}, fmt.Errorf("bootstrapping the restored cluster: %w", err)
	}
	return FindCluster(ctx, s)
}

// commitAll commits writes in order, in as many transactions as they take.
func commitAll(ctx context.Context, s Store, writes []Write, guards ...Guard) error {
	for len(writes) > 0 {
		t, bytes := Txn{Guards: guards}, 0
		for len(writes) > 0 && len(t.Writes) < TxnOpsMax && (bytes == 0 || bytes+len(writes[0].Value) <= TxnBytesMax) {
			bytes += len(writes[0].Value)
			t.Writes, writes = append(t.Writes, writes[0]), writes[1:]
		}
		if _, err := s.Commit(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

// foundingWrites are what brings the store to the rows, in order: what an earlier
// attempt has left and is not wanted goes first, the cluster's row comes last.
func foundingWrites(ctx context.Context, s Store, rows []Row, snapshots []SnapshotPointer) ([]Write, error) {
	wanted := map[string]bool{}
	var writes, last []Write
	for _, r := range rows {
		wanted[r.Key] = true
		if w := (Write{Key: r.Key, Value: r.Value}); r.Key == keyCluster {
			last = append(last, w)
		} else {
			writes = append(writes, w)
		}
	}
	for _, p := range snapshots {
		wanted[snapshotKey(p.Shard)] = true
		writes = append(writes, Write{Key: snapshotKey(p.Shard), Value: encodeSnapshot(p)})
	}
	there, err := s.List(ctx, "")
	if err != nil {
		return nil, fmt.Errorf("bootstrapping the restored cluster: %w", err)
	}
	var old []Write
	for _, r := range there.Rows {
		if kind := kindOf(r.Key); !wanted[r.Key] && (kind == prefixSnapshots || slices.Contains(restoredKinds, kind)) {
			old = append(old, Write{Key: r.Key, Delete: true})
		}
	}
	return slices.Concat(old, writes, last), nil
}

// CutDeleted returns the deleted topics that a checkpoint's rows still name.
func CutDeleted(rows []Row) (topics []*Topic, err error) {
	for _, r := range rows {
		if kindOf(r.Key) == prefixDeleted {
			t, err := decodeTopic(r)
			if err != nil {
				return nil, err
			}
			topics = append(topics, t)
		}
	}
	return topics, nil
}

// CutStoreMark returns the id of the store's marker by a checkpoint's rows; empty if they name none.
func CutStoreMark(rows []Row) (string, error) {
	if i := slices.IndexFunc(rows, func(r Row) bool { return r.Key == keyStore }); i >= 0 {
		return decodeStoreMark(rows[i])
	}
	return "", nil
}
