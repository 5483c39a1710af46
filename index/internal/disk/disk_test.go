package disk

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
	"thermocline/wal/vfs"
)

const (
	dir   = "cache"
	lease = 30 * time.Minute
)

// world is a cache on a disk in memory, and a store that has every segment until it is deleted.
// It lives in a bubble of package synctest.
type world struct {
	*Cache
	t     *testing.T
	mem   *vfs.Mem
	fs    *vfs.Faulty
	limit int64
	// recent is Options.RecentUploads.
	recent bool
	heads  atomic.Int64
	gets   atomic.Int64

	deleted    sync.Map // by key
	away       atomic.Bool
	damages    atomic.Bool
	reserve    atomic.Int64
	logEnd     atomic.Int64
	unreleased atomic.Int64
}

func inWorld(t *testing.T, limit int64, test func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, limit: limit}
		w.start(vfs.NewMem(1))
		defer w.stop()
		test(w)
	})
}

func (w *world) start(mem *vfs.Mem) {
	w.mem = mem
	w.fs = vfs.NewFaulty(mem, nil)
	w.Cache = Open(Options{FS: w.fs, Dir: dir, Bytes: w.limit, Reserve: w.reserve.Load, LogEnd: w.logEnd.Load, Lease: lease, RecentUploads: w.recent}, Store{Head: w.head, Get: w.get}, slog.New(slog.DiscardHandler))
	synctest.Wait()
}

func (w *world) stop() {
	w.Close()
	if n := w.unreleased.Load(); n != 0 {
		w.t.Errorf("expected every fill to be released once, found %d left", n)
	}
}

func (w *world) head(_ context.Context, key string) error {
	if w.heads.Add(1); w.away.Load() {
		return object.ErrUnavailable
	}
	if _, gone := w.deleted.Load(key); gone {
		return object.ErrNotFound
	}
	return nil
}

func (w *world) pass(d time.Duration) {
	sleep.For(w.t.Context(), d)
	synctest.Wait()
}

// slowWrites has each write of the cache take a while, in which the log is written so many times.
func (w *world) slowWrites(each time.Duration, logWrites int64) {
	w.fs.SetJudge(func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite {
			sleep.For(w.t.Context(), each)
			w.logEnd.Add(logWrites)
		}
		return nil
	})
}

func key(segment int) string {
	return format.Name{Kind: format.KindSegment, Shard: 1, Term: 2, Number: uint64(segment), Random: 0xfedcba9876543210}.Key()
}

var noise = sync.OnceValue(func() []byte {
	p := make([]byte, 2<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(p) // It never fails.
	return p
})

// contents are a segment's bytes.
func contents(segment, at, n int) []byte { return noise()[segment+at:][:n] }

func (w *world) fill(c class, segment, at, n int) Fill {
	data := contents(segment, at, n)
	w.unreleased.Add(1)
	return Fill{
		Key: key(segment), At: int64(at), Body: bytes.NewReader(data), Stored: time.Now(),
		Sealed: c == sealed, CRC32C: object.CRC32C(data), Release: func() { w.unreleased.Add(-1) },
	}
}

func (w *world) put(c class, segment, at, n int) {
	w.Offer(w.fill(c, segment, at, n))
	synctest.Wait()
}

// read returns how many bytes of a range the cache has served, and fails the test if one is wrong.
func (w *world) read(segment, at, n int) int {
	w.t.Helper()
	p := make([]byte, n)
	from, to, err := w.Read(key(segment), int64(at), p)
	if err != nil {
		w.t.Fatal(err)
	}

	want := contents(segment, at, n)
	if !bytes.Equal(p[:from], want[:from]) || !bytes.Equal(p[to:], want[to:]) {
		w.t.Fatalf("segment %d, %d bytes at %d: the cache has served a wrong byte", segment, n, at)
	}
	return n - (to - from)
}

func (w *world) names() []string {
	w.t.Helper()
	names, err := listFiles(w.mem, dir)
	w.must(err)
	return names
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) load(name string) []byte {
	f, err := w.mem.Open(dir + "/" + name)
	w.must(err)
	size, err := f.Size()
	w.must(err)

	data := make([]byte, size)
	w.must(readFull(f, data, 0))
	w.must(f.Close())
	return data
}

func (w *world) store(name string, data []byte) {
	f, err := w.mem.Create(dir + "/" + name)
	w.must(err)
	_, err = f.WriteAtv([][]byte{data}, 0)
	w.must(err)
	w.must(f.Close())
}

func (w *world) expectFiles(when string, n int) {
	w.t.Helper()
	if names := w.names(); len(names) != n {
		w.t.Fatalf("%s: expected %d files, found %v", when, n, names)
	}
}

// Files of this version must stay readable, or get another version.
func TestGoldenFile(t *testing.T) {
	inWorld(t, 1<<30, func(w *world) {
		w.put(fetched, 0x1a, 0x10, 40_000)

		name := w.names()[0]
		found := fmt.Sprintf("%s %x", name, sha256.Sum256(w.load(name)))
		const golden = "1-1-0-1-2-1a-fedcba9876543210-10-9c40.cold b8dd07b3185ceabac97088f609e3a0d959b45a5f33a315bb714e636745241793"
		if found != golden {
			w.t.Errorf("expected %s, found %s", golden, found)
		}
	})
}

func TestTheEndsOfARangeAreServed(t *testing.T) {
	inWorld(t, 1<<30, func(w *world) {
		w.put(fetched, 1, 100, 50_000)
		w.put(fetched, 1, 50_100, 600_000)
		w.put(fetched, 1, 700_000, 1)

		for _, c := range []struct{ at, n, served int }{
			{100, 650_000, 650_000}, {50_099, 2, 2}, {0, 200, 100}, {650_000, 50_001, 101}, {0, 700_000, 0}, {700_000, 1, 1},
		} {
			if served := w.read(1, c.at, c.n); served != c.served {
				w.t.Errorf("%d bytes at %d: expected %d from the cache, found %d", c.n, c.at, c.served, served)
			}
		}
	})
}

func TestARangeOfSeveralReads(t *testing.T) {
	const size = readBytes + 3*blockBytes + 1
	inWorld(t, 1<<30, func(w *world) {
		w.put(fetched, 1, 7, size)

		for _, at := range []int{7, 8, 7 + blockBytes, 6 + 4*blockBytes} {
			if n := 7 + size - at; w.read(1, at, n) != n {
				w.t.Errorf("at %d: expected all from the cache, found %+v", at, w.Stats())
			}
		}
	})
}

// Memory whose pages lie as those of the file do is read into without a copy. Nothing around it may change.
func TestReadsInPlace(t *testing.T) {
	const size = 2*readBytes - 5000
	inWorld(t, 1<<30, func(w *world) {
		w.put(sealed, 1, 0, size)
		rng := rand.New(rand.NewPCG(1, 1))
		memory := make([]byte, size+2*PageBytes)

		if _, inPlace := destination(memory[1:], nil, 0); inPlace {
			w.t.Error("memory that begins within a page is read into in place, which would go through the page cache")
		}

		ranges := [][2]int{{0, size}, {blockBytes, readBytes}, {PageBytes, inPlaceMin}, {size - inPlaceMin, inPlaceMin}}
		for range 50 {
			at := rng.IntN(size - inPlaceMin)
			ranges = append(ranges, [2]int{at, inPlaceMin + rng.IntN(size-inPlaceMin-at)})
		}

		for _, r := range ranges {
			at, n := r[0], r[1]
			clear(memory)
			p := memory[PageBytes+at%PageBytes:][:n]
			if _, inPlace := destination(p[(blockBytes-at%blockBytes)%blockBytes:], nil, roundUp(int64(at), blockBytes)); !inPlace && n > inPlaceMin+blockBytes {
				w.t.Fatalf("%d bytes at %d are not read in place", n, at)
			}

			from, to, err := w.Read(key(1), int64(at), p)
			if err != nil || from != to || !bytes.Equal(p, contents(1, at, n)) {
				w.t.Fatalf("%d bytes at %d: found wrong bytes, a rest from %d to %d, or the error %v", n, at, from, to, err)
			}
			if clear(p); bytes.Count(memory, []byte{0}) != len(memory) {
				w.t.Fatalf("%d bytes at %d: memory around them has changed", n, at)
			}
		}

		w.fs.SetJudge(func(op vfs.Op) error {
			if op.Kind == vfs.OpRead && op.Off == readBytes {
				return &vfs.Fault{Flip: &vfs.Flip{Off: op.Off + 3*blockBytes}}
			}
			return nil
		})
		if from, to, _ := w.Read(key(1), 0, memory[:size]); to-from != size || w.Stats().Damaged != 1 {
			w.t.Errorf("expected a flipped bit to leave all to the store, found a rest from %d to %d, and %+v", from, to, w.Stats())
		}
	})
}

func TestASealedSegmentIsCheckedWhenItIsWritten(t *testing.T) {
	inWorld(t, 1<<30, func(w *world) {
		fill := w.fill(sealed, 1, 0, 1000)
		fill.CRC32C++
		w.Offer(fill)
		synctest.Wait()
		w.expectFiles("after a fill with a wrong checksum", 0)
	})
}

// A read would take it for damaged, since its checksums come last.
func TestAFileThatIsBeingWrittenIsNotRead(t *testing.T) {
	const each = 10 * time.Millisecond
	inWorld(t, 1<<30, func(w *world) {
		w.slowWrites(each, 1)
		w.put(sealed, 1, 0, 100)

		w.pass(2 * each) // The cache leaves the disk to the log after its first write.
		during := w.read(1, 0, 100)
		w.pass(time.Second)

		if after := w.read(1, 0, 100); during != 0 || after != 100 {
			w.t.Errorf("expected the bytes only after the write, found %d during it, %d after it, and %+v", during, after, w.Stats())
		}
	})
}

func TestAnEmptyQueueTakesAFillOfAnySize(t *testing.T) {
	inWorld(t, 1<<30, func(w *world) {
		goOn := make(chan struct{})
		defer close(goOn)
		w.fs.SetJudge(func(op vfs.Op) error { <-goOn; return refuseChanges(op) })

		const size = SealedQueueBytes + 1
		for segment := range 2 {
			fill := w.fill(sealed, segment, 0, 0)
			fill.Body = io.NewSectionReader(fill.Body, 0, size) // The disk never gets as far as reading it.
			w.Offer(fill)
		}

		if skipped := w.Stats().Skipped; skipped != size {
			w.t.Errorf("expected only the second fill of %d bytes to be skipped, found %d bytes", size, skipped)
		}
	})
}

// Each operation fails in turn, and the power is cut before each.
func TestCrashes(t *testing.T) {
	const segments, size = 5, 530_000
	work := func(w *world) {
		for segment := range segments {
			w.put([]class{sealed, fetched}[segment%2], segment, 0, size)
			w.read(segment, 0, size)
		}
	}

	var served, damaged int64
	for n, reached := 1, true; reached; n++ {
		inWorld(t, 3*(size+2*PageBytes), func(w *world) {
			var cut *vfs.Mem
			at := w.fs.Ops() + n
			w.fs.SetJudge(func(op vfs.Op) error {
				if op.N != at {
					return nil
				}
				cut = w.mem.Crash(uint64(n))
				return &vfs.Fault{Err: vfs.ErrInjected, Short: op.Len / 2}
			})
			work(w)

			w.fs.SetJudge(nil)
			if reached = cut != nil; !reached {
				return
			}

			for _, mem := range []*vfs.Mem{w.mem, cut} {
				w.stop()
				w.start(mem)
				for segment := range segments {
					served += int64(w.read(segment, 0, size))
				}
				damaged += w.Stats().Damaged

				work(w)
				if w.read(segments-1, 0, size) != size || len(w.names()) > 3 {
					w.t.Fatalf("operation %d: expected a cache that works within its bound, found %v", n, w.names())
				}
			}
		})
	}

	if served == 0 || damaged == 0 {
		t.Errorf("expected files that survive and files that are torn, found %d bytes served and %d files damaged", served, damaged)
	}
}

func TestDamagedAndStaleFiles(t *testing.T) {
	const size = 5 * blockBytes
	harms := map[string]func(rng *rand.Rand, own, other []byte) []byte{
		"a bit of data":       func(rng *rand.Rand, own, _ []byte) []byte { own[rng.IntN(size)] ^= 1 << rng.IntN(8); return own },
		"a bit of a checksum": func(rng *rand.Rand, own, _ []byte) []byte { own[size+rng.IntN(5*checksumBytes)] ^= 1; return own },
		"cut short":           func(rng *rand.Rand, own, _ []byte) []byte { return own[:rng.IntN(size)] },
		"zeroes":              func(_ *rand.Rand, own, _ []byte) []byte { clear(own); return own },
		"another file":        func(_ *rand.Rand, _, other []byte) []byte { return other },
		"a block in the place of another": func(_ *rand.Rand, own, _ []byte) []byte {
			copy(own[:blockBytes], own[blockBytes:])
			copy(own[size:size+checksumBytes], own[size+checksumBytes:])
			return own
		},
	}

	for what, harm := range harms {
		for seed := range uint64(8) {
			inWorld(t, 1<<30, func(w *world) {
				rng := rand.New(rand.NewPCG(seed, 0))
				w.put(sealed, 1, 0, size)
				w.put(sealed, 2, 0, size)
				names := w.names()
				w.store(names[0], harm(rng, w.load(names[0]), w.load(names[1])))

				// Half of the time the background reader has to find it alone.
				for range seed % 2 * 20 {
					at := rng.IntN(size)
					w.read(1, at, 1+rng.IntN(size-at))
				}
				w.pass(lease + time.Minute)

				if !slices.Equal(w.names(), names[1:]) || w.Stats().Damaged != 1 || w.read(2, 0, size) != size {
					w.t.Errorf("%s, seed %d: expected only the sound file to be left, found %v and %+v", what, seed, w.names(), w.Stats())
				}
			})
		}
	}
}

func TestAReplayTakesAQuarterAtMost(t *testing.T) {
	const files, size = 16, 1000 // Each counts for chargeMin.
	inWorld(t, files*chargeMin, func(w *world) {
		for segment := range files {
			w.put(sealed, segment, 0, size)
		}
		for segment := 100; segment < 103; segment++ {
			w.put(fetched, segment, 0, size)
			w.read(segment, 0, size)
		}
		for segment := 200; segment < 300; segment++ {
			w.put(fetched, segment, 0, size)
		}

		w.expectFiles("after the replay", files)
		for _, segment := range []int{7, 8, 9, 10, 11, 12, 13, 14, 15, 100, 101, 102, 296, 297, 298, 299} {
			if w.read(segment, 0, size) != size {
				w.t.Errorf("segment %d was evicted", segment)
			}
		}
	})
}

// The consumers that have yet to come need the newer ones.
func TestTheOldestUploadGoesFirstThoughItWasRead(t *testing.T) {
	const files, size = 4, 1000
	inWorld(t, files*chargeMin, func(w *world) {
		for segment := range files {
			w.put(sealed, segment, 0, size)
		}
		w.read(0, 0, size)
		w.put(sealed, files, 0, size)

		if oldest, next := w.read(0, 0, size), w.read(1, 0, size); oldest != 0 || next != size {
			w.t.Errorf("expected only the oldest to be evicted, found %d bytes of it and %d of the next", oldest, next)
		}
	})
}

func TestRoomGoesBackToTheLog(t *testing.T) {
	const capacity, size = 16 << 20, 1 << 20
	inWorld(t, 1<<30, func(w *world) {
		w.mem.SetCapacity(capacity)
		expectFree := func() {
			_, free, err := w.mem.Space(dir)
			w.must(err)
			if spare := int64(free) - w.reserve.Load(); spare < 0 || spare > 2*size {
				w.t.Fatalf("expected a little more than %d bytes free, found %d", w.reserve.Load(), free)
			}
		}

		w.reserve.Store(8 << 20)
		for segment := range 20 {
			w.put(sealed, segment, 0, size)
		}
		expectFree()

		w.store("of another program", make([]byte, 4<<20))
		w.pass(lookEvery)
		expectFree()

		w.reserve.Store(capacity)
		w.pass(lookEvery)
		w.put(sealed, 20, 0, size)
		w.expectFiles("without room", 0)
	})
}

func TestRoomIsGivenBackDuringALongWrite(t *testing.T) {
	inWorld(t, 1<<30, func(w *world) {
		w.put(sealed, 1, 0, 100)
		w.slowWrites(lookEvery*3/4, 0)
		w.put(sealed, 2, 0, 3*writeBytes)

		w.reserve.Store(1<<63 - 1)
		w.pass(2 * lookEvery)

		w.expectFiles("without room", 0)
		if failures, writing := w.Stats().Failures, w.unreleased.Load(); failures > 0 || writing > 0 {
			w.t.Errorf("expected the write to end without a failure, found %d failures and %d writes", failures, writing)
		}
		if stats := w.Stats(); stats.Written != 100 || stats.Skipped != 3*writeBytes {
			w.t.Errorf("expected the unfinished upload to count as skipped, found %+v", stats)
		}
	})
}

func TestABusyLogHasThreeQuartersOfTheDisk(t *testing.T) {
	const size, each = 3 * writeBytes, 10 * time.Millisecond
	const writes = 4 // The checksums take one.

	for logWrites, expected := range map[int64]time.Duration{0: writes * each, 1: 4 * writes * each} {
		inWorld(t, 1<<30, func(w *world) {
			w.slowWrites(each, logWrites)

			done := make(chan struct{})
			fill := w.fill(sealed, 1, 0, size)
			release := fill.Release
			fill.Release = func() {
				release()
				close(done)
			}

			began := time.Now()
			w.Offer(fill)
			<-done
			if took := time.Since(began); took != expected {
				w.t.Errorf("beside %d writes of the log for each: expected the fill to take %v, found %v", logWrites, expected, took)
			}
		})
	}
}

// The rule on which leaders rely: a lease after a segment's deletion, its files are gone or Overdue is above 0.
func TestDeletedSegmentsLeaveWithinALease(t *testing.T) {
	for seed := range uint64(6) {
		inWorld(t, 1<<30, func(w *world) {
			rng := rand.New(rand.NewPCG(seed, 0))
			deletedAt := map[string]time.Time{}
			var unable time.Time // when the cache last could not remove files, or did not know of them

			readOnly := false
			for segment := range 60 {
				w.put(fetched, segment, 0, 100)
				switch rng.IntN(10) {
				case 0:
					w.away.Store(!w.away.Load())
				case 1:
					readOnly = !readOnly
				case 2:
					w.stop()
					w.start(w.mem)
					unable = time.Now()
				case 3, 4, 5, 6:
					gone := key(segment - rng.IntN(min(segment+1, 5)))
					if _, before := w.deleted.LoadOrStore(gone, true); !before {
						deletedAt[gone] = time.Now()
					}
				}

				w.fs.SetJudge(nil)
				if readOnly {
					w.fs.SetJudge(refuseChanges)
				}
				w.pass(lookEvery + time.Duration(rng.Int64N(int64(lease/3))))
				if readOnly {
					unable = time.Now()
				}

				for _, name := range w.names() {
					f, _ := parseName(name)
					at, deleted := deletedAt[f.segment.Key()]
					excused := w.Overdue() > 0 && time.Since(unable) <= lease
					if deleted && time.Since(at) > lease && !excused {
						w.t.Fatalf("seed %d: %s is there %v after its deletion, and overdue by %v", seed, name, time.Since(at), w.Overdue())
					}
				}
			}
		})
	}
}

func refuseChanges(op vfs.Op) error {
	if op.Kind.Changes() {
		return vfs.ErrInjected
	}
	return nil
}

func TestARestartKeepsWhatTheStoreHas(t *testing.T) {
	inWorld(t, 1<<30, func(w *world) {
		w.put(sealed, 1, 0, 100)
		w.put(sealed, 2, 0, 100)
		w.stop()

		w.store("2-of-a-later-version"+suffix, []byte("records"))
		w.store("not ours", nil)
		w.deleted.Store(key(1), true)
		w.away.Store(true)
		w.start(w.mem)
		if w.Overdue() == 0 || w.read(2, 0, 100) != 100 {
			w.t.Errorf("without the store: expected files that are served and overdue, found %v overdue", w.Overdue())
		}

		w.away.Store(false)
		w.pass(lease / looksPerLease)
		w.expectFiles("once the store responds", 1)

		w.pass(3 * lease)
		if w.Overdue() != 0 || w.read(2, 0, 100) != 100 {
			w.t.Errorf("later: expected the file to stay, found %v and %v overdue", w.names(), w.Overdue())
		}

		if Discard(w.mem, dir) == nil {
			w.t.Error("the files of a cache that is in use were discarded")
		}
		w.stop()
		w.must(Discard(w.mem, dir))
		w.expectFiles("with the cache off", 0)
		w.load("not ours")
	})
}

func TestADiskThatHangsHoldsNobodyUp(t *testing.T) {
	inWorld(t, 1<<30, func(w *world) {
		w.put(sealed, 1, 0, 100)
		mended := make(chan struct{})
		w.fs.SetJudge(func(vfs.Op) error { <-mended; return nil })

		if _, _, err := w.Read(key(1), 0, make([]byte, 100)); err != ErrLate {
			w.t.Errorf("expected %v, found %v", ErrLate, err)
		}

		began := time.Now()
		for segment := range 2 * fillsMax {
			w.Offer(w.fill([]class{sealed, fetched}[segment%2], segment, 0, 100))
		}
		if w.read(1, 0, 100) != 0 || time.Since(began) > 0 || w.unreleased.Load() != fillsMax {
			w.t.Errorf("expected no wait and a full queue, found %v and %d fills", time.Since(began), w.unreleased.Load())
		}

		close(mended)
		synctest.Wait()
		if w.read(1, 0, 100) != 100 {
			w.t.Error("the cache has not recovered")
		}
	})
}

func TestRecentUploadsStayForOneLeaseAndCostNoRequests(t *testing.T) {
	inWorld(t, 64<<20, func(w *world) {
		w.stop()
		w.recent = true
		w.start(w.mem)

		w.put(sealed, 1, 0, 100_000)
		w.pass(lease * 3 / 4)
		if n := w.read(1, 0, 100_000); n != 100_000 {
			w.t.Errorf("expected the upload within its lease, found %d bytes of it", n)
		}

		w.pass(lease / 4)
		if names := w.names(); len(names) > 0 || w.heads.Load() > 0 || w.Overdue() > 0 {
			w.t.Errorf("expected no file and no request after the lease, found %v and %d", names, w.heads.Load())
		}
	})
}
