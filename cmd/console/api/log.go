package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/console/survey"
	"thermocline/cmd/times"
	"thermocline/ingest/fetch"
	"thermocline/metadata"
	"thermocline/wal/batch"
	"thermocline/wal/sleep"
)

const (
	// ListOffsets' timestamps for the ends of a log.
	latest   = -1
	earliest = -2
	// fetchWait is how long a broker may take for records that are in the store.
	fetchWait = 2 * time.Second
	// retryPause is that before a partition's leader is looked for again.
	retryPause = 250 * time.Millisecond
)

// between finds, in every partition of a topic, the offsets from one position up to another.
func (c *call) between(topic, from, to string) ([]survey.Place, error) {
	row, err := c.topic(topic)
	if err != nil {
		return nil, err
	}
	places := partitionsOf(row)
	return places, c.narrow(places, from, to)
}

// narrow sets Offset and End of places in one topic to two positions, within the log.
func (c *call) narrow(places []survey.Place, from, to string) error {
	starts, err := c.listOffsets(places, earliest)
	if err != nil {
		return err
	}
	ends, err := c.listOffsets(places, latest)
	if err != nil {
		return err
	}
	first, err := c.locate(places, from)
	if err != nil {
		return err
	}
	last, err := c.locate(places, to)
	if err != nil {
		return err
	}
	for i := range places {
		p := &places[i]
		p.Offset = min(max(first(p.Partition), starts[p.Partition]), ends[p.Partition])
		p.End = min(max(last(p.Partition), p.Offset), ends[p.Partition])
	}
	return nil
}

// locate turns a position, as the command line writes it, into offsets by partition. They
// may lie outside the log.
func (c *call) locate(places []survey.Place, position string) (func(int32) int64, error) {
	number, isOffset := strings.CutPrefix(position, "offset:")
	offset, err := strconv.ParseInt(number, 10, 64)
	switch {
	case position == "start":
		return func(int32) int64 { return 0 }, nil
	case position == "end":
		return func(int32) int64 { return math.MaxInt64 }, nil
	case isOffset && err == nil:
		return func(int32) int64 { return offset }, nil
	}
	at, err := timeOf(position)
	if err != nil {
		return nil, invalid("%.50q is not a position: write start, end, offset:N, or a time (%v)", position, err)
	}
	found, err := c.listOffsets(places, max(0, at.UnixMilli()))
	return func(p int32) int64 {
		if found[p] < 0 { // no record is that new
			return math.MaxInt64
		}
		return found[p]
	}, err
}

// timeOf reads a position that is a time. The command line refuses an integer that may be an offset or
// a date. Programs have always sent those to the API as seconds since 1970, or as milliseconds if large.
func timeOf(position string) (time.Time, error) {
	const secondsBelow = 1e11 // the year 5138

	at, err := times.Moment(position, time.Now())
	count, notInteger := strconv.ParseInt(position, 10, 64)
	switch {
	case err == nil || notInteger != nil:
		return at, err
	case count < secondsBelow:
		return time.Unix(max(count, 0), 0), nil
	}

	return time.UnixMilli(count), nil
}

func (c *call) listOffsets(places []survey.Place, timestamp int64) (map[int32]int64, error) {
	topic := kmsg.ListOffsetsRequestTopic{Topic: places[0].Topic}
	for _, p := range places {
		topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p.Partition, CurrentLeaderEpoch: -1, Timestamp: timestamp})
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(c.ctx, c.kafka())
	found := map[int32]int64{}
	for _, t := range cmp.Or(resp, &kmsg.ListOffsetsResponse{}).Topics {
		for _, p := range t.Partitions {
			found[p.Partition], err = p.Offset, cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	if errors.Is(err, kerr.UnknownTopicOrPartition) { // it is so new that another broker has yet to hear of it
		err = kerr.LeaderNotAvailable
	}
	return found, err
}

// logReader fetches from one topic what it is asked for and no more, which a consumer, who
// reads ahead and decompresses whole fetches, would not. Any goroutine may use it.
type logReader struct {
	client *kgo.Client
	topic  *metadata.Topic
	// patience is for how long a fetch is repeated that fails, or brings nothing.
	patience time.Duration

	mu      sync.Mutex
	leaders map[int32]int32
}

// step makes one fetch of maxBytes, or one larger batch, and calls take with each record of
// the place until that returns false. It moves the place behind the last one that take has
// seen, and returns the bytes fetched. Records that were deleted meanwhile are an error.
func (l *logReader) step(ctx context.Context, p *survey.Place, maxBytes int32, take func(offset int64, r *batch.Record) bool) (int, error) {
	fetched, err := l.fetch(ctx, p, maxBytes)
	for rest, more := fetched, true; err == nil && more && len(rest) > 0 && p.Offset < p.End; {
		var b batch.Batch
		if b, rest, err = batch.Next(rest); err != nil {
			break
		}
		if !b.IsControl() {
			err = batch.Iterate(b, func(r batch.Record) bool {
				if offset := b.BaseOffset() + int64(r.OffsetDelta); offset >= p.Offset && offset < p.End {
					p.Offset, more = offset+1, take(offset, &r)
				}
				return more
			})
		}
		if more {
			p.Offset = min(max(p.Offset, b.LastOffset()+1), p.End)
		}
	}
	return len(fetched), err
}

var errNoRecords = errors.New("fetching its records timed out: is the object store available?")

func (l *logReader) fetch(ctx context.Context, p *survey.Place, maxBytes int32) ([]byte, error) {
	for began, again := time.Now(), false; ; again = true {
		batches, err := l.fetchOnce(ctx, p, maxBytes, again)
		if code, ok := errors.AsType[*kerr.Error](err); len(batches) > 0 || ok && !code.Retriable {
			return batches, err
		}
		if time.Since(began) > l.patience {
			return nil, fmt.Errorf("partition %d: %w", p.Partition, cmp.Or(err, errNoRecords))
		}
		if !sleep.For(ctx, retryPause) {
			return nil, ctx.Err()
		}
	}
}

func (l *logReader) fetchOnce(ctx context.Context, p *survey.Place, maxBytes int32, again bool) ([]byte, error) {
	leader, err := l.leader(ctx, p.Partition, again)
	if err != nil {
		return nil, err
	}
	from := kmsg.NewFetchRequestTopicPartition()
	from.Partition, from.FetchOffset, from.PartitionMaxBytes = p.Partition, p.Offset, maxBytes
	req := kmsg.NewPtrFetchRequest()
	fetch.MarkProbe(req)
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = int32(fetchWait.Milliseconds()), 1, maxBytes
	req.Topics = []kmsg.FetchRequestTopic{{Topic: l.topic.Name, TopicID: l.topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{from}}}
	resp, err := req.RequestWith(ctx, l.client.Broker(int(leader)))
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 { // throttled
		return nil, kerr.ErrorForCode(resp.ErrorCode)
	}
	got := &resp.Topics[0].Partitions[0]
	return got.RecordBatches, kerr.ErrorForCode(got.ErrorCode)
}

func (l *logReader) leader(ctx context.Context, partition int32, anew bool) (int32, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.leaders == nil || anew {
		req := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &l.topic.Name}}}
		resp, err := req.RequestWith(ctx, l.client)
		if err != nil {
			return 0, err
		}
		l.leaders = map[int32]int32{}
		for _, p := range resp.Topics[0].Partitions {
			l.leaders[p.Partition] = p.Leader
		}
	}
	if leader, ok := l.leaders[partition]; ok && leader >= 0 {
		return leader, nil
	}
	return 0, kerr.LeaderNotAvailable
}
