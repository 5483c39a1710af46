package survivor

import (
	"slices"
	"testing"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	rows "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/wal/shard"
)

var unfenced = metadata.Guard{Key: "none"}

func on(brokers ...metadata.BrokerID) (list []metadata.Replica) {
	for _, b := range brokers {
		list = append(list, metadata.Replica{ID: metadata.ReplicaID(b), Broker: b})
	}
	return list
}

// runs makes a broker known to a metadata store. All such brokers answer.
func (r *ruin) runs(meta metadata.Store, id metadata.BrokerID) {
	r.register(meta, metadata.Broker{ID: id, Replica: metadata.ReplicaID(id), AcksInSync: true})
}

func (r *ruin) register(meta metadata.Store, b metadata.Broker) {
	registration, err := metadata.Register(r.t.Context(), meta, metadata.RegisterOptions{Broker: b})
	r.must(err)
	r.must(registration.Close(r.t.Context()))
}

// laterCut puts a cut into the bucket that the survivor's metadata have not lived to see.
func (r *ruin) laterCut(running []metadata.BrokerID, shards ...metadata.Shard) {
	ctx, later := r.t.Context(), rows.New()
	_, err := metadata.EnsureCluster(ctx, later, metadata.ClusterInfo{ID: "c"})
	r.must(err)
	_, err = metadata.CreateShards(ctx, later, unfenced, shards)
	r.must(err)
	for _, id := range running {
		r.runs(later, id)
	}
	all, err := metadata.ReadArchived(ctx, later)
	r.must(err)
	cut := &format.Cut{Cluster: "c", Number: 1, Revision: 1000}
	for _, row := range all.Rows {
		cut.Rows = append(cut.Rows, format.CutRow{Key: row.Key, Value: row.Value})
	}
	_, err = archive.WriteCut(ctx, r.ledger.Store, cut)
	r.must(err)
}

func (r *ruin) wantPlan(here, elsewhere int) func(*Plan) {
	return func(p *Plan) {
		if len(p.Shards) != here || len(p.Elsewhere) != elsewhere {
			r.t.Fatalf("expected %d shards to be rebuilt here and %d elsewhere, found %d and %d", here, elsewhere, len(p.Shards), len(p.Elsewhere))
		}
	}
}

// The last member of etcd was away while the cluster grew and replaced its replica.
func TestShardsThatLiveElsewhereAreKept(t *testing.T) {
	r := newRuin(t)
	r.record(lastTerm+1, true, 2, 4, 5)
	r.laterCut([]metadata.BrokerID{4, 5}, metadata.Shard{ID: 1, Home: 2, Replicas: on(2, 4, 5)}, metadata.Shard{ID: 2, Home: 4, Replicas: on(2, 3, 4)})
	r.must(r.recover(false, r.wantPlan(0, 1)))
	r.with(func(o Options) {
		if c := o.View.Cluster(); len(c.Shards) != 2 || !slices.Equal(c.Shard(1).Replicas, on(2, 4, 5)) {
			t.Errorf("%d shards, the first on %v", len(c.Shards), c.Shard(1).Replicas)
		}
	})
}

// The cut's revision stays above that of the re-formed store, which is later all the same.
func TestCutIsTakenOnce(t *testing.T) {
	r := newRuin(t)
	r.record(lastTerm, true, 1, 2, 3)
	r.laterCut(nil, metadata.Shard{ID: 1, Home: 2, Replicas: on(1, 2, 3)})
	r.must(r.recover(false, r.wantPlan(1, 0)))
	r.must(r.recover(false, r.wantPlan(0, 0)))
	r.wantRebuilt()
}

// A replica moves from the third broker to a fourth, which may have its vote already.
func TestLossWhileAReplicaMoves(t *testing.T) {
	for name, x := range map[string]struct {
		runs            metadata.BrokerID
		inSync          []metadata.ReplicaID
		here, elsewhere int
	}{
		"two of four voters are no majority": {2, []metadata.ReplicaID{1, 2, 3, 4}, 1, 0},
		"another survivor is complete":       {4, []metadata.ReplicaID{2, 4}, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRuin(t)
			row, err := metadata.GetShard(t.Context(), r.meta, 1)
			r.must(err)
			r.must(metadata.PlanReplacement(t.Context(), r.meta, unfenced, row, metadata.Replacement{Old: on(3)[0], New: on(4)[0]}))
			r.runs(r.meta, x.runs)
			r.record(lastTerm, true, x.inSync...)
			r.must(r.recover(false, r.wantPlan(x.here, x.elsewhere)))
		})
	}
}

// stateOf is that of a shard which has applied commands.
func stateOf(t *testing.T, id uint32, commands ...any) *partition.Set {
	set := partition.NewSet(partition.Options{Shard: id})
	for _, c := range commands {
		index := set.Status().Index + 1
		payload, prepared := set.Prepare(c, lastTerm, index, 0, nil)
		refused := prepared.Err
		err := set.Apply(shard.Applied{Index: index, Term: lastTerm, Kind: shard.KindItems, Payload: payload}, func(_ int, _ any, err error) { refused = err })
		if err != nil || refused != nil {
			t.Fatalf("%T: %v, %v", c, err, refused)
		}
	}
	return set
}

// The store has a later snapshot than the survivor's log, and no later segment.
func TestLogOrStore(t *testing.T) {
	moved := partition.Key{Topic: metadata.TopicID{8}}
	other := &partition.CreatePartition{Key: moved, Name: "moved"}
	source := stateOf(t, 2, other, &partition.Freeze{To: 1, Keys: []partition.Key{moved}})
	parcel, err := partition.MovesOf(source).Parcel(partition.Transfer{Shard: 1, Number: 1})
	if err != nil {
		t.Fatal(err)
	}
	create, produce := &partition.CreatePartition{Key: newTopic, Name: "new"}, oneRecord()
	adopt := &partition.Adopt{Transfer: partition.Transfer{Shard: 2, Number: 1}, Parcel: parcel}
	give := []any{create, &partition.Freeze{To: 2, Keys: []partition.Key{newTopic}}, &partition.Decide{Transfer: partition.Transfer{Shard: 2, Number: 1}, Give: true}}
	for name, x := range map[string]struct {
		log, store []any
		fromStore  bool
	}{
		"the log has more records":      {[]any{create, produce}, []any{create}, false},
		"and knows of the same move":    {[]any{create, produce, adopt}, []any{create, adopt}, false},
		"a partition has moved in":      {[]any{create, produce}, []any{create, adopt}, true},
		"a partition has moved out":     {[]any{create}, give, true},
		"and the log has more records":  {[]any{create, other, &partition.Produce{Key: moved, Batch: produce.Batch}}, append(give[:3:3], other), true},
		"a partition was deleted since": {[]any{create, produce}, []any{create, &partition.DeletePartition{Key: newTopic}}, true},
	} {
		s := &Shard{State: stateOf(t, 1, x.log...)}
		if got := s.behind(&restore.Shard{State: stateOf(t, 1, x.store...), Known: 100}, lastTerm); got != x.fromStore {
			t.Errorf("%s: from the store: %v", name, got)
		}
	}
}
