package survivor

import (
	"errors"
	"maps"
	"testing"

	"thermocline/ingest/partition"
	"thermocline/ingest/txn"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// The log has a transaction open of which no coordinator here knows.
func TestTransactionWithoutACoordinator(t *testing.T) {
	for name, x := range map[string]struct{ proven, larger, mirror, stays bool }{
		"is aborted after a loss":           {},
		"stays if nothing is lost":          {proven: true, stays: true},
		"may have one in another shard":     {larger: true, stays: true},
		"has one in the source of a mirror": {mirror: true, stays: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRuin(t)
			r.with(func(o Options) {
				r.append(o, stateOf(t, 1, made), &partition.BeginTransaction{Key: newTopic, ProducerID: 9, Number: 1})
			})
			var err error
			switch {
			case x.proven:
				r.record(lastTerm, true, 1, 2, 3)
			case x.larger:
				_, err = metadata.CreateShards(t.Context(), r.meta, unfenced, []metadata.Shard{{ID: 2, Home: 4, Replicas: on(4)}})
			case x.mirror:
				_, err = metadata.CreateTopic(t.Context(), r.meta, metadata.Topic{
					Name: "new", ID: newTopic.Topic, Shards: []metadata.ShardID{1, 1}, Config: map[string]string{settings.MirrorOf: "other"},
				})
			}
			r.must(errors.Join(err, r.recover(true, func(*Plan) {})))
			r.with(func(o Options) {
				state := partition.NewSet(partition.Options{Shard: 1})
				r.must((&Plan{o: o}).newShard(o.View.Cluster().Shard(1)).remains.Replay(state))
				if _, _, open := state.OpenTransaction(newTopic, 9); open != x.stays {
					t.Errorf("open: %v", open)
				}
			})
		})
	}
}

func TestOnlyWhatIsDecidedIsCommitted(t *testing.T) {
	const undecided, decided, beingTold, coordinatorBehind, coordinatorAhead = 1, 2, 3, 4, 5
	f := fenced{verdicts: map[int64]txn.Verdict{
		undecided: {}, decided: {Committed: 7}, beingTold: {Committed: 7, Telling: true},
		coordinatorBehind: {Committed: 6, Telling: true}, coordinatorAhead: {Committed: 8},
	}}
	log := []any{made}
	for producer := range f.verdicts {
		log = append(log, &partition.BeginTransaction{Key: newTopic, ProducerID: producer, Number: 7})
	}
	commits := map[int64]bool{}
	for _, c := range f.markers(stateOf(t, 1, log...), newTopic) {
		end := c.(*partition.EndTransaction)
		commits[end.ProducerID] = end.Commit
	}
	if want := (map[int64]bool{undecided: false, decided: true, coordinatorBehind: false, coordinatorAhead: false}); !maps.Equal(commits, want) {
		t.Errorf("expected %v, found %v", want, commits)
	}
}
