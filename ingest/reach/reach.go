// Package reach has a broker count as away while it is cut off from the other brokers.
//
// A lease shows only that a broker reaches the metadata store. Behind a firewall that lets
// nothing in, or with a wrong advertised address, it would stay listed for clients, keep the
// controller's office, be given replicas and never be replaced. So a broker that leads no shard
// asks the others to call it back, and gives its lease up while none does. From there on it is
// treated as one that has crashed. Nothing but availability rests on this: a lease may lapse at
// any time.
//
// It also hangs up on its clients. Many ask only a broker that they are connected to, and one
// that is cut off from the metadata store as well cannot tell them who leads now.
package reach

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/metadata"
)

const (
	// round is the pause between two tries, and how long each may take.
	round = 2 * time.Second
	// patience is how many rounds in a row must fail: more than the leases of others last, in case
	// it is they who are gone. Rounds are counted, not time, since this process may have stood still.
	patience = int(metadata.DefaultLeaseTTL/round) + 1
	// witnesses is how many others must be alive: of two, neither knows whose fault it is.
	witnesses = 2
	// visit is how long a client may stay with a broker that is cut off: it may be the last one, and
	// operators have questions for it.
	visit = 5 * time.Second
)

// ErrCutOff is why a registration is suspended.
var ErrCutOff = errors.New("it has a connection in both directions with no other broker, and counts as away until it has: " +
	"look at firewalls before peer.listener, at the address that it advertises, and at secrets and certificates")

// Registration is a metadata.Registration.
type Registration interface {
	Suspend(why error)
	Resume()
	Suspended() error
}

// Watch looks after one broker's registration.
type Watch struct {
	Registration Registration
	// Leads tells whether a shard is led here. Then a majority answers, and clients need this broker.
	Leads func() bool
	// Others lists the other brokers that are alive; Current tells whether that is up to date.
	Others  func() []metadata.ReplicaID
	Current func() bool
	// Echo is nil if that broker was reached, and has reached this one over a connection of its own.
	Echo func(ctx context.Context, via metadata.ReplicaID) error
	// HangUp ends the connections of clients that have been open for so long.
	HangUp func(age time.Duration)
	Logger *slog.Logger
}

// Run watches until ctx ends. During a round it has a goroutine for each other broker.
func (w *Watch) Run(ctx context.Context) {
	tick := time.NewTicker(round)
	defer tick.Stop()
	failed, witnessed := 0, 0 // rounds in a row; those of them in which enough others were known to be alive
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		others := w.Others()
		if len(others) == 0 || w.Leads() || w.echoes(ctx, others) {
			failed, witnessed = 0, 0
			w.resume()
			continue
		}
		if failed++; failed >= patience {
			w.HangUp(visit)
		}
		if witnessed++; len(others) < witnesses || !w.Current() {
			witnessed = 0
		}
		if witnessed == patience && ctx.Err() == nil {
			w.Logger.Error("this broker is cut off", "error", ErrCutOff)
			w.Registration.Suspend(ErrCutOff)
		}
	}
}

func (w *Watch) resume() {
	if w.Registration.Suspended() != nil {
		w.Logger.Info("this broker no longer takes itself for cut off, and registers again")
		w.Registration.Resume()
	}
}

// echoes tells whether any of the others calls back within a round.
func (w *Watch) echoes(ctx context.Context, others []metadata.ReplicaID) bool {
	ctx, cancel := context.WithTimeout(ctx, round)
	defer cancel()
	var heard atomic.Bool
	var asking sync.WaitGroup
	for _, via := range others {
		asking.Go(func() {
			if w.Echo(ctx, via) == nil {
				heard.Store(true)
				cancel()
			}
		})
	}
	asking.Wait()
	return heard.Load()
}
