package mirror

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/wal/batch"
	"thermocline/wal/sleep"
)

// abortWithin is for how long a topic's open transactions are tried, while leaders change.
const abortWithin = 30 * time.Second

var errCutOverStopped = stuck("a cut-over has aborted a transaction in the copy, and was stopped before it opened the topic. " +
	"If nobody has used it in the source since, open it with --cut-over --force --topics NAME. Else " + startAnew)

// isCutOversMarker tells one that abortOpen has written. No batch of the source can follow it.
func (p *pair) isCutOversMarker(b batch.Batch) bool {
	return b.IsControl() && b.LeaderEpoch() == p.lastCopiedEpoch
}

// abortOpen aborts the transactions that the source has left open in a mirror. Their markers come in as
// copies, before the cut-over: so the partition forgets those producers, whose ids the target may give out too.
func (m *mirror) abortOpen(ctx context.Context, topic string, c config) error {
	for began := time.Now(); ; {
		err := m.tryAbortOpen(ctx, topic, c.lastCopiedEpoch())
		if err == nil {
			return nil
		}
		if lasts(err) || time.Since(began) > abortWithin || !sleep.For(ctx, idle) {
			return fmt.Errorf("aborting the open transactions of %s (the same command does the rest): %w", topic, err)
		}
	}
}

func (m *mirror) tryAbortOpen(ctx context.Context, topic string, leaderEpoch int32) error {
	listed, err := m.target.ListTopics(ctx, topic)
	if err := cmp.Or(err, listed.Error()); err != nil {
		return err
	}
	ends, err := m.target.ListEndOffsets(ctx, topic)
	if err := cmp.Or(err, ends.Error()); err != nil {
		return err
	}
	described, err := m.target.DescribeProducers(ctx, listed.TopicsSet())
	if err != nil {
		return err
	}

	details := listed[topic]
	for _, p := range described.SortedPartitions() {
		if p.Err != nil {
			return refused(p.Err, p.ErrMessage)
		}

		place, next := copyOf(&details, p.Partition), ends[topic][p.Partition].Offset
		for _, producer := range p.ActiveProducers.Sorted() {
			if producer.CurrentTxnStartOffset < 0 {
				continue
			}

			w := &write{log: &place, records: abortMarker(producer, next, leaderEpoch)}
			if m.target.append(ctx, []*write{w}); w.err != nil {
				return w.err
			}
			next++
			m.say.line("%s/%d: aborted the transaction of producer %d, open since offset %d", topic, p.Partition, producer.ProducerID, producer.CurrentTxnStartOffset)
		}
	}
	return nil
}

// abortMarker is the batch with which Kafka aborts a producer's transaction.
func abortMarker(p kadm.DescribedProducer, offset int64, leaderEpoch int32) batch.Batch {
	return abortMarkerAt(p, offset, leaderEpoch, time.Now().UnixMilli())
}

func abortMarkerAt(p kadm.DescribedProducer, offset int64, leaderEpoch int32, timestamp int64) batch.Batch {
	// The key is a version and the type abort, the value a version and the coordinator's epoch. All are 0.
	var key [4]byte
	var value [6]byte
	const noSequence = -1

	builder := batch.NewBuilder(batch.BuilderOptions{
		BaseOffset: offset, LeaderEpoch: leaderEpoch, Transactional: true, Control: true,
		Producer: &batch.Producer{ID: p.ProducerID, Epoch: p.ProducerEpoch, Sequence: noSequence},
	})
	return builder.Add(timestamp, key[:], value[:]).Build()
}
