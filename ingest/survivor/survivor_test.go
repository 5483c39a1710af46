package survivor

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/insync"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	rows "thermocline/metadata/memory"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

const lastTerm = 5

var (
	self     = metadata.Replica{ID: 1, Broker: 1}
	newTopic = partition.Key{Topic: metadata.TopicID{7}, Partition: 1}
)

// ruin is a cluster of one shard, of whose three brokers the first is left. The last entry of
// its log, which it does not know to be committed, makes a topic that its metadata lack.
type ruin struct {
	t      *testing.T
	disk   *vfs.Mem
	fault  func(vfs.Op) error
	meta   metadata.Store
	ledger insync.Ledger
}

func newRuin(t *testing.T) *ruin {
	r := &ruin{t: t, disk: vfs.NewMem(1), meta: rows.New(), ledger: insync.Ledger{Store: memory.New(memory.Options{}), Cluster: "c", Shard: 1}}
	_, err := metadata.EnsureCluster(t.Context(), r.meta, metadata.ClusterInfo{ID: "c"})
	r.must(err)
	_, err = metadata.CreateShards(t.Context(), r.meta, metadata.Guard{Key: "none"}, []metadata.Shard{
		{ID: 1, Home: 2, Replicas: []metadata.Replica{self, {ID: 2, Broker: 2}, {ID: 3, Broker: 3}}},
	})
	r.must(err)
	set := partition.NewSet(partition.Options{Shard: 1})
	r.with(func(o Options) {
		first, _, err := shard.InitialSnapshot(o.FS, o.Dir, 1, []uint64{1, 2, 3}, shard.EmptyFirst(set))
		r.must(errors.Join(err, shard.SubmitAndWait(o.Log, first)))
		r.append(o, set, made)
	})
	return r
}

// append adds the entry to the log that follows a state.
func (r *ruin) append(o Options, set *partition.Set, command any) {
	payload, prepared := set.Prepare(command, lastTerm, 1, 0, nil)
	r.must(prepared.Err)
	d := shard.Descriptor{Kind: shard.KindItems, Term: lastTerm, PayloadLen: uint32(len(payload)), PayloadCRC: object.CRC32C(payload)}
	r.must(shard.SubmitAndWait(o.Log, &wal.Append{
		Shard: 1, Hard: &wal.HardState{Term: lastTerm, Commit: 1},
		Entries: []wal.Entry{{Index: set.Status().Index + 1, Term: lastTerm, Descriptor: d.Append(nil), Payload: payload, PayloadCRC: d.PayloadCRC}},
	}))
}

func (r *ruin) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// with opens what is left, and cuts the power afterwards.
func (r *ruin) with(do func(Options)) {
	fs := vfs.NewFaulty(r.disk, func(op vfs.Op) error {
		if r.fault == nil {
			return nil
		}
		return r.fault(op)
	})
	r.must(fs.MkdirAll("wal"))
	log, recovered, err := wal.Open(fs, "wal", wal.Options{FileBytes: 64 << 10, MaxBytes: 1 << 20})
	r.must(err)
	view, err := metadata.OpenView(r.t.Context(), r.meta, metadata.ViewOptions{})
	r.must(err)
	defer view.Close()
	do(Options{
		Self: self, Log: direct{log}, FS: fs, Dir: "wal", Recovered: recovered,
		Store: r.ledger.Store, Metadata: r.meta, View: view, Reformed: true, Say: func(string, ...any) {},
		Answers: func(*metadata.Broker) bool { return true },
	})
	r.disk, r.fault = r.disk.Crash(1), nil
}

// direct is a log without a goroutine.
type direct struct{ *wal.Log }

func (d direct) Submit(a *wal.Append) { _ = d.Commit([]*wal.Append{a}) } // Done has the error

// recover looks, calls between, and carries the plan out.
func (r *ruin) recover(acceptLoss bool, between func(*Plan)) (err error) {
	r.with(func(o Options) {
		var p *Plan
		if p, err = Look(r.t.Context(), o); err == nil {
			between(p)
			err = p.Carry(r.t.Context(), acceptLoss)
		}
	})
	return err
}

func (r *ruin) record(term uint64, binding bool, members ...metadata.ReplicaID) {
	r.t.Helper()
	r.must(r.ledger.Write(r.t.Context(), insync.Record{Name: insync.Name{Term: term, Number: 1}, Members: members, Binding: binding}))
}

func (r *ruin) wantRebuilt() {
	r.t.Helper()
	r.with(func(o Options) {
		row, log := o.View.Cluster().Shard(1), o.Recovered[1]
		meta, state, err := shard.OpenSnapshot(o.FS, o.Dir, log.Snapshot.File)
		r.must(err)
		set := partition.NewSet(partition.Options{Shard: 1})
		r.must(errors.Join(set.Restore(state), state.Close(), CheckStart(r.t.Context(), o.Store, o.View.Cluster(), o.Recovered)))
		if !row.Dismissed(2) || !row.Dismissed(3) || !slices.Equal(row.Replicas, []metadata.Replica{self}) || !slices.Equal(meta.ConfState.GetVoters(), []uint64{1}) || log.Hard.Term != shard.FirstTerm(row.Incarnation) {
			r.t.Fatalf("row %+v, voters %v, term %d", row, meta.ConfState, log.Hard.Term)
		}
		topic := o.View.Topic("new")
		if _, ok := set.View(newTopic); !ok || topic == nil || len(topic.Shards) != 2 || topic.Config["retention.ms"] != "-1" {
			r.t.Fatalf("the last entry's topic: in the shard: %v; in the metadata: %+v", ok, topic)
		}
	})
}

func TestWhatProvesNothing(t *testing.T) {
	for doubt, prepare := range map[string]func(*ruin){
		"no record":          func(*ruin) {},
		"ack.policy":         func(r *ruin) { r.record(lastTerm, false, 1, 2, 3) },
		"not in its in-sync": func(r *ruin) { r.record(lastTerm, true, 2, 3) },
		"is it a copy":       func(r *ruin) { r.record(lastTerm+1, true, 1, 2, 3) },
		"not all of its brokers": func(r *ruin) { // one has led without voiding the record
			r.record(lastTerm, true, 1, 2, 3)
			r.register(r.meta, metadata.Broker{ID: self.Broker, Replica: self.ID})
		},
		"damaged": func(r *ruin) {
			r.record(lastTerm, true, 1, 2, 3)
			r.must(r.ledger.Store.Put(context.Background(), r.ledger.Key(insync.Name{Term: lastTerm, Number: 2}), bytes.NewReader(nil), object.PutOptions{}))
		},
		"not in its": func(r *ruin) { // nor does the survivor's own claim
			r.record(lastTerm, true, 2, 3)
			r.must(r.ledger.Claim(context.Background(), shard.FirstTerm(1), self.ID, false, time.Now()))
		},
	} {
		t.Run(doubt, func(t *testing.T) {
			r := newRuin(t)
			prepare(r)
			doubts := func(p *Plan) {
				if !strings.Contains(p.Shards[0].Doubt, doubt) {
					t.Errorf("the doubt is %q", p.Shards[0].Doubt)
				}
			}
			if err := r.recover(false, doubts); !errors.Is(err, ErrUnproven) {
				t.Fatalf("expected a refusal, found %v", err)
			}
			r.must(r.recover(true, doubts))
			r.wantRebuilt()
		})
	}
}

func TestUnreadableLogProvesNothing(t *testing.T) {
	r := newRuin(t)
	r.record(lastTerm, true, 1, 2, 3)
	r.with(func(o Options) {
		r.fault = func(vfs.Op) error { return vfs.ErrInjected }
		p, err := Look(t.Context(), o)
		r.must(err)
		if p.Proven() {
			t.Error("it is proven complete")
		}
	})
}

// A leader that does without the survivor in the last moment wins, and is not fenced.
func TestClaimLosesToALeader(t *testing.T) {
	r := newRuin(t)
	r.record(lastTerm, true, 1, 2, 3)
	if err := r.recover(true, func(*Plan) { r.record(lastTerm+1, true, 2, 3) }); !errors.Is(err, ErrUnproven) {
		t.Fatalf("expected a refusal, found %v", err)
	}
	r.record(lastTerm+2, true, 2, 3)
}

func TestSecondSurvivorIsRefused(t *testing.T) {
	r := newRuin(t)
	r.record(lastTerm, true, 1, 2, 3)
	r.must(r.ledger.Claim(t.Context(), shard.FirstTerm(1), 2, false, time.Now()))
	if err := r.recover(true, func(*Plan) {}); !errors.Is(err, insync.ErrRebuilt) {
		t.Errorf("its recovery: %v", err)
	}
	r.with(func(o Options) {
		if err := CheckStart(t.Context(), o.Store, o.View.Cluster(), o.Recovered); !errors.Is(err, insync.ErrRebuilt) {
			t.Errorf("its start: %v", err)
		}
	})
}

// The power fails before each operation of the disk; the next try needs no --accept-loss.
func TestRecoveryIsRepeated(t *testing.T) {
	for n, cut := 0, true; cut; n++ {
		r := newRuin(t)
		r.record(lastTerm, true, 1, 2, 3)
		if cut = r.cutOff(n, false); cut {
			if err := r.recover(false, func(*Plan) {}); err != nil {
				t.Fatalf("cut off after %d operations: %v", n, err)
			}
		}
		r.wantRebuilt()
	}
}

// cutOff recovers with a disk that fails after so many operations; false if those were enough.
func (r *ruin) cutOff(operations int, acceptLoss bool) bool {
	err := r.recover(acceptLoss, func(*Plan) {
		r.fault = func(vfs.Op) error {
			if operations--; operations < 0 {
				return vfs.ErrInjected
			}
			return nil
		}
	})
	if operations >= 0 {
		r.must(err)
	}
	return operations < 0
}
