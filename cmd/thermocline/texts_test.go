package main

import (
	"encoding/json"
	"strings"
	"testing"
	"thermocline/wal/vfs"
)

func TestTextsOfMistakes(t *testing.T) {
	b := fakeCluster(t)
	for _, tc := range []struct{ line, want, not string }{
		{"group reset-offsets g --topic seeded --to-offset x", "write a whole number", "strconv"},
		{"group reset-offsets g --topic seeded --to-offset 99999999999999999999", "out of range", "strconv"},
		{"group reset-offsets g --topic seeded --to-timestamp=-5", "--to-timestamp", "parse"},
		{"group reset-offsets g --topic seeded --to-timestamp 2001-13-45", "write 2001-02-03", "--timestamp-format"},
		{"consume seeded --from foo", "write 2001-02-03", "--timestamp-format"},
		{"consume", "name a topic, as in thermocline consume flights", "arg(s)"},
		{"topic roll", "name a topic", "arg(s)"},
		{"consume seeded nosuch -g g", "topic nosuch: does not exist", "seeded"},
		{"group delete nosuch", "group nosuch: no such group", "not found"},
		{"topic describe " + strings.Repeat("x", 10_000), "10000 bytes", strings.Repeat("x", 1000)},
		{"dev --set nokey", "--set key=value", "--config"},
	} {
		args := strings.Fields(tc.line)
		if args[0] != "dev" {
			args = append(args, "-b", b)
		} else {
			args = append(args, "--data-dir", t.TempDir())
		}
		_, err := execute(t, "", args...)
		if err == nil || !strings.Contains(err.Error(), tc.want) || strings.Contains(err.Error(), tc.not) {
			t.Errorf("%.80s: expected an error with %q and without %.20q, found %.600v", tc.line, tc.want, tc.not, err)
		}
	}
}

func TestLinesWithoutKeySpread(t *testing.T) {
	b := fakeCluster(t)
	mustCLI(t, numbers(1, 9), "produce", "seeded", "-q", "-b", b)
	seen := map[int32]int{}
	for line := range strings.Lines(mustCLI(t, "", "consume", "seeded", "-e", "-q", "-f", "json", "-b", b)) {
		var r struct{ Partition int32 }
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			t.Fatal(err)
		}
		seen[r.Partition]++
	}
	if len(seen) != 3 || seen[0] != 3 || seen[1] != 3 {
		t.Fatalf("nine lines in three partitions: %v", seen)
	}
}

func TestDevWaitsForALockThatIsAboutToGo(t *testing.T) {
	dir := t.TempDir()
	o := &devOptions{dir: dir}
	held, err := vfs.OS(dir).Lock("lock")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lockWithin(dir, 0); err == nil {
		t.Fatal("a lock that is held was given again")
	}
	taken := make(chan error, 1)
	go func() { // ends with lockWithin
		l, err := lockWithin(o.dir, devWithin)
		if err == nil {
			err = l.Close()
		}
		taken <- err
	}()
	if err := held.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-taken; err != nil {
		t.Fatal(err)
	}
}

func TestHabitsOfOtherCommands(t *testing.T) {
	for line, want := range map[string]string{
		"doctor b1.yaml":             "thermocline doctor --config b1.yaml",
		"doctor main.go":             "thermocline doctor --config main.go",
		"broker b1.yml":              "thermocline broker --config b1.yml",
		"config show b1.yaml":        "thermocline config show --config b1.yaml",
		"shard recover b1.yaml":      "thermocline shard recover --config b1.yaml",
		"restore b1.yaml":            "thermocline restore --config b1.yaml",
		"consume t -o beginning":     "--from says where to begin",
		"consume t -o json -f value": "leave one out",
		"replay t -o json":           "write --format json",
	} {
		if _, err := execute(t, "", strings.Fields(line)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: expected an error with %q, found %v", line, want, err)
		}
	}
	b := fakeCluster(t)
	mustCLI(t, "one", "produce", "seeded", "-b", b)
	if out := mustCLI(t, "", "consume", "seeded", "-e", "-o", "json", "-b", b); !strings.Contains(out, `"value":"one"`) {
		t.Errorf("-o json: found %s", out)
	}
}
