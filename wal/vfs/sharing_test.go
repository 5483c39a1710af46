package vfs

import (
	"strings"
	"testing"
)

// Blocks share their content with a crash's copy, and blocks of zeroes with each other. No write may show through.
func TestSharedBlocksDoNotChangeTogether(t *testing.T) {
	written := strings.Repeat("a", BlockSize) + string(make([]byte, 2*BlockSize))

	m := NewMem(1)
	original := must(m.Create("f"))(t)
	put(t, original, 0, written)
	ok(t, original.Sync())
	ok(t, m.SyncDir("."))

	untouched, changed := m.Crash(1), m.Crash(2)
	copied := must(changed.Open("f"))(t)
	ok(t, copied.Truncate(1))
	ok(t, copied.Sync())

	// Each sync gives the content before it to the next write.
	for i := range int64(3) {
		put(t, original, i*BlockSize, "b")
		ok(t, original.Sync())
	}

	if got := content(t, must(untouched.Open("f"))(t)); string(got) != written {
		t.Error("the copy has changed")
	}

	want := []byte(written)
	want[0], want[BlockSize], want[2*BlockSize] = 'b', 'b', 'b'
	if got := content(t, original); string(got) != string(want) {
		t.Error("the original is not as it was written")
	}
}
