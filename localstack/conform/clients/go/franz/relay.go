package main

import (
	"context"
	"log"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/conform/clients/go/driver"
)

func relayClient(r driver.Relay, more ...kgo.Opt) (*kgo.Client, error) {
	var retryEOF bool
	if err := r.Apply(map[string]any{"AlwaysRetryEOF()": &retryEOF}); err != nil {
		return nil, err
	}

	if retryEOF {
		more = append(more, kgo.AlwaysRetryEOF())
	}
	return kgo.NewClient(append(loginOptions(r.Login), more...)...)
}

func produce(ctx context.Context, r driver.Relay) error {
	cl, err := relayClient(r)
	if err != nil {
		return err
	}

	for value := range r.Values() {
		cl.Produce(ctx, kgo.KeyStringRecord(value, value), func(sent *kgo.Record, err error) { r.Sent(sent.Value, err) })
	}
	return nil
}

func consume(ctx context.Context, r driver.Relay) error {
	cl, err := relayClient(r, kgo.ConsumerGroup(r.Group), kgo.ConsumeTopics(r.Topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	if err != nil {
		return err
	}

	for {
		fetches := cl.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		fetches.EachRecord(func(got *kgo.Record) { r.Read(got.Partition, got.Offset, got.Value) })
	}
}
