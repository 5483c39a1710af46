package driver

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// The types of an acknowledgement, as the protocol numbers them.
const (
	accept  int8 = 1
	release int8 = 2
	reject  int8 = 3
	renew   int8 = 4
)

// Delivery is a record that a share group has handed out for the Count-th time.
type Delivery struct {
	Record
	Count int
}

// ShareWorker is a member of a share group.
type ShareWorker interface {
	Poll(ctx context.Context, wait time.Duration) ([]Delivery, error)
	// Acknowledge takes a type for each record of the last poll, or 0 to leave it as it is.
	// It returns the partitions that did not confirm.
	Acknowledge(ctx context.Context, types []int8) (failed []int32, err error)
	Close()
}

// sharer is a client with share groups. A limit other than 0 selects the acquire mode record_limit.
type sharer interface {
	ShareWorker(group, topic string, limit int32) (ShareWorker, error)
}

const (
	queuePartitions = 2
	// anyNumber and fewRecords are limits of workers.
	anyNumber  int32 = 0
	fewRecords int32 = 7
	// workRecords go to each partition in one round of work.
	workRecords   = 100
	sharePollWait = 100 * time.Millisecond
)

// queue is a topic, and what the workers of one share group did with its records.
type queue struct {
	client   sharer
	topic    string
	producer Producer
	sent     int // to each partition
	stop     func()
	fail     context.CancelCauseFunc

	mu         sync.Mutex
	finished   map[string]bool      // accepted or rejected
	confirmed  map[string]time.Time // when the broker confirmed that
	delivering map[int32]bool
	served     map[ShareWorker]bool
}

func shareQueue(name string, kill bool) func(context.Context, *env) error {
	return func(ctx context.Context, e *env) (err error) {
		c, ok := e.Client.(sharer)
		if !ok {
			return NotApplicable("the client has no share groups")
		}

		q := &queue{
			client:     c,
			topic:      e.topic(name),
			stop:       func() {},
			finished:   map[string]bool{},
			confirmed:  map[string]time.Time{},
			delivering: map[int32]bool{},
		}

		if err := e.CreateTopic(ctx, q.topic, queuePartitions, nil); err != nil {
			return err
		}
		q.producer, err = e.Producer(ProducerOptions{Codec: "none", Idempotent: true})
		if err != nil {
			return err
		}
		defer func() { err = cmp.Or(err, q.producer.Close()) }()

		ctx, q.fail = context.WithCancelCause(ctx)
		defer q.fail(nil)

		err = q.run(ctx, e, kill)
		q.stop()

		if ctx.Err() == context.Canceled {
			return context.Cause(ctx)
		}
		if err == nil && 2*len(q.confirmed) <= len(q.finished) {
			return fmt.Errorf("%d of %d acknowledgements were confirmed", len(q.confirmed), len(q.finished))
		}
		return err
	}
}

// run has three workers do a round. Then one worker does another, or, with kill, the three go on
// while the leader is killed and comes back.
func (q *queue) run(ctx context.Context, e *env, kill bool) error {
	startThree := func() error { return q.start(ctx, anyNumber, anyNumber, fewRecords) }
	startOne := func() error { return q.start(ctx, anyNumber) }
	work := func() error { return q.work(ctx) }
	killLeader := func() error { return e.ask(question{Ask: "kill-leader", Topic: q.topic}) }
	restore := func() error { return e.ask(question{Ask: "restore"}) }

	steps := []func() error{startThree, work, startOne, work}
	if kill {
		steps = []func() error{startThree, work, killLeader, work, restore, work}
	}

	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// start replaces the workers by one for each limit. It sends records until all partitions
// deliver, and all workers get some: a new group begins at the end.
func (q *queue) start(ctx context.Context, limits ...int32) error {
	q.stop()

	var wg sync.WaitGroup
	running, cancel := context.WithCancel(ctx)
	q.served = map[ShareWorker]bool{}
	q.stop = func() {
		cancel()
		wg.Wait()
	}

	for _, limit := range limits {
		w, err := q.client.ShareWorker(q.topic+"-group", q.topic, limit)
		if err != nil {
			return err
		}

		wg.Go(func() {
			defer w.Close()
			for before := time.Now(); running.Err() == nil; {
				now := time.Now()
				if err := q.poll(ctx, w, before); err != nil {
					q.fail(err)
				}
				before = now
			}
		})
	}

	return waitFor(ctx, func() error {
		_, err := q.send(ctx, 1)

		q.mu.Lock()
		defer q.mu.Unlock()
		if len(q.delivering) < queuePartitions || len(q.served) < len(limits) {
			return cmp.Or(err, fmt.Errorf("%d partitions deliver, to %d workers", len(q.delivering), len(q.served)))
		}
		return err
	})
}

func (q *queue) send(ctx context.Context, each int) (records []Record, err error) {
	for range each {
		for _, p := range upTo(queuePartitions) {
			records = append(records, Record{Topic: q.topic, Partition: p, Value: fmt.Appendf(nil, "%d:%d", p, q.sent)})
		}
		q.sent++
	}
	return records, q.producer.Send(ctx, records)
}

func (q *queue) work(ctx context.Context) error {
	open, err := q.send(ctx, workRecords)
	if err != nil {
		return err
	}

	return waitFor(ctx, func() error {
		q.mu.Lock()
		defer q.mu.Unlock()

		open = slices.DeleteFunc(open, func(r Record) bool { return q.finished[string(r.Value)] })
		if len(open) > 0 {
			return fmt.Errorf("%d records are not finished, the first is %s", len(open), open[0].Value)
		}
		return nil
	})
}

// poll handles what one poll returns, which may have been fetched since the poll before it began.
func (q *queue) poll(ctx context.Context, w ShareWorker, fetchedSince time.Time) error {
	got, err := w.Poll(ctx, sharePollWait)
	if err != nil || len(got) == 0 {
		return err
	}

	// Of ten records one is rejected, one is released once, and one has its lock renewed first.
	first, last := make([]int8, len(got)), make([]int8, len(got))
	for i, d := range got {
		if err := q.delivered(w, d, fetchedSince); err != nil {
			return err
		}

		last[i] = accept
		switch {
		case d.Offset%10 == 3:
			last[i] = reject
		case d.Offset%10 == 5 && d.Count == 1:
			last[i] = release
		case d.Offset%10 == 7:
			first[i] = renew
		}
	}

	if _, err := w.Acknowledge(ctx, first); err != nil {
		return err
	}
	failed, err := w.Acknowledge(ctx, last)
	if err != nil {
		return err
	}

	q.acknowledged(got, last, failed)
	return nil
}

// acknowledged notes the records that are finished, and which of those the broker has confirmed.
func (q *queue) acknowledged(got []Delivery, types []int8, failed []int32) {
	q.mu.Lock()
	defer q.mu.Unlock()

	for i, d := range got {
		if types[i] == release {
			continue
		}

		id := string(d.Value)
		q.finished[id] = true
		if q.confirmed[id].IsZero() && !slices.Contains(failed, d.Partition) {
			q.confirmed[id] = time.Now()
		}
	}
}

func (q *queue) delivered(w ShareWorker, d Delivery, fetchedSince time.Time) error {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.served[w] = true
	q.delivering[d.Partition] = true

	id := fmt.Sprintf("%d:%d", d.Partition, d.Offset)
	if string(d.Value) != id {
		return fmt.Errorf("record %s has the value %q", id, d.Value)
	}
	if at, ok := q.confirmed[id]; ok && at.Before(fetchedSince) {
		return fmt.Errorf("record %s came again after its acknowledgement was confirmed", id)
	}
	return nil
}
