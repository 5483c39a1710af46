package vfs

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A file system declines some submissions, such as those that make a file grow. They all arrive.
func TestSubmittedWritesArrive(t *testing.T) {
	dir := t.TempDir()
	f := must(OS(dir).Create("log"))(t).(*osFile)
	defer func() { ok(t, f.Close()) }()
	const blocks = 16
	want := make([]byte, blocks*directBlock)
	for round := range 3 {
		for i := range blocks {
			block := want[i*directBlock:][:directBlock]
			copy(block, bytes.Repeat([]byte{byte(round), byte(i)}, directBlock/2))
			f.direct.synced.quickUntil = time.Now().Add(time.Hour)
			if n := must(WriteBeforeSync(f, [][]byte{block}, int64(i*directBlock)))(t); n != directBlock {
				t.Fatalf("round %d: %d bytes of block %d were written", round, n, i)
			}
			ok(t, f.Sync())
		}
		if round > 0 && !bytes.Equal(must(os.ReadFile(filepath.Join(dir, "log")))(t), want) {
			t.Fatalf("round %d: the file has other bytes than were written", round)
		}
	}
}

func TestAFailedSubmissionIsNoSuccess(t *testing.T) {
	name := filepath.Join(t.TempDir(), "log")
	ok(t, os.WriteFile(name, nil, 0o600))
	f := must(os.Open(name))(t)
	defer func() { ok(t, f.Close()) }()
	w := syncedWriter{quickUntil: time.Now().Add(time.Hour)}
	if _, errno := w.write(f.Fd(), make([]byte, directBlock), 0); errno != unix.EBADF {
		t.Errorf("a write to a file that is open for reading: expected EBADF, found %v", errno)
	}
}

func TestOldKernelsGetNoSubmissions(t *testing.T) {
	for release, want := range map[string]bool{
		"4.18.0-553.el8_10.x86_64": false, "5.4.0-216-generic": false, "": false, "6": false,
		"5.5.0": true, "5.10.0-35-arm64": true, "6.1.0": true, "10.0-rc1": true,
	} {
		if got := submitsSafely(release); got != want {
			t.Errorf("Linux %q: expected %v, found %v", release, want, got)
		}
	}
}

func TestOneBriefWriteFollowsASubmission(t *testing.T) {
	var b briefWrites
	now := time.Now()
	if b.take(now) {
		t.Error("a brief write is allowed without a submission")
	}
	if b.allow(now); !b.take(now) || b.take(now) {
		t.Error("expected one brief write after a submission")
	}
	if b.allow(now); b.take(now.Add(time.Second)) {
		t.Error("a brief write is allowed long after a submission")
	}
	b.took(now.Add(-briefStall), now)
	if b.allow(now.Add(briefPause / 2)); b.take(now.Add(briefPause / 2)) {
		t.Error("a brief write is allowed soon after one has stalled")
	}
	if b.allow(now.Add(2 * briefPause)); !b.take(now.Add(2 * briefPause)) {
		t.Error("brief writes do not resume after the pause")
	}
}
