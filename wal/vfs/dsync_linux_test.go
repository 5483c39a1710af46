package vfs

import (
	"os"
	"testing"
)

// Some file systems take RWF_DSYNC and sync nothing. The one in memory stands for all that are
// not known to be sound, where the machine has it; else this tests the temporary directory's.
func TestSyncIsSparedOnlyOnKnownFileSystems(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "vfs")
	inMemory := err == nil
	if !inMemory {
		dir = t.TempDir()
	}
	defer func() { ok(t, os.RemoveAll(dir)) }()
	f := must(OS(dir).Create("log"))(t).(*osFile)
	defer func() { ok(t, f.Close()) }()
	ok(t, f.Sync())
	must(WriteBeforeSync(f, [][]byte{make([]byte, directBlock)}, 0))(t)
	if f.synced && inMemory {
		t.Error("the sync is spared on a file system that is not known to honor RWF_DSYNC")
	}
}
