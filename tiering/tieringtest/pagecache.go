package tieringtest

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"thermocline/wal/vfs"
)

// KeepInPageCache locks a directory's files in the page cache, until release or the end of the test.
// A kernel may give up any other page at any time, and some do so within a second of its write.
// So a test needs this if it expects responses from the page cache.
func KeepInPageCache(t testing.TB, dir string) (release func()) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}

	var unlocks []func()
	release = sync.OnceFunc(func() {
		for _, unlock := range unlocks {
			unlock()
		}
	})
	t.Cleanup(release)

	for _, entry := range entries {
		unlocks = append(unlocks, lockFile(t, filepath.Join(dir, entry.Name())))
	}
	return release
}

// lockFile only logs a refusal, since most kernels keep the pages anyway.
func lockFile(t testing.TB, name string) (unlock func()) {
	t.Helper()
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }() // It was only read, and the lock outlives it.

	unlock, err = vfs.LockInPageCache(f)
	if err != nil {
		t.Logf("%s may leave the page cache, since locking it failed: %v. See `ulimit -l`", name, err)
	}
	return unlock
}
