package ingest

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/tiering/format"
)

// indexPartition names the cold part of a partition as of one view.
func indexPartition(v *partition.View) index.Partition {
	return index.Partition{Manifest: v.Manifest, Ref: v.Ref, LogStart: v.LogStart, TieredEnd: v.TieredEnd, Cleaned: v.GapsBelow(), Loans: v.Loans}
}

// coldReads are the reads of the store on behalf of fetches. A read outlives a
// fetch that has lost patience: whoever asks for the same records next takes it
// over, so that what hangs holds one place however often it is asked for. When
// places or memory are short, reads that nobody waits for are given up.
type coldReads struct {
	srv    *fetchHandler
	memory *answerMemory
	sent   index.Meter // what is read in order to be sent

	mu      sync.Mutex
	m       map[coldPlace]*coldRead
	running int
}

// coldPlace is where a read begins, and whether it ends at the last stable offset.
type coldPlace struct {
	key       partition.Key
	offset    int64
	committed bool
}

// coldRead is in the table while it runs, while a fetch holds it, and for a moment
// after it has failed. Its fields are guarded by the table's lock, but for data,
// which whoever holds the read may use once it is done.
type coldRead struct {
	key    coldPlace
	taken  int64 // of coldReads.memory
	paid   int64 // of coldReads.sent, for what has not been sent yet
	cancel context.CancelFunc
	began  time.Time
	plans  []*fetchPlan // that hold it
	done   bool
	data   *index.Data
	err    error
	until  time.Time // a failure is told again until then, and the store not asked
}

func newColdReads(s *fetchHandler, memory int64, pace *index.Pace) *coldReads {
	return &coldReads{srv: s, memory: newAnswerMemory(memory), sent: index.Meter{Pace: pace}, m: map[coldPlace]*coldRead{}}
}

// join returns the read that begins at that key, which plan then holds until it
// leaves: one that is there, or a new one, as of v; nil when there is no room for it now.
func (c *coldReads) join(plan *fetchPlan, v *partition.View, t *target, key coldPlace, req index.ReadRequest) *coldRead {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.m[key]; r != nil && (r.err == nil || now.Before(r.until)) {
		r.plans = append(r.plans, plan)
		return r
	}
	if c.sent.Due() > 0 {
		return nil
	}
	for c.running >= maxColdReads {
		if !c.giveUpLocked() {
			return nil
		}
	}
	want := int64(max(req.MaxBytes, 1))
	if pace := c.sent.Pace.Load(); pace > 0 {
		want = min(want, max(pace/coldSteps, coldLeast))
	}
	taken := c.memory.try(want, min(want, coldLeast))
	for taken == 0 {
		if !c.giveUpLocked() {
			return nil
		}
		taken = c.memory.try(want, min(want, coldLeast))
	}
	r := &coldRead{key: key, taken: taken, began: now, plans: []*fetchPlan{plan}}
	ctx, cancel := context.WithTimeout(c.srv.wire.Closing(), coldWait)
	r.cancel = cancel
	c.m[key] = r
	c.running++
	c.payLocked(r, taken)
	req.MaxBytes = int(taken)
	at := *t
	var tail []format.AbortedTransaction
	if req.Committed {
		tail = v.Aborted(req.Offset, req.UpTo)
	}
	c.srv.wire.Go(func() {
		data, err := c.srv.cold.Read(ctx, req)
		cancel()
		if err == nil {
			data.AddAborted(tail)
		}
		if err != nil {
			c.srv.coldFailed(&at, req.Offset, err)
		}
		c.finish(r, data, err)
	})
	return r
}

// finish notes a read's result and wakes who waits for it.
func (c *coldReads) finish(r *coldRead, data *index.Data, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r.done, r.data, r.err = true, data, err
	if c.m[r.key] != r { // given up: its place is taken
		if data != nil {
			data.Release()
		}
		return
	}
	c.running--
	if err == nil {
		c.payLocked(r, int64(data.Bytes))
	}
	if err == nil && int64(data.Bytes) > r.taken { // one batch, larger than what was asked for
		c.memory.owe(int64(data.Bytes) - r.taken)
		r.taken = int64(data.Bytes)
	}
	if err != nil {
		r.until = time.Now().Add(coldFailureKept)
		c.forgetFailuresLocked()
	}
	for _, plan := range r.plans {
		plan.signal()
	}
	c.settleLocked(r)
}

// payLocked changes what a read has paid for: what it may bring, then what it has
// brought. What is never sent costs nothing in the end, however often it is asked for.
func (c *coldReads) payLocked(r *coldRead, bytes int64) {
	c.sent.Spend(bytes - r.paid)
	r.paid = bytes
}

// send notes that the first n bytes of a read leave in an answer, as pieces: the first
// answer's are paid for.
func (c *coldReads) send(r *coldRead, pieces [][]byte, n int) {
	next := r.data.NextOffset
	if n < r.data.Bytes {
		eachBatch(pieces, func(b batchHead) bool { next = b.last + 1; return true })
	}
	r.data.Sent(n, next)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.payLocked(r, int64(n))
	r.paid = 0
}

// leave gives a read back.
func (c *coldReads) leave(plan *fetchPlan, r *coldRead) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range r.plans {
		if r.plans[i] == plan {
			r.plans = append(r.plans[:i], r.plans[i+1:]...)
			break
		}
	}
	c.settleLocked(r)
}

// settleLocked frees what a read holds once it is done and nobody holds it.
func (c *coldReads) settleLocked(r *coldRead) {
	if !r.done || len(r.plans) > 0 && r.err == nil {
		return
	}
	c.payLocked(r, 0)
	c.memory.give(r.taken)
	r.taken = 0
	if r.err != nil {
		return // kept for a moment
	}
	if r.data != nil {
		r.data.Release()
		r.data = nil
	}
	if c.m[r.key] == r {
		delete(c.m, r.key)
	}
}

// giveUpLocked ends the oldest read that nobody waits for; false if there is none.
// What it has downloaded stays in the cache.
func (c *coldReads) giveUpLocked() bool {
	var oldest *coldRead
	for _, r := range c.m {
		if !r.done && len(r.plans) == 0 && (oldest == nil || r.began.Before(oldest.began)) {
			oldest = r
		}
	}
	if oldest == nil {
		return false
	}
	oldest.cancel()
	delete(c.m, oldest.key)
	c.running--
	c.payLocked(oldest, 0)
	c.memory.give(oldest.taken)
	oldest.taken = 0
	return true
}

// forgetFailuresLocked keeps the table small while the store is away.
func (c *coldReads) forgetFailuresLocked() {
	if len(c.m) <= 4*maxColdReads {
		return
	}
	now := time.Now()
	for key, r := range c.m {
		if r.err != nil && !now.Before(r.until) {
			delete(c.m, key)
		}
	}
}

// pause is how long a fetch for which there was no room waits until it looks again.
func (c *coldReads) pause() time.Duration {
	return min(max(c.sent.Due(), coldRetry), coldRetryMost) + rand.N(coldRetry)
}

// result is what a read has brought, if it is done.
func (c *coldReads) result(r *coldRead) (data *index.Data, err error, done bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return r.data, r.err, r.done
}
