package ingest

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/txn"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// implicitPartitions is the first version of Produce that adds its partitions to the transaction.
const implicitPartitions = 12

// asked is how often partitions' leaders have asked for a transaction.
func (f *fakeTransactions) asked() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.joins
}

// TestFirstBatchOpensItsTransaction: a transaction's coordinator is asked once for all
// partitions of a request that are new in it, and for no batch after that.
func TestFirstBatchOpensItsTransaction(t *testing.T) {
	for _, version := range []int16{11, 12} {
		s, row, w := startTransactions(t)
		p := newProducer(w, "a")
		for round := range 3 {
			if version < implicitPartitions {
				p.add(3, row, 0, 1, 2)
			}
			expectCodes(t, "first batches", p.produce(version, row, 0, 1, 2), nil, nil, nil)
			expectCodes(t, "next batches", p.produce(version, row, 0, 1, 2), nil, nil, nil)
			if n := s.cluster.transactions.asked(); n != round+1 {
				t.Errorf("v%d, transaction %d: the coordinator was asked %d times", version, round+1, n)
			}
			end := int16(4)
			if version >= implicitPartitions {
				end = 5
			}
			if c := p.end(end, round != 1); c != 0 {
				t.Errorf("EndTxn: error %d", c)
			}
		}
		s.cluster.transactions.settled()
		// Three transactions of two batches, each with its marker.
		for at := range int32(3) {
			k := keyOf(row)
			k.Partition = at
			v, _ := s.cluster.Replicas[row.Shards[at]].Set.View(k)
			if v.LogEnd != 9 || v.LSO != 9 {
				t.Errorf("v%d, partition %d: log end %d, LSO %d", version, at, v.LogEnd, v.LSO)
			}
		}
		if version < implicitPartitions {
			expectCodes(t, "without AddPartitionsToTxn", p.produce(9, row, 0), kerr.InvalidTxnState)
		}
	}
}

// TestBatchesWaitForTheirTransaction: what a producer sends while its coordinator has not
// answered keeps its order behind the first batch.
func TestBatchesWaitForTheirTransaction(t *testing.T) {
	s, row, w := startTransactions(t)
	p := newProducer(w, "a")
	held, asked := make(chan struct{}), make(chan struct{}, 8)
	s.cluster.transactions.joining = func(context.Context) {
		asked <- struct{}{}
		<-held
	}
	const n = 5
	for range n {
		w.Send(p.request(12, row, 0))
	}
	<-asked
	close(held)
	for i := range int64(n) {
		resp := kmsg.NewPtrProduceResponse()
		resp.Version = 12
		if err := resp.ReadFrom(w.Frame()[5:]); err != nil {
			t.Fatal(err)
		}
		if r := resp.Topics[0].Partitions[0]; r.ErrorCode != 0 || r.BaseOffset != i {
			t.Errorf("batch %d: %+v", i, r)
		}
	}
}

// TestCoordinatorRefusesForAWhile: the producer is to send again, and nothing overtakes
// what was refused.
func TestCoordinatorRefusesForAWhile(t *testing.T) {
	s, row, w := startTransactions(t)
	p := newProducer(w, "a")
	f := s.cluster.transactions
	for _, k := range []*kerr.Error{kerr.ConcurrentTransactions, kerr.NotCoordinator, kerr.CoordinatorLoadInProgress, kerr.CoordinatorNotAvailable, kerr.RequestTimedOut} {
		f.mu.Lock()
		f.answer = k
		f.mu.Unlock()
		first := p.request(12, row, 0)
		expectCodes(t, k.Message, codesOf(ask[*kmsg.ProduceResponse](w, first)), kerr.NotEnoughReplicas)
		f.mu.Lock()
		f.answer = nil
		f.mu.Unlock()
		second := p.request(12, row, 0)
		expectCodes(t, "what comes after it", codesOf(ask[*kmsg.ProduceResponse](w, second)), kerr.NotEnoughReplicas)
		expectCodes(t, "the first again", codesOf(ask[*kmsg.ProduceResponse](w, first)), nil)
		expectCodes(t, "the second again", codesOf(ask[*kmsg.ProduceResponse](w, second)), nil)
		p.end(5, true)
	}
}

// TestCoordinatorThatHangs: a produce waits no longer than it said, and lets the
// connection go on.
func TestCoordinatorThatHangs(t *testing.T) {
	s, row, w := startTransactions(t)
	p := newProducer(w, "a")
	var ended atomic.Bool
	s.cluster.transactions.joining = func(ctx context.Context) {
		<-ctx.Done()
		ended.Store(true)
	}
	s.cluster.transactions.answer = kerr.RequestTimedOut
	req := p.request(12, row, 0)
	req.TimeoutMillis = 20
	c := codesOf(ask[*kmsg.ProduceResponse](w, req))[0]
	if c != kerr.NotEnoughReplicas.Code && c != kerr.RequestTimedOut.Code {
		t.Errorf("expected a retriable error, found %d", c)
	}
	if r := produced(w, produceRequest(9, row, 1, -1, testBatch(batch.None, "v"))); r.ErrorCode != 0 || !ended.Load() {
		t.Errorf("the next request: %+v", r)
	}
}

// TestBatchesOutsideTheirTransaction: of another producer, or of none.
func TestBatchesOutsideTheirTransaction(t *testing.T) {
	_, row, w := startTransactions(t)
	a, b := newProducer(w, "a"), newProducer(w, "b")
	mixed := a.request(12, row, 0)
	mixed.Topics[0].Partitions = append(mixed.Topics[0].Partitions, b.request(12, row, 1).Topics[0].Partitions...)
	expectCodes(t, "two producers", codesOf(ask[*kmsg.ProduceResponse](w, mixed)), kerr.InvalidProducerIDMapping, kerr.InvalidProducerIDMapping)
	foreign := b.request(12, row, 2)
	foreign.TransactionID = &a.id
	expectCodes(t, "another one's transactional id", codesOf(ask[*kmsg.ProduceResponse](w, foreign)), kerr.InvalidProducerIDMapping)
	a.sequence[0] = 0
	expectCodes(t, "in order", a.produce(12, row, 0), nil)
	plain := batch.NewBuilder(batch.BuilderOptions{Producer: &batch.Producer{ID: a.producer, Epoch: a.epoch, Sequence: 1}}).Add(time.Now().UnixMilli(), nil, []byte("x")).Build()
	expectCodes(t, "outside of the open transaction", codesOf(ask[*kmsg.ProduceResponse](w, produceRequest(9, row, 0, -1, plain))), kerr.InvalidTxnState)
}

// TestHangingTransactionIsEnded by an administrator: DescribeProducers shows it, and
// WriteTxnMarkers ends it in that partition alone.
func TestHangingTransactionIsEnded(t *testing.T) {
	s, row, w := startTransactions(t)
	newProducer(w, "a")
	p := newProducer(w, "a") // of epoch 1
	fill(t, s, row, 0, "before")
	expectCodes(t, "produce", p.produce(12, row, 0, 1), nil, nil)
	started := func(at int32) int64 {
		req := kmsg.NewPtrDescribeProducersRequest()
		req.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: row.Name, Partitions: []int32{at}}}
		return ask[*kmsg.DescribeProducersResponse](w, req).Topics[0].Partitions[0].ActiveProducers[0].CurrentTxnStartOffset
	}
	if a, b := started(0), started(1); a != 1 || b != 0 {
		t.Fatalf("expected open transactions from 1 and 0 on, found %d and %d", a, b)
	}
	mark := func(epoch int16, topic string, partitions ...int32) []int16 {
		req := kmsg.NewPtrWriteTxnMarkersRequest()
		req.Version = 1
		m := kmsg.NewWriteTxnMarkersRequestMarker()
		m.ProducerID, m.ProducerEpoch = p.producer, epoch
		m.Topics = []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: partitions}}
		req.Markers = append(req.Markers, m)
		var codes []int16
		for _, r := range ask[*kmsg.WriteTxnMarkersResponse](w, req).Markers[0].Topics[0].Partitions {
			codes = append(codes, r.ErrorCode)
		}
		return codes
	}
	expectCodes(t, "elsewhere", mark(p.epoch, "nowhere", 0), kerr.UnknownTopicOrPartition)
	expectCodes(t, "an older epoch", mark(p.epoch-1, row.Name, 0), kerr.InvalidProducerEpoch)
	expectCodes(t, "this one", mark(p.epoch, row.Name, 0, 9), nil, kerr.UnknownTopicOrPartition)
	if a, b := started(0), started(1); a != -1 || b != 0 {
		t.Errorf("expected that one is open still, in partition 1; found %d and %d", a, b)
	}
}

// A leader that was deposed has missed markers and batches. A refusal for that reason would end
// the transaction of a producer that has done nothing wrong, or have it write a batch twice.
func TestDeposedLeaderDoesNotJudgeProducers(t *testing.T) {
	s, row, w := startTransactions(t)
	p, f := newProducer(w, "a"), s.cluster.transactions
	expectCodes(t, "the first transaction", p.produce(12, row, 0), nil)
	ingesttest.WriteSequence(w, row, 0, 0, 60_000)
	f.hold(true) // the marker goes to the next leader
	p.end(5, true)
	f.mu.Lock()
	f.deposed = &txn.Joined{Number: 2, Partitions: []*kerr.Error{nil}}
	f.mu.Unlock()
	afterMarker, afterBatch := p.request(12, row, 0), ingesttest.SequenceRequest(row, 0, 2, 60_000)
	codes := func() []int16 {
		w := dial(t, s.addr)
		return []int16{produced(w, afterMarker).ErrorCode, produced(w, afterBatch).ErrorCode}
	}
	expectCodes(t, "a leader", codes(), kerr.InvalidTxnState, kerr.OutOfOrderSequenceNumber)
	s.partitions.Replicas = ingesttest.Only(&ingesttest.Deposed{Replica: s.cluster.Replicas[row.Shards[0]]})
	expectCodes(t, "a deposed one", codes(), kerr.NotLeaderForPartition, kerr.NotLeaderForPartition)
}

// A transaction could not be opened, and the leader's confirmation takes long. A partition that does
// not know the producer would take its second batch meanwhile, and never the first.
func TestNothingOvertakesWhileTheLeaderIsConfirmed(t *testing.T) {
	s, row, w := startTransactions(t)
	p, r := newProducer(w, "a"), s.cluster.Replicas[row.Shards[0]]
	p.add(3, row, 0)
	s.partitions.Replicas = ingesttest.Only(&ingesttest.Deposed{Replica: r, Silent: true})
	r.Mu.Lock()
	r.Lost = func() []shard.Outcome {
		r.Mu.Lock()
		defer r.Mu.Unlock()
		r.Lost = nil
		return []shard.Outcome{{Err: partition.ErrTooManyTransactions}, {Err: partition.ErrNoTransaction}}
	}
	r.Mu.Unlock()
	s.cluster.transactions.deposed = &txn.Joined{Number: 1, Partitions: []*kerr.Error{nil}} // within any time-out
	w = dial(t, s.addr)
	first, second := p.request(11, row, 0), p.request(11, row, 0)
	hasty := *first
	hasty.TimeoutMillis = 1
	var codes []int16
	for _, req := range []*kmsg.ProduceRequest{&hasty, second, first, second} {
		codes = append(codes, produced(w, req).ErrorCode)
	}
	expectCodes(t, "both, twice", codes, kerr.RequestTimedOut, kerr.NotEnoughReplicas, nil, nil)
}
