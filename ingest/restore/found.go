package restore

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/wal/shard"
)

const (
	// askAgain is the pause while a broker that is to found a cluster waits, and
	// sayAgain how often it says what for.
	askAgain = time.Second
	sayAgain = 30 * time.Second
	// askWithin bounds each try.
	askWithin = 10 * time.Second
)

// Found returns the cluster that a metadata store has. If it has none, a cluster is
// founded: out of the bucket where Carry has made one ready, or the proposed one in a
// bucket that is nobody's. What is in any other bucket may be all that is left of a
// cluster: Found says so, and waits until that is restored. A broker that ended instead
// would take its member of the embedded etcd along, and the others would not learn why.
// It waits for a store that is away as well. When ctx ends the error says what for.
func Found(ctx context.Context, store object.Store, meta metadata.Store, proposed metadata.ClusterInfo, log *slog.Logger) (metadata.ClusterInfo, error) {
	return FoundReporting(ctx, store, meta, proposed, log, func(error) {})
}

// FoundReporting is Found, and tells waiting why it waits after each try.
func FoundReporting(
	ctx context.Context, store object.Store, meta metadata.Store, proposed metadata.ClusterInfo, log *slog.Logger, waiting func(error),
) (metadata.ClusterInfo, error) {
	tick := time.NewTicker(askAgain)
	defer tick.Stop()
	var said time.Time
	var last standby
	for {
		info, err := found(ctx, store, meta, proposed, &last, log)
		lost := errors.Is(err, marker.ErrOtherStore)
		if !lost && !errors.Is(err, object.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return info, err
		}
		waiting(err)
		if time.Since(said) >= sayAgain {
			if errors.Is(err, errStandby) {
				log.Info("waiting for a promotion", "reason", err)
			} else if lost {
				log.Error("waiting for a restore", "error", err)
			} else {
				log.Warn("waiting for the object store: a new cluster is not created until the store shows that it holds none", "store", store.String(), "error", err)
			}
			said = time.Now()
		}
		select {
		case <-ctx.Done():
			return info, errors.Join(ctx.Err(), err)
		case <-tick.C:
		}
	}
}

func found(ctx context.Context, store object.Store, meta metadata.Store, proposed metadata.ClusterInfo, last *standby, log *slog.Logger) (metadata.ClusterInfo, error) {
	info, err := metadata.FindCluster(ctx, meta)
	if !errors.Is(err, metadata.ErrNotFound) {
		return info, err
	}
	within, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()

	if last.stillHolds(within, store) {
		return info, last.why
	}
	*last = standby{}

	cluster, unmarked, err := marker.Cluster(within, store)
	if errors.Is(err, object.ErrNotFound) || errors.Is(err, object.ErrNoBucket) {
		if err := checkAwaitsNone(ctx, store, meta); err != nil {
			return info, err
		}
	}
	if errors.Is(err, object.ErrNotFound) {
		return metadata.EnsureCluster(ctx, meta, proposed)
	}
	if err != nil {
		return info, fmt.Errorf("store.url: %s: %w", store, err)
	}
	// Another broker may have founded a cluster meanwhile, and marked the store after that.
	if info, err = metadata.FindCluster(ctx, meta); !errors.Is(err, metadata.ErrNotFound) {
		return info, err
	}

	// A second site asks for years. The head tells a copy, and the rows can have megabytes.
	if why := checkOwnSite(ctx, store, cluster, nil); errors.Is(why, errStandby) {
		if _, err := metadata.EnsureFounding(ctx, meta, rand.Text()); err != nil { // for checkAwaitsNone
			return info, err
		}

		*last = standby{cluster: cluster, at: time.Now(), why: why}
		return info, why
	}

	c, err := ready(ctx, store, cluster)
	if err != nil {
		return info, err
	}
	if err := checkOwnSite(ctx, store, cluster, c); err != nil {
		return info, err
	}
	if c == nil || unmarked {
		return info, fmt.Errorf("store.url %s belongs to cluster %s, and this broker's etcd knows of no cluster. "+
			"If all data directories were lost, bring it back: run `thermocline restore --config FILE` on one machine (--dry-run shows what returns), and this broker goes on by itself. "+
			"A new cluster takes a bucket, prefix or directory of its own: %w", store, cluster, marker.ErrOtherStore)
	}
	if err := claim(ctx, store, meta, c); err != nil {
		return info, err
	}
	log.Info("bootstrapping the restored cluster", "cluster", c.Cluster, "cut", c.Number)
	return metadata.FoundRestored(ctx, meta, cutRows(c), pointers(c))
}

// checkAwaitsNone fails if any broker of this etcd has waited on a copy. When that copy comes back empty,
// they would else found a new cluster, and serve that one after the promotion.
func checkAwaitsNone(ctx context.Context, store object.Store, meta metadata.Store) error {
	awaits, err := metadata.HasFounding(ctx, meta)
	if !awaits {
		return err
	}
	return fmt.Errorf("store.url %s was a copy, and is empty now: see that its disk is mounted, or fill it with `thermocline store copy`. "+
		"For a new cluster there, empty the data directories of all brokers here. With an etcd of your own, choose another etcd.prefix too: %w", store, errStandby)
}

// errStandby is why a broker at a second site waits.
var errStandby = fmt.Errorf("%w, which has not been promoted", marker.ErrOtherStore)

// checkOwnSite fails for a copy, and for the store of a replaced site. ready is the newest checkpoint if that could found a cluster.
func checkOwnSite(ctx context.Context, store object.Store, cluster string, ready *format.Cut) (err error) {
	newest := ready
	if newest == nil {
		newest, err = newestHead(ctx, store, cluster)
	}
	if errors.Is(err, object.ErrUnavailable) {
		return err
	}
	if newest == nil { // The broker waits then, too.
		return nil
	}

	copied, err := isCopy(ctx, store, newest)
	if copied {
		return fmt.Errorf("store.url %s is a copy of cluster %s: this broker goes on by itself after `thermocline promote --config FILE`: %w", store, cluster, errStandby)
	}
	if err != nil || ready != nil {
		return err
	}

	err = checkNotReplaced(ctx, store, newest)
	if err == nil || errors.Is(err, object.ErrUnavailable) {
		return err
	}
	return fmt.Errorf("store.url %w: %w", err, marker.ErrOtherStore)
}

// ready returns the newest cut if a cluster is to be founded from it, else nil.
func ready(ctx context.Context, store object.Store, cluster string) (*format.Cut, error) {
	cuts, err := archive.Cuts(ctx, store, cluster)
	if err != nil || len(cuts) == 0 {
		return nil, err
	}
	c, err := archive.ReadCut(ctx, store, cluster, cuts[0].Number)
	if damaged(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if info, err := metadata.CutCluster(cutRows(c)); err != nil || info.Restored.Cut != c.Number {
		return nil, err
	}
	return c, nil
}

func pointers(c *format.Cut) (list []metadata.SnapshotPointer) {
	for _, s := range c.Snapshots {
		list = append(list, metadata.SnapshotPointer{Shard: metadata.ShardID(s.Object.Shard), Object: s.Object.Key(), Index: s.Object.Number, Term: s.Term})
	}
	return list
}

const claimSuffix = ".founded"

// claimKey names the metadata store that a cut's cluster is founded in.
func claimKey(c *format.Cut) string { return format.CutKey(c.Cluster, c.Number) + claimSuffix }

// claim sees to it that only one cluster is founded from a cut.
func claim(ctx context.Context, store object.Store, meta metadata.Store, c *format.Cut) error {
	own, err := metadata.EnsureFounding(ctx, meta, rand.Text())
	if err != nil {
		return err
	}
	body := []byte(own + "\n")
	err = store.Put(ctx, claimKey(c), bytes.NewReader(body), object.PutOptions{IfAbsent: true, CRC32C: object.CRC32C(body)})
	if !errors.Is(err, object.ErrExists) {
		return err
	}
	there := make([]byte, len(body))
	if _, err := store.GetRange(ctx, claimKey(c), 0, there); err != nil || bytes.Equal(there, body) {
		return err
	}
	return fmt.Errorf("store.url %s: cluster %s was restored already, with another etcd than this broker's: give all brokers the same etcd settings. "+
		"If that one is lost too, run `thermocline restore --config FILE` again: %w", store, c.Cluster, marker.ErrOtherStore)
}

// First returns the state with which the replicas of a cluster's shard begin, all the
// same. newest is the shard's newest snapshot in the bucket, if it has any. There is no
// State when that is of a later entry: then a majority has begun, and fills this replica.
func First(ctx context.Context, store object.Store, info metadata.ClusterInfo, id metadata.ShardID, newest metadata.SnapshotPointer) (shard.First, error) {
	if newest.Index%(1<<lifeBits) != 0 { // also where a row from a backup names replicas that have moved since
		return shard.First{}, nil
	}
	if info.Restored.Cut == 0 {
		return shard.EmptyFirst(partition.NewSet(partition.Options{Shard: uint32(id)})), nil
	}
	name, err := format.ParseName(newest.Object)
	if err == nil {
		var set *partition.Set
		of := &format.Cut{Cluster: info.ID, Snapshots: []format.CutSnapshot{{Object: name, Term: newest.Term}}}
		if set, err = archive.LoadShard(ctx, store, of, uint32(id)); err == nil {
			at := set.Status()
			return shard.First{State: set, Index: at.Index, Term: at.Term}, nil
		}
	}
	// Nothing of this is damage to the broker's own directory.
	return shard.First{}, fmt.Errorf("the state that restored shard %d begins with: %v", id, err)
}
