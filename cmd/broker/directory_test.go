package broker

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"thermocline/cmd/datadir"
)

// What a data directory holds (package datadir).
const (
	walDir      = datadir.LogDir
	ownerFile   = "replica"
	damagedDir  = "wal.damaged"
	damagedMark = "damaged.txt"
)

// A first start that ends after any of its steps leaves a directory that the next
// one goes on with, as the same replica; and one whose log is gone is another
// replica's, whatever the metadata know of it.
func TestADirectoryIsWholeOrRenewed(t *testing.T) {
	brokers := startBrokers(t, 1)
	b := brokers[0]
	// A log is missed as soon as the metadata know that its shard has been led.
	until(t, func() error {
		for _, row := range b.view.Cluster().Shards {
			if _, led := b.view.Cluster().Leader(row.ID); !led {
				return fmt.Errorf("shard %d has no leader yet", row.ID)
			}
		}
		return b.Ready()
	})
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	home, replica := b.cfg.DataDir, b.replica
	log := filepath.Join(home, walDir)
	for _, c := range []struct {
		name string
		cut  func(t *testing.T, dir string)
		same bool
	}{
		{"whole", func(*testing.T, string) {}, true},
		{"cut before the identity knew of the log", func(t *testing.T, dir string) { forgetLog(t, dir) }, true},
		{"cut before the log named its replica", func(t *testing.T, dir string) {
			forgetLog(t, dir)
			remove(t, filepath.Join(dir, walDir, ownerFile))
		}, true},
		{"without its log", func(t *testing.T, dir string) { remove(t, filepath.Join(dir, walDir)) }, false},
		{"without the files of its log, as after rm *.log for room", func(t *testing.T, dir string) {
			removeLogFiles(t, dir)
		}, false},
		{"cut while it became another replica for that reason", func(t *testing.T, dir string) {
			removeLogFiles(t, dir)
			editIdentity(t, dir, func(id map[string]any) {
				id["replica"] = "0000000000000001"
				delete(id, "log")
				delete(id, "cluster_id")
			})
		}, false},
		{"with an empty volume for its log", func(t *testing.T, dir string) {
			remove(t, filepath.Join(dir, walDir))
			if err := os.Mkdir(filepath.Join(dir, walDir), 0o755); err != nil {
				t.Fatal(err)
			}
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			b.cfg.DataDir = filepath.Join(t.TempDir(), "data")
			if err := os.CopyFS(b.cfg.DataDir, os.DirFS(home)); err != nil {
				t.Fatal(err)
			}
			c.cut(t, b.cfg.DataDir)
			again, err := restart(t, b)
			if err != nil {
				t.Fatal(err)
			}
			if got := again.replica; (got == replica) != c.same {
				t.Errorf("replica %s became %s", replica, got)
			}
			if err := again.Close(); err != nil {
				t.Error(err)
			}
			editIdentity(t, b.cfg.DataDir, func(id map[string]any) {
				if owner := logOwner(t, b.cfg.DataDir); owner != again.replica.String() || id["log"] != true {
					t.Errorf("the log is that of %s, the directory that of %s: %v", owner, again.replica, id)
				}
			})
		})
	}
	if _, err := os.Stat(log); err != nil {
		t.Fatal(err)
	}
}

func remove(t *testing.T, path string) {
	t.Helper()
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}

// removeLogFiles leaves the log's directory with everything but the log.
func removeLogFiles(t *testing.T, dir string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, walDir, "*.log"))
	if err != nil || len(files) == 0 {
		t.Fatalf("files %v, %v", files, err)
	}
	for _, f := range files {
		remove(t, f)
	}
}

// forgetLog takes the identity back to before it knew of a log.
func forgetLog(t *testing.T, dir string) {
	t.Helper()
	editIdentity(t, dir, func(id map[string]any) { delete(id, "log") })
}

// editIdentity changes what a directory says of itself.
func editIdentity(t *testing.T, dir string, edit func(map[string]any)) {
	t.Helper()
	var id map[string]any
	path := filepath.Join(dir, "identity.json")
	raw, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(raw, &id)
	}
	if err != nil {
		t.Fatal(err)
	}
	edit(id)
	if raw, err = json.Marshal(id); err == nil {
		err = os.WriteFile(path, raw, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// logOwner is the replica whose log a directory has.
func logOwner(t *testing.T, dir string) string {
	t.Helper()
	owner, err := os.ReadFile(filepath.Join(dir, walDir, ownerFile))
	if err != nil {
		t.Fatal(err)
	}
	return "r" + strings.TrimLeft(strings.TrimSpace(string(owner)), "0")
}

// The volume of the log was not mounted at one start, and is at the next: the log is
// used again as long as nobody has taken its place, and nothing of it is deleted.
func TestTheLogComesBack(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 3)
	for _, b := range brokers {
		until(t, b.Ready)
	}
	b := brokers[2]
	old, log := b.replica, filepath.Join(b.cfg.DataDir, walDir)
	swap := func(from, to string) {
		t.Helper()
		if err := os.Rename(filepath.Join(b.cfg.DataDir, from), filepath.Join(b.cfg.DataDir, to)); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	swap(walDir, "elsewhere")
	b, err := restart(t, b)
	brokers[2] = b
	if err != nil {
		t.Fatal(err)
	}
	until(t, b.Ready)
	second := b.replica
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	remove(t, log)
	swap("elsewhere", walDir)
	if b, err = restart(t, b); err != nil {
		t.Fatal(err)
	}
	brokers[2] = b
	if b.replica == old || b.replica == second {
		t.Errorf("replica %s goes on with a log of %s, whose place was taken", b.replica, old)
	}
	until(t, b.Ready)
	if aside, err := os.ReadFile(filepath.Join(b.cfg.DataDir, damagedDir, ownerFile)); err != nil || strings.TrimSpace(string(aside)) != fmt.Sprintf("%016x", uint64(old)) {
		t.Errorf("the old log is not put aside under its name %s: %q, %v", old, aside, err)
	}
}

// A power cut damages two of three logs. Neither is put aside, whatever leases say.
func TestTwoDamagedLogsAreBothKept(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 3)
	for _, b := range brokers {
		until(t, b.Ready)
	}
	closed := append([]*Broker(nil), brokers...)
	for _, b := range closed {
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
	ended := make(chan error, 2)
	for _, b := range closed[1:] {
		if err := os.WriteFile(filepath.Join(b.cfg.DataDir, walDir, damagedMark), []byte("a bit was flipped\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		go func() {
			again, err := restart(t, b)
			if err == nil {
				err = errors.Join(errors.New("it started"), again.Close())
			}
			ended <- err
		}()
	}
	first, err := restart(t, closed[0])
	if err != nil {
		t.Fatal(err)
	}
	brokers[0] = first
	for range 2 {
		if err := <-ended; err == nil || !strings.Contains(err.Error(), "a bit was flipped") || !strings.Contains(err.Error(), "start the other brokers") {
			t.Errorf("expected a refusal that says what is wrong and what to do, found %v", err)
		}
	}
	for _, b := range closed[1:] {
		if owner := logOwner(t, b.cfg.DataDir); owner != b.replica.String() {
			t.Errorf("the log of %s is that of %s now", b.replica, owner)
		}
	}
}
