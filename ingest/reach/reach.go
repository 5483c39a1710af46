// Package reach makes a broker's lease and its work agree where the network has parted them.
// Nothing but availability rests on it: a lease may lapse, and a leader change, at any time.
//
// Cut off from the brokers. A lease shows only that a broker reaches the metadata store. Behind a
// firewall that lets nothing in, it would stay listed for clients, keep the controller's office,
// be given replicas and never be replaced. So a broker that leads no shard asks the others to call
// it back, and gives its lease up while none does. From there on it is as one that has crashed.
//
// Cut off from the metadata store. Raft would let it lead on, while the others send no client to
// it and it hears of no new topic. So a broker without the store asks the others whether they take
// it for away, and hands its shards to those that do. If the store is away for all, none does.
//
// Either way it hangs up on its clients: many ask only a broker that they are connected to, and
// this one may not know who leads now.
//
// The question goes over a transport.Talk, and is the byte 'R'. The answer is 'R' and a byte:
// 1 if the asker's lease is known to have lapsed, else 0. An older broker's refusal counts as 0.
package reach

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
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

// Watch looks after one broker.
type Watch struct {
	Registration Registration
	// Leads tells whether a shard is led here. Then a majority answers, and clients need this broker.
	Leads func() bool
	// HandOver asks that the shards that are led here go to any of these.
	HandOver func(to []metadata.ReplicaID)
	// Others lists the other brokers that are alive; Current tells whether that is up to date.
	Others  func() []metadata.ReplicaID
	Current func() bool
	// Echo is nil if that broker was reached, and has reached this one over a connection of its own.
	Echo func(ctx context.Context, via metadata.ReplicaID) error
	// Ask has another broker's Answer answer.
	Ask func(ctx context.Context, to metadata.ReplicaID, question []byte) ([]byte, error)
	// HangUp ends the connections of clients that have been open for so long.
	HangUp func(age time.Duration)
	Logger *slog.Logger

	// unheard counts the rounds in a row without an echo, witnessed the last of them in which
	// enough others were known to be alive.
	unheard, witnessed int
	lapsed             bool // by the others' word
}

// Run watches until ctx ends. While it asks, it has a goroutine for each other broker.
func (w *Watch) Run(ctx context.Context) {
	tick := time.NewTicker(round)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		others := w.Others()
		var both sync.WaitGroup
		both.Go(func() { w.checkLease(ctx, others) })
		w.checkPeers(ctx, others)
		both.Wait()
		if w.unheard >= patience || w.lapsed && !w.Leads() {
			w.HangUp(visit)
		}
	}
}

// checkPeers suspends the registration while no other broker calls back.
func (w *Watch) checkPeers(ctx context.Context, others []metadata.ReplicaID) {
	echoes := func(ctx context.Context, via metadata.ReplicaID) bool { return w.Echo(ctx, via) == nil }
	if len(others) == 0 || w.Leads() || len(poll(ctx, others, echoes)) > 0 {
		w.unheard, w.witnessed = 0, 0
		if w.Registration.Suspended() != nil {
			w.Logger.Info("this broker no longer takes itself for cut off, and registers again")
			w.Registration.Resume()
		}
		return
	}
	w.unheard++
	if w.witnessed++; len(others) < witnesses || !w.Current() {
		w.witnessed = 0
	}
	if w.witnessed == patience && ctx.Err() == nil {
		w.Logger.Error("this broker is cut off", "error", ErrCutOff)
		w.Registration.Suspend(ErrCutOff)
	}
}

// checkLease hands shards over while other brokers have the metadata store, and miss this one there.
func (w *Watch) checkLease(ctx context.Context, others []metadata.ReplicaID) {
	if w.Current() {
		w.lapsed = false
		return
	}
	heirs := poll(ctx, others, func(ctx context.Context, to metadata.ReplicaID) bool {
		answer, err := w.Ask(ctx, to, []byte(question))
		return err == nil && string(answer) == yes
	})
	if len(heirs) > 0 && !w.lapsed {
		w.Logger.Error("this broker does not reach the metadata store while others do: it hands its shards over to them")
	}
	if w.lapsed = len(heirs) > 0; w.lapsed {
		w.HandOver(heirs)
	}
}

// poll asks all at once, and returns those that have agreed within a round.
func poll(ctx context.Context, all []metadata.ReplicaID, agrees func(context.Context, metadata.ReplicaID) bool) []metadata.ReplicaID {
	ctx, cancel := context.WithTimeout(ctx, round)
	defer cancel()
	agreed := make([]metadata.ReplicaID, len(all))
	var asking sync.WaitGroup
	for i, id := range all {
		asking.Go(func() {
			if agrees(ctx, id) {
				agreed[i] = id
			}
		})
	}
	asking.Wait()
	return slices.DeleteFunc(agreed, func(id metadata.ReplicaID) bool { return id == 0 })
}

const question, no, yes = "R", "R\x00", "R\x01"

// IsQuestion tells the messages that are for Answer.
func IsQuestion(message []byte) bool { return string(message) == question }

// Answer tells another broker whether it counts as away here.
func Answer(view *metadata.View, asker metadata.ReplicaID) []byte {
	if view.Absent(asker) {
		return []byte(yes)
	}
	return []byte(no)
}
