// Package replacement carries out what the controller has planned for the replicas of
// a shard: one takes another's place, or is added. The shard's leader changes Raft's
// membership step by step, and writes down the end in the shard's row.
package replacement

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

const (
	// stepEvery is the pause between two steps of a planned change.
	stepEvery = 200 * time.Millisecond
	// stepWithin bounds one step: the store's answer and a busy shard's.
	stepWithin = 5 * time.Second
)

// Status is a planned change of one replica, as /status shows it.
type Status struct {
	// Old is the replica that goes; r0 when one is added.
	Old string `json:"old"`
	New string `json:"new"`
	// Step is what the leader is about, on the leader only (shard.ChangeStep).
	Step string `json:"step,omitempty"`
	// Match is how far the new replica is known to hold the log, of Commit.
	Match  uint64 `json:"match,omitempty"`
	Commit uint64 `json:"commit,omitempty"`
	// Error is why the last step failed.
	Error string `json:"error,omitempty"`
}

// Options are the broker's replicas and the metadata.
type Options struct {
	Replicas *replica.Replicas
	View     *metadata.View
	Store    metadata.Store
	// Replaced is called after each replacement that was carried out here.
	Replaced func()
	// UploadTail, if set, is called before a shard is copied to another broker.
	UploadTail func(context.Context, metadata.ShardID)
	Logger     *slog.Logger
}

// Replacer carries out the planned changes of the shards that are led here.
type Replacer struct {
	o Options
	// uploads belong to Run.
	uploads uploads

	mu    sync.Mutex
	steps map[metadata.ShardID]Status
}

// New makes a Replacer; Run has it work.
func New(o Options) *Replacer { return &Replacer{o: o, uploads: uploads{o: o}} }

// Run takes steps while any shard has a plan, until ctx ends.
func (r *Replacer) Run(ctx context.Context) {
	defer r.uploads.running.Wait()
	changes := r.o.View.Subscribe()
	defer changes.Close()
	tick := time.NewTicker(stepEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		var again <-chan time.Time
		changes.Take()
		if r.pass(ctx) {
			again = tick.C
		}
		select {
		case <-ctx.Done():
		case <-changes.C:
		case <-again:
		}
	}
}

// pass takes one step of each plan, and reports whether there are any.
func (r *Replacer) pass(ctx context.Context) bool {
	planned := map[metadata.ShardID]Status{}
	for _, row := range r.o.View.Cluster().Shards {
		p := row.Replacing
		if p == nil {
			continue
		}
		st := Status{Old: p.Old.ID.String(), New: p.New.ID.String()}
		if at, ok := r.o.Replicas.Get(row.ID); ok && at.Leadership().Ready {
			if !r.uploads.ended(ctx, at, row) {
				planned[row.ID] = st
				continue
			}

			step, cancel := context.WithTimeout(ctx, stepWithin)
			got, err := r.step(step, at)
			cancel()
			st.Step, st.Match, st.Commit = string(got.Step), got.Match, got.Commit
			if err != nil && ctx.Err() == nil {
				st.Error = err.Error()
				r.o.Logger.Debug("replacing a replica failed; will retry", "shard", row.ID, "error", err)
			}
		}
		planned[row.ID] = st
	}
	r.mu.Lock()
	r.steps = planned
	r.mu.Unlock()
	return len(planned) > 0
}

// step goes by the row as it is now: the view may be old, and what is done in
// Raft is not taken back by an old plan. While the store is away nothing is.
func (r *Replacer) step(ctx context.Context, at *replica.Replica) (shard.ChangeProgress, error) {
	row, err := metadata.GetShard(ctx, r.o.Store, at.ID)
	if err != nil || row.Replacing == nil {
		return shard.ChangeProgress{}, err
	}
	st, err := at.Status(ctx)
	if err != nil {
		return shard.ChangeProgress{}, err
	}
	replicas := standing(row.Target(), st.Voters, r.o.View.Cluster())
	got, err := at.Approach(ctx, homeFirst(replicas, row.Home))
	if err != nil || got.Step != shard.StepDone {
		return got, err
	}
	err = metadata.FinishReplacement(ctx, r.o.Store, row, replicas)
	if errors.Is(err, metadata.ErrFenced) {
		return got, nil // another leader was faster, or there is a new plan
	}
	if err == nil && row.Replacing.Adds() {
		r.o.Logger.Info("a replica was added", "shard", at.ID, "on", row.Replacing.New.Broker, "new", row.Replacing.New.ID.String())
	} else if err == nil {
		r.o.Replaced()
		r.o.Logger.Info("a replica was replaced", "shard", at.ID, "on", row.Replacing.New.Broker,
			"old", row.Replacing.Old.ID.String(), "new", row.Replacing.New.ID.String())
	}
	return got, err
}

// homeFirst lists replicas so that a leader that leaves hands over to the shard's home: else
// clients would be sent on a second time.
func homeFirst(replicas []metadata.Replica, home metadata.BrokerID) (target []shard.ReplicaID) {
	for _, m := range replicas {
		at := len(target)
		if m.Broker == home {
			at = 0
		}
		target = slices.Insert(target, at, shard.ReplicaID(m.ID))
	}
	return target
}

// standing corrects a plan by what Raft has: a change that was carried out, but
// whose end nobody could write before another plan took its row, stands. Its
// broker's new replica is a voter, and the one that the row names is no more.
func standing(target []metadata.Replica, voters []uint64, c *metadata.Cluster) []metadata.Replica {
	for i, m := range target {
		b := c.Broker(m.Broker)
		if b != nil && b.Replica != m.ID && slices.Contains(voters, uint64(b.Replica)) && !slices.Contains(voters, uint64(m.ID)) {
			target[i].ID = b.Replica
		}
	}
	return target
}

// Status is the plan of a shard, nil without one.
func (r *Replacer) Status(id metadata.ShardID) *Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	if st, ok := r.steps[id]; ok {
		return &st
	}
	return nil
}
