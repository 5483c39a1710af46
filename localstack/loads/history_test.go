//go:build loads

package loads

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/ingest/restore"
	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
)

// TestLongHistories tells how long it takes to restore a cluster from a generated bucket in a
// store far away; and beside that history, to fail over, to start, and to replace a broker.
func TestLongHistories(t *testing.T) {
	for _, c := range []struct {
		name string
		past
	}{
		{"10TB", past{10_000, 388}},
		{"1TB", past{10_000, 39}},
		{"segments=1000", past{12, 16}}, // of each shard
		{"segments=100000", past{12, 1563}},
		{"segments=1000000", past{12, 15_625}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			c.generate(t, dir)
			t.Logf("%d partitions, %.3g TB, %d segments of each shard", c.partitions, float64(c.partitions*c.rounds*roundPieces)*pieceBytes/1e12, c.rounds*roundSegments)
			r := &restored{t: t, next: c.end()}
			url := "file://" + dir + "?latency=50ms&bandwidth=80MB"
			r.timed("restore --dry-run", func() { rehearse(t, url, c.past) })
			r.timed("restore, start, first ack and first cold read", func() {
				_, err := processes.Command(t.Context(), binary, "restore", "--from", url, "--quiet", "1s")
				must(t, err)
				r.Cluster, r.ctx = cluster(t, "store.url", url)
				r.serves()
			})
			r.loseBrokers()
		})
	}
}

// rehearse demands that a dry run tells of all that the past has.
func rehearse(t *testing.T, url string, p past) {
	cmd := exec.CommandContext(t.Context(), binary, "restore", "--from", url, "--dry-run", "--output", "json")
	out, err := cmd.Output()
	if failed, ok := err.(*exec.ExitError); ok {
		t.Fatalf("%s", failed.Stderr)
	}
	must(t, err)
	var report struct{ Partitions []restore.Returning }
	must(t, json.Unmarshal(out, &report))
	whole := slices.DeleteFunc(report.Partitions, func(r restore.Returning) bool { return r.Start != 0 || r.End != p.end() || r.NewestUnixMilli <= 0 })
	if len(whole) != p.partitions {
		t.Fatalf("%d of %d partitions would return whole", len(whole), p.partitions)
	}
}

// restored is the cluster of a past.
type restored struct {
	*processes.Cluster
	t    *testing.T
	ctx  context.Context
	next int64 // offset of partition 0
}

func (r *restored) timed(what string, step func()) {
	start := time.Now()
	step()
	r.t.Logf("%s: %.1f s", what, time.Since(start).Seconds())
}

// serves has a new client write behind the history of partition 0, and read its beginning.
func (r *restored) serves() {
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.Bootstrap()...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))
	must(r.t, err)
	defer cl.Close()
	written, err := cl.ProduceSync(r.ctx, &kgo.Record{Topic: pastTopic}).First()
	if err != nil || written.Offset != r.next {
		r.t.Fatalf("expected offset %d, found %d: %v", r.next, written.Offset, err)
	}
	r.next++
	oldest, _, err := faults.Fetch(r.ctx, cl, pastTopic, 0, 0, 1, 10*time.Second)
	if err != nil || len(oldest) < pieceBytes {
		r.t.Fatalf("the oldest record: %d bytes, %v", len(oldest), err)
	}
}

// loseBrokers kills the leader of partition 0, and brings it back: as it was, then with an
// empty disk, and at last as another broker.
func (r *restored) loseBrokers() {
	t := r.t
	leaders, err := faults.Leaders(r.ctx, r.Cluster, pastTopic, nil)
	must(t, err)
	victim := leaders[0]
	must(t, r.Brokers[victim].Kill())
	r.timed("leader killed, to ack and cold read", r.serves)
	r.timed("started, to ready", func() { must(t, faults.Restart(r.ctx, r.Cluster, victim)) })

	must(t, r.Brokers[victim].Kill())
	must(t, os.RemoveAll(r.DataDir(victim)))
	r.timed("started with an empty disk, to ready", func() { must(t, faults.Restart(r.ctx, r.Cluster, victim)) })
	r.timed("a new broker started, to the old one drained", func() {
		must(t, r.AddBroker())
		must(t, r.WaitReady(r.ctx))
		_, err := processes.Command(r.ctx, binary, "broker", "drain", fmt.Sprint(victim+1), "-b", r.Bootstrap()[0])
		must(t, err)
	})
	must(t, r.Brokers[victim].Kill())
	r.serves()
}
