package restore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

// ErrLives: somebody still writes into the bucket.
var ErrLives = errors.New("the cluster is still running")

const (
	// Quiet is for how long nobody may have written into a bucket that is taken over. A
	// cluster that lives writes a cut every archive.Alive, be it idle; one may fail.
	Quiet = 2*archive.Alive + 10*time.Second
	// look is the pause between looks for signs of life.
	look = time.Second
)

// Carry makes the bucket ready, so that brokers without a cluster found this one: a new
// snapshot of each shard, and last the next cut, which takes the bucket over. Until that
// is there nothing has changed, and all of it may be done again. quiet is for how long
// nobody may have written into the bucket.
func (p *Plan) Carry(ctx context.Context, o Options, quiet time.Duration) error {
	return carry(ctx, p, o, &quiet)
}

// carry is Carry, which does not wait for silence if quiet is nil.
func carry(ctx context.Context, p *Plan, o Options, quiet *time.Duration) error {
	if p.readOnly {
		return errors.New("restore: expected a plan of Look, found one of Read")
	}
	if o.Say == nil {
		o.Say = func(string, ...any) {}
	}
	o.Store = archive.ConfirmingListings(o.Store)

	former, err := formerOwners(ctx, p, &o)
	if err != nil {
		return err
	}
	if p.notClosed != nil && KnowSequenceGaps(p.Brokers) {
		for _, s := range p.Shards {
			partition.StoredOf(s.State).AllowSequenceGaps()
		}
	}
	if err := prepareCopy(ctx, p, o.Store); err != nil {
		return err
	}
	lowered, err := lowerEnds(ctx, &o, p)
	if err != nil {
		return err
	}
	ends := tableEnds(p)
	warnOfUndoneRows(p, &o)
	gaps, err := addGaps(p)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "thermocline-restore-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	made := make([]format.CutSnapshot, len(p.Shards))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(loads)
	for i, s := range p.Shards {
		g.Go(func() (err error) {
			made[i], err = s.put(gctx, o.Store, p.Cluster, vfs.OS(dir))
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	o.Say("the new snapshots are in the bucket")
	now, err := o.Store.Head(ctx, format.ObjectKey(p.Cluster, made[0].Object.Key()))
	if err != nil {
		return err
	}
	if quiet != nil {
		if err := p.silence(ctx, &o, time.UnixMilli(now.ModifiedUnixMilli), *quiet); err != nil {
			return err
		}
	}
	for _, segment := range gaps { // after the silence, which they would break
		if err := segment.upload(ctx, o.Store); err != nil {
			return err
		}
	}
	for _, ends := range lowered {
		if err := ends.write(ctx, o.Store, p.Cluster); err != nil {
			return err
		}
	}
	if err := tellTables(ctx, p, &o, ends); err != nil {
		return err
	}
	if err := p.mark(ctx, &o); err != nil {
		return err
	}
	return p.takeOver(ctx, &o, made, former)
}

// mark puts the bucket's marker back if it is gone or has another id: brokers do not start without it.
func (p *Plan) mark(ctx context.Context, o *Options) error {
	id, err := metadata.CutStoreMark(cutRows(p.Cut))
	if err != nil {
		return err
	}

	if !p.unmarked {
		found, err := marker.Read(ctx, o.Store)
		if err != nil || id == "" || id == found.ID {
			return err
		}
	}

	o.Say("%s is written again", format.MarkerKey)
	return marker.Write(ctx, o.Store, format.Marker{Cluster: p.Cluster, ID: cmp.Or(id, rand.Text())})
}

// put writes a shard's state into the bucket.
func (s *Shard) put(ctx context.Context, store object.Store, cluster string, fs vfs.FS) (made format.CutSnapshot, err error) {
	file := shard.SnapshotName(wal.ShardID(s.ID), s.at.Index, 0)
	meta := shard.SnapshotMeta{Shard: wal.ShardID(s.ID), Index: s.at.Index, Term: s.at.Term, HW: s.at.Index}
	if err := shard.WriteSnapshot(fs, ".", file, meta, s.State.Image().Encode); err != nil {
		return made, err
	}
	f, err := fs.Open(file)
	if err != nil {
		return made, err
	}
	defer func() { err = errors.Join(err, f.Close(), fs.Remove(file)) }()
	name, err := archive.PutSnapshot(ctx, store, cluster, f, format.Name{Shard: s.ID, Term: s.at.Term, Number: s.at.Index})
	return format.CutSnapshot{Object: name, Term: s.at.Term}, err
}

// silence waits until nobody has written a cut or a segment for long enough. now is the
// store's clock.
func (p *Plan) silence(ctx context.Context, o *Options, now time.Time, quiet time.Duration) error {
	last, err := p.newestKeys(ctx, o.Store)
	if err != nil {
		return err
	}
	newest := slices.MaxFunc(last, func(a, b object.Info) int { return cmp.Compare(a.ModifiedUnixMilli, b.ModifiedUnixMilli) })
	wait := quiet - max(now.Sub(time.UnixMilli(newest.ModifiedUnixMilli)), 0) // The store's clock may have been set back.
	if wait <= 0 {
		return nil
	}
	o.Say("the bucket was written to %v ago: waiting for %v, to confirm that the cluster is down", (quiet - wait).Round(time.Second), wait.Round(time.Second))
	tick := time.NewTicker(min(look, wait))
	defer tick.Stop()
	for end := time.Now().Add(wait); ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		for _, i := range last {
			prefix := i.Key[:strings.LastIndexByte(i.Key, '/')+1]
			err := o.Store.List(ctx, prefix, i.Key, func(next object.Info) bool { newest = next; return false })
			if err != nil {
				return err
			}
			if newest.Key > i.Key && strings.HasPrefix(newest.Key, prefix) {
				return fmt.Errorf("%s was written while this command was waiting: stop the brokers of cluster %s first, all of them: %w", newest.Key, p.Cluster, ErrLives)
			}
		}
		if !time.Now().Before(end) {
			return nil
		}
	}
}

// newestKeys are the last keys of the cuts, and of each shard's segments. Years of segments
// take long to list: it begins at one that is known to be recent.
func (p *Plan) newestKeys(ctx context.Context, store object.Store) ([]object.Info, error) {
	last := make([]object.Info, 1+len(p.Shards))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(opens)
	find := func(last *object.Info, prefix, recent string) {
		last.Key = prefix
		keep := func(o object.Info) { *last = o }
		g.Go(func() error {
			if err := archive.ListAll(ctx, store, prefix, recent, keep); err != nil || last.Key != prefix || recent == "" {
				return err
			}
			return archive.ListAll(ctx, store, prefix, "", keep)
		})
	}
	find(&last[0], format.CutPrefix(p.Cluster), "")
	for i, s := range p.Shards {
		recent := ""
		if rows := s.State.Manifest().Segments; len(rows) > 0 {
			key := format.ObjectKey(p.Cluster, rows[len(rows)-1].Key)
			recent = key[:len(key)-1] // just before it
		}
		find(&last[1+i], fmt.Sprintf("%s%d/", format.Prefix(p.Cluster, format.KindSegment), s.ID), recent)
	}
	return last, g.Wait()
}

// takeOver writes the cut that the cluster is founded from.
func (p *Plan) takeOver(ctx context.Context, o *Options, snapshots []format.CutSnapshot, former metadata.Owners) error {
	was, err := metadata.CutCluster(cutRows(p.Cut))
	if err != nil {
		return err
	}
	now := time.Now()
	info := metadata.ClusterInfo{
		ID: was.ID, Created: was.Created, Owner: rand.Text(),
		Restored: metadata.Restoration{Cut: p.next, At: now, Shards: len(snapshots), Former: former},
	}
	if info.Restored.Promoted, err = promotionOf(ctx, p, o, now); err != nil {
		return err
	}

	if info.Restored.Promoted.Site, err = siteOf(ctx, p, o.Store, info.Owner); err != nil {
		return err
	}

	if info.Restored.Defaults, err = metadata.CutDefaults(cutRows(p.Cut)); err != nil {
		return err
	}

	rows, err := inheritedRows(p, was.Restored.Promoted.Site == info.Restored.Promoted.Site)
	if err != nil {
		return err
	}

	c := &format.Cut{Cluster: p.Cluster, Owner: info.Owner, Number: p.next, UnixMilli: now.UnixMilli(), Revision: p.Cut.Revision, Snapshots: snapshots}
	for _, r := range metadata.RestoredRows(rows, info, p.found, p.deleted) {
		c.Rows = append(c.Rows, format.CutRow{Key: r.Key, Value: r.Value})
	}
	_, err = archive.WriteCut(ctx, o.Store, c)
	if errors.Is(err, object.ErrExists) {
		if there, rerr := archive.ReadCut(ctx, o.Store, p.Cluster, p.next); rerr == nil && there.Owner == info.Owner {
			return nil // the answer to an earlier try was lost
		}
		return fmt.Errorf("cluster %s has written another checkpoint meanwhile: stop all of its brokers first: %w", p.Cluster, ErrLives)
	}
	return err
}
