package produce

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/partition"
	"thermocline/wal/batch"
)

func TestAWaitingBatchDoesNotJoinTheNextTransaction(t *testing.T) {
	s, row, _ := twoShards(t)
	replica := s.Cluster.Replicas[1]
	k := partition.Key{Topic: row.ID}
	if err := replica.Command(&partition.BeginTransaction{Key: k, ProducerID: 9, Number: 1}).Err; err != nil {
		t.Fatal(err)
	}

	b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 9}}).Add(1, nil, nil).Build()
	req := produceRequest(9, row, 0, -1, b)
	req.TransactionID = new("app")
	req.TimeoutMillis = 60_000

	replica.Change(func() { replica.Full = true })
	w := dial(t, s.Addr)
	w.Send(req)
	waitsFor(t, s)

	replica.Command(&partition.EndTransaction{Key: k, ProducerID: 9, Number: 1})
	replica.Command(&partition.BeginTransaction{Key: k, ProducerID: 9, Number: 2})
	if _, number, _ := replica.State().OpenTransaction(k, 9); number != 2 {
		t.Fatalf("expected transaction 2, found %d", number)
	}
	replica.Change(func() { replica.Full = false })

	if code := firstError(w.Receive(req, 1)); code != kerr.InvalidTxnState.Code {
		t.Errorf("expected INVALID_TXN_STATE, found %v", kerr.ErrorForCode(code))
	}
}
