package mirror

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/sleep"
)

// throttledWithin is how long a broker may respond with nothing but a pause.
const throttledWithin = 5 * time.Minute

// fetchUnthrottled is sendFetch until the response is more than a pause. Kafka leaves out all topics when it throttles a fetch.
func (c *cluster) fetchUnthrottled(ctx context.Context, broker int32, req *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	for first := time.Now(); time.Since(first) < throttledWithin; {
		resp, err := c.sendFetch(ctx, broker, req)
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
