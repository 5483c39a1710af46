package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
)

// A partition that cannot be read is told of after troubleAfter, since a change
// of leader is over sooner, and again every troubleAgain while it lasts.
const (
	troubleAfter = 3 * time.Second
	troubleAgain = 30 * time.Second
	troublePause = 200 * time.Millisecond // between two tries
)

// troubles tells the user what a reader waits for. The client would ask a broker
// again and again without a word, for as long as its object store is away.
type troubles struct {
	out   io.Writer
	since map[partitionOf]*trouble
}

type trouble struct {
	began, last time.Time
	due         time.Time // when it is told next
}

// passing takes an error of reading that may pass; others are not its business.
// That a topic is gone is topicWatch's to notice.
func (t *troubles) passing(e kgo.FetchError, now time.Time) bool {
	if !kerr.IsRetriable(e.Err) {
		return false
	}
	id := partitionOf{e.Topic, e.Partition}
	p := t.since[id]
	if p == nil || now.Sub(p.last) > troubleAgain {
		p = &trouble{began: now, due: now.Add(troubleAfter)}
		if t.since == nil {
			t.since = map[partitionOf]*trouble{}
		}
		t.since[id] = p
	}
	p.last = now
	if now.Before(p.due) {
		return true
	}
	p.due = now.Add(troubleAgain)
	what := cli.Shown(e.Topic)
	if e.Partition >= 0 { // else the error is the whole topic's
		what += fmt.Sprint("/", e.Partition)
	}
	fmt.Fprintf(t.out, "%s cannot be read for %v now: %v%s; trying again\n",
		what, now.Sub(p.began).Round(time.Second), cli.Refused(e.Err, ""), whatToDo(e.Err))
	return true
}

func whatToDo(err error) string {
	if errors.Is(err, kerr.KafkaStorageError) {
		return " (the broker cannot read from its disk or its object store: its log says more)"
	}
	return ""
}

// read notes that records of a partition came.
func (t *troubles) read(topic string, partition int32) {
	if len(t.since) > 0 {
		delete(t.since, partitionOf{topic, partition})
	}
}

// pause waits a moment after a poll that brought errors alone.
func (t *troubles) pause(ctx context.Context, f kgo.Fetches) {
	if len(f.Errors()) == 0 || f.NumRecords() > 0 {
		return
	}
	timer := time.NewTimer(troublePause)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
