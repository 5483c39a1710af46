//go:build linux

package vfs

import "testing"

// A write stands in for the sync that follows it only if nothing else has yet to be synced.
func TestWriteBeforeSync(t *testing.T) {
	block := [][]byte{make([]byte, directBlock)}
	f := must(OS(t.TempDir()).Create("log"))(t).(*osFile)
	defer func() { ok(t, f.Close()) }()
	must(f.WriteAtv(block, 0))(t)
	direct := !f.direct.refused && honorsDSync(f.f.Fd()) // by the file system of the temporary directory
	for name, x := range map[string]struct {
		before func()
		bufs   [][]byte
		synced bool
	}{
		"after a sync":        {func() {}, block, direct},
		"after another write": {func() { must(f.WriteAtv(block, 0))(t) }, block, false},
		"after a truncation":  {func() { ok(t, f.Truncate(1)) }, block, false},
		"a part of a block":   {func() {}, [][]byte{{1}}, false},
		"more than one call":  {func() {}, [][]byte{make([]byte, gatherBytes+directBlock)}, false},
	} {
		ok(t, f.Sync())
		x.before()
		if must(WriteBeforeSync(f, x.bufs, 0))(t); f.synced != x.synced {
			t.Errorf("%s: expected the sync to be spared: %v", name, x.synced)
		}
		if must(f.WriteAtv(block, 0))(t); f.synced {
			t.Errorf("%s: the sync of a later write is spared too", name)
		}
	}
}
