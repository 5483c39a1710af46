package produce

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/batch"
)

// refusals keeps an idempotent producer's batches in order on one connection. Clients have several
// in flight. When one is refused with a retriable error, those behind it are refused too until it
// has come again. A partition that does not know the producer yet would take any of them for its
// first, and the refused one could never follow.
type refusals struct {
	count  atomic.Int32 // len(first), so that most requests need no lock
	forgot atomic.Bool  // set once there were more than maxRefusals
	mu     sync.Mutex
	first  map[producerKey]refusal
}

// producerKey is a producer in a partition. It names the topic as the client does, because one
// that the client has just created may not be known here yet.
type producerKey struct {
	topic     string
	topicID   metadata.TopicID
	partition int32
	producer  int64 // batch.NoProducer if the batch is not idempotent
}

// sequence is a batch's position in its producer's order.
type sequence struct {
	producerKey
	epoch         int16
	transactional bool
	number        int32
	last          int32 // of its last record; in a refusal, of the last that was refused
}

type refusal struct {
	sequence
	err error
	at  time.Time
	// newestHeld is the number of the newest batch that was refused behind it, or else its own.
	newestHeld int32
}

// sequenceOf reads the sequence from a batch that may not have been validated yet.
func sequenceOf(t *kmsg.ProduceRequestTopic, p *kmsg.ProduceRequestTopicPartition) sequence {
	s := sequence{producerKey: producerKey{topic: t.Topic, topicID: t.TopicID, partition: p.Partition, producer: batch.NoProducer}}
	if len(p.Records) >= batch.HeaderLen {
		b := batch.Batch(p.Records)
		s.producer = b.ProducerID()
		s.epoch = b.ProducerEpoch()
		s.number = b.BaseSequence()
		s.last = b.LastSequence()
		s.transactional = b.IsTransactional()
	}
	return s
}

// before compares sequence numbers, which wrap from the largest int32 to 0.
func before(a, b int32) bool {
	const halfOfAll = 1 << 30

	distance := (b - a) & math.MaxInt32
	return distance != 0 && distance < halfOfAll
}

// covers tells whether s is the refused batch or follows it in its epoch.
func (r *refusal) covers(s sequence) bool {
	return r.epoch == s.epoch && !before(s.number, r.number)
}

// holdsBack returns an error for s, which follows the refused batch, unless that has arrived through
// another broker, which led for a while. The partition then keeps the producer's order by itself.
func (r *refusal) holdsBack(s sequence, state *partition.Set, k partition.Key) error {
	p, known := state.Producer(k, r.producer)
	switch {
	case known && p.Epoch > r.epoch:
		return nil
	case !known, p.Epoch < r.epoch, p.LastSequence < 0, before(p.LastSequence, r.number):
		return r.errorFor(s)
	case r.transactional && p.TxnStart < 0 && !before(r.last+1, s.number):
		// s may have been in flight behind it. The partition's batch is then of an aborted transaction.
		return fmt.Errorf("%w: sequence %d of producer %d: %w", errNotSentAgain, r.number, r.producer, r.err)
	case before(p.LastSequence+1, s.number):
		// The refused batch was a retry of a written one, and those behind it are still missing.
		// The partition would call s out of order, after which librdkafka writes again under a new epoch.
		return r.errorFor(s)
	}
	return nil
}

func (r *refusals) empty() bool { return r.count.Load() == 0 && !r.forgot.Load() }

// note remembers a refused batch, unless an earlier one of its producer is remembered.
func (r *refusals) note(s sequence, err error) {
	if s.producer < 0 || len(s.topic) > metadata.TopicNameMax || !kafkaerr.Of(err).Retriable {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	// A batch that has waited for its shard may be refused after those that follow it.
	old, known := r.first[s.producerKey]
	if known && old.epoch == s.epoch && before(s.last, old.last) {
		s.last = old.last
	}

	switch {
	case known && old.covers(s) && s.number != old.number:
		old.last = s.last
		old.newestHeld = s.number
		r.first[s.producerKey] = old
		return
	case r.first == nil:
		r.first = map[producerKey]refusal{}
	case !known && len(r.first) >= maxRefusals:
		r.forgot.Store(true)
		clear(r.first)
	}

	r.first[s.producerKey] = refusal{sequence: s, err: err, at: time.Now(), newestHeld: s.number}
	r.count.Store(int32(len(r.first)))
}

// check returns an error if a batch must not be written before one that was refused.
func (r *refusals) check(s sequence, state *partition.Set, k partition.Key) error {
	if r.empty() {
		return nil
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	old, ok := r.first[s.producerKey]
	switch {
	case !ok, old.epoch == s.epoch && before(s.number, old.number):
		return nil
	case old.covers(s) && s.number != old.number:
		if err := old.holdsBack(s, state, k); err != nil {
			return err
		}
	}

	// The refused batch has come again, or its refusal no longer holds.
	delete(r.first, s.producerKey)
	r.count.Store(int32(len(r.first)))
	return nil
}

// givenUp ends the refusal of a gap if its client has run out of retries for that batch.
//
// Say that batch 8 was refused for its gap, and 9 behind it. Java's client sends 9 again only when it is
// done with 8 and all before. s must have just arrived from that client: librdkafka may have 8 at another broker.
func (r *refusals) givenUp(s sequence) bool {
	if r.empty() || s.transactional {
		return false
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	old := r.first[s.producerKey]
	comesAgain := old.epoch == s.epoch && before(old.number, s.number) && !before(old.newestHeld, s.number)
	if !comesAgain || !errors.Is(old.err, partition.ErrOvertakes) {
		return false
	}

	delete(r.first, s.producerKey)
	r.count.Store(int32(len(r.first)))
	return true
}

// checkForgotten returns an error if s may follow a refusal that was forgotten, and the partition could not tell.
func (r *refusals) checkForgotten(s sequence, state *partition.Set, k partition.Key) error {
	if !r.forgot.Load() || s.producer < 0 || s.number == 0 {
		return nil
	}

	p, known := state.Producer(k, s.producer)
	if known && p.LastSequence >= 0 && (!s.transactional || p.TxnStart >= 0) {
		return nil
	}
	return fmt.Errorf("%w, as far as is known after %d refusals: %w", errNotSentAgain, maxRefusals, kerr.NotEnoughReplicas)
}

// cause returns an error if s follows a refused batch, which explains why a shard found it out of order.
func (r *refusals) cause(s sequence) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if old, ok := r.first[s.producerKey]; ok && old.covers(s) && s.number != old.number {
		return old.errorFor(s)
	}
	return nil
}

// errNotSentAgain closes the connection. Its client may be done with the refused batch. Or it has
// not heard of the refusal, and librdkafka would then take a later batch's acknowledgement for both.
// On a new connection, each begins with the oldest batch that it still wants written.
var errNotSentAgain = errors.New("a refused batch was not sent again on this connection")

func (r *refusal) errorFor(s sequence) error {
	err := fmt.Errorf("sequence %d of producer %d comes after sequence %d, which was refused: %w", s.number, s.producer, r.number, r.err)
	if time.Since(r.at) >= refusalAge {
		return fmt.Errorf("%w: %w", errNotSentAgain, err)
	}
	return err
}
