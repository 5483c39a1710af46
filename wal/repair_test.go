package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"thermocline/wal/vfs"
)

// mend gives a log the payloads that it asks for, as a peer would.
func (m model) mend(l *Log) error {
	for _, d := range l.Damaged() {
		sh := m[d.Shard]
		if sh == nil || d.Index < sh.first() || d.Index > sh.last() {
			return fmt.Errorf("%v is asked for, which the log should not have", d)
		}
		if err := l.Mend(d, sh.entries[d.Index-sh.first()].Payload); err != nil {
			return err
		}
	}
	if left := l.Damaged(); len(left) > 0 {
		return fmt.Errorf("still damaged: %v", left)
	}
	return nil
}

// whole opens a damaged log, mends it, and holds it against the model.
func (m model) whole(fs vfs.FS, o Options) error {
	l, got, err := o.open(fs)
	if err != nil {
		return err
	}
	defer l.release()
	if err := m.mend(l); err != nil {
		return err
	}
	if diff := m.differs(l, got); diff != "" {
		return errors.New(diff)
	}
	return nil
}

// withoutOutlines removes the second copies of the headers.
func withoutOutlines(mem *vfs.Mem) *vfs.Mem {
	names, _ := mem.List("wal")
	for _, n := range names {
		if strings.HasPrefix(n, outlinePrefix) {
			_ = mem.Remove("wal/" + n)
		}
	}
	return mem
}

// killed plays a script and ends as by kill -9: no closing record names the last group.
func killed(t *testing.T, seed uint64) (*vfs.Mem, *Log, model) {
	t.Helper()
	mem, s := vfs.NewMem(seed), newScript(seed)
	l, _, err := Open(mem, "wal", smallFiles)
	if err == nil {
		err = (&history{states: []model{{}}}).play(l, s, 30)
	}
	err = errors.Join(err, l.recycler.changer.wait())
	for _, f := range l.files { // as the kernel does within half a minute
		err = errors.Join(err, f.outline.file.Sync())
	}
	if err := errors.Join(err, mem.SyncDir("wal"), l.lock.Close()); err != nil {
		t.Fatal(err)
	}
	return mem, l, s.m
}

func flipBit(t *testing.T, fs vfs.FS, name string, off int64, bit int) {
	t.Helper()
	patch(t, fs, name, off, []byte{readAll(t, fs, name)[off] ^ 1<<bit})
}

// harms are what disks and people do to a file of the log; last says that it is the newest.
var harms = map[string]func(t *testing.T, fs vfs.FS, rng *rand.Rand, f *logFile, last bool){
	"bits": func(t *testing.T, fs vfs.FS, rng *rand.Rand, f *logFile, _ bool) {
		for range 20 {
			flipBit(t, fs, f.name, rng.Int64N(f.off), rng.IntN(8))
		}
	},
	"the same header in file and outline": func(t *testing.T, fs vfs.FS, rng *rand.Rand, f *logFile, _ bool) {
		at := rng.Int64N(groupOverhead)
		flipBit(t, fs, f.name, blockSize+at, rng.IntN(8))
		flipBit(t, fs, outlineName(f.use), fileHeaderLen+at, rng.IntN(8))
	},
	"zeroed blocks": func(t *testing.T, fs vfs.FS, rng *rand.Rand, f *logFile, _ bool) {
		patch(t, fs, f.name, rng.Int64N(f.off/blockSize)*blockSize, zeroes[:])
	},
	"misdirected write": func(t *testing.T, fs vfs.FS, rng *rand.Rand, f *logFile, _ bool) {
		patch(t, fs, f.name, f.off-blockSize, readAll(t, fs, f.name)[blockSize:2*blockSize])
	},
	"cut short": func(t *testing.T, _ vfs.FS, rng *rand.Rand, f *logFile, _ bool) {
		if err := f.file.Truncate(fileHeaderLen + rng.Int64N(f.off-fileHeaderLen)); err != nil {
			t.Fatal(err)
		}
	},
	"deleted": func(t *testing.T, fs vfs.FS, _ *rand.Rand, f *logFile, last bool) {
		if !last {
			if err := fs.Remove("wal/" + f.name); err != nil {
				t.Fatal(err)
			}
		}
	},
}

// TestDamageCostsPayloadsOnly harms every file of a log at once. No entry, vote or pointer
// is lost; with the payloads that it asks for the log is whole, also without its outlines;
// and so it is if the power fails before any operation of the repair.
func TestDamageCostsPayloadsOnly(t *testing.T) {
	for name, harm := range harms {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(*crashSeeds) * 3 {
				mem, l, want := killed(t, seed)
				rng := rand.New(rand.NewPCG(seed, 2))
				for _, f := range l.files {
					harm(t, mem, rng, f, f == l.active)
				}
				cutting := vfs.NewFaulty(mem, func(op vfs.Op) error {
					if seed%6 == 0 && op.Kind.Changes() && op.Kind != vfs.OpWrite {
						if err := want.whole(mem.Crash(uint64(op.N)), smallFiles); err != nil {
							t.Errorf("seed %d, power cut before %v of %s: %v", seed, op.Kind, op.Name, err)
						}
					}
					return nil
				})
				if err := want.whole(cutting, smallFiles); err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
				after := withoutOutlines(mem.Crash(seed))
				if r, err := Verify(after, "wal"); err != nil || r.Headers+len(r.Damaged) > 0 {
					t.Fatalf("seed %d, after the repair: %d headers and %v damaged, %v", seed, r.Headers, r.Damaged, err)
				}
				if err := want.whole(after, smallFiles); err != nil {
					t.Fatalf("seed %d, after the repair: %v", seed, err)
				}
			}
		})
	}
}

// TestAckedTailIsNotTorn: the same wrong byte in the last group is a tear if its fdatasync
// never returned, and damage if it did.
func TestAckedTailIsNotTorn(t *testing.T) {
	for _, acked := range []bool{true, false} {
		mem := vfs.NewMem(1)
		fs := vfs.NewFaulty(mem, nil)
		l, _, err := Open(fs, "wal", smallFiles)
		if err != nil {
			t.Fatal(err)
		}
		commit(t, l, &Append{Shard: 1, Entries: []Entry{entry(1, 1, "one")}})
		entries, damaged, off := 2, 1, l.active.off
		if !acked {
			fs.SetJudge(vfs.FailNth(1, vfs.ErrInjected, vfs.OfKind("", vfs.OpSync)))
			entries, damaged = 1, 0
		}
		if err := l.Commit([]*Append{{Shard: 1, Entries: []Entry{entry(2, 1, strings.Repeat("t", 900))}}}); (err == nil) != acked {
			t.Fatal(err)
		}
		flipBit(t, mem, l.active.name, off+500, 0)
		if err := l.release(); err != nil {
			t.Fatal(err)
		}
		for life := range uint64(3) { // what the first start has decided stands
			l, got := open(t, mem, smallFiles)
			if len(got[1].Entries) != entries || len(l.Damaged()) != damaged {
				t.Fatalf("acked %v, life %d: %d entries, damaged %v", acked, life, len(got[1].Entries), l.Damaged())
			}
			mem = withoutOutlines(mem.Crash(life))
		}
	}
}

// TestBadSectors: a block that the disk does not give costs its payloads. Behind the last
// known group it may hide acked ones: that is the disk's error, and nothing is given up.
func TestBadSectors(t *testing.T) {
	mem, l, want := killed(t, 1)
	without := func(f *logFile, off int64) error {
		renewed := false
		return want.whole(vfs.NewFaulty(mem.Crash(1), func(op vfs.Op) error {
			renewed = renewed || op.Kind == vfs.OpRename && op.Name == "wal/"+f.name+tempSuffix
			if op.Kind == vfs.OpRead && op.Name == "wal/"+f.name && !renewed && op.Off < off+blockSize && op.Off+int64(op.Len) > off {
				return syscall.EIO
			}
			return nil
		}), smallFiles)
	}
	for _, f := range l.files {
		for off := int64(0); off < f.off; off += blockSize {
			if err := without(f, off); err != nil {
				t.Errorf("%s at %d: %v", f.name, off, err)
			}
		}
	}
	if err := without(l.active, l.active.off); !errors.Is(err, syscall.EIO) || errors.Is(err, ErrCorrupt) {
		t.Errorf("behind the last group: %v", err)
	}
}

// TestDamageFoundByReads: damage after recovery is named by the read that finds it, stays
// known when recycling moves it, and is mended by the right bytes only.
func TestDamageFoundByReads(t *testing.T) {
	mem, l := written(t)
	at := l.shards[1].log.slots[2]
	patch(t, mem, at.file.name, int64(at.off), zeroes[:200]) // header and payload
	if _, err := l.ReadPayload(1, 3, 1, grab); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("read of a damaged payload: %v", err)
	}
	want := Damage{Shard: 1, Index: 3, Term: 1, File: at.file.name, Offset: int64(at.off)}
	if got := l.Damaged(); len(got) != 1 || got[0] != want {
		t.Fatalf("damaged: %v, expected %v", got, want)
	}
	if err := l.recycler.emptyWhole(); err != nil {
		t.Fatal(err)
	}
	restarted, _ := open(t, withoutOutlines(mem.Crash(1)), smallFiles)
	for _, l := range []*Log{l, restarted} {
		got, e := l.Damaged(), entry(3, 1, strings.Repeat("p", 5000))
		if len(got) != 1 || got[0].Index != 3 || got[0].File == want.File {
			t.Fatalf("damaged after recycling: %v", got)
		}
		if err := l.Mend(got[0], []byte(strings.Repeat("q", 5000))); !errors.Is(err, ErrInvalid) {
			t.Fatalf("mended with other bytes: %v", err)
		}
		if err := l.Mend(got[0], e.Payload); err != nil || len(l.Damaged()) > 0 {
			t.Fatal(err, l.Damaged())
		}
		wantPayload(t, l, 1, e)
	}
}
