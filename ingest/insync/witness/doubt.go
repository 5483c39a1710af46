package witness

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"math"
	"slices"
	"time"

	"thermocline/ingest/insync"
	"thermocline/metadata"
	"thermocline/wal"
	"thermocline/wal/shard"
)

// stopDeadline bounds what noting a clean stop adds to it.
const stopDeadline = time.Second

// endsWait is for how long after a start, or after it has abstained, a replica helps to elect no log that ends before a
// peer's. A follower learns last that an entry is committed, so its end may be all that tells of an acknowledged
// one. That must not last: the entry may be uncommitted, and the peer may die with it.
const endsWait = 10 * time.Second

// crashWait is for how long a replica abstains after a crash, where nothing shows that its directory
// has gone back. A fellow of its set that starts at about the same time is heard within that.
const crashWait = 3 * time.Second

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

// doubts are the replicas that abstain until a peer vouches for them (package comment). The
// Witness's mutex guards them.
type doubts struct {
	// copied: the directory is a copy, and not known to be current. adopted: that is settled.
	copied, adopted bool
	// wentBack: one of its logs lacks what this broker has told the store.
	wentBack bool
	shards   map[metadata.ShardID]shard.Doubt
	records  map[metadata.ShardID]insync.Record
	// endsExpire is when a replica that has abstained after a mere crash forgets the ends that it has heard.
	endsExpire map[metadata.ShardID]time.Time
}

// abstaining tells whether any replica does.
func (d *doubts) abstaining() bool {
	for _, doubt := range d.shards {
		if doubt.Abstain {
			return true
		}
	}
	return false
}

// readRecords reads the in-sync sets of the shards that the log has.
func (w *Witness) readRecords(ctx context.Context, run func(func() error)) {
	for id := range w.o.Recovered {
		run(func() error {
			ledger := insync.Ledger{Store: w.o.Store, Cluster: w.o.Cluster, Shard: metadata.ShardID(id)}
			record, err := ledger.InForceBefore(ctx, math.MaxUint64)
			if err != nil && !errors.Is(err, insync.ErrDamaged) {
				return err
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			w.doubts.records[ledger.Shard] = record
			return nil
		})
	}
}

// doubtAfterCrash has each replica abstain that could make a majority with those that are not in
// sync, and has a fellow in its set to wait for.
func (w *Witness) doubtAfterCrash() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, record := range w.doubts.records {
		row := w.o.View.Cluster().Shard(id)
		if row == nil || !record.Proves(w.o.Replica) || len(record.Members) < 2 {
			continue
		}
		outside := slices.DeleteFunc(slices.Clone(row.Replicas), func(r metadata.Replica) bool { return record.Proves(r.ID) })
		if len(outside)+1 > len(row.Replicas)/2 {
			w.doubts.shards[id] = shard.Doubt{Abstain: true}
		}
	}
}

// lacksOwnProgress tells whether any log here ends before what this broker has said to have committed.
func (w *Witness) lacksOwnProgress(stored *Stored) bool {
	for _, p := range stored.objects {
		for id, at := range p.Shards {
			if log := w.o.Recovered[wal.ShardID(id)]; p.Broker == w.o.Broker && log != nil {
				if end, term := (&shard.Remains{RecoveredShard: *log}).End(); end < at.Index && shard.SameIncarnation(at.Term, term) {
					return true
				}
			}
		}
	}
	return false
}

// Doubt tells whether the replica of a shard abstains, and what a peer has said of its log's end.
func (w *Witness) Doubt(id metadata.ShardID) shard.Doubt {
	w.mu.Lock()
	defer w.mu.Unlock()
	doubt, row := w.doubts.shards[id], w.o.View.Cluster().Shard(id)
	if !doubt.Abstain {
		if expires, ok := w.doubts.endsExpire[id]; ok && time.Now().After(expires) {
			doubt.End = shard.Position{}
		}
		if time.Since(w.started) < endsWait {
			for _, said := range w.told {
				doubt.End = later(doubt.End, said.Ends[id])
			}
		}
		return doubt
	}
	record, all, vouched := w.doubts.records[id], true, row == nil || !row.Has(w.o.Replica)
	if !vouched {
		for _, r := range row.Replicas {
			said, heard := w.told[uint64(r.ID)]
			all = all && (heard || r.ID == w.o.Replica)
			vouched = vouched || heard && !said.Copied && record.Proves(r.ID)
			doubt.End = later(doubt.End, said.Ends[id])
		}
	}
	// A majority that lives is to serve, unless ack.policy is strict.
	merelyCrashed := !w.doubts.copied && !w.doubts.wentBack && w.o.View.Cluster().AcksLeased(id)
	waited := merelyCrashed && closed(w.checked) && !w.started.IsZero() && time.Since(w.started) > crashWait
	doubt.Abstain = !all && !vouched && !waited
	if merelyCrashed {
		w.doubts.endsExpire[id] = time.Now().Add(endsWait)
	} else {
		delete(w.doubts.endsExpire, id)
	}
	w.doubts.shards[id] = doubt
	return doubt
}

// later is the one of two logs' ends that would win an election.
func later(a, b shard.Position) shard.Position {
	if cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index)) > 0 {
		return b
	}
	return a
}

// caughtUp ends the doubt of a replica that has committed an entry of its leader.
func (w *Witness) caughtUp(id metadata.ShardID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if doubt, ok := w.doubts.shards[id]; ok {
		w.doubts.shards[id] = shard.Doubt{End: doubt.End}
	}
}

// settleDoubts asks the peers again while a replica abstains, and adopts the directory afterwards.
func (w *Witness) settleDoubts(ctx context.Context) {
	for id := range w.o.Recovered { // also those that do not run
		w.Doubt(metadata.ShardID(id))
	}
	w.mu.Lock()
	abstaining := w.doubts.abstaining()
	adopt := !abstaining && !w.doubts.adopted
	if adopt {
		w.doubts.copied, w.doubts.adopted = false, true
	}
	w.mu.Unlock()
	if abstaining {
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
	settled := w.doubts.adopted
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
