package produce

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/txn"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/wal/batch"
)

// coordinator lets every partition take part in the transaction with its number.
type coordinator struct{ number atomic.Uint64 }

func (c *coordinator) Join(_ context.Context, j txn.Join) txn.Joined {
	return txn.Joined{Number: c.number.Load(), Partitions: make([]*kerr.Error, len(j.Partitions))}
}

func TestAWaitingBatchDoesNotJoinTheNextTransaction(t *testing.T) {
	s, row, _ := twoShards(t)
	replica := s.Cluster.Replicas[1]
	k := partition.Key{Topic: row.ID}
	if err := replica.Command(&partition.BeginTransaction{Key: k, ProducerID: 9, Number: 1}).Err; err != nil {
		t.Fatal(err)
	}

	req := transactionalRequest(row, 0)
	replica.Change(func() { replica.Full = true })
	w := dial(t, s.Addr)
	w.Send(req)
	waitsFor(t, s)

	nextTransaction(replica, k, 2)
	if _, number, _ := replica.State().OpenTransaction(k, 9); number != 2 {
		t.Fatalf("expected transaction 2, found %d", number)
	}
	replica.Change(func() { replica.Full = false })

	if code := firstError(w.Receive(req, 1)); code != kerr.InvalidTxnState.Code {
		t.Errorf("expected INVALID_TXN_STATE, found %v", kerr.ErrorForCode(code))
	}
}

func TestAWaitingFirstBatchDoesNotJoinTheNextTransaction(t *testing.T) {
	s, row, logEnd := twoShards(t)
	replica := s.Cluster.Replicas[1]
	s.coordinator.number.Store(1)

	req := transactionalRequest(row, 0)
	replica.Change(func() { replica.Full = true })
	w := dial(t, s.Addr)
	w.Send(req)
	waitsFor(t, s)

	nextTransaction(replica, partition.Key{Topic: row.ID}, 2)
	end := logEnd(0)
	replica.Change(func() { replica.Full = false })

	if code := firstError(w.Receive(req, 1)); code == 0 || logEnd(0) != end {
		t.Errorf("expected a refusal and log end %d, found error %d and %d", end, code, logEnd(0))
	}
}

func TestANewEpochOpensItsOwnTransaction(t *testing.T) {
	s, row, _ := twoShards(t)
	replica := s.Cluster.Replicas[1]
	k := partition.Key{Topic: row.ID}
	replica.Command(&partition.BeginTransaction{Key: k, ProducerID: 9, Number: 1})
	s.coordinator.number.Store(2)

	b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 9, Epoch: 1}})
	req := transactionalRequest(row, 0)
	req.Topics[0].Partitions[0].Records = b.Add(1, nil, nil).Build()

	replica.Change(func() { replica.Full = true })
	w := dial(t, s.Addr)
	w.Send(req)
	waitsFor(t, s)

	replica.Command(&partition.EndTransaction{Key: k, ProducerID: 9, Number: 1, Epoch: 1})
	replica.Change(func() { replica.Full = false })

	if code := firstError(w.Receive(req, 1)); code != 0 {
		t.Errorf("expected that the batch is written, found %v", kerr.ErrorForCode(code))
	}
}

func TestAReusedSequenceFailsTheTransactionOnItsConnection(t *testing.T) {
	s, row, _ := twoShards(t)
	replica := s.Cluster.Replicas[1]
	k := partition.Key{Topic: row.ID}
	expect := func(w *wiretest.Client, sequence int32, code int16) {
		t.Helper()
		if found := produced(w, transactionalRequest(row, sequence)).ErrorCode; found != code {
			t.Fatalf("sequence %d: expected error %d, found %d", sequence, code, found)
		}
	}

	w := dial(t, s.Addr)
	replica.Command(&partition.BeginTransaction{Key: k, ProducerID: 9, Number: 1})
	expect(w, 0, 0)

	nextTransaction(replica, k, 2)
	expect(w, 0, kerr.UnknownProducerID.Code)
	expect(w, 1, kerr.UnknownProducerID.Code)
	expect(dial(t, s.Addr), 1, 0)

	nextTransaction(replica, k, 3)
	expect(w, 2, 0)
}

func TestADeposedLeaderConfirmsNoDuplicateOfATransaction(t *testing.T) {
	s, row, logEnd := twoShards(t)
	replica := s.Cluster.Replicas[1]
	replica.Command(&partition.BeginTransaction{Key: partition.Key{Topic: row.ID}, ProducerID: 9, Number: 1})

	for range 2 {
		if p := produced(dial(t, s.Addr), transactionalRequest(row, 0)); p.ErrorCode != 0 || p.BaseOffset != 0 {
			t.Fatalf("expected offset 0, found %d and error %d", p.BaseOffset, p.ErrorCode)
		}
	}

	s.Partitions.Replicas = ingesttest.Only(&ingesttest.Deposed{Replica: replica})
	w := dial(t, s.Addr)
	if code := produced(w, transactionalRequest(row, 0)).ErrorCode; code != kerr.NotLeaderForPartition.Code {
		t.Errorf("expected NOT_LEADER_OR_FOLLOWER, found %v", kerr.ErrorForCode(code))
	}

	// It learns of the abort, and takes batches again. The next one must not overtake.
	nextTransaction(replica, partition.Key{Topic: row.ID}, 2)
	w.Send(transactionalRequest(row, 1))
	wiretest.ClosedByPeer(t, w.Conn)
	if end := logEnd(0); end != 2 {
		t.Errorf("expected only the aborted batch and its marker, found log end %d", end)
	}
}

func nextTransaction(replica *ingesttest.Replica, k partition.Key, number uint64) {
	replica.Command(&partition.EndTransaction{Key: k, ProducerID: 9, Number: number - 1})
	replica.Command(&partition.BeginTransaction{Key: k, ProducerID: 9, Number: number})
}

func transactionalRequest(row *metadata.Topic, sequence int32) *kmsg.ProduceRequest {
	b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 9, Sequence: sequence}})
	req := produceRequest(9, row, 0, -1, b.Add(1, nil, nil).Build())
	req.TransactionID = new("app")
	req.TimeoutMillis = 60_000
	return req
}
