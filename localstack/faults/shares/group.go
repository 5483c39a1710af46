package shares

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// deliveryLimit is the highest that a group may have: faults use up deliveries.
	deliveryLimit = 10
	// requestTimeout ends the wait for a broker that says nothing.
	requestTimeout = 3 * time.Second
)

// Options describe a share group on one topic.
type Options struct {
	Group, Topic string
	Partitions   int32
	Workers      int
	// Pause is between two fetches of a worker. Heartbeats are ten times as rare.
	Pause time.Duration
	Seed  uint64
	// Client has the options of the connections, with the seed brokers.
	Client []kgo.Opt
}

// Group is a share group at work.
type Group struct {
	o      Options
	admin  *kgo.Client
	cancel context.CancelFunc
	work   sync.WaitGroup

	mu       sync.Mutex
	history  History
	progress map[string]int64
	errors   map[string]int
	damage   error
}

// Run has the workers read the topic from offset 0 until Close. ctx bounds only their start.
func Run(ctx context.Context, o Options) (*Group, error) {
	admin, err := kgo.NewClient(o.Client...)
	if err != nil {
		return nil, err
	}

	g := &Group{
		o:        o,
		admin:    admin,
		history:  History{Began: time.Now()},
		progress: map[string]int64{},
		errors:   map[string]int{},
	}
	running, cancel := context.WithCancel(context.WithoutCancel(ctx))
	g.cancel = cancel

	if err := g.create(ctx); err != nil {
		g.Close()
		return nil, fmt.Errorf("creating the share group %s: %w", o.Group, err)
	}

	for i := range o.Workers {
		cl, err := kgo.NewClient(o.Client...)
		if err != nil {
			g.Close()
			return nil, err
		}

		w := &worker{
			Group:    g,
			cl:       cl,
			index:    i,
			id:       fmt.Sprint("worker-", i),
			sessions: map[int32]*session{},
			rng:      rand.New(rand.NewPCG(o.Seed, uint64(i))),
		}
		g.work.Go(func() { every(running, 10*o.Pause, w.heartbeat) })
		g.work.Go(func() {
			defer cl.Close()
			every(running, o.Pause, w.round)
		})
	}

	g.work.Go(func() { every(running, 10*o.Pause, g.watch) })
	return g, nil
}

func every(ctx context.Context, pause time.Duration, do func(context.Context)) {
	for ctx.Err() == nil {
		do(ctx)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// create sets the start offsets itself: the first fetch might overtake share.auto.offset.reset.
func (g *Group) create(ctx context.Context) error {
	settings := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: g.o.Group}
	for name, value := range map[string]string{"share.delivery.count.limit": fmt.Sprint(deliveryLimit), "share.record.lock.duration.ms": "15000"} {
		settings.Configs = append(settings.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}

	set, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{settings}}).RequestWith(ctx, g.admin)
	if err != nil {
		return err
	}

	topic := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: g.o.Topic}
	for p := range g.o.Partitions {
		topic.Partitions = append(topic.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p})
	}

	altered, err := (&kmsg.AlterShareGroupOffsetsRequest{GroupID: g.o.Group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{topic}}).RequestWith(ctx, g.admin)
	if err != nil {
		return err
	}

	code := cmp.Or(set.Resources[0].ErrorCode, altered.ErrorCode)
	for _, t := range altered.Topics {
		for _, p := range t.Partitions {
			code = cmp.Or(code, p.ErrorCode)
		}
	}
	return kerr.ErrorForCode(code)
}

// Close ends the workers wherever they are.
func (g *Group) Close() {
	g.cancel()
	g.work.Wait()
	g.admin.Close()
}

// coordinator finds the broker anew each time: franz-go would stay with one that says nothing.
func (g *Group) coordinator(ctx context.Context, cl *kgo.Client, req kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	found, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: g.o.Group}).RequestWith(ctx, cl)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(found.ErrorCode); err != nil {
		return nil, err
	}

	return cl.Broker(int(found.NodeID)).Request(ctx, req)
}

// watch notes the start offsets.
func (g *Group) watch(ctx context.Context) {
	call := g.now()
	resp, err := g.coordinator(ctx, g.admin, &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: g.o.Group}}})
	if g.failed("offsets", err) {
		return
	}

	for _, group := range resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
		g.failed("offsets", kerr.ErrorForCode(group.ErrorCode))
		for _, t := range group.Topics {
			for _, p := range t.Partitions {
				if !g.failed("offsets", kerr.ErrorForCode(p.ErrorCode)) {
					g.note(func(h *History) {
						h.Starts = append(h.Starts, Start{Request{Partition: p.Partition, Call: call, Return: g.now()}, p.StartOffset})
					})
				}
			}
		}
	}
}

// Behind says which partition's start offset has not been seen at its end yet, if any.
func (g *Group) Behind(ends map[int32]int64) error {
	g.mu.Lock()
	defer g.mu.Unlock()

	starts := map[int32]int64{}
	for _, s := range g.history.Starts {
		starts[s.Partition] = s.Offset
	}

	for p, end := range ends {
		if starts[p] != end {
			return fmt.Errorf("partition %d has the start offset %d and ends at %d; errors: %v", p, starts[p], end, g.errors)
		}
	}
	return nil
}

func (g *Group) now() time.Duration { return time.Since(g.history.Began) }

func (g *Group) note(change func(*History)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change(&g.history)
}

// failed counts an error, and tells whether it is one.
func (g *Group) failed(what string, err error) bool {
	if err != nil {
		g.note(func(*History) { g.errors[fmt.Sprintf("%s: %.40s", what, err)]++ })
	}
	return err != nil
}

// History is what the workers have seen so far. The error is the first record that could not be read.
func (g *Group) History() (History, error) {
	g.mu.Lock()
	defer g.mu.Unlock()

	h := g.history
	h.Deliveries = slices.Clip(h.Deliveries)
	h.Acks = slices.Clip(h.Acks)
	h.Lost = slices.Clip(h.Lost)
	h.Starts = slices.Clip(h.Starts)
	return h, g.damage
}

// Progress counts what rises while the group is served: each partition's confirmed
// acknowledgements, and the heartbeats.
func (g *Group) Progress() map[string]int64 {
	g.mu.Lock()
	defer g.mu.Unlock()

	out := map[string]int64{"heartbeats": 0}
	for p := range g.o.Partitions {
		out[fmt.Sprint(p)] = 0
	}
	maps.Copy(out, g.progress)
	return out
}

// Errors counts what the workers were told, by text.
func (g *Group) Errors() map[string]int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.errors)
}
