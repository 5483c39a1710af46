package survivor

import (
	"errors"
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group"
	"thermocline/ingest/journal"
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
			if _, _, open := r.replayed().OpenTransaction(newTopic, 9); open != x.stays {
				t.Errorf("open: %v", open)
			}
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

// The power fails before each operation of the disk. The next try finds the survivor's own claim and
// entries, and still knows of the loss: it ends the transaction, and goes beyond the bucket's snapshot.
func TestRecoveryWithALossIsRepeated(t *testing.T) {
	const storedIndex = 1500 // more than one append away
	stored := stateOf(t, 1, made)
	for index := stored.Status().Index + 1; index <= storedIndex; index++ {
		stored.SkipEntry(index, lastTerm)
	}
	for doubt, members := range map[string][]metadata.ReplicaID{"out of sync": {2, 3}, "an old copy": {1, 2, 3}} {
		for n, cut := 0, true; cut; n++ {
			r := newRuin(t)
			r.record(lastTerm+1, true, members...)
			r.archive(lastTerm, stored)
			r.with(func(o Options) {
				r.append(o, stateOf(t, 1, made), oneRecord())
				r.append(o, stateOf(t, 1, made, oneRecord()), &partition.BeginTransaction{Key: newTopic, ProducerID: 9, Number: 1})
			})
			if cut = r.cutOff(n, true); cut {
				r.must(r.recover(true, func(p *Plan) {
					if len(p.Shards) > 0 && p.Proven() { // none: it had ended
						t.Errorf("%s, cut off after %d operations: it is proven complete", doubt, n)
					}
				}))
			}
			state := r.replayed()
			v, _ := state.View(newTopic)
			if _, _, open := state.OpenTransaction(newTopic, 9); open || v.LogEnd != 2 || state.Status().Index <= storedIndex {
				t.Errorf("%s, cut off after %d operations: open: %v, log end %d, index %d", doubt, n, open, v.LogEnd, state.Status().Index)
			}
		}
	}
}

// replayed is the state at the end of the log.
func (r *ruin) replayed() *partition.Set {
	state := partition.NewSet(partition.Options{Shard: 1})
	r.with(func(o Options) { r.must((&Plan{o: o}).newShard(o.View.Cluster().Shard(1)).remains.Replay(state)) })
	return state
}

// anyTopic lets groups commit offsets of all names.
type anyTopic struct{ group.Topics }

func (anyTopic) Topic(name string) (group.Topic, bool) {
	return group.Topic{Name: name, ID: newTopic.Topic, Partitions: 1}, true
}
func (anyTopic) Current() bool { return true }

// written is all that a coordinator has written, as one command.
func written(slot uint32, writes []journal.Write) *partition.CoordinatorWrite {
	c := &partition.CoordinatorWrite{Slot: slot}
	for _, w := range writes {
		c.Records = append(c.Records, changes(w.Records)...)
	}
	return c
}

// Three producers have an offset pending in a shard, each its own id. Two have their coordinator there.
func TestPendingOffsetsAfterALoss(t *testing.T) {
	const decided, ongoing, foreign = 1, 2, 3
	ids, groups := txn.New(txn.OptionsOf(nil), 0), group.New(group.OptionsOf(nil), anyTopic{})
	ids.Loaded(1)
	groups.Loaded(1)
	for producer, name := range map[int64]string{decided: "decided", ongoing: "ongoing", foreign: "foreign"} {
		if producer != foreign {
			ids.Handle(1, txn.Call{NewID: producer, Request: &kmsg.InitProducerIDRequest{TransactionalID: &name, TransactionTimeoutMillis: 1000}})
			ids.Handle(1, txn.Call{Join: &txn.Join{TransactionalID: name, ProducerID: producer, Add: true, Group: name}})
		}
		groups.Handle(1, group.Call{Transaction: 1, Request: &kmsg.TxnOffsetCommitRequest{Group: name, ProducerID: producer, Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "new", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: producer}}}}}})
	}
	ids.Handle(1, txn.Call{Request: &kmsg.EndTxnRequest{TransactionalID: "decided", ProducerID: decided, Commit: true}})
	log, r := []any{written(0, groups.Writes()), written(journal.FirstTransactions, ids.Writes())}, newRuin(t)
	_, err := metadata.CreateShards(t.Context(), r.meta, unfenced, []metadata.Shard{{ID: 2, Home: 4, Replicas: on(4)}})
	r.must(err)
	for doubt, want := range map[string]map[int64]string{"": {decided: "committed", foreign: "pending"}, "behind": {decided: "committed"}} {
		s, found := &Shard{State: stateOf(t, 1, log...), Doubt: doubt}, map[int64]string{}
		r.with(func(o Options) { (&Plan{o: o, Shards: []*Shard{s}}).endTransactions() })
		for key, value := range s.State.Slot(0).All() {
			if m, ok := group.Mentions(key, value); ok {
				found[m.Producer] += "pending"
			} else if p, ok := group.ReadPosition(key, value); ok {
				found[p.Offset] += "committed"
			}
		}
		if !maps.Equal(found, want) {
			t.Errorf("doubt %q: expected %v, found %v", doubt, want, found)
		}
	}
}

// A participant has come to an epoch that a coordinator which is behind would give out only after many starts.
func TestRetiredProducerGetsANewID(t *testing.T) {
	name := "job"
	start := &kmsg.InitProducerIDRequest{TransactionalID: &name, TransactionTimeoutMillis: 1000}
	ids := txn.New(txn.OptionsOf(nil), 0)
	ids.Loaded(1)
	ids.Handle(1, txn.Call{NewID: 1, Request: start})
	state := stateOf(t, 1, written(journal.FirstTransactions, ids.Writes()))
	RetireProducers(state)
	ids = txn.New(txn.OptionsOf(nil), 0)
	for key, value := range state.Slot(journal.FirstTransactions).All() {
		if err := ids.Load(key, value); err != nil {
			t.Fatal(err)
		}
	}
	ids.Loaded(2)
	var got int64
	ids.Handle(2, txn.Call{NewID: 2, Request: start, Reply: func(r kmsg.Response) { got = r.(*kmsg.InitProducerIDResponse).ProducerID }})
	for _, w := range ids.Writes() {
		ids.Written(w.Number)
	}
	if got != 2 {
		t.Errorf("expected the new producer id 2, found %d", got)
	}
}
