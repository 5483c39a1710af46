package ingest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/batch"
)

// refusals keeps an idempotent producer's batches in order on one connection.
// Clients have several in flight; when one is refused and will be sent again,
// those behind it are refused as well until it has come: a partition that does
// not know the producer yet would take any of them for its first, and the one
// that was refused could never follow.
type refusals struct {
	count atomic.Int32 // len(first), for those who need not lock
	mu    sync.Mutex
	first map[refusalKey]refusedBatch
}

// refusalKey is a producer in a partition, as the client names it: a topic that
// it has just created may not be known here yet.
type refusalKey struct {
	topic     string
	id        metadata.TopicID
	partition int32
	producer  int64 // batch.NoProducer when the batch is not idempotent
}

// sequenced is an idempotent batch's place in its producer's order.
type sequenced struct {
	refusalKey
	epoch    int16
	sequence int32
}

type refusedBatch struct {
	sequenced
	err error
	at  time.Time
}

// sequencedOf reads the place off a batch that may not have been checked yet.
func sequencedOf(t *kmsg.ProduceRequestTopic, p *kmsg.ProduceRequestTopicPartition) sequenced {
	s := sequenced{refusalKey: refusalKey{t.Topic, t.TopicID, p.Partition, batch.NoProducer}}
	if len(p.Records) >= batch.HeaderLen {
		b := batch.Batch(p.Records)
		s.producer, s.epoch, s.sequence = b.ProducerID(), b.ProducerEpoch(), b.BaseSequence()
	}
	return s
}

// before tells whether a sequence number comes before another one: they wrap from
// the largest int32 to 0.
func before(a, b int32) bool {
	d := (b - a) & math.MaxInt32
	return d != 0 && d < 1<<30
}

// note remembers a refused batch, unless an earlier one of its producer is.
func (r *refusals) note(s sequenced, err error) {
	if s.producer < 0 || len(s.topic) > metadata.TopicNameMax || !kerrOf(err).Retriable {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if old, ok := r.first[s.refusalKey]; ok && old.epoch == s.epoch && !before(s.sequence, old.sequence) && time.Since(old.at) < refusalAge {
		return
	}
	if len(r.first) >= maxRefusals {
		r.first = nil
	}
	if r.first == nil {
		r.first = map[refusalKey]refusedBatch{}
	}
	r.first[s.refusalKey] = refusedBatch{s, err, time.Now()}
	r.count.Store(int32(len(r.first)))
}

func (r *refusals) none() bool { return r.count.Load() == 0 }

// check returns why a batch may not be written yet, or nil.
func (r *refusals) check(s sequenced, state *partition.Set, k partition.Key) error {
	if r.none() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	old, ok := r.first[s.refusalKey]
	if !ok || old.epoch == s.epoch && before(s.sequence, old.sequence) {
		return nil
	}
	if old.epoch == s.epoch && old.sequence != s.sequence && time.Since(old.at) < refusalAge && !old.written(state, k) {
		return fmt.Errorf("sequence %d of producer %d comes after sequence %d, which was refused: %w", s.sequence, s.producer, old.sequence, old.err)
	}
	delete(r.first, s.refusalKey)
	r.count.Store(int32(len(r.first)))
	return nil
}

// written tells whether the batch has come by another way, through another broker
// that led for a while: the partition then knows its producer, and keeps the order.
func (s *sequenced) written(state *partition.Set, k partition.Key) bool {
	p, ok := state.Producer(k, s.producer)
	return ok && (p.Epoch > s.epoch || p.Epoch == s.epoch && p.LastSequence >= 0 && !before(p.LastSequence, s.sequence))
}

// A batch for a partition that moves is held until its producer can be told where to. One that is
// refused before that is told the present leader: so it is sent again soon, where franz-go would
// else wait up to five seconds for its next metadata. But all later requests of a connection wait
// behind a batch that is held, so none is held for a move that stands still.

// errStuck comes at once, and so without a leader: some clients would send again without a pause.
var errStuck = fmt.Errorf("%w, and that takes long", partition.ErrMoving)

// overdueMoves has the last move of each shard that a connection has waited for in vain. Only the
// connection's reader uses it.
type overdueMoves map[metadata.ShardID]overdueMove

type overdueMove struct {
	count uint64 // partition.Moves.Count
	since time.Time
}

// await waits for a partition that is new or moving.
func (op *produceOp) await(where *target, wait *patience) (partition.View, error) {
	c, id, moves := clientOf(op.r), where.shard, partition.MovesOf(where.replica.State())
	last, count := c.overdue[id], moves.Count()
	if last.count == count && time.Since(last.since) >= stuckAfter && moves.Moving(where.key) {
		return partition.View{}, errStuck
	}
	v, err := op.srv.viewOf(op.r.Context(), where, wait)
	if last.count != count && errors.Is(err, partition.ErrMoving) {
		if c.overdue == nil {
			c.overdue = overdueMoves{}
		}
		c.overdue[id] = overdueMove{count, time.Now()}
	}
	return v, err
}

// awaitLeader is where.leads, after a hand-over of leadership has had its time. Without patience it
// returns errLate instead. A connection that has waited in vain does not again soon.
func (op *produceOp) awaitLeader(where *target, wait *patience) error {
	if where.leads() == nil {
		return nil
	}
	if c := clientOf(op.r); op.srv.betweenLeaders(where.shard) && time.Since(c.leaderless) > leaderlessFor {
		if wait == nil {
			return errLate
		}
		if !op.srv.await(op.r.Context(), *where, &patience{most: handOverWait}, op.srv.led) {
			c.leaderless = time.Now()
		}
	}
	return where.leads()
}

// answerWithLeaders answers once it is known where batches are to go that were on their way when
// their partition froze, or their shard was handed over.
func (op *produceOp) answerWithLeaders() {
	if !slices.ContainsFunc(op.results, func(res produceResult) bool { return res.bounced }) {
		op.r.FinishLater(op.answer)
		return
	}
	go func() {
		move, handOver := patience{most: creationWait}, patience{most: handOverWait}
		for i := range op.results {
			if res := &op.results[i]; res.bounced {
				op.srv.awaitNextLeader(op.r.Context(), res, &move, &handOver)
			}
		}
		op.r.FinishLater(op.answer)
	}()
}

// awaitNextLeader waits to learn where a batch is to go; false if that was in vain.
func (s *partitions) awaitNextLeader(ctx context.Context, res *produceResult, move, handOver *patience) bool {
	where, err := s.locate(res.row, res.place.partition)
	switch {
	case err != nil: // the shard has left this broker
		return true
	case errors.Is(res.err, partition.ErrMoving):
		return s.await(ctx, where, move, s.left)
	}
	return s.await(ctx, where, handOver, s.led)
}

// led tells that there is somebody to send a partition's clients to, or nobody to wait for.
func (s *partitions) led(t target) bool { return !s.betweenLeaders(t.shard) }
