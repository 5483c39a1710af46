package fetch

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/quota"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// request is what a fetch asks for as a whole. No step changes it.
type request struct {
	wire *wire.Request
	ctx  context.Context // ends with the connection
	conn *Conn

	version   int16
	flexible  bool
	committed bool // read_committed
	rack      string
	// impostor is set if the client claims to be a broker without the right to.
	impostor bool
	// probe is set if the client has called MarkProbe.
	probe bool
	// roomForOne is what hasRoomForOne says.
	roomForOne bool
	// takesFiles is set if the stored batches can be sent without a look at them.
	takesFiles bool
	// needsRecords is set if the client cannot read batches without records. It has no session.
	needsRecords bool

	minBytes, maxBytes int
	// minOne sends the first batch whatever its size. A client far beyond its quota does not get that.
	minOne          bool
	began, deadline time.Time
}

func (h *Handler) newRequest(r *wire.Request, msg *kmsg.FetchRequest) *request {
	now := time.Now()
	claimsBroker := msg.ReplicaID >= 0 || msg.ReplicaState.ID >= 0
	wait := min(max(time.Duration(msg.MaxWaitMillis)*time.Millisecond, 0), maxWait)

	if msg.Rack != "" && h.visits.Active(now) && rackHasReader(h.o.Partitions.Cluster, msg.Rack) {
		wait = min(wait, inStepWait)
	}

	req := &request{
		wire:       r,
		ctx:        r.Context(),
		conn:       h.o.Conn(r),
		version:    msg.Version,
		flexible:   msg.IsFlexible(),
		committed:  msg.IsolationLevel == 1,
		rack:       msg.Rack,
		impostor:   claimsBroker && !r.May(acl.ClusterAction, acl.Cluster),
		probe:      isProbe(msg),
		roomForOne: hasRoomForOne(msg),
		takesFiles: true,
		minBytes:   int(msg.MinBytes),
		began:      now,
		deadline:   now.Add(wait),
	}
	req.needsRecords = needsRecords(r.ClientID, msg)
	req.maxBytes, req.minOne = r.Allowance(quota.Fetch, min(max(int(msg.MaxBytes), 0), h.o.MaxBytes))
	return req
}

// until returns the time d after the start of the fetch, or the zero time if that has passed.
func (req *request) until(d time.Duration) time.Time {
	if at := req.began.Add(d); time.Now().Before(at) {
		return at
	}
	return time.Time{}
}

// skipsWhenEmpty tells the fetch of a client such as brod, which asks for single partitions without min_bytes.
// It takes an empty response below the high watermark for a gap, and skips an offset.
// A client with a rack is none of these, and an error would send it from its reader back to the leaders.
func (req *request) skipsWhenEmpty(partitions int) bool {
	return partitions == 1 && req.minBytes <= 0 && !req.probe && req.rack == ""
}

// topicKey names a topic as the client does: by name or by id, with the other one empty.
type topicKey struct {
	name string
	id   metadata.TopicID
}

type partitionKey struct {
	topic     topicKey
	partition int32
}

// partitionRequest is what a fetch asks of one partition. A session keeps it between fetches.
type partitionRequest struct {
	partitionKey
	offset      int64
	maxBytes    int32
	leaderEpoch int32 // the client's current leader epoch, or -1
	lastEpoch   int32 // the epoch of the last record that it has fetched, or -1

	// subscribed is written by the poll, and sent and hasSent by the session.
	subscribed subscription
	hasSent    bool
	sent       bounds
}

// subscription says where a partition was when the fetch subscribed to it. Its name may pass to
// a new topic later, or it may move to another shard.
type subscription struct {
	topic metadata.TopicID
	shard metadata.ShardID
}

// bounds are the offsets that a response reports for a partition.
type bounds struct{ hw, lso, logStart int64 }

var noBounds = bounds{hw: -1, lso: -1, logStart: -1}

// partitionsOf lists the partitions that a request names.
func partitionsOf(msg *kmsg.FetchRequest) []*partitionRequest {
	n := 0
	for i := range msg.Topics {
		n += len(msg.Topics[i].Partitions)
	}

	all := make([]partitionRequest, 0, n)
	out := make([]*partitionRequest, 0, n)
	for i := range msg.Topics {
		t := &msg.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			all = append(all, partitionRequest{
				partitionKey: partitionKey{topic: topicKey{name: t.Topic, id: t.TopicID}, partition: p.Partition},
				offset:       p.FetchOffset,
				maxBytes:     max(p.PartitionMaxBytes, 0),
				leaderEpoch:  p.CurrentLeaderEpoch,
				lastEpoch:    p.LastFetchedEpoch,
			})
			out = append(out, &all[len(all)-1])
		}
	}
	return out
}
