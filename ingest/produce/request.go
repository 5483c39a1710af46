package produce

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/quota"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/wal/batch"
)

// request is one produce request under way. Only its results change.
type request struct {
	wire *wire.Request
	msg  *kmsg.ProduceRequest
	conn *Conn
	// overQuota is set if the client is too far beyond its quota for any batch to be taken.
	overQuota bool
	results   results
}

func (h *Handler) newRequest(r *wire.Request, msg *kmsg.ProduceRequest) *request {
	n := 0
	for i := range msg.Topics {
		t := &msg.Topics[i]
		n += len(t.Partitions)
		r.Keeps += len(t.Topic) + (1+len(t.Partitions))*entryBytes
	}

	return &request{
		wire:      r,
		msg:       msg,
		conn:      h.o.Conn(r),
		overQuota: !r.Afford(quota.Produce, float64(r.Size)),
		results:   results{all: make([]result, n), outstanding: 1},
	}
}

// timeout returns the request's timeout_ms, but no more than limit.
func (req *request) timeout(limit time.Duration) time.Duration {
	return min(max(time.Duration(req.msg.TimeoutMillis)*time.Millisecond, 0), limit)
}

// queueDeadline is when a proposal stops waiting for a busy shard, if it is the first of its lane from now on.
func (req *request) queueDeadline() time.Time {
	if req.msg.Acks == 0 {
		return time.Now().Add(queueWaitWithoutAcks)
	}
	return time.Now().Add(max(req.timeout(queueWait), queuePoll))
}

// maxDecompressed is how many bytes all batches of the request may decompress to.
func (req *request) maxDecompressed() int { return decompressBase + decompressFactor*req.wire.Size }

func (req *request) checkAcks() error {
	if acks := req.msg.Acks; acks < -1 || acks > 1 {
		return kafkaerr.New(kerr.InvalidRequiredAcks, fmt.Sprintf("acks is %d: write -1, 0 or 1", acks))
	}
	return nil
}

func (req *request) checkTransactionalID() error {
	id := req.msg.TransactionID
	if id != nil && hasTransactionalBatch(req.msg) && !req.wire.May(acl.Write, acl.TransactionalID(*id)) {
		return kerr.TransactionalIDAuthorizationFailed
	}
	return nil
}

func hasTransactionalBatch(msg *kmsg.ProduceRequest) bool {
	for i := range msg.Topics {
		for j := range msg.Topics[i].Partitions {
			if b, _, err := batch.Next(msg.Topics[i].Partitions[j].Records); err == nil && b.IsTransactional() {
				return true
			}
		}
	}
	return false
}

// writableTopic finds a topic that the client has the right and the quota to write to.
func (h *Handler) writableTopic(req *request, t *kmsg.ProduceRequestTopic) (*metadata.Topic, error) {
	topic, err := h.o.Partitions.TopicFor(req.wire, acl.Write, t.Topic, t.TopicID, req.msg.Version >= topicIDVersion)
	if err == nil && req.overQuota { // Producers do not expect THROTTLING_QUOTA_EXCEEDED.
		return nil, kafkaerr.New(kerr.RequestTimedOut, "far beyond producer_byte_rate, nothing is written: wait for the throttle time")
	}
	if err == nil {
		err = backend.Closed(h.o.Partitions)
	}
	return topic, err
}

// forgetRecords removes from a request what its response does not need. That may wait for long,
// and must not keep the frame alive.
func forgetRecords(msg *kmsg.ProduceRequest) {
	msg.TransactionID = nil
	msg.UnknownTags = kmsg.Tags{}
	for i := range msg.Topics {
		t := &msg.Topics[i]
		t.UnknownTags = kmsg.Tags{}
		for j := range t.Partitions {
			t.Partitions[j].Records = nil
			t.Partitions[j].UnknownTags = kmsg.Tags{}
		}
	}
}
