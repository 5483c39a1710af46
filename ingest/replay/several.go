package replay

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/index"
	"thermocline/ingest/restore"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
)

// TopicSink is a Sink for records of any partition.
type TopicSink func(topic string, partition int32, offset int64, r *batch.Record) error

// Output makes a sink for one goroutine. end is called when all its records have come.
type Output func() (put TopicSink, end func() error)

// Several is one run over several topics of a cluster. They share an index.Reader, and so its memory.
type Several []*Replay

// NewSeveral prepares a run over at least one topic. The first topic's options tune the reader.
func NewSeveral(store object.Store, topics []*Topic, options func(*Topic) Options) Several {
	tuning := options(topics[0]).Reader
	tuning.Cluster = topics[0].Cluster
	reader := index.NewReader(refusedAsLost{store}, tuning)

	var s Several
	estimateLate := new(atomic.Bool)
	for _, t := range topics {
		s = append(s, &Replay{topic: t, o: options(t), reader: reader, estimateLate: estimateLate})
	}
	return s
}

// Progress tells how far the run has come in all topics together.
func (s Several) Progress() Progress {
	var p Progress
	var done, total int64
	for _, r := range s {
		p.Records += r.records.Load()
		p.Bytes += r.bytes.Load()
		done += r.done.Load()
		total += r.total.Load()
	}

	if total > 0 {
		p.Share = min(float64(done)/float64(total), 1)
	}
	return p
}

// Run reads one topic after the other, and the partitions of each in parallel.
func (s Several) Run(ctx context.Context, out Output) error {
	return s.run(ctx, func(topic string, partition int32) (Sink, func() error) {
		put, end := out()
		return func(offset int64, r *batch.Record) error { return put(topic, partition, offset, r) }, end
	})
}

func (s Several) run(ctx context.Context, sink func(topic string, partition int32) (Sink, func() error)) error {
	defer s[0].reader.Close()
	topics, err := s.begin(ctx)
	if err != nil {
		return err
	}

	for _, partitions := range topics {
		err := each(ctx, partitions, func(ctx context.Context, p *reading) error {
			put, end := sink(p.r.topic.Name, p.p.Number)
			if err := p.run(ctx, put); err != nil {
				return err
			}
			return end()
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// begin finds where each partition's wanted records lie. It returns the partitions of each topic.
func (s Several) begin(ctx context.Context) ([][]*reading, error) {
	topics := make([][]*reading, len(s))
	for i, r := range s {
		for j := range r.topic.Partitions {
			topics[i] = append(topics[i], &reading{r: r, p: &r.topic.Partitions[j]})
		}
	}

	err := each(ctx, slices.Concat(topics...), func(ctx context.Context, p *reading) error { return p.begin(ctx) })
	return topics, err
}

// sharedLookFor is how long one look at the bucket serves all topics that are looked up again.
const sharedLookFor = time.Second

// FindAgain returns Find for the Options.Again of several topics. Find reads the state of the whole
// cluster, and the topics of a run tend to need that at the same time.
func FindAgain(store object.Store, at time.Time) func(ctx context.Context, name string) (*Topic, error) {
	var mu sync.Mutex
	var plan *restore.Plan
	var looked time.Time

	return func(ctx context.Context, name string) (*Topic, error) {
		mu.Lock()
		defer mu.Unlock()

		if time.Since(looked) > sharedLookFor {
			fresh, err := restore.Read(ctx, restore.Options{Store: store, To: at}, 0)
			if err != nil {
				return nil, err
			}
			plan, looked = fresh, time.Now()
		}
		return findIn(ctx, plan, store, name)
	}
}
