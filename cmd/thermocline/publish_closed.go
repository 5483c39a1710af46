package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/sleep"
)

// watchClosed says why records wait if the site takes no writes, and gives them up if that is for good.
// The client would try for minutes, and keeps the brokers' words to itself.
func (p *publisher) watchClosed(out io.Writer, topic string) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(p.stop))
	var watching sync.WaitGroup

	watching.Go(func() {
		var said string
		for before := int64(0); sleep.For(ctx, troubleAfter); {
			p.mu.Lock()
			stalled := p.acked == before && p.sent > p.acked
			before = p.acked
			p.mu.Unlock()
			if !stalled {
				continue
			}

			why := whyClosed(ctx, p.client, topic)
			if why != "" && !strings.Contains(why, "planned promotion") {
				p.giveUp(ctx, errors.New(why))
				return
			}
			if why != "" && why != said {
				_, _ = fmt.Fprintln(out, "waiting:", why)
			}
			said = why
		}
	})

	return func() {
		cancel()
		watching.Wait()
	}
}

// giveUp fails the records that wait.
func (p *publisher) giveUp(ctx context.Context, why error) {
	p.mu.Lock()
	p.closed = why
	p.mu.Unlock()

	_ = p.client.AbortBufferedRecords(ctx) // it fails only when the command ends
}

// whyClosed asks with a request that has no records. It returns "" unless the site takes no writes.
func whyClosed(ctx context.Context, cl *kgo.Client, topic string) string {
	ctx, cancel := context.WithTimeout(ctx, troubleAfter)
	defer cancel()

	ids, err := kadm.NewClient(cl).ListTopics(ctx, topic)
	if err != nil {
		return ""
	}

	req := kmsg.NewPtrProduceRequest()
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, TopicID: ids[topic].ID, Partitions: []kmsg.ProduceRequestTopicPartition{{}}}}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil || len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
		return ""
	}

	if why := resp.Topics[0].Partitions[0].ErrorMessage; why != nil && strings.Contains(*why, "takes no writes") {
		return *why
	}
	return ""
}
