package mirror

import (
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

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

func TestFetchesBeginSmallAndGrow(t *testing.T) {
	asked := make(chan int32, 100)
	source := faked(t, "source", kmsg.Fetch, func(r kmsg.Request) kmsg.Response {
		req := r.(*kmsg.FetchRequest)
		asked <- req.MaxBytes

		return responseWith(req, batchAt(req.Topics[0].Partitions[0].FetchOffset, 0, string(make([]byte, req.MaxBytes))))
	})

	c := cursorOn(t, source, int64(cap(asked)))
	var sizes []int32
	for !slices.Contains(sizes, fetchBytesMax) {
		if b, err := c.next(t.Context()); b == nil {
			t.Fatalf("expected fetches to reach their full size, found %v and the error %v", sizes, err)
		}
		sizes = append(sizes, <-asked)
	}

	if sizes[0] != fetchBytesMin {
		t.Errorf("expected a small first fetch, found %v", sizes)
	}
}

func TestAFetchIsAsLargeAsItsLinkAllows(t *testing.T) {
	const asked = 1 << 20

	for name, c := range map[string]struct {
		got  int
		took time.Duration
		err  error
		want int32
	}{
		"quick and full":  {got: asked, want: 2 * asked},
		"quick and small": {got: 100, want: asked},
		"in between":      {got: asked, took: 2 * time.Second, want: asked},
		"slow":            {got: asked, took: 5 * time.Second, want: asked / 2},
		"timed out":       {took: 10 * time.Second, err: fmt.Errorf("read: %w", os.ErrDeadlineExceeded), want: fetchBytesMin},
	} {
		sizes := fetchSizes{byBroker: map[int32]int32{1: asked, 2: asked}}
		if sizes.adapt(1, asked, c.got, c.took, c.err); sizes.of(1) != c.want || sizes.of(2) != asked {
			t.Errorf("%s: expected %d, and no change for another broker, found %v", name, c.want, sizes.byBroker)
		}
	}
}
