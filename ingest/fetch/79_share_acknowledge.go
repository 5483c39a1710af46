package fetch

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
	"thermocline/ingest/partition/delivery"
	"thermocline/ingest/wire"
)

// AcknowledgeAPI returns the row of ShareAcknowledge for the table of API keys. Version 2 adds renewals.
func (s *Shares) AcknowledgeAPI() wire.API {
	api := wire.API{Key: 79, Name: "ShareAcknowledge", Min: 1, Max: 2}
	return wire.Handle(api, kmsg.NewPtrShareAcknowledgeRequest, s.handleAcknowledge)
}

// handleAcknowledge changes the machines on the connection's reader, so that requests count in their
// order. Only the wait for the writes has a goroutine.
func (s *Shares) handleAcknowledge(r *wire.Request, msg *kmsg.ShareAcknowledgeRequest) {
	req, err := s.begin(r, msg.GroupID, msg.MemberID)
	if err == nil {
		req.session, err = s.sessions.resume(req.shareMember, msg.ShareSessionEpoch)
	}
	req.response.err = err

	if err == nil {
		req.acknowledge(acknowledgementsOf(msg), msg.IsRenewAck)
		if msg.ShareSessionEpoch == closeEpoch {
			s.closeSession(req.session)
		}
	}

	r.Go(func() {
		req.awaitWrites()
		req.settleLastAttempt()
		r.Finish(req.acknowledgeResponse())
	})
}

func acknowledgementsOf(msg *kmsg.ShareAcknowledgeRequest) (all []partitionAcks) {
	for _, t := range msg.Topics {
		for _, p := range t.Partitions {
			key := partition.Key{Topic: t.TopicID, Partition: p.Partition}
			all = append(all, partitionAcks{key: key, batches: p.AcknowledgementBatches})
		}
	}
	return all
}

type ackBatch = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

// partitionAcks are a request's acknowledgements for one partition.
type partitionAcks struct {
	key     partition.Key
	batches []ackBatch
}

// shareWritten is the outcome of the write that makes a partition's acknowledgements durable.
type shareWritten struct {
	to  *sharePartitionResponse
	err error
}

// acknowledge carries out acknowledgements, and proposes the results.
func (r *shareRequest) acknowledge(all []partitionAcks, renewing bool) {
	all = oncePerPartition(all)
	r.writes = make(chan shareWritten, len(all))
	r.unanswered = map[*sharePartitionResponse]bool{}

	for _, p := range all {
		to := r.response.partition(p.key)
		target, err := r.locate(p.key)
		to.topic = target.Topic
		if err == nil {
			err = r.acknowledgeIn(&target, p.batches, renewing, to)
		}
		to.failAck(err)
	}
}

// oncePerPartition joins the batches of a partition that is named several times, since each entry
// costs a write of its whole share. It leaves out partitions without batches.
func oncePerPartition(all []partitionAcks) (joined []partitionAcks) {
	at := map[partition.Key]int{}
	for _, p := range all {
		if i, seen := at[p.key]; seen {
			joined[i].batches = append(joined[i].batches, p.batches...)
		} else if len(p.batches) > 0 {
			at[p.key] = len(joined)
			joined = append(joined, p)
		}
	}
	return joined
}

func (r *shareRequest) acknowledgeIn(target *backend.Target, batches []ackBatch, renewing bool, to *sharePartitionResponse) error {
	acks, durable, err := r.parseAcks(batches, renewing)
	if err != nil {
		return err
	}

	p := r.lockPartition(target, false)
	if p == nil {
		if v, ok := target.Replica.State().View(target.Key); ok && v.Share(r.group) == nil {
			return kafkaerr.New(kerr.UnknownTopicOrPartition, "the group has not fetched from the partition")
		}
		return delivery.ErrNotAcquired
	}
	defer p.mu.Unlock()

	switch v, err := p.view(target); {
	case err != nil:
		return err
	case v.Frozen:
		return partition.ErrMoving
	case p.machine == nil:
		return delivery.ErrNotAcquired
	}

	var counts delivery.Counts
	p.change(func(m *delivery.Machine) { counts, err = m.Acknowledge(r.now(), p.limits, r.member, acks) })
	if err != nil {
		return err
	}

	if counts.ByType[delivery.Renew] > 0 {
		p.arm(r.now() + p.limits.LockMillis)
	}
	p.count(counts)

	if durable {
		r.unanswered[to] = true
		writes := r.writes
		p.store(func(err error) { writes <- shareWritten{to: to, err: err} })
	}
	return nil
}

// parseAcks turns batches into runs of one type. durable is false if all are renewals, which change
// nothing that is stored.
func (r *shareRequest) parseAcks(batches []ackBatch, renewing bool) (acks []delivery.Ack, durable bool, err error) {
	next := int64(0)
	for _, b := range batches {
		types := int64(len(b.AcknowledgeTypes))
		if b.FirstOffset == next-1 && next > 0 {
			return nil, false, kafkaerr.New(kerr.InvalidRecordState, fmt.Sprintf("offset %d is acknowledged twice", b.FirstOffset))
		}
		if b.FirstOffset < next || b.LastOffset < b.FirstOffset || b.LastOffset == math.MaxInt64 {
			return nil, false, invalidShareRequest("expected acknowledgements in ascending order from offset %d on, found %d to %d", next, b.FirstOffset, b.LastOffset)
		}
		if types != 1 && types != b.LastOffset-b.FirstOffset+1 {
			return nil, false, invalidShareRequest("expected one acknowledgement type, or one for each offset from %d to %d, found %d", b.FirstOffset, b.LastOffset, types)
		}

		for i, code := range b.AcknowledgeTypes {
			ack := delivery.Ack{First: b.FirstOffset + int64(i), Last: b.FirstOffset + int64(i), Type: delivery.Type(code)}
			if types == 1 {
				ack.Last = b.LastOffset
			}

			switch n := len(acks); {
			case ack.Type < delivery.Gap || ack.Type > delivery.Renew || ack.Type == delivery.Renew && !renewing:
				return nil, false, invalidShareRequest("offset %d: expected an acknowledgement type from 0 to 3, or 4 in a request that renews, found %d", ack.First, code)
			case ack.Type == delivery.Renew && !r.settings.Renew:
				return nil, false, kafkaerr.New(kerr.InvalidRecordState, "the group may not renew locks: its share.renew.acknowledge.enable is false")
			case n > 0 && acks[n-1].Type == ack.Type && acks[n-1].Last+1 == ack.First:
				acks[n-1].Last = ack.Last
			case n == maxAckRuns:
				return nil, false, invalidShareRequest("expected at most %d runs of equal acknowledgements for a partition, found more", maxAckRuns)
			default:
				acks = append(acks, ack)
			}
			durable = durable || ack.Type != delivery.Renew
		}

		next = b.LastOffset + 1
	}
	return acks, durable, nil
}

// awaitWrites waits until the acknowledgements are durable, or notes that they are not known to be.
func (r *shareRequest) awaitWrites() {
	if len(r.unanswered) == 0 {
		return
	}

	timeout := time.NewTimer(shareWriteWait)
	defer timeout.Stop()

	for len(r.unanswered) > 0 {
		select {
		case w := <-r.writes:
			w.to.failAck(w.err)
			delete(r.unanswered, w.to)
			continue
		case <-timeout.C:
		case <-r.h.o.Wire.Closing().Done():
		}

		// The time is up, or the broker stops.
		for to := range r.unanswered {
			to.failAck(context.DeadlineExceeded)
		}
		return
	}
}
