package wal

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/wal/vfs"
)

// filling is a log whose files are a quarter of a fill's step.
var filling = Options{FileBytes: 256 << 10, MaxBytes: 16 << 20, FillPerSecond: 1 << 40}

// TestWriterFillsAhead: with a fill, a file was written before the log needs it;
// it is as long as it will ever be, and what goes into it is read back after a
// restart.
func TestWriterFillsAhead(t *testing.T) { synctest.Test(t, writerFillsAhead) }

func writerFillsAhead(t *testing.T) {
	mem := vfs.NewMem(1)
	w := newWriter(t, mem, filling)
	var written []Entry
	for index := uint64(1); w.Stats().Recycled == 0; index++ {
		if index > 500 {
			t.Fatal("no file that was written ahead is in use after 500 entries")
		}
		e := entry(index, 1, strings.Repeat("x", 20_000))
		if err := wait(w, &Append{Shard: 1, Entries: []Entry{e}}); err != nil {
			t.Fatal(err)
		}
		written = append(written, e)
		synctest.Wait() // The fill has its turn, however busy the machine is.
	}
	if u := w.Usage(); u.Disk < filling.FileBytes {
		t.Errorf("%d bytes on disk, expected a whole file of %d", u.Disk, filling.FileBytes)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	l, got := open(t, mem, filling)
	if n := len(got[1].Entries); n != len(written) {
		t.Fatalf("recovered %d entries of %d", n, len(written))
	}
	wantPayload(t, l, 1, written[len(written)-1])
}

// TestFillFails: a log goes on with files that grow, and tries again with the
// next one.
func TestFillFails(t *testing.T) { synctest.Test(t, fillFails) }

func fillFails(t *testing.T) {
	tries := 0
	full := errors.New("disk full")
	fs := vfs.NewFaulty(vfs.NewMem(1), func(op vfs.Op) error {
		// A fill begins where a header goes, and is longer.
		if op.Kind == vfs.OpWrite && op.Off == 0 && op.Len > 2*blockSize {
			tries++
			return full
		}
		return nil
	})
	w := newWriter(t, fs, filling)
	for index := uint64(1); index <= 60; index++ {
		if err := wait(w, &Append{Shard: 1, Entries: []Entry{entry(index, 1, strings.Repeat("x", 20_000))}}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // The fill has its turn, however busy the machine is.
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if files := int(w.Stats().Files); tries < files-1 || tries > files+1 || files < 3 {
		t.Errorf("%d tries to write ahead with %d files", tries, files)
	}
	if _, free, err := listFiles(fs, "wal"); err != nil || len(free) > 0 {
		t.Errorf("free files are left: %v, %v", free, err)
	}
}

// TestCloseEndsAFill, which would go on for hours.
func TestCloseEndsAFill(t *testing.T) {
	mem := vfs.NewMem(1)
	w := newWriter(t, mem, Options{FileBytes: 64 << 20, MaxBytes: 1 << 30, FillPerSecond: 1 << 10})
	if err := wait(w, &Append{Shard: 1, Entries: []Entry{entry(1, 1, "x")}}); err != nil {
		t.Fatal(err)
	}
	if u := w.Usage(); u.Disk < 64<<20 {
		t.Errorf("%d bytes on disk: the file that is being written ahead is missing", u.Disk)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if _, free, err := listFiles(mem, "wal"); err != nil || len(free) > 0 {
		t.Errorf("free files are left: %v, %v", free, err)
	}
}

// TestDeadFilesGoRound: a log far below its budget that trims goes round a few
// files instead of growing up to the budget.
func TestDeadFilesGoRound(t *testing.T) {
	mem := vfs.NewMem(1)
	o := Options{FileBytes: 64 << 10, MaxBytes: 16 << 20}
	l, _ := open(t, mem, o)
	commit(t, l, &Append{Shard: 2, Hard: &HardState{Term: 7, Vote: 1}})
	for index := uint64(1); index <= 500; index++ {
		commit(t, l, &Append{Shard: 1, Entries: []Entry{entry(index, 1, strings.Repeat("x", 8_000))}})
		if index%10 == 0 {
			commit(t, l, &Append{Shard: 1, Snapshot: &SnapshotPointer{Index: index, Term: 1, File: "s.snap", Trimmed: index, TrimmedTerm: 1}})
		}
		if _, err := l.Maintain(copyStep); err != nil {
			t.Fatal(err)
		}
	}
	if u, most := l.Usage(), int64(spareFrom+4)*o.FileBytes; u.Disk > most {
		t.Errorf("%d bytes on disk, expected at most %d", u.Disk, most)
	}
	if s := l.Stats(); s.Recycled < s.Files-spareFrom-4 {
		t.Errorf("%d of %d files are recycled ones", s.Recycled, s.Files)
	}
	if hard := l.shards[2].hard; hard.Term != 7 {
		t.Errorf("the idle shard's hard state is %+v", hard)
	}
}

// TestFullVolume: what the log takes ahead of need is not what makes a group fail. A
// file grows by less on a volume that is nearly full, and a free file gives way.
func TestFullVolume(t *testing.T) {
	const blocks = 60
	for _, free := range []int64{0, 20} {
		mem := vfs.NewMem(1)
		mem.SetCapacity(blocks * blockSize)
		l, _ := open(t, mem, Options{FileBytes: 1 << 20, MaxBytes: 16 << 20})
		if free > 0 {
			f, err := mem.Create("wal/" + freeName(1))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAtv([][]byte{make([]byte, free*blockSize)}, 0); err != nil {
				t.Fatal(err)
			}
		}
		n := uint64(0)
		for err := error(nil); err == nil; n++ {
			if n == 1 && free > 0 {
				l.free = append(l.free, freeFile{name: freeName(1), use: 1, size: free * blockSize})
			}
			err = l.Commit([]*Append{{Shard: 1, Entries: []Entry{entry(n+1, 1, "x")}}})
		}
		// All but the header's block, the outline's and the group that failed.
		if want := uint64(blocks - 2); n-1 != want {
			t.Errorf("%d groups of a block each fitted, expected %d", n-1, want)
		}
		if !errors.Is(l.Err(), syscall.ENOSPC) {
			t.Errorf("a full volume: %v", l.Err())
		}
	}
}

// TestNextFileOnFullVolume: a next file that there is no room for is not missed as
// long as the active one will do.
func TestNextFileOnFullVolume(t *testing.T) {
	mem := vfs.NewMem(1)
	l, _ := open(t, mem, Options{FileBytes: 64 << 10, MaxBytes: 1 << 20})
	newChanger(l.recycler, func(work func()) { work() })
	mem.SetCapacity(16 * blockSize) // the first file, which grows to its end at once
	for i := range uint64(14) {
		commit(t, l, &Append{Shard: 1, Entries: []Entry{entry(i+1, 1, "x")}})
		for range 2 {
			if err := l.recycler.changer.step(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if _, free, err := listFiles(mem, "wal"); err != nil || len(free) > 0 || l.next != nil {
		t.Errorf("free files %v, next %v, %v", free, l.next, err)
	}
}

// TestFillLeavesRoom: no file is written ahead on a volume that has little left.
func TestFillLeavesRoom(t *testing.T) {
	mem := vfs.NewMem(1)
	mem.SetCapacity(2*filling.FileBytes + 10*blockSize)
	l, _ := open(t, mem, filling)
	l.o.Clock = func() time.Duration { return 0 }
	f, ok := l.reserveFree()
	if !ok {
		t.Fatal("no file was wanted")
	}
	if err := l.takeFilled(f, l.zero(f, 1<<40, nil)); err != nil || len(l.free) != 1 {
		t.Fatalf("%d free files, %v", len(l.free), err)
	}
	l.free = nil
	f, _ = l.reserveFree()
	if err := l.zero(f, 1<<40, nil); err == nil {
		t.Error("the volume's last room was taken ahead of need")
	}
	if _, free, _ := mem.Space("wal"); free < uint64(filling.FileBytes) {
		t.Errorf("%d bytes are left", free)
	}
}

// Nor does a Writer that has dead files to take write further ones ahead.
func TestNothingIsFilledBesideDeadFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWriter(t, vfs.NewMem(1), Options{FileBytes: 128 << 10, MaxBytes: 64 << 20, FillPerSecond: 1 << 30})
		for index := uint64(1); index <= 1000; index++ {
			err := wait(w, &Append{Shard: 1, Entries: []Entry{entry(index, 1, strings.Repeat("x", 8_000))}})
			if err == nil && index%10 == 0 {
				err = wait(w, &Append{Shard: 1, Snapshot: &SnapshotPointer{Index: index, Term: 1, File: "s.snap", Trimmed: index, TrimmedTerm: 1}})
			}
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if s := w.Stats(); s.Filled > 2*spareFrom || s.Files < 60 {
			t.Errorf("expected a few files to go round, found %d of %d written ahead", s.Filled, s.Files)
		}
	})
}

// slowToWrite is a disk that takes its time in writes, as it does past the page cache.
func slowToWrite(d time.Duration) vfs.FS {
	return vfs.NewFaulty(vfs.NewMem(1), func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite && !strings.Contains(op.Name, outlinePrefix) {
			<-time.After(d)
		}
		return nil
	})
}

func TestFillRestsOnADiskThatIsSlowToWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const steps, write = 3, 50 * time.Millisecond
		began := time.Now()
		l, _ := open(t, slowToWrite(write), Options{FileBytes: steps * fillStep, MaxBytes: 64 << 20, Clock: func() time.Duration { return time.Since(began) }})
		f, _ := l.reserveFree()
		before := time.Now()
		if err := l.zero(f, DefaultFillPerSecond, nil); err != nil {
			t.Fatal(err)
		}
		if rested, want := time.Since(before)-steps*write, (steps-1)*fillRest*write; rested < want {
			t.Errorf("expected rests of %v in all, found %v", want, rested)
		}
	})
}

// The alert of a slow disk goes by this time.
func TestTheTimeOfASyncHasItsWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const write = 60 * time.Millisecond
		w := newWriter(t, slowToWrite(write), Options{})
		before := w.Stats()
		if err := wait(w, &Append{Shard: 1, Entries: []Entry{entry(1, 1, "x")}}); err != nil {
			t.Fatal(err)
		}
		s := w.Stats()
		if n, took := s.Syncs-before.Syncs, s.SyncTime-before.SyncTime; n == 0 || took != time.Duration(n)*write {
			t.Errorf("expected %v for each of %d syncs, found %v in all", write, n, took)
		}
	})
}
