package fetch

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/ingest/partition/delivery"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/wal/shard"
)

// sharePartitions is the table of the partitions from which share groups have fetched lately.
type sharePartitions struct {
	mu      sync.Mutex
	byGroup map[string]map[sharePlace]*sharePartition
	count   int

	opening atomic.Int32
	spans   atomic.Int64 // of all machines
}

// sharePlace names a partition in one shard, because epochs of different shards do not compare.
type sharePlace struct {
	key   partition.Key
	shard metadata.ShardID
}

// sharePartition drives the delivery.Machine of one group in one partition. Its lock comes before
// the table's.
type sharePartition struct {
	shares *Shares
	group  string
	topic  string
	place  sharePlace
	// unsaved is set while the last write has failed. The next fetch repeats it.
	unsaved atomic.Bool

	mu      sync.Mutex
	machine *delivery.Machine // nil until the share is open
	replica backend.Replica
	limits  delivery.Limits
	opening bool
	// failure is why the share could not be opened. It is returned until retryAt.
	failure error
	retryAt int64
	// waiters are woken once, when there may be something new to acquire.
	waiters map[*partition.Waiter]struct{}
	spans   int
	// The timer expires locks, and removes the entry when it has not been used for a while.
	timer         *time.Timer
	timerAt, used int64
	removed       bool
}

func (t *sharePartitions) of(group string) []*sharePartition {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.byGroup[group]))
}

// lockPartition returns a partition's entry with its lock held. It returns nil if there is none, and
// none may be added.
func (r *shareRequest) lockPartition(target *backend.Target, add bool) *sharePartition {
	t := &r.partitions
	place := sharePlace{key: target.Key, shard: target.Shard}

	for {
		t.mu.Lock()
		p := t.byGroup[r.group][place]
		if p == nil && add && t.count < maxSharePartitions {
			if t.byGroup[r.group] == nil {
				t.byGroup[r.group] = map[sharePlace]*sharePartition{}
			}
			p = &sharePartition{
				shares:  r.Shares,
				group:   r.group,
				topic:   target.Topic.Name,
				place:   place,
				waiters: map[*partition.Waiter]struct{}{},
			}
			t.byGroup[r.group][place] = p
			t.count++
		}
		t.mu.Unlock()

		if p == nil {
			return nil
		}

		// The entry may have been removed before its lock was taken. The next round adds another.
		p.mu.Lock()
		if !p.removed {
			p.replica = target.Replica
			p.limits = r.limits()
			p.used = r.now()
			p.arm(p.used + shareIdle.Milliseconds())
			return p
		}
		p.mu.Unlock()
	}
}

func (t *sharePartitions) closeAll() {
	t.mu.Lock()
	groups := slices.Collect(maps.Keys(t.byGroup))
	t.mu.Unlock()

	for _, group := range groups {
		for _, p := range t.of(group) {
			p.mu.Lock()
			p.remove()
			p.mu.Unlock()
		}
	}
}

func (p *sharePartition) remove() {
	if p.removed {
		return
	}

	p.removed = true
	p.timer.Stop()
	p.use(nil)

	t := &p.shares.partitions
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byGroup[p.group], p.place)
	if len(t.byGroup[p.group]) == 0 {
		delete(t.byGroup, p.group)
	}
	t.count--
}

// use replaces the machine.
func (p *sharePartition) use(m *delivery.Machine) {
	p.machine = m
	p.account()
	p.wake()
}

func (p *sharePartition) account() {
	spans := 0
	if p.machine != nil {
		spans = p.machine.Spans()
	}
	p.shares.partitions.spans.Add(int64(spans - p.spans))
	p.spans = spans
}

func (p *sharePartition) wake() {
	for w := range p.waiters {
		w.Wake()
	}
	clear(p.waiters)
}

// view returns the partition's view, and drops the machine if that has been fenced. The view must be
// taken under the lock: an older one would not know the epoch of a share that has just been opened.
func (p *sharePartition) view(t *backend.Target) (partition.View, error) {
	v, ok := p.replica.State().View(t.Key)
	if !ok {
		return v, t.Missing()
	}
	if p.machine != nil && !p.machine.Serves(&v) {
		p.use(nil)
	}
	if p.machine != nil {
		p.change(func(m *delivery.Machine) { m.Trim(v.LogStart) })
	}
	return v, nil
}

// change calls fn with the machine, and wakes the waiting fetches if they can acquire more
// afterwards, or if another member keeps the window full.
func (p *sharePartition) change(fn func(*delivery.Machine)) {
	before, open := p.machine.Next(p.limits)
	blocker := ""
	if !open {
		blocker = p.machine.Blocker(p.limits)
	}

	fn(p.machine)
	p.account()

	next, ok := p.machine.Next(p.limits)
	moreToAcquire := ok && (!open || next < before)
	otherBlocker := !ok && !open && p.machine.Blocker(p.limits) != blocker
	if moreToAcquire || otherBlocker {
		p.wake()
	}
}

// store proposes the machine's state. done may be nil, and must not block.
func (p *sharePartition) store(done func(error)) {
	finish := func(err error) {
		p.unsaved.Store(err != nil)
		if done != nil {
			done(err)
		}
	}

	const spanBytes = 8
	w := p.machine.Store()
	err := p.replica.Propose(&shard.Proposal{
		Commands: []any{w},
		Bytes:    backend.CommandBytes + len(w.Group) + spanBytes*len(w.Spans),
		Acks:     shard.AcksAll,
		Class:    shard.ClassControl,
		Done:     func(outcomes []shard.Outcome) { finish(outcomes[0].Err) },
	})
	if err != nil {
		finish(err)
	}
}

// open starts to open the share unless that is under way. It returns false if too many others are,
// and the error of a recent attempt.
func (p *sharePartition) open(t backend.Target, reset int64) (bool, error) {
	s := p.shares
	if p.opening {
		return true, nil
	}
	if p.failure != nil && s.now() < p.retryAt {
		return false, p.failure
	}

	if s.partitions.opening.Add(1) > maxShareOpenings {
		s.partitions.opening.Add(-1)
		return false, nil
	}

	p.opening = true
	s.h.o.Wire.Go(func() {
		defer s.partitions.opening.Add(-1)
		ctx, cancel := context.WithTimeout(s.h.o.Wire.Closing(), shareWriteWait)
		defer cancel()
		opened, err := s.openShare(ctx, &t, p.group, reset)

		p.mu.Lock()
		defer p.mu.Unlock()
		p.opening = false
		p.failure = err
		p.retryAt = s.now() + storageErrorPause.Milliseconds()
		if err == nil && !p.removed {
			p.use(delivery.New(t.Key, opened))
		} else if !p.removed {
			p.arm(s.now() + shareFailedIdle.Milliseconds())
		}

		p.wake()
		if errors.Is(err, partition.ErrSharesFull) {
			s.logFull(&t, p.group, err)
		}
	})
	return true, nil
}

// logFull tells the operator what clients see only as KAFKA_STORAGE_ERROR.
func (s *Shares) logFull(t *backend.Target, group string, err error) {
	if _, ok := s.h.coldReads.failures.admit("share group "+group, s.h.o.Now()); ok {
		s.h.o.Logger.Warn("a share group cannot begin to read a partition: its consumers get KAFKA_STORAGE_ERROR and retry",
			"group", group, "topic", t.Topic.Name, "partition", t.Key.Partition, "error", err)
	}
}

// startOffset returns where a group begins in a partition in which it has no share yet.
func (s *Shares) startOffset(ctx context.Context, t *backend.Target, v *partition.View, group string, reset int64) (int64, error) {
	if err := s.o.FindGroup(ctx, group); err != nil {
		return 0, err
	}
	if reset == settings.ResetEarliest {
		return v.LogStart, nil
	}

	if s.o.IsAdded != nil {
		added, err := s.o.IsAdded(ctx, group, t.Key)
		if err != nil || added {
			return v.LogStart, err
		}
	}

	if !v.LatestKnown {
		return 0, kerr.OffsetNotAvailable
	}
	if reset == settings.ResetLatest {
		return v.HW, nil
	}

	found, err := s.o.OffsetForTime(ctx, t, s.h.o.Now().UnixMilli()-reset, v.HW)
	if found < 0 {
		return v.HW, err
	}
	return found, err
}

// openShare fences earlier leaders of a share, or creates it.
func (s *Shares) openShare(ctx context.Context, t *backend.Target, group string, reset int64) (*partition.Share, error) {
	v, ok := t.Replica.State().View(t.Key)
	if !ok {
		return nil, t.Missing()
	}

	start := int64(-1)
	if v.Share(group) == nil {
		var err error
		if start, err = s.startOffset(ctx, t, &v, group, reset); err != nil {
			return nil, err
		}
	}

	open := &partition.ShareWrite{Key: t.Key, Op: partition.OpenShare, Share: partition.Share{Group: group, Start: start}}
	opened, err := shard.DoOne(ctx, t.Replica, shard.ClassControl, backend.CommandBytes+len(group), open)
	if err != nil {
		return nil, err
	}
	return opened.(*partition.Share), nil
}

// arm has the timer fire at the given time, unless it fires earlier.
func (p *sharePartition) arm(at int64) {
	if p.timerAt != 0 && p.timerAt <= at {
		return
	}

	p.timerAt = at
	wait := time.Duration(at-p.shares.now()) * time.Millisecond
	if p.timer == nil {
		p.timer = time.AfterFunc(wait, p.tick)
	} else {
		p.timer.Reset(wait)
	}
}

func (p *sharePartition) tick() {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.shares.now()
	next := p.used + shareIdle.Milliseconds()
	locked := false

	p.timerAt = 0
	if p.machine != nil {
		p.release(func(m *delivery.Machine) delivery.Counts { return m.Expire(now, p.limits) })
		var deadline int64
		if deadline, locked = p.machine.Deadline(); locked {
			next = deadline
		}
	} else if p.failure != nil && !p.opening {
		next = max(p.used, p.retryAt) + shareFailedIdle.Milliseconds()
	}

	if p.removed || !locked && next <= now {
		p.remove()
		return
	}
	p.arm(next)
}

// leave releases a member's records.
func (p *sharePartition) leave(member string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.machine != nil {
		p.release(func(m *delivery.Machine) delivery.Counts { return m.Leave(p.limits, member) })
	}
}

// release stores the failed deliveries that fn has counted, if there are any.
func (p *sharePartition) release(fn func(*delivery.Machine) delivery.Counts) {
	var counts delivery.Counts
	p.change(func(m *delivery.Machine) { counts = fn(m) })
	if counts != (delivery.Counts{}) {
		p.count(counts)
		p.store(nil)
	}
}
