package erasure

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

const (
	// checksPerDeadline and checkMax set the pause between two checks for removals.
	checksPerDeadline = 64
	checkMax          = time.Minute
	// deletingMax bounds the purges whose garbage is followed one by one.
	deletingMax = 64
	// progressBytesMax is more than the object has with that many.
	progressBytesMax = 16 << 10
	// requestTimeout is longer than the store's client tries.
	requestTimeout = 2 * time.Minute
	// failuresToWarn leaves out the first failure, which may come with the end of the leadership.
	failuresToWarn = 2
)

// Shard is a shard that is led here.
type Shard interface {
	// Removals is a digest that changes whenever records in the store are removed; 0 while none ever was.
	Removals() uint64
	// Purge is that of tiering.Sealer.
	Purge(ctx context.Context, after format.SegmentID) (last format.SegmentID, more bool, err error)
	// Garbage tells the indexes of the first and the last commit whose garbage is still in the store; 0 if none.
	Garbage() (first, last uint64)
}

// Options say how an Eraser works.
type Options struct {
	Cluster string
	ID      uint32
	Shard   Shard
	Store   object.Store
	// Deadline is tiering.erasure.deadline.ms, Held how long garbage stays for readers and restores.
	Deadline, Held time.Duration
	// Cached is how long brokers' caches may keep an object that the store has deleted. It may be nil.
	Cached func() time.Duration
	// Promoted is when the store was last a copy, or the zero time. What the copier had kept of removed
	// records is in orphans since then, which a scrub deletes.
	Promoted time.Time
	// Purging is called when a purge begins that nobody has asked for.
	Purging func()
	Logger  *slog.Logger
	Now     func() time.Time
}

// Deadline is the one that can be kept: at least half of the configured one is for waiting and purging,
// however long garbage is held.
func Deadline(configured, held time.Duration) time.Duration {
	return max(configured, configured/2+held)
}

// progress is what the bucket has of a shard's erasure.
type progress struct {
	// Digest is Shard.Removals as of the beginning of the last purge.
	Digest uint64 `json:"digest"`
	// Pending is when the first removal after that was noticed; 0: none was.
	Pending int64 `json:"pending,omitempty"`
	// Purging is what Pending was when the purge began that is under way; 0: none is. It has passed segment After.
	Purging  int64            `json:"purging,omitempty"`
	After    format.SegmentID `json:"after,omitempty"`
	Deleting []deleting       `json:"deleting,omitempty"`
	// Scrubbed is Options.Promoted once those orphans are gone.
	Scrubbed int64  `json:"scrubbed,omitempty"`
	CRC32C   uint32 `json:"crc32c,omitempty"`
}

// checksum is that of p's JSON without the checksum. It leaves out Scrubbed too, or version 0.3.0 would find
// the object damaged. Damage to that member only has the scrub awaited again.
func (p progress) checksum() uint32 {
	p.CRC32C, p.Scrubbed = 0, 0
	body, _ := json.Marshal(p) // numbers cannot fail
	return object.CRC32C(body)
}

// deleting is a purge that ended at the time Purged, whose removals from Since on are in garbage up to Index.
type deleting struct {
	Since  int64  `json:"since"`
	Index  uint64 `json:"index"`
	Purged int64  `json:"purged"`
	// Deleted is when that garbage was found gone, if caches may still have it.
	Deleted int64 `json:"deleted,omitempty"`
}

// Eraser is one term's work on a shard.
type Eraser struct {
	o Options
	// turn is held by who changes the progress. That is replaced as a whole, and nil until it has been read.
	turn     chan struct{}
	progress atomic.Pointer[progress]
	stored   []byte // what the bucket has
}

// New returns an Eraser; nothing runs yet.
func New(o Options) *Eraser { return &Eraser{o: o, turn: make(chan struct{}, 1)} }

// Run keeps the deadline until ctx ends.
func (e *Eraser) Run(ctx context.Context) {
	for failures := 0; ; {
		err := e.step(ctx, false)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			failures++
			if failures == failuresToWarn {
				e.o.Logger.Warn("erasing deleted records from the store failed: they stay there, and this is tried again", "error", err)
			}
		default:
			if failures >= failuresToWarn {
				e.o.Logger.Info("erasing deleted records from the store has recovered")
			}
			failures = 0
		}

		if !sleep.For(ctx, min(checkMax, e.o.Deadline/checksPerDeadline)) {
			return
		}
	}
}

// Reclaim purges all that has been removed so far, without waiting for its time.
func (e *Eraser) Reclaim(ctx context.Context) error { return e.step(ctx, true) }

// Age is how long ago the oldest removal was noticed whose records may still be in the bucket; 0 if there is none.
func (e *Eraser) Age() time.Duration {
	p := e.progress.Load()
	if p == nil {
		p = &progress{}
	}

	since := cmp.Or(p.Purging, p.Pending)
	if len(p.Deleting) > 0 {
		since = p.Deleting[0].Since
	}

	if e.progress.Load() != nil && e.AwaitsScrub() && e.o.Shard.Removals() != 0 {
		since = e.o.Promoted.UnixMilli()
	}

	if since == 0 && e.o.Shard.Removals() == p.Digest {
		return 0
	}
	// Operators take 0 for proof that all is erased, so a removal counts before the next check notices it.
	if since == 0 {
		return time.Millisecond
	}
	return max(time.Millisecond, e.o.Now().Sub(time.UnixMilli(since)))
}

// AwaitsScrub tells that the store may still have what a copier had kept.
func (e *Eraser) AwaitsScrub() bool {
	p := e.progress.Load()
	return !e.o.Promoted.IsZero() && (p == nil || p.Scrubbed != e.o.Promoted.UnixMilli())
}

// Scrubbed records that a scrub has left no orphan. It does not wait for a purge, and leaves it to the next scrub then.
func (e *Eraser) Scrubbed(ctx context.Context) error {
	if !e.AwaitsScrub() || e.progress.Load() == nil {
		return nil
	}

	select {
	case e.turn <- struct{}{}:
		defer func() { <-e.turn }()
	default:
		return nil
	}

	p := *e.progress.Load()
	p.Scrubbed = e.o.Promoted.UnixMilli()
	return e.save(ctx, p)
}

// GarbageAge is how old a commit's garbage is at least, if a purge has ended since; else 0. An idle shard's
// own clock stands still, so each new leader would begin to wait again.
func (e *Eraser) GarbageAge(index uint64) time.Duration {
	if p := e.progress.Load(); p != nil {
		if i := slices.IndexFunc(p.Deleting, func(d deleting) bool { return d.Index >= index }); i >= 0 {
			return e.o.Now().Sub(time.UnixMilli(p.Deleting[i].Purged))
		}
	}
	return 0
}

// step notes what has happened, and purges if it is time or somebody asks.
func (e *Eraser) step(ctx context.Context, asked bool) error {
	select {
	case e.turn <- struct{}{}:
		defer func() { <-e.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	if e.progress.Load() == nil {
		if e.o.Shard.Removals() == 0 && !asked && e.o.Promoted.IsZero() {
			return nil
		}
		if err := e.load(ctx); err != nil {
			return err
		}
	}

	p := *e.progress.Load()
	digest, now := e.notice(&p)

	// A purge is put off for half of the time that there is, so that it takes many removals at once.
	wait := (Deadline(e.o.Deadline, e.o.Held) - e.o.Held) / 2
	if asked || p.Purging == 0 && p.Pending != 0 && now-p.Pending >= wait.Milliseconds() {
		p.Digest = digest
		p.Purging = cmp.Or(p.Purging, p.Pending, now)
		p.Pending = 0
		p.After = 0
		if !asked {
			e.o.Purging()
		}
	}

	// A store that does not take the progress is no reason not to try the rest.
	unsaved := e.save(ctx, p)
	for p.Purging != 0 {
		last, more, err := e.o.Shard.Purge(ctx, p.After)
		if err != nil {
			return err
		}

		p.After = last
		if !more {
			e.finish(&p)
		}
		e.notice(&p)
		unsaved = e.save(ctx, p)
	}
	return unsaved
}

// notice brings p up to date with the shard.
func (e *Eraser) notice(p *progress) (digest uint64, now int64) {
	digest = e.o.Shard.Removals()
	now = e.o.Now().UnixMilli()

	// A time that is ahead comes from a wrong clock, and must not put the purge off.
	if p.Pending == 0 && digest != p.Digest || p.Pending > now {
		p.Pending = now
	}

	p.Deleting = e.unfinished(p.Deleting)
	return digest, now
}

// unfinished returns the purges whose garbage is still in the store, or may be in a broker's cache.
func (e *Eraser) unfinished(purges []deleting) (left []deleting) {
	var cached time.Duration
	if e.o.Cached != nil {
		cached = e.o.Cached()
	}

	first, _ := e.o.Shard.Garbage()
	now := e.o.Now().UnixMilli()
	for _, d := range purges {
		if first != 0 && first <= d.Index {
			d.Deleted = 0
			left = append(left, d)
			continue
		}

		// A time that is ahead comes from a wrong clock.
		if d.Deleted == 0 || d.Deleted > now {
			d.Deleted = now
		}
		if now-d.Deleted < cached.Milliseconds() {
			left = append(left, d)
		}
	}
	return left
}

// finish ends a purge: all that it has removed is among the shard's garbage now.
func (e *Eraser) finish(p *progress) {
	_, last := e.o.Shard.Garbage()
	d := deleting{Since: p.Purging, Index: last, Purged: e.o.Now().UnixMilli()}
	list := p.Deleting
	if len(list) == deletingMax {
		d.Since = list[deletingMax-1].Since
		list = list[:deletingMax-1]
	}

	p.Purging = 0
	p.After = 0
	p.Deleting = append(slices.Clip(list), d)
}

func (e *Eraser) key() string {
	return fmt.Sprintf("%s%d.json", format.FolderErasure.In(e.o.Cluster), e.o.ID)
}

// load reads what earlier leaders have left.
func (e *Eraser) load(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	var p progress
	body := make([]byte, progressBytesMax)
	n, err := e.o.Store.GetRange(ctx, e.key(), 0, body)
	switch {
	case errors.Is(err, object.ErrNotFound):
		// A copy has no progress, and the other site's removals may have waited for most of their time.
		if digest := e.o.Shard.Removals(); digest != 0 && !e.o.Promoted.IsZero() {
			p = progress{Digest: digest, Purging: e.o.Promoted.UnixMilli()}
		}
	case err != nil && !errors.Is(err, object.ErrRange) && !errors.Is(err, object.ErrCorrupt):
		return err
	default:
		e.stored = body[:n]
		err := json.Unmarshal(e.stored, &p)
		sum := p.checksum()
		if err == nil && sum != p.CRC32C {
			err = fmt.Errorf("checksum: expected %08x, found %08x", p.CRC32C, sum)
		}
		if err != nil || len(p.Deleting) > deletingMax {
			e.o.Logger.Warn("the record of erasure's progress is damaged: the whole shard is purged again", "object", e.key(), "error", err)
			p = progress{Digest: e.o.Shard.Removals(), Purging: e.o.Now().UnixMilli()}
		}
	}

	// A recovery may have taken the log back. Garbage that is yet to come must not get the age of an old purge.
	_, last := e.o.Shard.Garbage()
	for i := range p.Deleting {
		if d := &p.Deleting[i]; d.Index > last {
			d.Index = last
			d.Purged = e.o.Now().UnixMilli()
		}
	}

	e.progress.Store(&p)
	return nil
}

// save makes p the progress, and stores it if it has changed.
func (e *Eraser) save(ctx context.Context, p progress) error {
	p.CRC32C = p.checksum()
	e.progress.Store(&p)

	body, err := json.Marshal(p)
	if err != nil || bytes.Equal(body, e.stored) {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := e.o.Store.Put(ctx, e.key(), bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}); err != nil {
		return err
	}
	e.stored = body
	return nil
}
