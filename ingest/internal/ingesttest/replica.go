package ingesttest

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// Replica applies each proposal at once, as one entry, to a real state. Tests change its fields
// under Mu, or before the first request.
type Replica struct {
	Mu       sync.Mutex
	Set      *partition.Set
	Index    uint64
	Term     uint64
	Lead     shard.Leadership
	Payloads map[uint64][]byte
	// Full makes Propose refuse, and Refused counts how often it has.
	Full    bool
	Refused int
	// Lost, if set, gives the outcomes of proposals, which are not applied.
	Lost func() []shard.Outcome
	// Stall makes Propose keep proposals in Stalled, without outcomes.
	Stall   bool
	Stalled []*shard.Proposal
	// Behind has the followers that do not keep up, and OutOfSync how many of three are not in sync.
	Behind    map[metadata.ReplicaID]bool
	OutOfSync atomic.Int32
	// Discard keeps no payloads, for measurements.
	Discard bool
	// Looked, if set, is called by State.
	Looked func()
	// Subscriber is the last function that was given to Subscribe.
	Subscriber atomic.Pointer[func(shard.Leadership)]

	ticket  uint64
	scratch []byte
}

// NewReplica returns the leading replica of an empty shard.
func NewReplica(id uint32) *Replica {
	r := &Replica{
		Set:      partition.NewSet(partition.Options{Shard: id}),
		Index:    partition.BootstrapIndex,
		Lead:     shard.Leadership{Leader: 100, Term: Term, Ready: true},
		Payloads: map[uint64][]byte{},
		Term:     Term,
	}

	r.Index++
	r.Set.SkipEntry(r.Index, Term)
	r.Set.SetHW(r.Index, true)
	return r
}

// Leadership implements backend.Replica.
func (r *Replica) Leadership() shard.Leadership {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	return r.Lead
}

// ReadIndex implements backend.Replica.
func (r *Replica) ReadIndex(done func(error)) {
	if r.Leadership().Ready {
		done(nil)
		return
	}
	done(shard.ErrNotLeader)
}

// State implements backend.Replica.
func (r *Replica) State() *partition.Set {
	if r.Looked != nil {
		r.Looked()
	}
	return r.Set
}

// Subscribe implements backend.Replica.
func (r *Replica) Subscribe(fn func(shard.Leadership)) func() {
	r.Subscriber.Store(&fn)
	return func() { r.Subscriber.CompareAndSwap(&fn, nil) }
}

// Copies implements backend.Replica.
func (r *Replica) Copies() int { return 3 - int(r.OutOfSync.Load()) }

// Follows implements backend.Replica.
func (r *Replica) Follows(id metadata.ReplicaID) bool {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	return r.Lead.Ready && !r.Behind[id]
}

type storedPayload []byte

func (p storedPayload) Bytes() []byte { return p }
func (p storedPayload) Release()      {}

// Payload implements backend.Replica.
func (r *Replica) Payload(index, _ uint64) (shard.PayloadView, error) {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	p, ok := r.Payloads[index]
	if !ok {
		return nil, shard.ErrPayload
	}
	return storedPayload(p), nil
}

// Command applies one command, whatever the replica is set to refuse.
func (r *Replica) Command(cmd any) shard.Outcome {
	var out shard.Outcome
	r.Apply(&shard.Proposal{Commands: []any{cmd}, Acks: shard.AcksAll, Done: func(o []shard.Outcome) { out = o[0] }})
	return out
}

// Propose implements backend.Replica.
func (r *Replica) Propose(p *shard.Proposal) error {
	r.Mu.Lock()
	full, lost, stall := r.Full, r.Lost, r.Stall
	if full {
		r.Refused++
	}
	if stall {
		r.Stalled = append(r.Stalled, p)
	}
	r.Mu.Unlock()

	switch {
	case full && !r.Leadership().Ready:
		return shard.ErrNotLeader
	case full:
		return shard.ErrBusy
	case stall:
		return nil
	case lost != nil:
		p.Copied()
		p.Done(lost())
		return nil
	}

	r.Apply(p)
	return nil
}

// Failed implements backend.Replica.
func (r *Replica) Failed() error { return nil }

// Apply appends a proposal as one entry, and answers it.
func (r *Replica) Apply(p *shard.Proposal) {
	r.Mu.Lock()
	now := time.Now().UnixMilli()
	outcomes := make([]shard.Outcome, len(p.Commands))
	var waiters []int
	payload := r.scratch[:0]
	if !r.Discard {
		payload = nil
	}

	for i, cmd := range p.Commands {
		var prep shard.Prepared
		r.ticket++
		payload, prep = r.Set.Prepare(cmd, r.Term, r.ticket, now, payload)
		outcomes[i] = shard.Outcome{Result: prep.Result, Err: prep.Err}
		if prep.Err == nil && !prep.Final {
			waiters = append(waiters, i)
		}
	}

	if p.Copied != nil {
		p.Copied()
	}

	if len(payload) > 0 {
		r.Index++
		err := r.Set.Apply(shard.Applied{Index: r.Index, Term: r.Term, Kind: shard.KindItems, TimeUnixMilli: now, Payload: payload}, func(item int, result any, err error) {
			outcomes[waiters[item]] = shard.Outcome{Result: result, Err: err}
		})
		if err != nil {
			panic(err)
		}

		if r.Discard {
			r.scratch = payload
		} else {
			r.Payloads[r.Index] = payload
		}
		r.Set.SetHW(r.Index, true)
	}

	r.Mu.Unlock()
	p.Done(outcomes)
}

// Tier moves everything below the high watermark to the store.
func (r *Replica) Tier(t testing.TB, cold *Cold) {
	t.Helper()
	if rng, ok := r.Set.Seal(1 << 40); ok {
		r.Commit(t, cold, rng)
	}
}

// Commit puts a sealed range into the store, and trims it from the log.
func (r *Replica) Commit(t testing.TB, cold *Cold, rng *partition.SealRange) {
	t.Helper()
	for _, sp := range rng.Partitions {
		for _, ref := range sp.Batches {
			r.Mu.Lock()
			b := slices.Clone(r.Payloads[ref.Index][ref.Pos : ref.Pos+ref.Len])
			r.Mu.Unlock()
			cold.Add(r.Set.Manifest().Shard, sp.Ref, b, ref)
		}
	}

	row := format.SegmentRow{Key: fmt.Sprintf("s/%d", rng.First), FirstIndex: rng.First, LastIndex: rng.Last, Size: rng.Bytes, FooterLen: 64, Batches: 1, Records: 1}
	if out := r.Command(&partition.TierSegment{Row: row}); out.Err != nil {
		t.Errorf("tiering commit: %v", out.Err)
		return
	}

	r.Mu.Lock()
	defer r.Mu.Unlock()
	for i := rng.First; i <= rng.Last; i++ {
		delete(r.Payloads, i)
	}
}

// Produce appends a batch of one record.
func (r *Replica) Produce(t testing.TB, key partition.Key, value string) {
	t.Helper()
	b, info, err := batch.Gate(Batch(batch.None, value), &batch.GateOptions{TimestampBeforeMax: -1, TimestampAfterMax: -1, Codec: batch.CodecProducer})
	if err != nil {
		t.Error(err)
	} else if out := r.Command(&partition.Produce{Key: key, Batch: b, Info: info}); out.Err != nil {
		t.Error(out.Err)
	}
}

// Change calls f with Mu held.
func (r *Replica) Change(f func()) {
	r.Mu.Lock()
	f()
	r.Mu.Unlock()
}

// Deposed is a replica that believes that it leads. A quorum denies that, or says nothing if Silent.
type Deposed struct {
	*Replica
	Silent bool
}

// ReadIndex implements backend.Replica.
func (d *Deposed) ReadIndex(done func(error)) {
	if !d.Silent {
		done(shard.ErrNotLeader)
	}
}

// Only returns replicas in which r stands for every shard's.
func Only(r backend.Replica) backend.Replicas { return only{r} }

type only struct{ r backend.Replica }

func (o only) Replica(metadata.ShardID) (backend.Replica, bool) { return o.r, true }
