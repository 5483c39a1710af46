//go:build outside

package outside_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/wal/batch"
)

// TestAcksFromMemory: while no sync returns, a topic that asks for it gets its acknowledgement,
// and consumers do not see the record before the disks have it.
func TestAcksFromMemory(t *testing.T) {
	c, ctx := cluster(t)
	const topic = "memory"
	must(t, faults.CreateTopic(ctx, c, topic, partitions, map[string]string{"thermocline.ack.from": "memory"}))
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.MetadataMinAge(20*time.Millisecond))
	must(t, err)
	defer cl.Close()
	must(t, prompt(ctx, cl, topic))
	for _, b := range c.Brokers {
		defer inject(t, ctx, b.PID(), fmt.Sprintf("delay_exit=%d", syncDelay.Microseconds()))()
	}
	start := time.Now()
	offset, err := faults.Produce(ctx, cl, topic, 0, batch.NewBuilder(batch.BuilderOptions{}).Add(start.UnixMilli(), nil, []byte("x")).Build())
	must(t, err)
	if took := time.Since(start); took >= syncDelay {
		t.Errorf("the acknowledgement came after %v, with the syncs", took)
	}
	must(t, faults.Until(ctx, "consumers see the record", func() error {
		_, hw, err := faults.Fetch(ctx, cl, topic, 0, 0, 1<<20, 0)
		if err == nil && hw <= offset {
			err = fmt.Errorf("the high watermark is %d", hw)
		}
		return err
	}))
	if took := time.Since(start); took < syncDelay {
		t.Errorf("consumers saw the record after %v, before any sync", took)
	}
}
