package produce

import (
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// ledShard is one shard that two brokers lead in turn: proposals wait in a short
// queue, are written in order, and now and then lose their answer or their leader.
type ledShard struct {
	*ingesttest.Replica
	mu     sync.Mutex
	leader int // of the brokers; none if negative
	queue  []*shard.Proposal
}

const ledQueue = 3

// ledReplica is the shard as one of the brokers has it.
type ledReplica struct {
	*ledShard
	broker int
}

func (r ledReplica) leads() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leader == r.broker
}

func (r ledReplica) Leadership() shard.Leadership {
	l := r.Replica.Leadership()
	l.Ready = r.leads()
	return l
}

func (r ledReplica) Propose(p *shard.Proposal) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leader != r.broker {
		return shard.ErrNotLeader
	}
	if len(r.queue) >= ledQueue {
		return shard.ErrBusy
	}
	r.queue = append(r.queue, p)
	return nil
}

// step lets something happen.
func (r *ledShard) step(rng *rand.Rand) {
	r.mu.Lock()
	queue := r.queue
	n := min(len(queue), rng.IntN(ledQueue+1))
	fails := rng.IntN(20) == 0
	if fails || r.leader < 0 {
		n = len(queue)
	}
	r.queue = queue[n:]
	if fails {
		r.leader = -1
	}
	r.mu.Unlock()
	for _, p := range queue[:n] {
		if fails {
			p.Refuse(shard.ErrNotLeader)
			continue
		}
		said := *p
		if rng.IntN(10) == 0 {
			said.Done = func(out []shard.Outcome) {
				p.Done(slices.Repeat([]shard.Outcome{{Err: shard.ErrUnknownFate}}, len(out)))
			}
		}
		r.Apply(&said)
	}
	if !fails && rng.IntN(4) == 0 {
		r.mu.Lock()
		if r.leader < 0 {
			r.leader = rng.IntN(2)
		}
		r.mu.Unlock()
	}
}

// orderedProducer writes batches as idempotent clients do: several in flight, and
// after an error again from the first that has no answer, in order.
type orderedProducer struct {
	t       *testing.T
	row     *metadata.Topic
	id      int64
	wires   []*wiretest.Client
	rng     *rand.Rand
	careful bool // after an error, one at a time (Java's); else all again (librdkafka's)
}

func (p *orderedProducer) request(sequence int32) *kmsg.ProduceRequest {
	b := batch.NewBuilder(batch.BuilderOptions{Producer: &batch.Producer{ID: p.id, Sequence: sequence}}).Add(time.Now().UnixMilli(), nil, []byte("v")).Build()
	req := produceRequest(9, p.row, 0, -1, b)
	req.TimeoutMillis = []int32{5, 60_000}[p.rng.IntN(2)]
	return req
}

func (p *orderedProducer) run(batches int32) {
	at, failed := 0, false
	since := time.Now()
	for next := int32(0); next < batches; {
		n := min(5, batches-next)
		if failed && p.careful {
			n = 1
		}
		w := p.wires[at]
		var sent []*kmsg.ProduceRequest
		for i := range n {
			sent = append(sent, p.request(next+i))
			w.Send(sent[i])
		}
		first := next
		failed = false
		for i, req := range sent {
			err := kerr.TypedErrorForCode(firstError(w.Receive(req, w.Correlation-n+int32(i)+1)))
			switch {
			case err == nil && !failed:
				next, since = next+1, time.Now()
			case err == nil: // the ones before it are written, and their answers lost
			case !failed && !err.Retriable || errors.Is(err, kerr.OutOfOrderSequenceNumber) && !failed:
				p.t.Errorf("producer %d: batch %d, the next one, is refused for good: %v", p.id, first+int32(i), err)
				return
			default:
				failed = true
				if errors.Is(err, kerr.NotLeaderForPartition) {
					at = p.rng.IntN(len(p.wires))
				}
			}
		}
		if time.Since(since) > refusalAge/2 {
			p.t.Errorf("producer %d: batch %d is not taken for %v", p.id, next, time.Since(since))
			return
		}
	}
}

// TestProducersInARandomWorld: whatever happens to a shard, its idempotent producers
// write each batch once, in order, and are not held up.
func TestProducersInARandomWorld(t *testing.T) {
	cluster := ingesttest.NewCluster(1)
	world := &ledShard{Replica: cluster.Replicas[1]}
	var servers []*testServer
	for i := range 2 {
		s := startServer(t, cluster)
		s.Partitions.Replicas = ingesttest.Only(ledReplica{world, i}) // before the first connection
		servers = append(servers, s)
	}
	row := cluster.AddTopic("t", 1, nil)
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	const producers, batches = 6, 150
	var writing sync.WaitGroup
	for i := range uint64(producers) {
		p := &orderedProducer{t: t, row: row, id: int64(9000 + i), rng: rand.New(rand.NewPCG(seed, i)), careful: i%2 == 0}
		for _, s := range servers {
			p.wires = append(p.wires, dial(t, s.Addr))
		}
		writing.Go(func() { p.run(batches) })
	}
	ended := make(chan struct{})
	go func() { writing.Wait(); close(ended) }()
	rng := rand.New(rand.NewPCG(seed, producers))
	tick := time.NewTicker(200 * time.Microsecond)
	defer tick.Stop()
	for running := true; running; {
		select {
		case <-ended:
			running = false
		case <-tick.C:
			world.step(rng)
		}
	}
	for range 2 * ledQueue { // nothing waits any more when the servers close
		world.step(rng)
	}
	v, _ := world.Set.View(partition.Key{Topic: row.ID})
	next := map[int64]int32{}
	for _, ref := range v.Tail(0, 1<<30, true, v.LogEnd, nil) {
		payload, err := world.Payload(ref.Index, ref.Term)
		if err != nil {
			t.Fatal(err)
		}
		b := batch.Batch(payload.Bytes()[ref.Pos : ref.Pos+ref.Len])
		if b.BaseSequence() != next[b.ProducerID()] {
			t.Fatalf("offset %d: producer %d: expected batch %d, found %d", ref.First, b.ProducerID(), next[b.ProducerID()], b.BaseSequence())
		}
		next[b.ProducerID()]++
	}
	for id, n := range next {
		if n != batches {
			t.Errorf("producer %d: %d of %d batches", id, n, batches)
		}
	}
}
