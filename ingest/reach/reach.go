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
// It gives its lease up here too: an etcd member that can read nothing may still pass renewals on.
// Conversely, one that reads may fail to renew. A broker that sees its own lease lapsed hands its shards over too.
//
// A disk that hangs is met in the same way: the broker hands its shards over, and then gives its lease
// up. If all disks hang, no hand-over succeeds, and all go on serving what they have.
//
// In each case it hangs up on its clients: many ask only a broker that they are connected to, and
// this one may not know who leads now.
//
// The question goes over a transport.Talk, and is the byte 'R'. The answer is 'R' and a byte:
// 0 without the store, 1 if the asker's lease has lapsed, 2 if it holds. An older broker refuses.
package reach

import (
	"context"
	"errors"
	"log/slog"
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
	// echoVersion is the partition.Version from which on brokers call back.
	echoVersion = 4
)

// Why a registration is suspended.
var (
	ErrCutOff = errors.New("it has a connection in both directions with no other broker, and counts as down until it has: " +
		"check firewalls for peer.listener, the address that it advertises, DNS, and secrets and certificates")
	ErrNoMetadata = errors.New("the metadata store responds to other brokers but not to this one, which counts as down until it does: check the network to etcd")
	errDiskHangs  = errors.New("its disk hangs, and it counts as down until that responds")
)

// Registration is a metadata.Registration.
type Registration interface {
	Suspend(why error)
	Resume()
	Suspended() error
}

// Others lists the other brokers whose silence means something: they are alive, and not too old
// to call back. Else the first broker of a rolling upgrade would take itself for cut off.
func Others(c *metadata.Cluster, self metadata.BrokerID) (others []metadata.ReplicaID) {
	for _, b := range c.Brokers {
		if b.Alive && b.ID != self && b.StateVersion >= echoVersion {
			others = append(others, b.Replica)
		}
	}
	return others
}

// Watch looks after one broker.
type Watch struct {
	Registration Registration
	// Leads tells whether a shard is led here. Then a majority answers, and clients need this broker.
	Leads func() bool
	// DiskHangs may be nil.
	DiskHangs func() bool
	// HandOver asks that the shards that are led here go to any of these.
	HandOver func(to []metadata.ReplicaID)
	// Others lists the brokers to ask (func Others); Current tells whether that is up to date.
	Others  func() []metadata.ReplicaID
	Current func() bool
	// Lapsed tells that the current metadata have no lease of this broker. It may be nil.
	Lapsed func() bool
	// Recheck is that of the registration. It may be nil.
	Recheck func()
	// Full tells that the metadata store has no room, which is no fault of this broker. It may be nil.
	Full func() bool
	// Echo is nil if that broker was reached, and has reached this one over a connection of its own.
	Echo func(ctx context.Context, via metadata.ReplicaID) error
	// Ask has another broker's Answer answer.
	Ask func(ctx context.Context, to metadata.ReplicaID, question []byte) ([]byte, error)
	// HangUp ends the connections of clients that have been open for so long.
	HangUp func(age time.Duration)
	Logger *slog.Logger

	peers, store trouble
	// hung: the disk hangs, and others have taken the shards.
	hung bool
	// lapsed is what Lapsed has told in the last round.
	lapsed bool
}

// trouble is what the last rounds have shown of one kind of connection.
type trouble struct {
	// failed counts the rounds in a row without it, witnessed the last of them in which the others
	// seemed to have theirs.
	failed, witnessed int
	// own: the fault is this broker's. That stands until the connection is back.
	own bool
}

func (t *trouble) note(witnessed bool) {
	t.failed++
	if t.witnessed++; !witnessed {
		t.witnessed = 0
	}
	t.own = t.own || t.witnessed >= patience
}

// Run watches until ctx ends. While it asks, it has a goroutine for each question.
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
		w.checkDisk(others)
		w.checkLease(others)
		var both sync.WaitGroup
		both.Go(func() { w.checkStore(ctx, others) })
		w.checkPeers(ctx, others)
		both.Wait()
		w.judge()
	}
}

// checkDisk hands shards over while the disk hangs.
func (w *Watch) checkDisk(others []metadata.ReplicaID) {
	if w.DiskHangs == nil || !w.DiskHangs() {
		w.hung = false
		return
	}
	w.HandOver(others)
	w.hung = w.hung || len(others) > 0 && !w.Leads()
}

// checkLease hands shards over if the lease has not come back within a round.
func (w *Watch) checkLease(others []metadata.ReplicaID) {
	before := w.lapsed
	w.lapsed = w.Lapsed != nil && w.Lapsed()

	if w.lapsed && w.Recheck != nil {
		w.Recheck()
	}
	if before && w.lapsed && len(others) > 0 {
		w.HandOver(others)
	}
}

// checkPeers asks to be called back.
func (w *Watch) checkPeers(ctx context.Context, others []metadata.ReplicaID) {
	echoes := func(ctx context.Context, via metadata.ReplicaID) bool { return w.Echo(ctx, via) == nil }
	if len(others) == 0 || w.Leads() || len(poll(ctx, others, echoes)[true]) > 0 {
		w.peers = trouble{}
		return
	}
	w.peers.note(len(others) >= witnesses && w.Current())
}

// checkStore asks who has the metadata store while this broker has not, and hands shards over.
func (w *Watch) checkStore(ctx context.Context, others []metadata.ReplicaID) {
	if w.Current() {
		w.store = trouble{}
		return
	}
	said := poll(ctx, others, func(ctx context.Context, to metadata.ReplicaID) string {
		answer, _ := w.Ask(ctx, to, []byte(question)) // none tells nothing
		return string(answer)
	})
	w.store.note(len(said[present])+len(said[absent]) > 0)
	if w.Full != nil && w.Full() {
		w.store = trouble{}
	}
	if heirs := said[absent]; len(heirs) > 0 {
		w.HandOver(heirs)
	}
}

// judge has the registration and the clients follow what was found.
func (w *Watch) judge() {
	var why error
	switch {
	case w.hung:
		why = errDiskHangs
	case w.peers.own:
		why = ErrCutOff
	case w.store.own:
		why = ErrNoMetadata
	}
	switch was := w.Registration.Suspended(); {
	case why == nil && was != nil:
		w.Logger.Info("this broker has recovered from its isolation, and registers again")
		w.Registration.Resume()
	case !errors.Is(was, why):
		w.Logger.Error("this broker is isolated from the cluster", "error", why)
		w.Registration.Suspend(why)
	}
	if w.peers.failed >= patience || w.hung || w.store.own && !w.Leads() {
		w.HangUp(visit)
	}
}

// poll asks all at once, for a round at most, and groups them by their answers.
func poll[A comparable](ctx context.Context, all []metadata.ReplicaID, ask func(context.Context, metadata.ReplicaID) A) map[A][]metadata.ReplicaID {
	ctx, cancel := context.WithTimeout(ctx, round)
	defer cancel()
	answers := make([]A, len(all))
	var asking sync.WaitGroup
	for i, id := range all {
		asking.Go(func() { answers[i] = ask(ctx, id) })
	}
	asking.Wait()
	said := map[A][]metadata.ReplicaID{}
	for i, a := range answers {
		said[a] = append(said[a], all[i])
	}
	return said
}

const question, unknown, absent, present = "R", "R\x00", "R\x01", "R\x02"

// IsQuestion tells the messages that are for Answer.
func IsQuestion(message []byte) bool { return string(message) == question }

// Answer tells another broker what is known of its lease here.
func Answer(view *metadata.View, asker metadata.ReplicaID) []byte {
	switch {
	case view.Absent(asker):
		return []byte(absent)
	case view.Health().Healthy:
		return []byte(present)
	}
	return []byte(unknown)
}
