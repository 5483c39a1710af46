package wal

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/wal/vfs"
)

// wait submits an append and returns what its Done gets.
func wait(w *Writer, a *Append) error {
	done := make(chan error, 1)
	a.Done = func(err error) { done <- err }
	w.Submit(a)
	return <-done
}

func newWriter(t *testing.T, fs vfs.FS, o Options) *Writer {
	t.Helper()
	l, _, err := Open(fs, "wal", o)
	if err != nil {
		t.Fatal(err)
	}
	w := NewWriter(l)
	t.Cleanup(func() {
		if err := w.Close(); err != nil && !errors.Is(err, ErrFailed) {
			t.Error(err)
		}
	})
	return w
}

// TestWriterGroups: what comes while a group is being written goes into the next
// one together, and completes in order for each shard.
func TestWriterGroups(t *testing.T) {
	gate := make(chan struct{})
	var once sync.Once
	entered := make(chan struct{})
	fs := vfs.NewFaulty(vfs.NewMem(1), func(op vfs.Op) error {
		if op.Kind == vfs.OpSync && op.Name != "" {
			once.Do(func() {
				close(entered)
				<-gate
			})
		}
		return nil
	})
	w := newWriter(t, fs, Options{})
	var mu sync.Mutex
	last := map[ShardID]uint64{}
	var wg sync.WaitGroup
	submit := func(s ShardID, index uint64) {
		wg.Add(1)
		w.Submit(&Append{Shard: s, Entries: []Entry{entry(index, 1, "x")}, Done: func(err error) {
			defer wg.Done()
			mu.Lock()
			defer mu.Unlock()
			if err != nil || last[s]+1 != index {
				t.Errorf("shard %d, index %d after %d: %v", s, index, last[s], err)
			}
			last[s] = index
		}})
	}
	submit(1, 1)
	<-entered // the first file's header is being synced
	for i := uint64(1); i <= 100; i++ {
		submit(2, i)
		submit(3, i)
	}
	if s := w.Stats(); s.QueueLen < 199 || s.QueueBytes == 0 {
		t.Errorf("queue of %d appends, %d bytes", s.QueueLen, s.QueueBytes)
	}
	// What waits and what is being written counts before it is synced.
	if u, queued := w.Usage().Used, w.Stats().QueueBytes; u <= queued {
		t.Errorf("%d bytes used with %d queued and a group under way", u, queued)
	}
	close(gate)
	wg.Wait()
	s := w.Stats()
	if s.Groups > 4 || s.Appends != 201 || s.QueueLen != 0 {
		t.Errorf("%d groups for %d appends, %d queued", s.Groups, s.Appends, s.QueueLen)
	}
	var counted int64
	for _, n := range s.SyncCounts {
		counted += n
	}
	if s.Syncs == 0 || counted != s.Syncs || s.SyncTime <= 0 {
		t.Errorf("%d syncs, %d in the histogram, %v", s.Syncs, counted, s.SyncTime)
	}
}

// TestWriterNamesTheEnd: a log writes its closing record by itself each time that
// it has become idle, and once only.
func TestWriterNamesTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem(1)
		w := newWriter(t, mem, Options{})
		for i := range uint64(3) {
			if err := wait(w, &Append{Shard: 1, Entries: []Entry{entry(i+1, 1, "x")}}); err != nil {
				t.Fatal(err)
			}
			<-time.After(3 * closeAfter)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		var kinds []ScanKind
		if err := Scan(mem, "wal", func(r ScanRecord) error { kinds = append(kinds, r.Kind); return nil }); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(kinds); got != "[file group files entry closing group entry closing group entry closing]" {
			t.Errorf("the log holds %s", got)
		}
	})
}

// TestWriterNamesTheEndOfAnEarlierLife: what a killed broker has left is named too,
// though nothing new comes: else damage to its last group would pass for a torn tail.
func TestWriterNamesTheEndOfAnEarlierLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem(1)
		l, _ := open(t, mem, Options{})
		commit(t, l, &Append{Shard: 1, Entries: []Entry{entry(1, 1, "x")}})
		cut := mem.Crash(1)
		w := newWriter(t, cut, Options{})
		<-time.After(3 * closeAfter)
		closed := false
		if err := Scan(cut, "wal", func(r ScanRecord) error {
			closed = r.Kind == ScanClosing || closed && r.Kind != ScanGroup
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		if !closed {
			t.Error("nothing names the log's end")
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// TestWriterFails: when a group fails, all that are in it and all that come
// later get the error, the state is visible, and payloads stay readable.
func TestWriterFails(t *testing.T) {
	for _, kind := range []vfs.Kind{vfs.OpWrite, vfs.OpSync} {
		t.Run(kind.String(), func(t *testing.T) {
			fs := vfs.NewFaulty(vfs.NewMem(1), nil)
			w := newWriter(t, fs, Options{})
			e := entry(1, 1, "payload")
			if err := wait(w, &Append{Shard: 1, Entries: []Entry{e}}); err != nil {
				t.Fatal(err)
			}
			if w.Err() != nil {
				t.Fatal(w.Err())
			}
			// The first to fail is held up until the others are queued behind it.
			queued := make(chan struct{})
			fs.SetJudge(func(op vfs.Op) error {
				if op.Kind == kind {
					<-queued
					return syscall.EIO
				}
				return nil
			})
			errs := make(chan error, 10)
			for i := range uint64(10) {
				w.Submit(&Append{Shard: ShardID(1 + i%3), Entries: []Entry{entry(2+i/3, 1, "y")}, Done: func(err error) { errs <- err }})
			}
			close(queued)
			for range 10 {
				if err := <-errs; !errors.Is(err, syscall.EIO) || !errors.Is(err, ErrFailed) {
					t.Errorf("a waiter got %v", err)
				}
			}
			<-w.Failed()
			if err := w.Err(); !errors.Is(err, syscall.EIO) {
				t.Errorf("state: %v", err)
			}
			fs.SetJudge(nil)
			if err := wait(w, &Append{Shard: 9, Hard: &HardState{Term: 1}}); !errors.Is(err, syscall.EIO) {
				t.Errorf("a later append got %v", err)
			}
			if err := wait(w, &Append{Shard: 9, NoSync: true}); !errors.Is(err, syscall.EIO) {
				t.Errorf("a later append without sync got %v", err)
			}
			got, err := w.ReadPayload(1, 1, 1, grab)
			if err != nil || !bytes.Equal(got, e.Payload) {
				t.Errorf("read: %q, %v", got, err)
			}
			if err := w.Close(); !errors.Is(err, syscall.EIO) {
				t.Errorf("close: %v", err)
			}
		})
	}
}

// TestWriterFailsWhenIdle: a closing record that cannot be written takes the log
// out of service like any other write.
func TestWriterFailsWhenIdle(t *testing.T) {
	// The append is the first file's first group; what is written behind it is the
	// closing record.
	fs := vfs.NewFaulty(vfs.NewMem(1), func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite && op.Off > blockSize {
			return syscall.EIO
		}
		return nil
	})
	w := newWriter(t, fs, Options{})
	if err := wait(w, &Append{Shard: 1, Entries: []Entry{entry(1, 1, "x")}}); err != nil {
		t.Fatal(err)
	}
	if pos, ok := w.OldestLive(1); !ok || pos >= w.End() || w.Usage().Used == 0 {
		t.Errorf("oldest entry at %d, end %d, usage %+v", pos, w.End(), w.Usage())
	}
	<-w.Failed()
	if err := w.Err(); !errors.Is(err, syscall.EIO) {
		t.Errorf("state: %v", err)
	}
}

// TestWriterClose commits what is queued and refuses what comes later.
func TestWriterClose(t *testing.T) {
	mem := vfs.NewMem(1)
	w := newWriter(t, mem, Options{})
	errs := make(chan error, 50)
	for i := range uint64(50) {
		w.Submit(&Append{Shard: 1, Entries: []Entry{entry(i+1, 1, "x")}, Done: func(err error) { errs <- err }})
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	for range 50 {
		if err := <-errs; err != nil {
			t.Fatal(err)
		}
	}
	if err := wait(w, &Append{Shard: 1}); !errors.Is(err, ErrClosed) {
		t.Fatalf("after close: %v", err)
	}
	_, got, err := Open(mem, "wal", Options{})
	if err != nil || len(got[1].Entries) != 50 {
		t.Fatalf("%d entries, %v", len(got[1].Entries), err)
	}
}

// TestWriterQueueIsBounded: Submit blocks when the queue is full, and goes on
// when there is room again.
func TestWriterQueueIsBounded(t *testing.T) {
	gate := make(chan struct{})
	fs := vfs.NewFaulty(vfs.NewMem(1), func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			<-gate
		}
		return nil
	})
	w := newWriter(t, fs, Options{})
	const n = maxQueued + groupAppends + 100
	var wg sync.WaitGroup
	wg.Add(n)
	submitted := make(chan int, n)
	go func() {
		for i := range n {
			w.Submit(&Append{Shard: 1, Hard: &HardState{Term: uint64(i + 1)}, Done: func(err error) {
				if err != nil {
					t.Error(err)
				}
				wg.Done()
			}})
			submitted <- i
		}
	}()
	for range maxQueued {
		<-submitted
	}
	if s := w.Stats(); s.QueueLen > maxQueued {
		t.Errorf("%d appends queued, at most %d may be", s.QueueLen, maxQueued)
	}
	close(gate)
	wg.Wait()
}

// TestNoSyncWaitsForEarlier: an append without sync is answered when the shard's
// earlier ones are durable, not before, and costs no write of its own.
func TestNoSyncWaitsForEarlier(t *testing.T) {
	mem := vfs.NewMem(1)
	l, _ := open(t, mem, Options{})
	var order []string
	note := func(s string) func(error) {
		return func(err error) { order = append(order, fmt.Sprint(s, " ", err)) }
	}
	commit(t, l,
		&Append{Shard: 1, Entries: []Entry{entry(1, 1, "x")}, Hard: &HardState{Term: 1}, Done: note("entry")},
		&Append{Shard: 2, NoSync: true, Done: note("other shard")},
		&Append{Shard: 1, NoSync: true, Hard: &HardState{Term: 1, Commit: 1}, Done: note("same shard")},
	)
	if got := fmt.Sprint(order); got != "[other shard <nil> entry <nil> same shard <nil>]" {
		t.Errorf("answered: %s", got)
	}
	groups := l.Stats().Groups
	commit(t, l, &Append{Shard: 1, NoSync: true, Hard: &HardState{Term: 1, Commit: 1}}, &Append{Shard: 3, NoSync: true})
	if l.Stats().Groups != groups {
		t.Error("appends without sync were written on their own")
	}
	// A vote is never taken for one.
	commit(t, l, &Append{Shard: 1, NoSync: true, Hard: &HardState{Term: 2, Vote: 7, Commit: 1}})
	if l.Stats().Groups != groups+1 {
		t.Error("a vote was not written")
	}
}

// TestHardStatesRideAlongWithinTheFile: hard states that wait for the next group
// never make it longer than the file.
func TestHardStatesRideAlongWithinTheFile(t *testing.T) {
	mem := vfs.NewMem(1)
	l, _ := open(t, mem, smallFiles)
	const shards = 20
	var setup []*Append
	var entries []Entry
	for i := range uint64(60) {
		entries = append(entries, entry(i+1, 1, ""))
	}
	for s := ShardID(1); s <= shards; s++ {
		setup = append(setup, &Append{Shard: s, Entries: entries, Hard: &HardState{Term: 1}})
	}
	commit(t, l, setup...)
	for i := uint64(1); i <= 60; i++ {
		// Fills the file to within a few hard states.
		size := l.active.room() - 2*groupHeaderLen - 100
		if size < 1000 {
			size = 1000
		}
		group := []*Append{{Shard: 99, Entries: []Entry{entry(i, 1, strings.Repeat("f", int(size)))}}}
		for s := ShardID(1); s <= shards; s++ {
			group = append(group, &Append{Shard: s, NoSync: true, Hard: &HardState{Term: 1, Commit: i}})
		}
		commit(t, l, group...)
		commit(t, l, &Append{Shard: 99, Snapshot: &SnapshotPointer{Index: i, Term: 1, Trimmed: i, TrimmedTerm: 1}})
		l2, got, err := Open(mem.Crash(i), "wal", smallFiles)
		if err != nil {
			t.Fatal(err)
		}
		if err := l2.release(); err != nil {
			t.Fatal(err)
		}
		if got[shards].Hard.Commit < i-1 {
			t.Fatalf("commit %d of %d", got[shards].Hard.Commit, i)
		}
	}
}

// TestStagedEntries: what a snapshot stream brings counts only when its pointer
// follows, and another stream voids it.
func TestStagedEntries(t *testing.T) {
	mem := vfs.NewMem(1)
	l, _ := open(t, mem, smallFiles)
	commit(t, l, &Append{Shard: 1, Entries: []Entry{entry(1, 1, "old"), entry(2, 1, "old")}, Hard: &HardState{Term: 1}})
	staged := func(first uint64, payload string) *Append {
		return &Append{Shard: 1, Staged: true, Entries: []Entry{entry(first, 3, payload), entry(first+1, 3, payload)}}
	}
	commit(t, l, staged(10, "void"), staged(12, "void"))
	recovered := func() *RecoveredShard {
		_, got, err := Open(mem.Crash(1), "wal", smallFiles)
		if err != nil {
			t.Fatal(err)
		}
		return got[1]
	}
	if r := recovered(); len(r.Entries) != 2 || r.Entries[1].Index != 2 {
		t.Fatalf("staged entries count: %+v", r)
	}
	commit(t, l, &Append{Shard: 1, Staged: true}) // the stream broke off
	pointer := &SnapshotPointer{Index: 13, Term: 3, File: "x.snap", Trimmed: 9, TrimmedTerm: 2}
	if err := l.Commit([]*Append{{Shard: 1, Snapshot: pointer}}); !errors.Is(err, ErrInvalid) {
		t.Fatalf("pointer to a stream that broke off: %v", err)
	}
	commit(t, l, staged(10, "new"), staged(12, "new"))
	commit(t, l, &Append{Shard: 1, Snapshot: pointer, Hard: &HardState{Term: 3, Commit: 13}, Entries: []Entry{entry(14, 3, "behind")}})
	r := recovered()
	if len(r.Entries) != 5 || r.Entries[0].Index != 10 || r.Entries[4].Index != 14 || r.Snapshot != *pointer || r.Hard.Commit != 13 {
		t.Fatalf("recovered %+v", r)
	}
	wantPayload(t, l, 1, entry(12, 3, "new"))
	if _, err := l.ReadPayload(1, 2, 1, grab); err == nil {
		t.Error("an entry of the replaced log is still there")
	}
}

func TestRemoveShard(t *testing.T) {
	mem := vfs.NewMem(1)
	w := newWriter(t, mem, smallFiles)
	for i := range ShardID(3) {
		if err := wait(w, &Append{Shard: i, Entries: []Entry{entry(1, 1, "x")}, Hard: &HardState{Term: 4}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.RemoveShard(1); err != nil {
		t.Fatal(err)
	}
	if _, err := w.ReadPayload(1, 1, 1, grab); !errors.Is(err, ErrNotFound) {
		t.Errorf("read of a removed shard: %v", err)
	}
	_, got, err := Open(mem.Crash(1), "wal", smallFiles)
	if err != nil || len(got) != 2 || got[1] != nil {
		t.Fatalf("recovered %d shards, %v", len(got), err)
	}
	// The same id may begin anew, from another index and an older term.
	if err := wait(w, &Append{Shard: 1, Entries: []Entry{entry(7, 1, "y")}, Hard: &HardState{Term: 1}}); err != nil {
		t.Fatal(err)
	}
	_, got, err = Open(mem.Crash(1), "wal", smallFiles)
	if err != nil || len(got[1].Entries) != 1 || got[1].Hard.Term != 1 {
		t.Fatalf("recovered %+v, %v", got[1], err)
	}
}

// failingWriter is a writer whose first write waits until goOn is closed, and
// fails; writing is closed when it has come to that.
func failingWriter(t *testing.T) (w *Writer, writing, goOn chan struct{}) {
	t.Helper()
	writing, goOn = make(chan struct{}), make(chan struct{})
	var once sync.Once
	fs := vfs.NewFaulty(vfs.NewMem(1), func(op vfs.Op) error {
		if op.Kind != vfs.OpWrite {
			return nil
		}
		once.Do(func() { close(writing) })
		<-goOn
		return syscall.EIO
	})
	return newWriter(t, fs, Options{}), writing, goOn
}

// TestAnswersInOrder: what is submitted while the queue of a log that has failed,
// or is being closed, is answered comes after it.
func TestAnswersInOrder(t *testing.T) {
	for _, failing := range []bool{true, false} {
		t.Run(fmt.Sprintf("failing %v", failing), func(t *testing.T) {
			w, writing, goOn := failingWriter(t)
			if !failing {
				close(goOn)
				w = newWriter(t, vfs.NewMem(1), Options{})
			}
			answered := make(chan int, 4)
			submit := func(i int, meanwhile func()) {
				w.Submit(&Append{Shard: 1, Entries: []Entry{entry(uint64(i), 1, "x")}, Done: func(error) {
					meanwhile()
					answered <- i
				}})
			}
			nothing := func() {}
			// The log's goroutine answers 2 while 4 is submitted.
			inDone, submitted := make(chan struct{}), make(chan struct{})
			hold := func() { close(inDone); <-submitted }
			if failing {
				submit(1, nothing)
				<-writing
				submit(2, hold)
				submit(3, nothing)
				close(goOn)
			} else {
				submit(1, nothing)
				submit(2, hold)
				submit(3, nothing)
			}
			<-inDone
			closed := make(chan error, 1)
			if !failing {
				go func() { closed <- w.Close() }()
				for stopping := false; !stopping; { // Close has begun
					w.mu.Lock()
					stopping = w.stopping
					w.mu.Unlock()
				}
			}
			submit(4, nothing)
			close(submitted)
			for i := 1; i <= 4; i++ {
				if got := <-answered; got != i {
					t.Errorf("append %d was answered as number %d", got, i)
				}
			}
			if !failing {
				if err := <-closed; err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// TestWaitingSubmitsEnd: who waits for room in the queue is told when the log
// fails.
func TestWaitingSubmitsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, writing, goOn := failingWriter(t)
		const waiting = 50
		errs := make(chan error, 1+maxQueued+waiting)
		submit := func(i int) {
			w.Submit(&Append{Shard: ShardID(i), Hard: &HardState{Term: 1}, Done: func(err error) { errs <- err }})
		}
		submit(0)
		<-writing // the queue is empty, and stays as it is filled
		for i := range maxQueued {
			submit(i + 1)
		}
		for i := range waiting {
			go submit(maxQueued + i + 1)
		}
		synctest.Wait() // each of them waits
		close(goOn)
		for range cap(errs) {
			if err := <-errs; !errors.Is(err, syscall.EIO) {
				t.Fatalf("an append of a failed log got %v", err)
			}
		}
	})
}

// TestRotationCostsNoSync: when the log changes its file, nobody waits for more than
// the sync of his own group, with files that grow and with recycled ones.
func TestRotationCostsNoSync(t *testing.T) {
	var syncs atomic.Int64
	fs := vfs.NewFaulty(vfs.NewMem(1), func(op vfs.Op) error {
		if op.Kind == vfs.OpSync || op.Kind == vfs.OpSyncDir {
			syncs.Add(1)
		}
		return nil
	})
	l, _, err := Open(fs, "wal", Options{FileBytes: 256 << 10, MaxBytes: 8 << 20})
	if err != nil {
		t.Fatal(err)
	}
	beside := int64(0)
	newChanger(l.recycler, func(work func()) { // as on a goroutine: what it syncs holds up nobody
		before := syncs.Load()
		work()
		beside += syncs.Load() - before
	})
	const groups = 2000
	var first int64
	for i := uint64(1); i <= groups; i++ {
		a := []*Append{{Shard: 1, Entries: []Entry{entry(i, 1, strings.Repeat("r", 10_000))}}}
		if i%20 == 0 {
			a = append(a, &Append{Shard: 1, Snapshot: &SnapshotPointer{Index: i - 10, Term: 1, Trimmed: i - 10, TrimmedTerm: 1}})
		}
		commit(t, l, a[:1]...)
		commit(t, l, a[1:]...)
		if _, err := l.Maintain(copyStep); err != nil {
			t.Fatal(err)
		}
		if err := l.recycler.changer.step(); err != nil {
			t.Fatal(err)
		}
		if i == 1 {
			first = syncs.Load() - beside - l.Stats().Groups // the first file is made on the spot
		}
	}
	s := l.Stats()
	if s.Files < 50 || s.Recycled < s.Files-20 {
		t.Fatalf("%d files, %d of them recycled", s.Files, s.Recycled)
	}
	if more := syncs.Load() - beside - s.Groups - first; more != 0 {
		t.Errorf("%d syncs beside those of %d groups, for %d changes of file", more, s.Groups, s.Files-1)
	}
	if rewritten := s.Groups - groups - groups/20; rewritten > s.Files/2 {
		t.Errorf("%d groups more than appends, for %d files", rewritten, s.Files)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestUsageAtAnyTime: each shard asks how full the log is at every tick, whatever the
// log does with its files meanwhile.
func TestUsageAtAnyTime(t *testing.T) {
	w := newWriter(t, vfs.NewMem(1), smallFiles)
	written, asked := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(asked)
		for {
			if u := w.Usage(); u.Disk < 0 || u.Used < 0 {
				t.Errorf("found %+v", u)
			}
			select {
			case <-written:
				return
			default:
			}
		}
	}()
	for i := range uint64(200) {
		a := &Append{Shard: 1, Entries: []Entry{entry(i+1, 1, strings.Repeat("x", 2000))}}
		if i > 10 {
			a.Snapshot = &SnapshotPointer{Index: i - 10, Term: 1, Trimmed: i - 10, TrimmedTerm: 1}
		}
		if err := wait(w, a); err != nil {
			t.Fatal(err)
		}
	}
	close(written)
	<-asked
}
