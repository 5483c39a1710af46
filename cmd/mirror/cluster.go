package mirror

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/fetch"
	"thermocline/ingest/mirrored"
	"thermocline/wal/batch"
)

// fetchBytes is what one fetch asks for; a single larger batch comes all the same.
const fetchBytes = 4 << 20

// cluster is the source or the target.
type cluster struct {
	*kadm.Client
	raw *kgo.Client
	// flags lead another command to this cluster. Each has a space before it.
	flags string
	// probesDenied tells that the user may not ask whether the coordinators are at work.
	probesDenied atomic.Bool
	// probesGuessed tells that the user is not shown how many there are.
	probesGuessed atomic.Bool
}

func newCluster(cl *kgo.Client) *cluster { return &cluster{Client: kadm.NewClient(cl), raw: cl} }

// log is a partition as one cluster has it.
type log struct {
	topic      string
	id         kadm.TopicID
	partition  int32
	leader     int32
	epoch      int32 // of the leader
	start, end int64
	// isCopy tells the target's. Its markers are as the mirror has written them, whatever a restore there has aborted.
	isCopy bool
}

// is tells whether an answer is about l: newer versions name topics by id alone.
func (l *log) is(topic string, id kadm.TopicID) bool {
	return topic == l.topic || topic == "" && id == l.id
}

// read is one partition's share of a fetch.
type read struct {
	*log
	offset int64
	// lastEpoch, unless it is -1, is the epoch of the batch that is to end at offset.
	lastEpoch int32
	// firstOnly asks for a single batch. Only the first read of a fetch is sure to get it.
	firstOnly bool
	// exact leaves out the records before offset, which a consumer passes over too.
	exact bool

	batches []batch.Batch // that end at offset or later
	aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction
	hw      int64
	err     error

	// received is the size of the records in the response, with a last batch that is cut off.
	received int
}

var (
	errUnanswered = errors.New("the response leaves the partition out")
	errReadFailed = errors.New("the broker responds with UNKNOWN_SERVER_ERROR, as when a read from its remote tier fails: see its log")
	errDamaged    = stuck("that broker's file is damaged, so let another replica lead")
	errZeroed     = stuck("expected a batch, found zeros: that broker's file is damaged, so let another replica lead")
	errTrimmed    = errors.New("has just left the log")
	errDiverged   = stuck("the source no longer has the records that were copied last, as after an unclean election, or when its disks come from a backup: " + startAnew)
	errOldFormat  = stuck("it has records in a format from before Kafka 0.11, which cannot be copied unchanged: delete those, or leave the topic out (--exclude)")
)

// fetch reads partitions of one leader, and waits only for records that are known to be
// there: lanes share connections.
func (c *cluster) fetch(ctx context.Context, reads ...*read) {
	c.fetchAt(ctx, 0, reads)

	// Only at this level does a response say which transactions count as aborted.
	doubtful := slices.DeleteFunc(slices.Clone(reads), func(r *read) bool { return r.isCopy || !r.wasRestored() || !r.hasFormerCommit() })
	if len(doubtful) > 0 {
		c.fetchAt(ctx, readCommitted, doubtful)
	}
}

func (c *cluster) fetchAt(ctx context.Context, isolation int8, reads []*read) {
	req := kmsg.NewPtrFetchRequest()
	req.IsolationLevel = isolation
	fetch.MarkProbe(req)
	req.MaxBytes = fetchBytes
	byNumber := map[int32][]*read{}
	for i, r := range reads {
		// The first partitions get the bytes, so a topic comes again rather than pull its later ones ahead.
		if i == 0 || r.topic != reads[i-1].topic {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: r.topic, TopicID: r.id})
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.LastFetchedEpoch, p.PartitionMaxBytes = r.partition, r.offset, r.lastEpoch, fetchBytes
		if r.firstOnly {
			p.PartitionMaxBytes = 1
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p)
		if r.offset < r.end { // they may have to come from an object store
			req.MinBytes, req.MaxWaitMillis = 1, 500
		}
		r.batches, r.err = nil, errUnanswered
		byNumber[r.partition] = append(byNumber[r.partition], r)
	}
	resp, err := c.fetchUnthrottled(ctx, reads[0].leader, req)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		for _, r := range reads {
			r.err = err
		}
		return
	}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			for _, r := range byNumber[t.Partitions[i].Partition] {
				if r.is(t.Topic, t.TopicID) {
					r.err = r.take(&t.Partitions[i])
					r.aborted = t.Partitions[i].AbortedTransactions
					r.overruleCommits()
				}
			}
		}
	}
}

// fetchByName is a request of the last version that has the topics' names.
type fetchByName struct{ *kmsg.FetchRequest }

// MaxVersion implements kmsg.Request.
func (fetchByName) MaxVersion() int16 { return 12 }

// sendFetch names the topics if one has no id. With an inter.broker.protocol.version before 2.8, Kafka 3 gives
// them none, and still offers the versions that need one.
func (c *cluster) sendFetch(ctx context.Context, broker int32, req *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	var versioned kmsg.Request = req
	if slices.ContainsFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool { return t.TopicID == kadm.TopicID{} }) {
		versioned = fetchByName{req}
	}

	resp, err := c.raw.Broker(int(broker)).Request(ctx, versioned)
	if err != nil {
		return nil, err
	}
	return resp.(*kmsg.FetchResponse), nil
}

// zeroedHead is a batch's first bytes, up to its magic. No format has a length of 0.
var zeroedHead [17]byte

// take splits an answer into batches. Brokers cut the last one off where the bytes run out.
func (r *read) take(p *kmsg.FetchResponseTopicPartition) error {
	switch err := kerr.ErrorForCode(p.ErrorCode); {
	case errors.Is(err, kerr.OffsetOutOfRange):
		return fmt.Errorf("offset %d %w", r.offset, errTrimmed) // the next survey tells more
	case errors.Is(err, kerr.UnknownServerError): // The client library does not count it as retriable.
		return errReadFailed
	case err != nil:
		return err
	case p.DivergingEpoch.EndOffset >= 0:
		return errDiverged
	}
	r.hw, r.received = p.HighWatermark, len(p.RecordBatches)
	for rest, next := p.RecordBatches, int64(0); ; {
		b, after, err := batch.Next(rest)
		switch {
		case errors.Is(err, batch.ErrTruncated):
			return checkCutOffFollows(rest, next)
		case errors.Is(err, batch.ErrMagic) && bytes.HasPrefix(rest, zeroedHead[:]):
			return errZeroed
		case errors.Is(err, batch.ErrMagic) && rest[len(zeroedHead)-1] > 1:
			return fmt.Errorf("%v: %w", err, errDamaged)
		case errors.Is(err, batch.ErrMagic):
			return errOldFormat
		case err != nil:
			return err
		}

		// The whole read fails: Kafka would begin the next one behind a batch whose offsets are damaged.
		switch {
		case b.CheckCRC() != nil:
			return fmt.Errorf("the checksum of the batch at offset %d does not match: %w", b.BaseOffset(), errDamaged)
		case b.BaseOffset() < next: // The checksum leaves that out.
			return outOfOrder(next, b.BaseOffset())
		case b.LastOffset() >= r.offset:
			r.batches = append(r.batches, b)
		}
		rest, next = after, b.LastOffset()+1
	}
}

// checkCutOffFollows holds the base offset of a batch that was cut off against the one before it.
// If that one's offset is too high, the next read would begin behind batches that are intact.
func checkCutOffFollows(cutOff []byte, next int64) error {
	const offsetBytes = 8
	if len(cutOff) < offsetBytes {
		return nil
	}

	if base := int64(binary.BigEndian.Uint64(cutOff)); base < next {
		return outOfOrder(next, base)
	}
	return nil
}

func outOfOrder(next, found int64) error {
	return fmt.Errorf("expected a batch at offset %d or later, found one at %d: %w", next, found, errDamaged)
}

// write is one partition's share of a request that brings copies.
type write struct {
	*log
	records []byte
	err     error
}

// append brings copies to partitions of one leader in the target, which answers them in
// the order in which they were named.
func (c *cluster) append(ctx context.Context, writes []*write) {
	req := kmsg.NewPtrProduceRequest()
	req.Acks = -1
	mirrored.Mark(req)
	for _, w := range writes {
		req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{
			Topic: w.topic, TopicID: w.id, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: w.partition, Records: w.records}},
		})
	}
	resp, err := req.RequestWith(ctx, c.raw.Broker(int(writes[0].leader)))
	for i, w := range writes {
		switch {
		case err != nil:
			w.err = err
		case i >= len(resp.Topics) || len(resp.Topics[i].Partitions) != 1:
			w.err = errUnanswered
		default:
			p := &resp.Topics[i].Partitions[0]
			w.err = refusedWith(p.ErrorCode, p.ErrorMessage)
		}
	}
}
