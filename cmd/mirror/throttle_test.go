package mirror

import (
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
)

// cursorOn reads t/0 of a cluster up to an offset.
func cursorOn(t *testing.T, c *cluster, end int64) *cursor {
	topics, err := c.ListTopics(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return &cursor{c, read{log: &log{topic: "t", id: topics["t"].ID, end: end}}, end}
}

func responseWith(req *kmsg.FetchRequest, b batch.Batch) *kmsg.FetchResponse {
	p := kmsg.NewFetchResponseTopicPartition()
	p.RecordBatches = b

	topic := kmsg.FetchResponseTopic{Topic: req.Topics[0].Topic, TopicID: req.Topics[0].TopicID, Partitions: []kmsg.FetchResponseTopicPartition{p}}
	return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{topic}}
}

func TestAThrottledFetchIsRepeated(t *testing.T) {
	var fetches atomic.Int32
	source := faked(t, "source", kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
		if fetches.Add(1) <= 3 {
			return &kmsg.FetchResponse{ThrottleMillis: 10}
		}
		return responseWith(req.(*kmsg.FetchRequest), batchAt(0, 0, "a"))
	})

	if b, err := cursorOn(t, source, 1).next(t.Context()); b == nil || err != nil {
		t.Errorf("expected the batch after three pauses, found %v and the error %v", b, err)
	}
}

// A broker may also send the records, and ask for a pause before the next fetch.
func TestRecordsThatComeWithAPauseAreTaken(t *testing.T) {
	var fetches atomic.Int32
	source := faked(t, "source", kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
		resp := responseWith(req.(*kmsg.FetchRequest), batchAt(0, 0, "a"))
		if fetches.Add(1) == 1 {
			resp.ThrottleMillis = 10
		}
		return resp
	})

	if b, err := cursorOn(t, source, 1).next(t.Context()); b == nil || fetches.Load() != 1 {
		t.Errorf("expected the batch of one fetch, found %d bytes after %d, and the error %v", len(b), fetches.Load(), err)
	}
}
