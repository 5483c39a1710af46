package transform

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Job is what all workers share.
type Job struct {
	Bootstrap []string
	// Group reads From and writes To, which has as many partitions.
	Group, From, To string
	// Timeout is the transactions', and the session's of members.
	Timeout time.Duration
	// Steady workers never stall on purpose.
	Steady bool
	// Options are added to each client's.
	Options []kgo.Opt

	committed atomic.Int64
	mu        sync.Mutex
	errs      map[string]int
}

// pollRecords bounds a transaction.
const pollRecords = 200

// Committed is how many transactions have been committed.
func (j *Job) Committed() int64 { return j.committed.Load() }

// Errors counts what workers were told, by text.
func (j *Job) Errors() map[string]int {
	j.mu.Lock()
	defer j.mu.Unlock()
	out := map[string]int{}
	for k, n := range j.errs {
		out[k] = n
	}
	return out
}

func (j *Job) failed(err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.errs == nil {
		j.errs = map[string]int{}
	}
	j.errs[err.Error()]++
}

// Worker is one member of the job, with a transactional id of its own.
type Worker struct {
	job    *Job
	id     int
	cancel context.CancelFunc
	done   chan struct{}
}

// Start starts worker id. One that ran before with the same id is fenced.
func (j *Job) Start(id int) *Worker {
	ctx, cancel := context.WithCancel(context.Background())
	w := &Worker{job: j, id: id, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(w.done)
		for ctx.Err() == nil {
			if err := w.session(ctx); err != nil && ctx.Err() == nil {
				j.failed(err)
			}
		}
	}()
	return w
}

// Abandon ends the worker wherever it is: a transaction that it has begun stays open
// until another worker of this id fences it, or its time is over.
func (w *Worker) Abandon() {
	w.cancel()
	<-w.done
}

// session works until something fails that only a new client gets over, or ctx ends.
func (w *Worker) session(ctx context.Context) error {
	j := w.job
	s, err := kgo.NewGroupTransactSession(append([]kgo.Opt{
		kgo.SeedBrokers(j.Bootstrap...), kgo.TransactionalID(fmt.Sprintf("%s-%d", j.Group, w.id)), kgo.TransactionTimeout(j.Timeout),
		kgo.ConsumerGroup(j.Group), kgo.ConsumeTopics(j.From), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RequireStableFetchOffsets(), kgo.SessionTimeout(j.Timeout), kgo.HeartbeatInterval(j.Timeout / 10),
		kgo.DefaultProduceTopic(j.To), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MetadataMinAge(100 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
		kgo.RebalanceTimeout(2 * j.Timeout), // also how long a JoinGroup waits for a broker that hangs
		kgo.DialTimeout(2 * time.Second), kgo.ProduceRequestTimeout(3 * time.Second), kgo.RequestTimeoutOverhead(2 * time.Second),
	}, j.Options...)...)
	if err != nil {
		return err
	}
	defer s.Close()
	for ctx.Err() == nil {
		fetches := s.PollRecords(ctx, pollRecords)
		for _, e := range fetches.Errors() {
			if ctx.Err() == nil {
				w.job.failed(fmt.Errorf("fetch: %w", e.Err))
			}
		}
		if fetches.NumRecords() == 0 {
			continue
		}
		if err := w.transact(ctx, s, fetches); err != nil {
			return err
		}
	}
	return nil
}

// transact transforms what was fetched, in one transaction.
func (w *Worker) transact(ctx context.Context, s *kgo.GroupTransactSession, fetches kgo.Fetches) error {
	if err := s.Begin(); err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	var mu sync.Mutex
	var failed error
	fetches.EachRecord(func(r *kgo.Record) {
		s.Produce(ctx, &kgo.Record{Partition: r.Partition, Value: Source{r.Partition, r.Offset}.value()}, func(_ *kgo.Record, err error) {
			mu.Lock()
			defer mu.Unlock()
			if failed == nil && err != nil {
				failed = fmt.Errorf("produce: %w", err)
			}
		})
	})
	if err := s.Client().Flush(ctx); err != nil {
		return err
	}
	if !w.job.Steady && rand.IntN(100) == 0 { // a worker may stall for longer than its transaction may take
		select {
		case <-time.After(w.job.Timeout * 3 / 2):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	mu.Lock()
	err := failed
	mu.Unlock()
	if err != nil {
		w.job.failed(err)
	}
	committed, end := s.End(ctx, kgo.TransactionEndTry(err == nil))
	if committed {
		w.job.committed.Add(1)
	}
	if end != nil {
		return errors.Join(fmt.Errorf("end: %w", end), err)
	}
	return nil
}
