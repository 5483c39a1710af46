package faults_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/faults/history"
	"thermocline/localstack/processes"
)

// TestMovingTheStore moves a cluster under load. No producer gets an error, and with the old store deleted
// brokers and a reader serve every record. A broker that is left with the old URL does not start.
func TestMovingTheStore(t *testing.T) {
	t.Parallel()
	dir, last := t.TempDir(), map[string]string{}
	oldDir, next := filepath.Join(dir, "bucket"), "file://"+filepath.Join(dir, "next")
	c, ctx := cluster(t, map[string]string{"store.next.url": next, "tiering.segment.ms": "300ms", "restore.age.ms": "1s", "tiering.delete.delay.ms": "2s"},
		func(o *processes.Options) { o.Dir, o.Of = dir, []map[string]string{nil, nil, last} })

	must(t, faults.CreateTopic(ctx, c, "moved", partitions, map[string]string{"thermocline.table": "bytes"}))
	reader, err := c.StartReader(ctx, 11, "analysts")
	must(t, err)
	t.Cleanup(func() { must(t, reader.Stop()) })

	r := history.NewRecorder()
	run := load(t, c, r, history.Load{Topic: "moved", Partitions: partitions, Producers: 2, ValueBytes: 200, Rate: 500, Skip: history.NoSkip})
	must(t, progress(ctx, r, partitions, 200))

	said, err := processes.Command(ctx, binary, "store", "move", "--from", "file://"+oldDir, "--to", next, "--http", c.HTTP(0))
	must(t, err)
	if t.Log(said); !strings.Contains(said, "may be retired") {
		t.Errorf("expected to be told that the old store may be retired, found %s", said)
	}

	must(t, progress(ctx, r, partitions, 100))
	must(t, run.Stop(ctx))
	if failed := r.Errors(); len(failed) > 0 {
		t.Errorf("producers have got errors: %v", failed)
	}

	last["store.next.url"] = ""
	expectRefusal(ctx, t, c, 2, "is outdated: use "+next)

	// One broker starts with both URLs, and one with the new one alone.
	must(t, os.RemoveAll(oldDir))
	last["store.url"] = next
	must(t, faults.Restart(ctx, c, 2))
	must(t, c.Brokers[1].Kill())
	must(t, faults.Restart(ctx, c, 1))

	logs, err := history.Read(ctx, c.Bootstrap(), "moved", all(partitions), r.Ops())
	must(t, err)
	must(t, history.Check(r.Ops(), logs))

	must(t, faults.Until(ctx, "the reader serves from the new store", func() error {
		return readThrough(ctx, t, c, reader, "moved", r.Acked())
	}))
}

// readThrough consumes so many records in a reader's rack, and fails if the reader has sent none of them.
func readThrough(ctx context.Context, t *testing.T, c *processes.Cluster, reader *processes.Reader, topic string, records int64) error {
	cl := client(t, c, kgo.ConsumeTopics(topic), kgo.Rack("analysts"))
	for records > 0 {
		fetches := cl.PollFetches(ctx)
		must(t, fetches.Err())
		records -= int64(fetches.NumRecords())
	}

	sent, err := fetchBytes(reader.HTTP)
	if err == nil && sent == 0 {
		return errors.New("it has sent nothing")
	}
	return err
}

// TestAnOutdatedStoreIsRefused: store.url is changed to a copy of some seconds ago.
func TestAnOutdatedStoreIsRefused(t *testing.T) {
	t.Parallel()
	dir, own := t.TempDir(), map[string]string{}
	c, ctx := cluster(t, map[string]string{"restore.age.ms": "1s"}, func(o *processes.Options) { o.Brokers, o.Dir, o.Of = 1, dir, []map[string]string{own} })
	copied := "file://" + filepath.Join(dir, "copy")

	var had struct{ Checkpoint uint64 }
	must(t, faults.Until(ctx, "the store is copied", func() error {
		said, err := processes.Command(ctx, binary, "store", "copy", "--from", "file://"+filepath.Join(dir, "bucket"), "--to", copied, "-o", "json")
		return errors.Join(err, json.Unmarshal([]byte(said), &had))
	}))

	must(t, faults.CreateTopic(ctx, c, "later", 1, nil))
	must(t, faults.Until(ctx, "there is a later checkpoint", func() error {
		var now struct{ Restore struct{ Cut uint64 } }
		_, body, err := faults.Get(c.HTTP(0) + "/api/v1/cluster")
		if err = errors.Join(err, json.Unmarshal([]byte(body), &now)); err == nil && now.Restore.Cut <= had.Checkpoint {
			err = fmt.Errorf("the newest is %d", now.Restore.Cut)
		}
		return err
	}))

	own["store.url"] = copied
	expectRefusal(ctx, t, c, 0, "so it is an outdated copy")
	delete(own, "store.url")
	must(t, faults.Restart(ctx, c, 0))
}

// expectRefusal restarts a broker, and expects it to end with these words.
func expectRefusal(ctx context.Context, t *testing.T, c *processes.Cluster, broker int, words string) {
	t.Helper()
	must(t, c.Brokers[broker].Stop())
	must(t, c.RestartBroker(broker))

	select {
	case <-c.Brokers[broker].Done():
	case <-ctx.Done():
		t.Fatal("the broker runs on")
	}

	log, err := os.ReadFile(c.Brokers[broker].LogFile)
	must(t, err)
	if !strings.Contains(string(log), words) {
		t.Errorf("expected %q in the log, found:\n%s", words, log)
	}
}

// Exit code 0 tells a script that it may delete the old store.
func TestAStoreThatHoldsTheNewOneIsNotRetired(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	oldDir, link := filepath.Join(dir, "bucket"), filepath.Join(dir, "link")
	must(t, os.MkdirAll(oldDir, 0o700))
	must(t, os.Symlink(oldDir, link))

	next := "file://" + filepath.Join(link, "next")
	c, ctx := cluster(t, map[string]string{"store.next.url": next, "restore.age.ms": "1s"}, func(o *processes.Options) { o.Dir = dir })
	must(t, faults.CreateTopic(ctx, c, "moved", 1, nil))

	said, err := processes.Command(ctx, binary, "store", "move", "--from", "file://"+oldDir, "--to", next, "--http", c.HTTP(0))
	if all := fmt.Sprint(said, err); err == nil || !strings.Contains(all, "DO NOT EMPTY") || strings.Contains(all, "may be retired") {
		t.Errorf("expected to be told to keep the old store, found %s", all)
	}
}
