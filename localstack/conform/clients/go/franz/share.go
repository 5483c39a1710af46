package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/conform/clients/go/driver"
)

type shareWorker struct {
	cl     *kgo.Client
	polled []*kgo.Record

	mu     sync.Mutex
	failed []int32 // since the last poll
}

// ShareWorker joins a share group.
func (c *client) ShareWorker(group, topic string, limit int32) (_ driver.ShareWorker, err error) {
	w := &shareWorker{}
	opts := c.options(kgo.ShareGroup(group), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(100*time.Millisecond), kgo.ShareAckCallback(w.answered))
	if limit > 0 {
		opts = append(opts, kgo.ShareMaxRecords(limit), kgo.ShareMaxRecordsStrict())
	}

	w.cl, err = kgo.NewClient(opts...)
	return w, err
}

func (w *shareWorker) answered(_ *kgo.Client, results kgo.ShareAckResults) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range results {
		if r.Err != nil {
			w.failed = append(w.failed, r.Partition)
		}
	}
}

func (w *shareWorker) Poll(ctx context.Context, wait time.Duration) (out []driver.Delivery, err error) {
	w.mu.Lock()
	w.failed = nil
	w.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	fetches := w.cl.PollFetches(ctx)
	w.polled = fetches.Records()

	for _, r := range w.polled {
		record := driver.Record{Partition: r.Partition, Offset: r.Offset, Value: r.Value}
		out = append(out, driver.Delivery{Record: record, Count: int(r.DeliveryCount())})
	}

	fetches.EachError(func(topic string, p int32, failed error) {
		if !errors.Is(failed, ctx.Err()) {
			err = fmt.Errorf("%s[%d]: %w", topic, p, failed)
		}
	})
	return out, err
}

func (w *shareWorker) Acknowledge(ctx context.Context, types []int8) ([]int32, error) {
	for i, r := range w.polled {
		r.Ack(kgo.AckStatus(types[i]))
	}
	err := w.cl.FlushAcks(ctx)

	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failed, err
}

func (w *shareWorker) Close() { w.cl.Close() }
