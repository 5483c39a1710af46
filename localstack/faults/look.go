package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/observe"
	"thermocline/localstack/processes"
)

// pollEvery is the pause between two looks at a condition.
const pollEvery = 50 * time.Millisecond

// Until looks at a condition until it holds; the error is its last one when
// ctx ends first.
func Until(ctx context.Context, what string, cond func() error) error {
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		err := cond()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("faults: waiting until %s: %w (%w)", what, err, context.Cause(ctx))
		case <-tick.C:
		}
	}
}

// client is for looks: a broker that hangs must not hang them.
var client = &http.Client{Timeout: 5 * time.Second}

// Get fetches a page of a broker's HTTP side.
func Get(url string) (code int, body string, err error) {
	resp, err := client.Get(url)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(io.LimitReader(resp.Body, 16<<20))
	return resp.StatusCode, string(raw), err
}

// Ready waits until broker i says that it is, or has ended.
func Ready(ctx context.Context, c *processes.Cluster, i int) error {
	return c.AwaitBroker(ctx, i)
}

// ReadyAll waits until every broker is ready.
func ReadyAll(ctx context.Context, c *processes.Cluster) error {
	for i := range c.Brokers {
		if err := Ready(ctx, c, i); err != nil {
			return err
		}
	}
	return nil
}

// Status is what broker i says of itself.
func Status(c *processes.Cluster, i int) (observe.Status, error) {
	var s observe.Status
	_, body, err := Get(c.HTTP(i) + "/status")
	if err == nil {
		err = json.Unmarshal([]byte(body), &s)
	}
	return s, err
}

// Admin connects an admin client; close what it returns.
func Admin(c *processes.Cluster) (*kadm.Client, error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.MetadataMinAge(20*time.Millisecond), kgo.DialTimeout(2*time.Second))
	if err != nil {
		return nil, err
	}
	return kadm.NewClient(cl), nil
}

// CreateTopic creates a topic and waits until every partition has a leader.
func CreateTopic(ctx context.Context, c *processes.Cluster, topic string, partitions int32, config map[string]string) error {
	adm, err := Admin(c)
	if err != nil {
		return err
	}
	defer adm.Close()
	set := map[string]*string{}
	for k, v := range config {
		set[k] = &v
	}
	err = Until(ctx, "topic "+topic+" is created", func() error {
		r, err := adm.CreateTopic(ctx, partitions, -1, set, topic)
		if err == nil {
			err = r.Err
		}
		if err == kerr.TopicAlreadyExists {
			return nil // an earlier attempt whose answer was lost
		}
		return err
	})
	if err != nil {
		return err
	}
	_, err = Leaders(ctx, c, topic, nil)
	return err
}

// Leaders waits until every partition has a leader that ok accepts (nil: any
// running one) and returns the brokers' positions in c.Brokers.
func Leaders(ctx context.Context, c *processes.Cluster, topic string, ok func(partition int32, broker int) bool) (map[int32]int, error) {
	adm, err := Admin(c)
	if err != nil {
		return nil, err
	}
	defer adm.Close()
	var out map[int32]int
	err = Until(ctx, "every partition of "+topic+" has its leader", func() error {
		ask, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		topics, err := adm.ListTopics(ask, topic)
		if err != nil {
			return err
		}
		t := topics[topic]
		if t.Err != nil {
			return t.Err
		}
		out = map[int32]int{}
		for p, d := range t.Partitions {
			i := int(d.Leader) - 1
			if i < 0 || d.Err != nil || ok != nil && !ok(p, i) {
				return fmt.Errorf("partition %d: leader %d, %v", p, d.Leader, d.Err)
			}
			out[p] = i
		}
		return nil
	})
	return out, err
}

// Busiest is the broker that leads most partitions.
func Busiest(leaders map[int32]int) int {
	count := map[int]int{}
	best := -1
	for _, b := range leaders {
		count[b]++
	}
	for b, n := range count {
		if best < 0 || n > count[best] || n == count[best] && b < best {
			best = b
		}
	}
	return best
}

// Restart starts broker i again and waits until it is ready.
func Restart(ctx context.Context, c *processes.Cluster, i int) error {
	if err := c.RestartBroker(i); err != nil {
		return err
	}
	return Ready(ctx, c, i)
}

// Lag is nil when a group has committed the ends of a topic's partitions.
func Lag(ctx context.Context, admin *kadm.Client, group, topic string, ends map[int32]int64) error {
	committed, err := admin.FetchOffsets(ctx, group)
	if err = errors.Join(err, committed.Error()); err != nil {
		return err
	}
	for p, end := range ends {
		if o, _ := committed.Lookup(topic, p); max(o.At, 0) != end {
			return fmt.Errorf("partition %d ends at %d, the group is at %d", p, end, o.At)
		}
	}
	return nil
}

// AwaitCheckpoint waits until the newest checkpoint of three brokers has every shard's state of that moment.
func AwaitCheckpoint(ctx context.Context, c *processes.Cluster, of time.Time) error {
	const unnoticed = 8 * time.Second // A leader looks for changes every 5 s.
	return Until(ctx, "a checkpoint has the shards' state", func() error {
		ages, err := processes.Metric("thermocline_restore_state_age_seconds", c.HTTP(0), c.HTTP(1), c.HTTP(2))
		if err == nil && time.Since(of).Seconds() < unnoticed.Seconds()+ages {
			err = fmt.Errorf("they are %.0f s old together", ages)
		}
		return err
	})
}

// AwaitEmpty waits until retention has taken all records of some topics.
func AwaitEmpty(ctx context.Context, cl *kgo.Client, topics ...string) error {
	admin := kadm.NewClient(cl)
	return Until(ctx, "retention has taken all records", func() error {
		starts, startErr := admin.ListStartOffsets(ctx, topics...)
		ends, endErr := admin.ListEndOffsets(ctx, topics...)
		err := errors.Join(startErr, endErr, starts.Error(), ends.Error())

		ends.Each(func(end kadm.ListedOffset) {
			if start, _ := starts.Lookup(end.Topic, end.Partition); start.Offset != end.Offset {
				err = fmt.Errorf("partition %d of %s has the offsets %d to %d", end.Partition, end.Topic, start.Offset, end.Offset)
			}
		})
		return err
	})
}
