package mirror

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/sleep"
)

// This file has how fetches adapt to a slow link and to a quota.

const (
	// fetchBytesMin and fetchBytesMax bound what one fetch asks for. A single larger batch comes all the same.
	fetchBytesMin = 256 << 10
	fetchBytesMax = 4 << 20
	// A fetch grows after a response within quickFetch, and shrinks after one beyond slowFetch.
	quickFetch = time.Second
	slowFetch  = 4 * time.Second
	// throttledWithin is how long a broker may respond with nothing but a pause.
	throttledWithin = 5 * time.Minute
)

// fetchSizes has what a fetch asks each broker for. The client gives a whole response ten seconds, and drops all of
// one that takes longer. At 2.5 Mbit/s, 4 MiB take 13 s and would never arrive, while 256 KiB take 0.8 s.
// So a size begins small, and doubles while that is quick.
type fetchSizes struct {
	mu       sync.Mutex
	byBroker map[int32]int32
}

func (s *fetchSizes) of(broker int32) int32 {
	s.mu.Lock()
	defer s.mu.Unlock()

	return max(s.byBroker[broker], fetchBytesMin)
}

// adapt takes in how many bytes a fetch has asked for and got, and how it has ended.
func (s *fetchSizes) adapt(broker, asked int32, got int, took time.Duration, err error) {
	var next int32
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		next = fetchBytesMin
	case took > slowFetch:
		next = asked / 2
	case took < quickFetch && got > int(asked)/2: // A small response says nothing of the link.
		next = min(2*asked, fetchBytesMax)
	default:
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.byBroker == nil {
		s.byBroker = map[int32]int32{}
	}
	s.byBroker[broker] = next
}

// fetchPaced is sendFetch until the response is more than a pause. Kafka leaves out all topics when it throttles a fetch.
func (c *cluster) fetchPaced(ctx context.Context, broker int32, req *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	for first := time.Now(); time.Since(first) < throttledWithin; {
		sent := time.Now()
		resp, err := c.sendFetch(ctx, broker, req)
		c.sizes.adapt(broker, req.MaxBytes, recordBytes(resp), time.Since(sent), err)

		if err != nil || resp.ThrottleMillis <= 0 || len(resp.Topics) > 0 || resp.ErrorCode != 0 {
			return resp, err
		}

		pause := time.Duration(resp.ThrottleMillis) * time.Millisecond
		if !sleep.For(ctx, min(pause, throttledWithin)) {
			return nil, ctx.Err()
		}
	}

	return nil, fmt.Errorf("broker %d has throttled every fetch for %v: raise the consumer_byte_rate that applies to the mirror", broker, throttledWithin)
}

// recordBytes is the size of a response's batches. resp may be nil.
func recordBytes(resp *kmsg.FetchResponse) (bytes int) {
	if resp == nil {
		return 0
	}

	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			bytes += len(p.RecordBatches)
		}
	}
	return bytes
}
