//go:build differential

package differential

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
)

// askUntilFree asks as clients do: again while another transaction is under way.
func (r *run) askUntilFree(ctx context.Context, s *Side, req kmsg.Request) (kmsg.Response, error) {
	for deadline := time.Now().Add(readPatience); ; <-time.After(readPause) {
		resp, err := s.Ask(ctx, req)
		if err != nil || !busy(s.Flatten(resp)) || time.Now().After(deadline) {
			return resp, err
		}
	}
}

// levelTransactions waits until what was about to end has ended on both sides.
func (r *run) levelTransactions(n uint64) {
	for deadline := time.Now().Add(levelPatience); ; <-time.After(readPause) {
		k, kerr := r.kafka.Settled(r.ctx, r.world.transactionalIDs())
		t, terr := r.thermocline.Settled(r.ctx, r.world.transactionalIDs())
		if k && t {
			return
		}
		if err := errors.Join(kerr, terr); err != nil || time.Now().After(deadline) {
			r.broken("step %d: a transaction does not end: Kafka's have %v, Thermocline's have %v (%v)", n, k, t, err)
		}
	}
}

// noteTransaction remembers what a side gave a transactional id, and what Kafka
// has of what it sends.
func (r *run) noteTransaction(s *Side, req kmsg.Request, resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.InitProducerIDResponse:
		if asked := req.(*kmsg.InitProducerIDRequest); asked.TransactionalID != nil && resp.ErrorCode == 0 {
			r.issue(s, *asked.TransactionalID, issued{resp.ProducerID, resp.ProducerEpoch})
		}
	case *kmsg.EndTxnResponse:
		if asked := req.(*kmsg.EndTxnRequest); resp.ErrorCode == 0 && resp.ProducerID >= 0 && asked.Version >= 5 {
			r.issue(s, asked.TransactionalID, issued{resp.ProducerID, resp.ProducerEpoch})
		}
	case *kmsg.ProduceResponse:
		asked := req.(*kmsg.ProduceRequest)
		if asked.TransactionID == nil || len(resp.Topics) != 1 {
			return
		}
		to := asked.Topics[0].Partitions[0]
		if b := batch.Batch(to.Records); s.issued[*asked.TransactionID] != (issued{b.ProducerID(), b.ProducerEpoch()}) {
			return // it was sent in another producer's name
		}
		sent := stream{*asked.TransactionID, Partition{asked.Topics[0].Topic, to.Partition}}
		code := resp.Topics[0].Partitions[0].ErrorCode
		s.refused[sent] = code != 0
		s.outOfOrder[sent] = code == kerr.OutOfOrderSequenceNumber.Code || s.outOfOrder[sent] && code != 0
		if s == r.kafka && !s.refused[sent] {
			r.sent[sent] = following(to.Records)
		}
	}
}

// givesUpBatch tells that an idempotent batch outside a transaction was refused as corrupt. No step sends it again,
// so its client needs a new connection: on this one, Thermocline holds the producer's later batches back.
func givesUpBatch(req kmsg.Request, resp kmsg.Response) bool {
	produced, ok := resp.(*kmsg.ProduceResponse)
	if !ok || req.(*kmsg.ProduceRequest).TransactionID != nil || len(produced.Topics) != 1 {
		return false
	}

	records := req.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records
	idempotent := len(records) >= batch.HeaderLen && batch.Batch(records).ProducerID() >= 0
	return idempotent && produced.Topics[0].Partitions[0].ErrorCode == kerr.CorruptMessage.Code
}

// issue notes an id and an epoch: with a new one, sequence numbers begin at 0.
func (r *run) issue(s *Side, name string, now issued) {
	if s == r.kafka && s.issued[name] != now {
		for at := range r.world.Sent {
			if at.id == name {
				r.sent[at] = 0
			}
		}
	}
	s.issued[name], s.producerNames[now.id] = now, name
}
