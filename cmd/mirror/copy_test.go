package mirror

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// withTopics returns a cluster that has a topic with one record for each value, and counts its fetches.
func withTopics(t *testing.T, id string, values []string) (*cluster, []log, *atomic.Int64) {
	var fetches atomic.Int64
	c := faked(t, id, kmsg.DeleteACLs, nil, func(c *kfake.Cluster) {
		c.ControlKey(kmsg.Fetch.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
			fetches.Add(1)
			return nil, nil, false
		})
	})

	var records []*kgo.Record
	for i, value := range values {
		_, err := c.CreateTopic(t.Context(), 1, 1, nil, strconv.Itoa(i))
		must(t, err)
		records = append(records, &kgo.Record{Topic: strconv.Itoa(i), Value: []byte(value), Timestamp: time.UnixMilli(1000)})
	}
	must(t, c.raw.ProduceSync(t.Context(), records...).FirstErr())

	topics, err := c.ListTopics(t.Context())
	must(t, err)

	logs := make([]log, len(values))
	for i := range logs {
		logs[i] = logOf(new(topics[strconv.Itoa(i)]), 0)
		logs[i].end = 1
	}
	return c, logs, &fetches
}

func TestTheLastBatchesOfManyCopiesAreReadTogether(t *testing.T) {
	const requests, diverged = 3, 40

	values := make([]string, requests*lastsAtOnce)
	for i := range values {
		values[i] = strconv.Itoa(i)
	}
	target, to, fetches := withTopics(t, "target", values)
	values[diverged] = "another"
	source, from, _ := withTopics(t, "source", values)

	l := &lane{mirror: &mirror{source: source, target: target}, troubles: &troubles{}, most: 1}
	for i := range values {
		l.pairs = append(l.pairs, &pair{from: from[i], to: to[i], lastCopiedEpoch: math.MaxInt32})
	}
	l.step(t.Context())

	if n := fetches.Load(); n != requests {
		t.Errorf("expected %d fetches in the target, found %d", requests, n)
	}
	if found := l.troubles.first(); len(found) != 1 || !errors.Is(found[0], errDiverged) || len(l.pairs) != len(values)-1 {
		t.Errorf("expected all but one copy to go on, found %d of %d, and %v", len(l.pairs), len(values), found)
	}
}

func TestAFetchKeepsTheOrderOfItsPartitionsAcrossTopics(t *testing.T) {
	asked := make(chan string, 3)
	source := faked(t, "source", kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
		for _, topic := range req.(*kmsg.FetchRequest).Topics {
			for _, p := range topic.Partitions {
				asked <- fmt.Sprint(topic.Topic, p.Partition)
			}
		}
		return &kmsg.FetchResponse{}
	})

	source.fetch(t.Context(), &read{log: &log{topic: "a"}}, &read{log: &log{topic: "b"}}, &read{log: &log{topic: "a", partition: 1}})

	if order := []string{<-asked, <-asked, <-asked}; !slices.Equal(order, []string{"a0", "b0", "a1"}) {
		t.Errorf("expected the order of the reads, found %v", order)
	}
}

func TestPartitionsThatWerePassedOverComeFirstAndKeepTheirOrder(t *testing.T) {
	source := faked(t, "source", kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
		asked := req.(*kmsg.FetchRequest).Topics[0]
		topic := kmsg.FetchResponseTopic{Topic: asked.Topic, TopicID: asked.TopicID}
		for _, wanted := range asked.Partitions {
			p := kmsg.NewFetchResponseTopicPartition()
			p.Partition, p.HighWatermark = wanted.Partition, int64(wanted.Partition%2)
			topic.Partitions = append(topic.Partitions, p)
		}
		return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{topic}}
	})

	l := &lane{mirror: &mirror{source: source, target: source}, troubles: &troubles{}, most: 1}
	for number := range int32(4) {
		p := &pair{from: onlyLog(t, source)}
		p.from.partition = number
		l.pairs = append(l.pairs, p)
	}
	l.step(t.Context())

	var order []int32
	for _, p := range l.pairs {
		order = append(order, p.from.partition)
	}
	if want := []int32{1, 3, 0, 2}; !slices.Equal(order, want) {
		t.Errorf("expected the order %v, found %v and %v", want, order, l.troubles.first())
	}
}
