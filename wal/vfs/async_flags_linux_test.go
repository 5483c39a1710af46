package vfs

import (
	"testing"

	"golang.org/x/sys/unix"
)

// Only a power cut would show a submission that does not sync, so this looks at the request itself.
func TestASubmissionSyncsAndDoesNotWait(t *testing.T) {
	w := asyncWriter{event: &event{}}
	if w.submit(0, make([]byte, directBlock), 0) {
		t.Fatal("a write without a context has begun")
	}
	const flags = unix.RWF_DSYNC | unix.RWF_NOWAIT
	if found := w.request.rwFlags; found != [2]uint32{flags, flags} {
		t.Errorf("expected the flags %#x twice, found %#x", flags, found)
	}
}
