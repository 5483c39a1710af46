package metadata

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// Batched returns a store that joins the transactions of concurrent callers, so that thousands of
// small changes take tens of writes. Each caller gets the outcome that it would have got alone;
// several may get the same revision. The callers bound the queue, since each waits for its outcome.
func Batched(s Store) Store { return &batched{Store: s} }

type batched struct {
	Store

	mu      sync.Mutex
	queue   []*queuedTxn
	writing bool // a goroutine works the queue off, and ends when that is empty
}

type queuedTxn struct {
	Txn
	ctx      context.Context
	done     chan struct{}
	revision int64
	err      error
}

func (b *batched) Commit(ctx context.Context, t Txn) (int64, error) {
	q := &queuedTxn{Txn: t, ctx: ctx, done: make(chan struct{})}

	b.mu.Lock()
	b.queue = append(b.queue, q)
	if !b.writing {
		b.writing = true
		go b.drain()
	}
	b.mu.Unlock()

	select {
	case <-q.done:
		return q.revision, q.err
	case <-ctx.Done():
		return 0, fmt.Errorf("metadata: commit: %w", ctx.Err())
	}
}

func (b *batched) drain() {
	for {
		parts, joined := b.take()
		if len(parts) == 0 {
			return
		}

		if len(parts) > 1 {
			// No caller's end may fail the others. The store's own timeout bounds the call.
			revision, err := b.Store.Commit(context.WithoutCancel(parts[0].ctx), joined)
			if !refusedWhole(err) {
				for _, q := range parts {
					q.finish(revision, err)
				}
				continue
			}
		}

		var alone sync.WaitGroup
		for _, q := range parts {
			alone.Go(func() { q.finish(b.Store.Commit(q.ctx, q.Txn)) })
		}
		alone.Wait()
	}
}

// refusedWhole tells that nothing was written, for a reason that may be one part's alone.
func refusedWhole(err error) bool {
	return errors.Is(err, ErrFenced) || errors.Is(err, ErrTooLarge) || errors.Is(err, ErrLeaseLost) || errors.Is(err, ErrFull)
}

func (q *queuedTxn) finish(revision int64, err error) {
	q.revision = revision
	q.err = err
	close(q.done)
}

// take joins the oldest transactions, as far as they fit into one and share no key.
func (b *batched) take() (parts []*queuedTxn, joined Txn) {
	b.mu.Lock()
	defer b.mu.Unlock()

	taken := map[string]bool{}
	bytes := 0
	for ; len(b.queue) > 0; b.queue = b.queue[1:] {
		q := b.queue[0]
		if q.ctx.Err() != nil {
			continue
		}

		keys := q.keys()
		shared := false
		for _, key := range keys {
			shared = shared || taken[key]
		}
		for _, w := range q.Writes {
			bytes += len(w.Value)
		}

		full := max(len(joined.Guards)+len(q.Guards), len(joined.Writes)+len(q.Writes)) > TxnOpsMax || bytes > TxnBytesMax
		if len(parts) > 0 && (shared || full) {
			break
		}

		for _, key := range keys {
			taken[key] = true
		}
		parts = append(parts, q)
		joined.Guards = append(joined.Guards, q.Guards...)
		joined.Writes = append(joined.Writes, q.Writes...)
	}

	if len(parts) == 0 {
		b.queue = nil
		b.writing = false
	}
	return parts, joined
}

// keys lists the rows that a transaction reads or writes.
func (t *Txn) keys() (keys []string) {
	for _, g := range t.Guards {
		keys = append(keys, g.Key)
	}
	for _, w := range t.Writes {
		keys = append(keys, w.Key)
	}
	return keys
}
