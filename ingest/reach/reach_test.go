package reach

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

func TestWhoIsCutOffCountsAsAway(t *testing.T) {
	type phase struct {
		what                  string
		others                int
		echoes, misses, lists metadata.ReplicaID
		leads, stale          bool
		lasts                 time.Duration
		away, hangsUp         bool
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, store := t.Context(), memory.New()
		r, err := metadata.Register(ctx, store, metadata.RegisterOptions{Broker: metadata.Broker{ID: 1, Replica: 1}})
		if err != nil {
			t.Fatal(err)
		}
		var now atomic.Pointer[phase]
		var heir atomic.Uint64
		var hungUp atomic.Bool
		w := Watch{
			Registration: r, Logger: slog.New(slog.DiscardHandler),
			Leads:    func() bool { return now.Load().leads },
			Others:   func() []metadata.ReplicaID { return []metadata.ReplicaID{2, 3}[:now.Load().others] },
			Current:  func() bool { return !now.Load().stale },
			HangUp:   func(time.Duration) { hungUp.Store(true) },
			HandOver: func(to []metadata.ReplicaID) { heir.Store(uint64(to[0])) },
			Ask: func(_ context.Context, to metadata.ReplicaID, _ []byte) ([]byte, error) {
				return []byte(map[metadata.ReplicaID]string{now.Load().misses: absent, now.Load().lists: present}[to]), nil
			},
			Echo: func(ctx context.Context, via metadata.ReplicaID) error {
				if via == now.Load().echoes {
					return nil
				}
				<-ctx.Done()
				return ctx.Err()
			},
		}
		go w.Run(ctx)
		const long = 11 * time.Second
		for _, p := range []phase{
			{what: "one link is cut", others: 2, echoes: 3, lasts: long},
			{what: "two others have crashed", others: 2, lasts: metadata.DefaultLeaseTTL},
			{what: "their leases have lapsed", lasts: long},
			{what: "the only other one is silent", others: 1, lasts: long, hangsUp: true},
			{what: "the metadata store is away too", others: 2, stale: true, lasts: long, hangsUp: true},
			{what: "it leads a shard of one replica", others: 2, leads: true, lasts: long},
			{what: "the metadata store is away for all", others: 2, echoes: 2, leads: true, stale: true, lasts: long},
			{what: "another has it back first", others: 2, echoes: 2, lists: 3, leads: true, stale: true, lasts: 2 * round},
			{what: "only renewals get there", others: 2, echoes: 2, lists: 3, leads: true, stale: true, lasts: long, away: true},
			{what: "the other misses it", others: 2, echoes: 2, misses: 3, leads: true, stale: true, lasts: long, away: true},
			{what: "it has handed over", others: 2, echoes: 2, misses: 3, stale: true, lasts: long, away: true},
			{what: "it has the store back", others: 2, echoes: 2, lasts: long},
			{what: "it is cut off", others: 2, lasts: long, away: true},
			{what: "another one restarts meanwhile", others: 1, lasts: long, away: true},
			{what: "one link is mended", others: 2, echoes: 2, lasts: long},
			{what: "it is cut off again", others: 2, lasts: long, away: true},
			{what: "all took themselves for cut off", lasts: long},
			{what: "it is cut off when it stops", others: 2, lasts: long, away: true},
		} {
			now.Store(&p)
			<-time.After(2 * round) // the one under way ends
			synctest.Wait()
			hungUp.Store(false)
			heir.Store(0)
			<-time.After(p.lasts - 2*round)
			synctest.Wait()
			if hungUp.Load() != (p.hangsUp || p.away && !p.leads) || heir.Load() != uint64(p.misses) {
				t.Errorf("%s: hangs up: %v; hands over to %d", p.what, hungUp.Load(), heir.Load())
			}
			if b, err := metadata.FindBroker(ctx, store, 1); err != nil || b.Alive == p.away {
				t.Errorf("%s: found %+v, %v", p.what, b, err)
			}
		}
		if err := r.Close(ctx); err != nil || r.Broker().Epoch != 4 || len(store.Leases()) > 0 {
			t.Errorf("expected four registrations and no lease, found %d and %v, %v", r.Broker().Epoch, store.Leases(), err)
		}
	})
}

func TestOnlyWhoCanCallBackIsAsked(t *testing.T) {
	c := &metadata.Cluster{Brokers: []*metadata.Broker{
		{ID: 1, Replica: 11, Alive: true, StateVersion: 5},
		{ID: 2, Replica: 12, Alive: true, StateVersion: 4},
		{ID: 3, Replica: 13, Alive: true, StateVersion: 3},
		{ID: 4, Replica: 14, StateVersion: 5},
	}}
	if found := Others(c, 1); !slices.Equal(found, []metadata.ReplicaID{12}) {
		t.Errorf("expected broker 2 alone, found %v", found)
	}
}

func TestALeaseThatStaysLapsedHandsShardsOver(t *testing.T) {
	var w Watch
	var handed []int
	for i, lapsed := range []bool{true, false, true, true, true, false} {
		w.Lapsed = func() bool { return lapsed }
		w.HandOver = func([]metadata.ReplicaID) { handed = append(handed, i) }
		w.checkLease([]metadata.ReplicaID{2})
	}

	if !slices.Equal(handed, []int{3, 4}) {
		t.Errorf("expected handovers in the rounds 3 and 4, found %v", handed)
	}
}
