package tiering

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
	"thermocline/wal/trace"
)

func randomUint64() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails: the runtime ends the process instead
	return binary.LittleEndian.Uint64(b[:])
}

// uploader puts the objects of one kind of work: segments, or the directory.
// Each kind has one of its own, so that what holds up the directory never holds
// up a segment. It is for one goroutine.
type uploader struct {
	o     *Options
	store object.Store // whose small requests end within AttemptTimeout
	pace  *pace
	look  func(now time.Time) // keeps the pace informed during a long upload; may be nil
	span  *trace.Span         // of the work at hand; may be nil
	spent *names
	count *counters
	// failing tells since when nothing has succeeded, by the monotonic clock; nil: all is well.
	failing atomic.Pointer[time.Time]
	// least is what an upload must move within AttemptTimeout, or it is begun
	// anew: halved when one was, so that a slow link is slow and never a stop.
	least int64
}

func newUploader(o *Options, p *pace, spent *names, count *counters) uploader {
	return uploader{o: o, store: bounded{o.Store, o.AttemptTimeout}, pace: p, spent: spent, count: count, least: movesMost}
}

// recheckEvery is after how many attempts a body is held against its checksum, even though
// the store seems to be away: some refuse wrong bytes in no other way.
const recheckEvery = 8

// upload puts an object under a name of its own and verifies it, with backoff,
// as often as attempts says (0: until ctx ends). It returns the key below the
// cluster's prefix.
func (u *uploader) upload(ctx context.Context, name format.Name, body object.Body, crc uint32, attempts int) (string, error) {
	for attempt := 0; ; attempt++ {
		name.Random = u.o.Random()
		key := name.Key()
		err := u.attempt(ctx, key, body, crc)
		if err == nil {
			return key, nil
		}
		// Whatever the answer was, the object may be there, now or later.
		u.giveUp(name)
		if ctx.Err() != nil {
			return "", fmt.Errorf("tiering: upload of %s: %w", key, context.Cause(ctx))
		}
		u.failed("upload", err, attempt)
		if !errors.Is(err, object.ErrUnavailable) || attempt%recheckEvery == recheckEvery-1 {
			if found, unreadable := object.Checksum(body); found != crc || unreadable != nil {
				return "", fmt.Errorf("tiering: %s was damaged on this broker before its upload, and is to be built again: %w", key, errors.Join(err, unreadable))
			}
		}
		if attempt+1 == attempts {
			return "", fmt.Errorf("tiering: upload of %s: %w", key, err)
		}
		if !u.wait(ctx, attempt) {
			return "", fmt.Errorf("tiering: upload of %s: %w", key, context.Cause(ctx))
		}
	}
}

// attempt is one PUT and the check of it. The check is repeated for a while,
// since it is cheaper than another upload.
func (u *uploader) attempt(ctx context.Context, key string, body object.Body, crc uint32) error {
	u.count.attempts.Add(1)
	full := format.ObjectKey(u.o.Cluster, key)
	err := u.put(ctx, full, body, crc)
	u.span.Step("upload")
	if err != nil {
		return err
	}
	defer u.span.Step("verify")
	for n := 0; ; n++ {
		err := verify(ctx, u.store, full, body, crc)
		if err == nil || !errors.Is(err, object.ErrUnavailable) || n == verifyAttempts {
			return err
		}
		u.failed("verify", err, n)
		if !u.wait(ctx, n) {
			return err
		}
	}
}

// put sends the body at our pace, for as long as it moves.
func (u *uploader) put(ctx context.Context, key string, body object.Body, crc uint32) error {
	// After a failure parts are better: each is tried again by itself.
	o := object.PutOptions{CRC32C: crc, Pace: u.pacer(), Unhurried: u.pace.unhurried() && u.failing.Load() == nil}
	err := putMoving(ctx, u.o.Store, key, body, o, u.o.AttemptTimeout, u.least)
	switch {
	case err == nil:
		u.least = min(2*u.least, movesMost)
	case errors.Is(err, errStalled):
		u.least = max(u.least/2, movesLeast)
	}
	return err
}

// pacer is the object.PutOptions.Pace of one upload.
func (u *uploader) pacer() func(context.Context, int) error {
	var mu sync.Mutex
	var looked time.Time
	return func(ctx context.Context, n int) error {
		now := u.o.Now()
		mu.Lock()
		if u.look != nil && now.Sub(looked) >= u.o.Tick {
			looked = now
			u.look(now) // an upload takes longer than a tick, and may become urgent
		}
		mu.Unlock()
		return u.pace.wait(ctx, now, n)
	}
}

// Upload puts an object under a name of its own, once, and verifies it. It may
// take as long as it moves: nothing bounds the whole but ctx.
func Upload(ctx context.Context, store object.Store, key string, body object.Body, crc uint32) error {
	if err := putMoving(ctx, store, key, body, object.PutOptions{CRC32C: crc}, defaultAttempt, movesLeast); err != nil {
		return err
	}
	return verify(ctx, bounded{store, defaultAttempt}, key, body, crc)
}

// VerifyUpload checks that a store has a body under a key: by the store's checksum, or else by reading it back.
func VerifyUpload(ctx context.Context, store object.Store, key string, body object.Body, crc uint32) error {
	return verify(ctx, store, key, body, crc)
}

var errStalled = errors.New("the upload has stalled")

// putMoving sends a body until a window has passed in which less than least of
// it was read: errStalled.
func putMoving(ctx context.Context, store object.Store, key string, body object.Body, o object.PutOptions, window time.Duration, least int64) error {
	ctx, cancel := context.WithCancelCause(ctx)
	counted := &countedBody{Body: body}
	var watch sync.WaitGroup
	watch.Go(func() {
		if !counted.moving(ctx, window, least) {
			cancel(errStalled)
		}
	})
	o.IfAbsent, o.Unique = true, true
	err := store.Put(ctx, key, counted, o)
	if err != nil && context.Cause(ctx) == errStalled {
		err = errors.Join(errStalled, err)
	}
	cancel(nil)
	watch.Wait()
	return err
}

// countedBody counts the bytes read, those read again as well.
type countedBody struct {
	object.Body
	read atomic.Int64
}

// ReadAt implements io.ReaderAt.
func (b *countedBody) ReadAt(p []byte, at int64) (int, error) {
	n, err := b.Body.ReadAt(p, at)
	b.read.Add(int64(n))
	return n, err
}

// moving returns true when ctx ends, and false as soon as a window has passed
// in which less than least was read. Once all has been read, the store has
// between one and two windows for its answer.
func (b *countedBody) moving(ctx context.Context, window time.Duration, least int64) bool {
	t := time.NewTicker(window)
	defer t.Stop()
	for last := int64(0); ; {
		select {
		case <-ctx.Done():
			return true
		case <-t.C:
		}
		now := b.read.Load()
		if now == last || now-last < least && now < b.Size() {
			return false
		}
		last = now
	}
}

// bounded is a store whose small requests end after a while. Nothing here asks
// for more than runRead at once.
type bounded struct {
	object.Store
	each time.Duration
}

// GetRange implements object.Store.
func (b bounded) GetRange(ctx context.Context, key string, at int64, p []byte) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, b.each)
	defer cancel()
	return b.Store.GetRange(ctx, key, at, p)
}

// List implements object.Store. It may take as long as keys come.
func (b bounded) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := time.AfterFunc(b.each, func() { cancel(errStalled) })
	defer watch.Stop()
	return b.Store.List(ctx, prefix, after, func(i object.Info) bool {
		watch.Reset(b.each)
		return fn(i)
	})
}

// Head implements object.Store.
func (b bounded) Head(ctx context.Context, key string) (object.Info, error) {
	ctx, cancel := context.WithTimeout(ctx, b.each)
	defer cancel()
	return b.Store.Head(ctx, key)
}

// verify asks the store what it has under key, and reads it back where the store
// cannot tell the checksum. It returns nil when that is body, with checksum crc.
func verify(ctx context.Context, store object.Store, key string, body object.Body, crc uint32) error {
	info, err := store.Head(ctx, key)
	if err != nil {
		return err
	}
	if info.Size != body.Size() {
		return fmt.Errorf("verify %s: expected %d bytes, found %d: %w", key, body.Size(), info.Size, object.ErrCorrupt)
	}
	if info.HasCRC {
		if info.CRC32C != crc {
			return fmt.Errorf("verify %s: expected crc %08x, found %08x: %w", key, crc, info.CRC32C, object.ErrCorrupt)
		}
		return nil
	}
	buf := make([]byte, min(info.Size, runRead))
	var found uint32
	for at := int64(0); at < info.Size; {
		p := buf[:min(int64(len(buf)), info.Size-at)]
		n, err := store.GetRange(ctx, key, at, p)
		if err != nil {
			return err
		}
		if n < len(p) {
			return fmt.Errorf("verify %s: expected %d bytes at %d, found %d: %w", key, len(p), at, n, object.ErrCorrupt)
		}
		found = format.UpdateChecksum(found, p)
		at += int64(n)
	}
	if found != crc {
		return fmt.Errorf("verify %s: expected crc %08x, read back %08x: %w", key, crc, found, object.ErrCorrupt)
	}
	return nil
}

// wait sleeps for a backoff with jitter; false when ctx has ended.
func (u *uploader) wait(ctx context.Context, attempt int) bool {
	defer u.span.Step("back off")
	return sleep.For(ctx, sleep.Backoff{Min: u.o.BackoffMin, Max: u.o.BackoffMax}.Jittered(attempt))
}

// failed counts a failure and logs it: the first ones of a streak, then one in
// sixteen, so that a long outage does not fill the log.
func (u *uploader) failed(what string, err error, attempt int) {
	u.count.failures.Add(1)
	u.span.Fail(err)
	u.failing.CompareAndSwap(nil, new(u.o.Now()))
	if attempt < 3 || attempt%16 == 0 {
		u.o.Logger.Warn("tiering: "+what+" failed; will retry", "shard", u.o.Shard, "attempt", attempt+1, "error", err)
	}
}

// failingFor is how long nothing has succeeded; 0: all is well.
func (u *uploader) failingFor(now time.Time) time.Duration {
	since := u.failing.Load()
	if since == nil {
		return 0
	}
	return max(0, now.Sub(*since))
}

// giveUp remembers a name that will never be committed.
func (u *uploader) giveUp(n format.Name) {
	u.count.orphans.Add(1)
	u.spent.add(n)
}

// names remembers the last givenUpMax names that nothing will ever refer to.
type names struct {
	mu   sync.Mutex
	list []format.Name
}

func (l *names) add(n format.Name) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.list) == givenUpMax {
		l.list = l.list[1:]
	}
	l.list = append(l.list, n)
}

func (l *names) all() []format.Name {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]format.Name(nil), l.list...)
}

// GivenUp lists uploads that this sealer will never commit, so that nobody has ever read
// them: orphans before a higher term comes, if they are in the store at all.
func (s *Sealer) GivenUp() []format.Name { return s.spent.all() }

const (
	// verifyAttempts bounds the checks of one upload before it is repeated.
	verifyAttempts = 6
	// movesMost and movesLeast bound what an upload must move within
	// AttemptTimeout: with 90 s, 12 KiB/s at first and 180 B/s at the end.
	movesMost  = 1 << 20
	movesLeast = 16 << 10
)
