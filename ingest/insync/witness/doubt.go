package witness

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"thermocline/metadata"
	"thermocline/wal/shard"
)

// stopDeadline bounds what noting a clean stop adds to it.
const stopDeadline = time.Second

// Directory is what a data directory knows of its own past.
type Directory interface {
	// Copied tells whether it is known to be a copy, until Adopt.
	Copied() bool
	Adopt() error
	// StopToken is what SetStopToken was given last.
	StopToken() string
	SetStopToken(token string) error
}

// StoppedWith tells whether a broker's last run ended with the clean stop that left this token.
// Then a directory that has the token lacks nothing, be it a copy or not.
func (s *Stored) StoppedWith(broker metadata.BrokerID, token string) bool {
	return token != "" && slices.ContainsFunc(s.objects, func(p progress) bool { return p.Broker == broker && p.Stopped == token })
}

// StoppedCleanly tells whether a broker's last run that could use the store ended with a clean stop.
func (s *Stored) StoppedCleanly(broker metadata.BrokerID) bool {
	return slices.ContainsFunc(s.objects, func(p progress) bool { return p.Broker == broker && p.Stopped != "" })
}

// layout is the Machine's view of the metadata.
func (w *Witness) layout(id metadata.ShardID) (replicas []metadata.ReplicaID, strict bool) {
	c := w.o.View.Cluster()
	if row := c.Shard(id); row != nil {
		for _, r := range row.Replicas {
			replicas = append(replicas, r.ID)
		}
	}
	return replicas, !c.AcksLeased(id)
}

// Doubt tells whether the replica of a shard abstains, and what a peer has said of its log's end.
func (w *Witness) Doubt(id metadata.ShardID) shard.Doubt {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.machine.Doubt(id)
}

// tick tells the Machine of the time. It asks the peers again while a replica abstains, and adopts the directory in the end.
func (w *Witness) tick(ctx context.Context, elapsed time.Duration) {
	w.mu.Lock()
	w.machine.Tick(elapsed)
	abstains := w.machine.Abstains()
	adopt := !w.adopted && !w.machine.Report().Copied
	w.adopted = w.adopted || adopt
	w.mu.Unlock()

	if abstains {
		w.askPeers(ctx)
	}

	if adopt && w.o.Directory != nil {
		if err := w.o.Directory.Adopt(); err != nil {
			w.o.Logger.Warn("marking the data directory as the original failed: a copy of it may not be noticed", "error", err)
		}
	}
}

// Close notes a clean stop in the directory and in the store, if that answers at once. Call it
// when Run has returned and the replicas have stopped.
func (w *Witness) Close() {
	w.mu.Lock()
	settled := w.adopted && w.machine.Settled()
	w.mu.Unlock()
	if !settled || !closed(w.checked) || w.o.Directory == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), stopDeadline)
	defer cancel()
	token := rand.Text()
	err := w.o.Directory.SetStopToken(token)
	if err == nil {
		err = w.write(ctx, token)
	}
	if err != nil {
		w.o.Logger.Debug("recording the clean shutdown failed: the next start treats it as a crash", "error", err)
	}
}
