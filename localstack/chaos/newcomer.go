package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// visitMax bounds one attempt of a newcomer, so that it gets several.
	visitMax = patience / 8
	// everyShard is as many partitions as there may be shards.
	everyShard = 2 * maxBrokers
)

// AwaitNewcomer waits until a client that knows only the seeds has made a topic, written to it and
// deleted it. Those who have long been there need neither the controller nor a producer id.
func (w *World) AwaitNewcomer(ctx context.Context) error {
	began := time.Now()
	topic := fmt.Sprint("new-", time.Since(w.began).Milliseconds())
	err := await(ctx, "a new client is served", func() error { return w.visit(ctx, topic) })
	if took := time.Since(began); took > patience/10 {
		w.Say("  a new client has waited %.1f s", took.Seconds())
	}
	if err != nil {
		w.Preserve()
		w.quote(w.clientLog("newcomers"), ".")
	}
	return err
}

// visit may follow one that has done a part, and not heard of it.
func (w *World) visit(ctx context.Context, topic string) error {
	ctx, cancel := context.WithTimeout(ctx, visitMax)
	defer cancel()
	cl, err := w.connect(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1), kgo.WithContext(ctx), w.logAs("newcomers"))
	if err != nil {
		return err
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	if _, err := adm.CreateTopic(ctx, everyShard, -1, map[string]*string{futureSetting: new(anyFuture)}, topic); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return fmt.Errorf("making %s: %w", topic, err)
	}
	var written kgo.FirstErrPromise
	for p := range int32(everyShard) {
		cl.Produce(ctx, &kgo.Record{Topic: topic, Partition: p}, written.Promise())
	}
	if err = cl.Flush(ctx); err == nil {
		err = written.Err()
	}
	if err != nil {
		return fmt.Errorf("writing to %s: %w", topic, err)
	}
	if _, err := adm.DeleteTopic(ctx, topic); err != nil {
		return fmt.Errorf("deleting %s: %w", topic, err)
	}
	return nil
}

// connect makes an impatient client.
func (w *World) connect(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(slices.Concat(impatient, opts, []kgo.Opt{kgo.SeedBrokers(w.Bootstrap()...)})...)
}
