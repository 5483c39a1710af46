//go:build linux

package vfs

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// What is written directly, what is not, and what reads have left in the page cache are one file.
func TestDirectAndUsualWritesAgree(t *testing.T) {
	const size = 3 * gatherBytes
	random := rand.NewChaCha8([32]byte{1})
	rng := rand.New(random)
	disk := OS(t.TempDir())
	f := must(disk.Create("old"))(t)
	defer f.Close()
	ok(t, f.Truncate(size))
	ok(t, disk.Rename("old", "new"))
	want := make([]byte, size)
	for step := range 120 {
		n := 1 + rng.IntN([]int{4 * directBlock, readWindow, size}[step%40/19])
		off := rng.IntN(size - n + 1)
		if step%3 > 0 {
			off, n = off/directBlock*directBlock, n/directBlock*directBlock
		}
		_, _ = random.Read(want[off : off+n])
		cuts := []int{off, off + rng.IntN(n+1), off + rng.IntN(n+1), off + n, off + n}
		slices.Sort(cuts)
		var pieces [][]byte
		for i := range cuts[1:] {
			pieces = append(pieces, want[cuts[i]:cuts[i+1]])
		}
		if wrote, err := f.WriteAtv(pieces, int64(off)); wrote != n || err != nil {
			t.Fatalf("step %d: wrote %d of %d bytes at %d: %v", step, wrote, n, off, err)
		}
		at := max(0, off-rng.IntN(readWindow))
		got := make([]byte, min(size-at, rng.IntN(2*readWindow)))
		if must(f.ReadAt(got, int64(at)))(t); !bytes.Equal(got, want[at:at+len(got)]) {
			t.Fatalf("step %d: after a write of %d bytes at %d, %d at %d read wrong", step, n, off, len(got), at)
		}
	}
	if content(t, f) != string(want) {
		t.Fatal("the file is not what was written")
	}
}

// A recycled log file is read while it is written, and readers fetch what lies ahead of the end.
func TestReadsBesideDirectWritesAreNotStale(t *testing.T) {
	const blocks = 600
	f := must(OS(t.TempDir()).Create("log"))(t)
	defer f.Close()
	put(t, f, 0, string(make([]byte, blocks*directBlock)))
	var written atomic.Int64
	failed := make(chan error, 1)
	go func() {
		var err error
		for i := int64(0); i < blocks && err == nil; i++ {
			_, err = f.WriteAtv([][]byte{bytes.Repeat([]byte{1}, directBlock)}, i*directBlock)
			written.Add(1)
		}
		written.Store(blocks)
		failed <- err
	}()
	got := make([]byte, 2*directBlock)
	for n := int64(0); n < blocks; {
		if n = written.Load(); n > 0 {
			if _, _ = f.ReadAt(got, (n-1)*directBlock); got[0] != 1 {
				t.Errorf("block %d reads as it was before its write", n-1)
				break
			}
		}
	}
	ok(t, <-failed)
}

func TestWholeBlocksLeaveThePageCacheAlone(t *testing.T) {
	dir := t.TempDir()
	f := must(OS(dir).Create("log"))(t)
	defer f.Close()
	put(t, f, 0, "head", string(make([]byte, 2*gatherBytes-4)))
	ok(t, f.Sync())

	// A file system in memory has nothing but the page cache, so the measure is a file
	// that is written with O_DIRECT, where that is allowed.
	buf, path := make(gathers).get(), filepath.Join(dir, "measure")
	if measure, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|unix.O_DIRECT, 0o600); err == nil {
		must(measure.Write(buf))(t)
		ok(t, measure.Close())
	} else {
		ok(t, os.WriteFile(path, buf, 0o600))
	}
	if got, want := cachedPages(t, filepath.Join(dir, "log")), 2*cachedPages(t, path); got > want {
		t.Errorf("%d pages are cached, expected %d", got, want)
	}
}

func cachedPages(t *testing.T, path string) int {
	f := must(os.Open(path))(t)
	defer f.Close()
	mapped := must(unix.Mmap(int(f.Fd()), 0, int(must(f.Stat())(t).Size()), unix.PROT_READ, unix.MAP_SHARED))(t)
	defer unix.Munmap(mapped)
	pages := make([]byte, len(mapped)/os.Getpagesize())
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(len(mapped)), uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
		t.Fatal(errno)
	}
	return bytes.Count(pages, []byte{1})
}

func TestWhoOnlyLooksWritesNoBlocks(t *testing.T) {
	dir := t.TempDir()
	ok(t, os.WriteFile(filepath.Join(dir, "log"), nil, 0o600))
	f := must(ReadOnly(dir).Open("log"))(t)
	defer f.Close()
	if n, err := f.WriteAtv([][]byte{make([]byte, directBlock)}, 0); n != 0 || err == nil {
		t.Errorf("wrote %d bytes: %v", n, err)
	}
}

func TestARefusedDirectWriteGoesTheUsualWay(t *testing.T) {
	for name, refuse := range map[string]func(*direct){
		"not aligned": func(d *direct) { d.gathers.put(d.gathers.get()[1:][:directBlock]) },
		"no room":     func(d *direct) { d.f = must(os.OpenFile("/dev/full", os.O_WRONLY, 0))(t) },
	} {
		f := must(OS(t.TempDir()).Create("log"))(t)
		refuse(&f.(*osFile).direct)
		rest := strings.Repeat("x", 2*directBlock-4)
		put(t, f, 0, "head", rest)
		if content(t, f) != "head"+rest {
			t.Errorf("%s: the file is not what was written", name)
		}
		ok(t, f.Close())
	}
}

// A file that is removed keeps its room while a descriptor is open.
func TestCloseLeavesNoDescriptor(t *testing.T) {
	dir := must(filepath.EvalSymlinks(t.TempDir()))(t)
	f := must(OS(dir).Create("log"))(t)
	put(t, f, 0, string(make([]byte, directBlock)))
	ok(t, f.Close())
	for _, fd := range must(filepath.Glob("/proc/self/fd/*"))(t) {
		if to, _ := os.Readlink(fd); to == filepath.Join(dir, "log") {
			t.Errorf("%s is still open", fd)
		}
	}
	runtime.KeepAlive(f) // or the collector would close it
}
