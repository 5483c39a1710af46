package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"thermocline/metadata"
	"thermocline/metadata/controller"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/shard"
)

// clustersTried bounds the clusters of TestNewClusterIsLedAtHome. On a machine
// that stands still for seconds any leader may be lost at any time; that all of a
// cluster's leaders are at home by chance is one case in 27.
const clustersTried = 5

// A new cluster's shards are led by their homes from their first election on,
// so that there is nothing for the balancer to move a few seconds later.
func TestNewClusterIsLedAtHome(t *testing.T) {
	var err error
	for range clustersTried {
		t.Run("cluster", func(t *testing.T) { err = ledAtHome(t, startBrokers(t, 3)) })
		if err == nil {
			return
		}
		t.Logf("tried again: %v", err)
	}
	t.Error(err)
}

// ledAtHome says which shards are not led by their home, in their first term,
// once every broker has heard of all leaders.
func ledAtHome(t *testing.T, brokers []*Broker) error {
	t.Helper()
	var errs []error
	for _, b := range brokers {
		until(t, func() error {
			for _, row := range b.view.Cluster().Shards {
				if _, ok := b.view.Cluster().Leader(row.ID); !ok {
					return fmt.Errorf("broker %d knows of no leader of shard %d", b.id, row.ID)
				}
			}
			return nil
		})
		// A new shard's snapshot is of term 1; its first leader's term follows.
		const first = 2
		c := b.view.Cluster()
		for _, o := range b.replicas.All() {
			if l, home := o.Leadership(), homeOf(c.Shard(o.ID)); l.Leader != home || l.Term != first {
				errs = append(errs, fmt.Errorf("broker %d, shard %d: replica %d leads in term %d, expected the home, %d, in term %d", b.id, o.ID, l.Leader, l.Term, home, first))
			}
		}
		if moves := controller.Balance(c); len(moves) > 0 {
			errs = append(errs, fmt.Errorf("broker %d: expected nothing to be moved, found %v", b.id, moves))
		}
	}
	return errors.Join(errs...)
}

// hintlessStore is away for leader hints.
type hintlessStore struct {
	metadata.Store
	away    atomic.Bool
	refused chan struct{} // has an element after a refusal
}

func (s *hintlessStore) Commit(ctx context.Context, x metadata.Txn) (int64, error) {
	if s.away.Load() && len(x.Writes) > 0 && strings.HasPrefix(x.Writes[0].Key, "hints/") {
		select {
		case s.refused <- struct{}{}:
		default:
		}
		return 0, fmt.Errorf("away for hints: %w", metadata.ErrUnavailable)
	}
	return s.Store.Commit(ctx, x)
}

// Who leads a shard is known in the end, also when the store was away at its
// election, and when the row is lost later.
func TestHintOutlivesAnOutage(t *testing.T) {
	store, objects := &hintlessStore{Store: metadatamemory.New(), refused: make(chan struct{}, 1)}, memory.New(memory.Options{})
	store.away.Store(true)
	b, err := Start(t.Context(), Options{
		Config: brokerConfig(t, 1, 1), Metadata: store, Uploads: object.NewCounted(objects), Cold: object.NewCounted(objects), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	}()
	<-store.refused
	store.away.Store(false)
	led := func() error {
		if _, ok := b.view.Cluster().Leader(1); !ok {
			return errors.New("nobody was told who leads shard 1")
		}
		return nil
	}
	until(t, led)
	rev, err := store.Commit(t.Context(), metadata.Txn{Writes: []metadata.Write{{Key: "hints/0000000001", Delete: true}}})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.view.Wait(t.Context(), rev); err != nil {
		t.Fatal(err)
	}
	until(t, led)
}

// homeOf is the replica that is to lead a shard.
func homeOf(row *metadata.Shard) shard.ReplicaID {
	r, _ := row.On(row.Home)
	return shard.ReplicaID(r.ID)
}
