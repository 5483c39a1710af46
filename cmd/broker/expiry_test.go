package broker

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// TestProducersExpireAsSet: producer.id.expiration.ms reaches the shards while they run, and
// a producer that was forgotten goes on.
func TestProducersExpireAsSet(t *testing.T) {
	ctx, addr := t.Context(), startBrokers(t, 1)[0].KafkaAddr()
	idle, busy := client(t, addr), client(t, addr)
	admin := kadm.NewClient(busy)
	until(t, func() error { _, err := admin.CreateTopic(ctx, 1, 1, nil, "orders"); return err })
	writes := func(cl *kgo.Client, want int) {
		t.Helper()
		until(t, func() error {
			wrote := cl.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr()
			known, err := admin.DescribeProducers(ctx, kadm.TopicsSet{"orders": {0: {}}})
			if n := len(known.SortedProducers()); err == nil && n != want {
				err = fmt.Errorf("expected %d producers, found %d", want, n)
			}
			return errors.Join(wrote, err)
		})
	}
	writes(idle, 1)
	writes(busy, 2)
	set := []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "producer.id.expiration.ms", Value: kadm.StringPtr("100")}}
	if _, err := admin.AlterBrokerConfigs(ctx, set); err != nil {
		t.Fatal(err)
	}
	writes(busy, 1)
	writes(idle, 1)
}
