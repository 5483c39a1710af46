package storecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// checkClaimEvery bounds how long a run copies on after another has taken over.
const checkClaimEvery = 10 * time.Second

// equalize is one round of a move. It copies the cluster's objects that the new store lacks, and deletes
// there what the old one has deleted, so that an erased record does not live on. It keeps no names.
// If paused, the two stores are equal afterwards.
func (m *Mover) equalize(ctx context.Context, paused bool) error {
	m.copier.transfer.begin()
	if err := m.checkClaim(ctx); err != nil {
		return err
	}
	if err := m.checkOldMarker(ctx); err != nil {
		return err
	}

	g, within := errgroup.WithContext(ctx)
	g.SetLimit(m.o.Parallel)
	var vanished atomic.Bool
	var surplus []string

	// A first round would else know its size only when it ends.
	counting, stopCounting := context.WithCancel(within)
	counted := make(chan struct{})
	go func() {
		defer close(counted)
		if !paused {
			m.expectAll(counting)
		}
	}()

	listed := false
	err := m.copier.compare(within, m.cluster+"/", func(old, copied *object.Info) error {
		// Brokers write their progress even into a store that has come back empty.
		listed = listed || old != nil && format.LayoutOf(old.Key).Folder != format.FolderProgress

		switch {
		case old == nil:
			if surplus = append(surplus, copied.Key); len(surplus) < object.BatchKeysMax {
				return nil
			}
			keys := surplus
			surplus = nil
			return m.removeSurplus(within, keys)
		case format.LayoutOf(old.Key).Handling == format.Local, replaced(old.Key) && !paused:
			m.copier.transfer.skip(old.Size)
		case differs(old, copied), m.inherited && mayBeReused(old.Key):
			g.Go(func() error {
				err := m.moveObject(within, old.Key)
				if hasVanished(err) {
					vanished.Store(true)
					return nil
				}
				return m.copier.accept(err)
			})
		default:
			m.copier.transfer.skip(old.Size)
		}
		return within.Err()
	})

	failed := g.Wait()
	stopCounting()
	<-counted

	switch {
	case failed != nil:
		return failed
	case err != nil:
		return err
	case !listed: // Two empty listings are equal, and the cluster would move without its objects.
		return fmt.Errorf("the old store %s lists no object of cluster %s, so nothing is moved. Run the command again once it does: %w",
			m.o.From, m.cluster, object.ErrUnavailable)
	case paused && vanished.Load() && !m.o.AcceptLoss:
		return errors.New("the old store has listed an object that it cannot find")
	}

	if err := m.checkOldMarker(ctx); err != nil {
		return err
	}

	m.inherited = false
	return m.removeSurplus(ctx, surplus)
}

// checkOldMarker fails if the old store has come back empty, or as another one. The cluster would move without its objects.
func (m *Mover) checkOldMarker(ctx context.Context) error {
	found, err := marker.Read(ctx, m.o.From)
	if err == nil && found != m.mark {
		err = fmt.Errorf("expected the marker of cluster %s, found another one", m.cluster)
	}
	if err != nil {
		return fmt.Errorf("the old store %s was emptied or does not respond as itself, so nothing is moved or deleted. "+
			"See that its disk is mounted, and run the command again: %w", m.o.From, err)
	}
	return nil
}

// mayBeReused tells the keys that a cluster gives out again if it is put back from a snapshot. The files of tables have random names.
func mayBeReused(key string) bool {
	return format.LayoutOf(key).Handling == format.Numbered && !slices.Contains([]string{".avro", ".parquet"}, path.Ext(key))
}

// expectAll adds up the old store's bytes, for Progress.
func (m *Mover) expectAll(ctx context.Context) {
	for info, err := range listing(ctx, m.o.From, m.cluster+"/") {
		if err != nil {
			return // the round's own listing reports it
		}
		m.copier.transfer.total.Add(info.Size)
	}
}

// renewClaim checks the claim if that is due. One copy does so for all that are under way.
func (m *Mover) renewClaim(ctx context.Context) error {
	m.renewing <- struct{}{}
	defer func() { <-m.renewing }()

	for time.Since(*m.checked.Load()) > checkClaimEvery {
		if err := m.checkClaim(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (m *Mover) moveObject(ctx context.Context, key string) error {
	if err := m.renewClaim(ctx); err != nil {
		return err
	}

	if !replaced(key) {
		return m.copier.transfer.copy(ctx, item{key: key, size: unknownSize})
	}

	body, err := readSmall(ctx, m.o.From, key)
	if err != nil && !errors.Is(err, object.ErrRange) { // An empty object has no range.
		return m.copier.transfer.sourceError(key, err)
	}
	if len(body) == replacedBytesMax { // such as the ends of very many partitions
		return m.copier.transfer.copy(ctx, item{key: key, size: unknownSize})
	}
	if err := m.copier.transfer.writeSmall(ctx, key, body); err != nil {
		return fmt.Errorf("the new store %s: %w", m.o.To, err)
	}
	return nil
}

// removeSurplus deletes objects that were listed in the new store and not in the old one. If this run
// still has its claim after that listing, no broker and no later run has written them.
func (m *Mover) removeSurplus(ctx context.Context, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	emptied := m.checkNotEmptied(ctx, keys)
	if err := cmp.Or(m.checkClaim(ctx), emptied); err != nil {
		return err
	}

	if err := remove(ctx, m.o.To, keys); err != nil {
		return fmt.Errorf("the new store %s: %w", m.o.To, err)
	}
	return nil
}

// checkNotEmptied fails unless it is the cluster that has deleted what the old store no longer lists.
func (m *Mover) checkNotEmptied(ctx context.Context, unlisted []string) error {
	const emptied = "the old store %s was emptied or does not respond as itself, so nothing more is deleted in the new one: %w"

	if err := m.checkOldMarker(ctx); err != nil {
		return err
	}

	copied, err := checkpointNumbers(ctx, m.o.To, m.cluster)
	if err != nil {
		return err
	}
	old, err := checkpointNumbers(ctx, m.o.From, m.cluster)
	if err != nil {
		return err
	}
	if len(copied) > 0 && (len(old) == 0 || slices.Max(old) < slices.Max(copied)) {
		return fmt.Errorf(emptied, m.o.From, fmt.Errorf("it lacks checkpoint %d", slices.Max(copied)))
	}

	// One object is enough to tell a listing that came back empty.
	at := slices.IndexFunc(unlisted, func(key string) bool { return format.LayoutOf(key).Handling == format.Unique })
	if at < 0 {
		return nil
	}
	if _, err := m.o.From.Head(ctx, unlisted[at]); !errors.Is(err, object.ErrNotFound) {
		return fmt.Errorf(emptied, m.o.From, cmp.Or(err, fmt.Errorf("its listing has left out %s", unlisted[at])))
	}
	return nil
}
