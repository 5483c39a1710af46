package faults_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"thermocline/localstack/faults"
	"thermocline/localstack/faults/history"
	"thermocline/localstack/processes"
)

// A script that retries a failed restore must not get exit code 0 from the second run.
func TestRestoreReportsGapsAgain(t *testing.T) {
	t.Parallel()
	dir, topic := t.TempDir(), "gaps"
	c, ctx := cluster(t, map[string]string{"restore.age.ms": "1000"}, func(o *processes.Options) { o.Dir = dir })
	must(t, faults.CreateTopic(ctx, c, topic, partitions, nil))
	r := history.NewRecorder()
	load(t, c, r, history.Load{Topic: topic, Partitions: partitions, Producers: 1, ValueBytes: 200, Rate: 500, Skip: history.NoSkip})
	must(t, progress(ctx, r, partitions, 5))
	_, err := faults.CLI(ctx, binary, "topic", "roll", topic, "--wait", "-b", strings.Join(c.Bootstrap(), ","))
	must(t, err)
	store := bucket(t, dir)
	for range 2 { // a snapshot that is under way now may lack the segment
		must(t, cutSince(ctx, c, store, time.Now()))
	}
	for _, b := range c.Brokers {
		must(t, b.Kill())
	}
	segments, err := filepath.Glob(filepath.Join(dir, "bucket", "*", "segments", "*", "*.seg.o"))
	must(t, err)
	for _, name := range segments {
		must(t, os.Remove(name))
	}
	for try := range 2 {
		said, err := faults.CLI(ctx, binary, "restore", "--from", "file://"+filepath.Join(dir, "bucket"), "--quiet", "1s")
		if err == nil || !strings.Contains(fmt.Sprint(said, err), "is restored with") {
			t.Errorf("run %d: expected a gap and exit code 1, found %v and\n%s", try+1, err, said)
		}
	}
}
