package shares

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/localstack/faults/history"
)

// poisonEvery is how rare the records are that every worker releases, until the delivery limit.
const poisonEvery = 500

type worker struct {
	*Group
	cl    *kgo.Client
	index int
	id    string

	memberEpoch int32 // belongs to heartbeat
	assigned    atomic.Pointer[[]int32]

	// These belong to round.
	rng      *rand.Rand
	topicID  [16]byte
	leaders  map[int32]int32
	learned  time.Time
	sessions map[int32]*session // by broker
}

// heartbeat joins again after an error, since the lost response may have had an assignment.
func (w *worker) heartbeat(ctx context.Context) {
	req := &kmsg.ShareGroupHeartbeatRequest{GroupID: w.o.Group, MemberID: w.id, MemberEpoch: w.memberEpoch}
	if w.memberEpoch == 0 {
		req.SubscribedTopicNames = []string{w.o.Topic}
	}

	w.memberEpoch = 0
	raw, err := w.coordinator(ctx, w.cl, req)
	if w.failed("heartbeat", err) {
		return
	}

	resp := raw.(*kmsg.ShareGroupHeartbeatResponse)
	if w.failed("heartbeat", kerr.ErrorForCode(resp.ErrorCode)) {
		return
	}

	w.memberEpoch = resp.MemberEpoch
	w.note(func(*History) { w.progress["heartbeats"]++ })
	if resp.Assignment != nil {
		partitions := []int32{0} // all compete for this one, whatever they are assigned
		for _, t := range resp.Assignment.TopicPartitions {
			partitions = append(partitions, t.Partitions...)
		}
		slices.Sort(partitions)
		partitions = slices.Compact(partitions)
		w.assigned.Store(&partitions)
	}
}

func (w *worker) findLeaders(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	w.learned = time.Now()
	resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &w.o.Topic}}}).RequestWith(ctx, w.cl)
	if err != nil {
		return err
	}

	t := resp.Topics[0]
	if t.ErrorCode == 0 {
		w.topicID = t.TopicID
		w.leaders = map[int32]int32{}
		for _, p := range t.Partitions {
			w.leaders[p.Partition] = p.Leader
		}
	}
	return kerr.ErrorForCode(t.ErrorCode)
}

// round takes a step in the session with each leader. Leaders are learned by time and not from
// errors, so that a deposed one still gets fetches for a while.
func (w *worker) round(ctx context.Context) {
	if time.Since(w.learned) > 10*w.o.Pause {
		w.failed("metadata", w.findLeaders(ctx))
	}

	assigned := w.assigned.Load()
	if assigned == nil {
		return
	}

	wanted := map[int32][]int32{}
	for _, p := range *assigned {
		if leader, ok := w.leaders[p]; ok && leader >= 0 {
			wanted[leader] = append(wanted[leader], p)
			if w.sessions[leader] == nil {
				w.sessions[leader] = &session{worker: w, broker: w.cl.Broker(int(leader)), rng: rand.New(rand.NewPCG(w.rng.Uint64(), 0))}
			}
		}
	}

	var wg sync.WaitGroup
	for broker, s := range w.sessions {
		wg.Go(func() { s.step(ctx, wanted[broker]) })
	}
	wg.Wait()
}

// session is a worker's share session with one broker.
type session struct {
	*worker
	broker     *kgo.Broker
	rng        *rand.Rand
	epoch      int32
	partitions []int32
	held       []Delivery
}

func (s *session) step(ctx context.Context, wanted []int32) {
	switch {
	case s.epoch == 0 && wanted == nil:
	case s.epoch == 0:
		s.partitions = wanted
		s.fetch(ctx)
	case !slices.Equal(wanted, s.partitions) || s.rng.IntN(200) == 0:
		// the broker releases the others
		s.held = s.held[:len(s.held)/2]
		s.epoch = -1
		s.acknowledge(ctx, false)
	case len(s.held) > 0 && s.rng.IntN(10) == 0:
		s.acknowledge(ctx, s.rng.IntN(2) == 0)
	default:
		s.fetch(ctx)
	}
}

// decide gives an acknowledgement for each record that is held. Renewed ones stay so.
func (s *session) decide(renewing bool) (acks []Ack) {
	for _, d := range s.held {
		a := Ack{Request: d.Request, Offset: d.Offset, Type: accept}
		switch n := s.rng.IntN(20); {
		case renewing:
			a.Type = renew
		case d.Offset%poisonEvery == poisonEvery/10 || n == 0:
			a.Type = release
		case n == 1:
			a.Type = reject
		}
		acks = append(acks, a)
	}

	if !renewing {
		s.held = nil
	}
	return acks
}

// batches joins neighbours, with a type for each offset.
func batches(acks []Ack, partition int32) (out []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch) {
	for _, a := range acks {
		if a.Partition != partition {
			continue
		}
		if len(out) == 0 || out[len(out)-1].LastOffset != a.Offset-1 {
			out = append(out, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{FirstOffset: a.Offset})
		}

		b := &out[len(out)-1]
		b.LastOffset = a.Offset
		b.AcknowledgeTypes = append(b.AcknowledgeTypes, a.Type)
	}
	return out
}

func (s *session) send(ctx context.Context, req kmsg.Request) (kmsg.Response, Request, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	call := s.now()
	resp, err := s.broker.Request(ctx, req)
	return resp, Request{Worker: s.index, Call: call, Return: s.now()}, err
}

// settle notes what came of acknowledgements, and goes on to the next epoch, or to a new session
// after an error. Only a refusal for the records' state is taken to have had no effect.
func (s *session) settle(r Request, acks []Ack, codes map[int32]int16, err error) {
	s.epoch++
	if s.failed("session", err) {
		s.epoch = 0
		s.held = nil
		codes = nil
	}

	for _, code := range codes {
		s.failed("acknowledgement", kerr.ErrorForCode(code))
	}

	s.note(func(h *History) {
		for _, a := range acks {
			r.Partition = a.Partition
			a.Request = r
			if code, answered := codes[a.Partition]; answered && code == 0 {
				a.Outcome = history.Acked
				s.progress[fmt.Sprint(a.Partition)]++
			} else if code == kerr.InvalidRecordState.Code {
				a.Outcome = history.Refused
			}
			h.Acks = append(h.Acks, a)
		}
	})
}

func (s *session) acknowledge(ctx context.Context, renewing bool) {
	acks := s.decide(renewing)
	topic := kmsg.ShareAcknowledgeRequestTopic{TopicID: s.topicID}
	for _, p := range s.partitions {
		if b := batches(acks, p); b != nil {
			topic.Partitions = append(topic.Partitions, kmsg.ShareAcknowledgeRequestTopicPartition{Partition: p, AcknowledgementBatches: b})
		}
	}

	raw, r, err := s.send(ctx, &kmsg.ShareAcknowledgeRequest{
		GroupID:           &s.o.Group,
		MemberID:          &s.id,
		ShareSessionEpoch: s.epoch,
		IsRenewAck:        renewing,
		Topics:            []kmsg.ShareAcknowledgeRequestTopic{topic},
	})

	codes := map[int32]int16{}
	if err == nil {
		resp := raw.(*kmsg.ShareAcknowledgeResponse)
		err = kerr.ErrorForCode(resp.ErrorCode)
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				codes[p.Partition] = p.ErrorCode
			}
		}
	}
	s.settle(r, acks, codes, err)
}

func (s *session) fetch(ctx context.Context) {
	acks := s.decide(false)
	topic := kmsg.ShareFetchRequestTopic{TopicID: s.topicID}
	for _, p := range s.partitions {
		one := kmsg.ShareFetchRequestTopicPartition{Partition: p}
		for _, b := range batches(acks, p) {
			one.AcknowledgementBatches = append(one.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(b))
		}
		topic.Partitions = append(topic.Partitions, one)
	}

	raw, r, err := s.send(ctx, &kmsg.ShareFetchRequest{
		GroupID:           &s.o.Group,
		MemberID:          &s.id,
		ShareSessionEpoch: s.epoch,
		Topics:            []kmsg.ShareFetchRequestTopic{topic},
		MaxWaitMillis:     int32(s.o.Pause.Milliseconds()),
		MinBytes:          1,
		MaxBytes:          1 << 20,
		BatchSize:         100,
		MaxRecords:        []int32{5, 500, 500}[s.rng.IntN(3)],
		ShareAcquireMode:  int8(s.rng.IntN(2)),
	})

	codes := map[int32]int16{}
	if err == nil {
		resp := raw.(*kmsg.ShareFetchResponse)
		err = kerr.ErrorForCode(resp.ErrorCode)
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				r.Partition = p.Partition
				codes[p.Partition] = p.AcknowledgeErrorCode
				s.failed("fetch", kerr.ErrorForCode(p.ErrorCode))
				s.take(r, &p)
			}
		}
	} else if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" {
		s.note(func(h *History) {
			for _, r.Partition = range s.partitions {
				h.Lost = append(h.Lost, r)
			}
		})
	}

	s.settle(r, acks, codes, err)
}

// take holds and notes the acquired records of a response.
func (s *session) take(r Request, p *kmsg.ShareFetchResponseTopicPartition) {
	read, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Topic: s.o.Topic, Partition: p.Partition},
		&kmsg.FetchResponseTopicPartition{Partition: p.Partition, RecordBatches: p.Records}, kgo.DefaultDecompressor(), nil)

	damage := read.Err
	first := len(s.held)
	for _, acquired := range p.AcquiredRecords {
		for offset := acquired.FirstOffset; offset <= acquired.LastOffset; offset++ {
			i, ok := slices.BinarySearchFunc(read.Records, offset, func(r *kgo.Record, offset int64) int { return cmp.Compare(r.Offset, offset) })
			if !ok {
				damage = cmp.Or(damage, fmt.Errorf("partition %d: offset %d was acquired at %v, and the response has no such record", p.Partition, offset, r.Return))
				break
			}
			e, err := history.EntryOf(read.Records[i])
			s.held = append(s.held, Delivery{Request: r, Entry: e, Count: acquired.DeliveryCount})
			damage = cmp.Or(damage, err)
		}
	}

	s.note(func(h *History) {
		h.Deliveries = append(h.Deliveries, s.held[first:]...)
		s.damage = cmp.Or(s.damage, damage)
	})
}
