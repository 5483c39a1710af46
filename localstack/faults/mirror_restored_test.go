package faults_test

import (
	"bufio"
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
)

// restoredMigration has a source whose restore has aborted two transactions in the topic "kept", without a marker for that.
// One has lost a part, and one was open.
func restoredMigration(t *testing.T, restoreFlags ...string) *migration {
	m, restore := migrationBeforeRestore(t, restoreFlags...)
	restore()
	return m
}

// migrationBeforeRestore has that source as it was before, and returns what loses its disk and restores it.
func migrationBeforeRestore(t *testing.T, restoreFlags ...string) (*migration, func()) {
	single := func(o *processes.Options) { o.Brokers = 1 }
	alone := map[string]string{"cluster.brokers": "1", "shard.replicas": "1", "shards.per.broker": "2", "tiering.segment.ms": "10m", "restore.age.ms": "1s"}
	to, ctx := cluster(t, alone, single)
	dir := t.TempDir()
	from, _ := cluster(t, alone, func(o *processes.Options) { o.Brokers, o.Dir = 1, dir })
	m := newMigration(t, ctx, from.Bootstrap(), to.Bootstrap())

	// The two partitions of "lost" lie in both shards, so one of them is not uploaded with "kept".
	m.create("kept", 1)
	created := time.Now()
	m.create("lost", 2)
	must(t, cutSince(ctx, from, bucket(t, dir), created))

	half := m.client(m.from, kgo.TransactionalID("half"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(t, half.BeginTransaction())
	must(t, half.ProduceSync(ctx, &kgo.Record{Topic: "kept"}, &kgo.Record{Topic: "lost"}, &kgo.Record{Topic: "lost", Partition: 1}).FirstErr())
	must(t, half.EndTransaction(ctx, kgo.TryCommit))
	must(t, m.send(m.client(m.from), "kept", 1))
	m.committed(m.from, "kept", 3) // The marker is there.
	m.runningProducer("kept")

	_, err := faults.CLI(ctx, binary, "topic", "roll", "kept", "--wait", "-b", m.from[0])
	must(t, err)

	return m, func() {
		must(t, errors.Join(from.Brokers[0].Kill(), os.RemoveAll(from.DataDir(0))))

		// It reports a gap if a snapshot has happened to show the records that are lost.
		restore := append([]string{"restore", "--from", from.StoreURL(), "--quiet", "1s"}, restoreFlags...)
		if out, err := faults.CLI(ctx, binary, restore...); err != nil && !strings.Contains(out, "GAP") {
			t.Fatalf("%v: %s", err, out)
		}
		must(t, errors.Join(from.RestartBroker(0), from.WaitReady(ctx)))
	}
}

func TestMirrorFromARestoredClusterShowsNoAbortedRecord(t *testing.T) {
	t.Parallel()
	m := restoredMigration(t)
	must(t, m.client(m.from).ProduceSync(m.ctx, &kgo.Record{Topic: "kept", Value: []byte("last")}).FirstErr())

	m.mustMirror("--once", "--topics", "kept")
	m.mustMirror("--verify", "--topics", "kept")
	m.mustMirror("--cut-over", "--quiet-for=0", "--topics", "kept")

	offsets := func(at []string) (all []int64) {
		cl := m.client(at, kgo.ConsumeTopics("kept"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		for last := false; !last; {
			fetches := cl.PollFetches(m.ctx)
			must(t, fetches.Err())
			for r := range fetches.RecordsAll() {
				all, last = append(all, r.Offset), strings.HasPrefix(string(r.Value), "last")
			}
		}
		return all
	}
	if theirs, ours := offsets(m.from), offsets(m.to); len(theirs) != 2 || !slices.Equal(theirs, ours) {
		t.Errorf("expected the two records outside of transactions, found the offsets %v in the source and %v in the target", theirs, ours)
	}
}

func TestCutOverFromARestoredClusterAsksWhileProducersRun(t *testing.T) {
	t.Parallel()
	m := restoredMigration(t, "--skip-offsets")
	m.mustMirror("--once", "--topics", "kept")

	// Several producers leave no lull in which the copy is level with the source.
	running, stop := context.WithCancel(m.ctx)
	var producers sync.WaitGroup
	for range 8 {
		producer := m.client(m.from)
		must(t, m.send(producer, "kept", 1))
		producers.Go(func() {
			for running.Err() == nil {
				if err := m.send(producer, "kept", 1); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}

	// Nobody answers, so it ends at its question.
	out, err := m.mirror(m.ctx, "--cut-over", "--ask", "--topics", "kept")
	stop()
	producers.Wait()

	if !strings.Contains(out, "stop the producers and consumers now") || strings.Contains(out, "a transaction is open") {
		t.Fatalf("expected the question without a wait, found %v: %s", err, out)
	}
}

func TestCutOverFromARestoredClusterWaitsForANewTransaction(t *testing.T) {
	t.Parallel()
	m := restoredMigration(t, "--skip-offsets")
	job := m.runningProducer("kept")
	m.mustMirror("--once", "--topics", "kept")

	// Each of the two waits says so, and ends only with the transaction.
	for _, flag := range []string{"--ask", "--ask=false"} {
		running, stop := context.WithCancel(m.ctx)
		cmd := exec.CommandContext(running, binary, "mirror", "--from", m.from[0], "-b", m.to[0], "--cut-over", "--quiet-for=0", "--topics=kept", flag)
		out, err := cmd.StdoutPipe()
		must(t, errors.Join(err, cmd.Start()))

		waited := false
		for lines := bufio.NewScanner(out); !waited && lines.Scan(); {
			waited = strings.Contains(lines.Text(), "a transaction is open in kept/0")
		}
		stop()

		if err := cmd.Wait(); !waited {
			t.Fatalf("%s: expected a wait for the transaction, found the end: %v", flag, err)
		}
	}

	must(t, job.EndTransaction(m.ctx, kgo.TryCommit))
	m.succeeds("--cut-over --quiet-for=0 --topics=kept", "1 topic cut over")
}

func TestCutOverRefusesACopyFromBeforeARestoreOfTheSource(t *testing.T) {
	t.Parallel()
	m, restore := migrationBeforeRestore(t)
	m.create("orders", 1)
	m.mustMirror("--once", "--topics=kept|orders")
	restore()

	// The logs are equal, but the copy shows a transaction that the source now counts as aborted.
	if theirs, ours := m.committed(m.from, "kept", 3), m.committed(m.to, "kept", 3); len(ours) != len(theirs)+1 {
		t.Fatalf("expected one record more in the copy, found %q in the source and %q in the target", theirs, ours)
	}

	const says = "the source was restored or recovered since the copy began"
	m.refuses(says, "--topics=kept")

	must(t, m.send(m.client(m.from), "kept", 1))
	if out, err := m.mirror(m.ctx, "--once", "--topics=kept"); err == nil || !strings.Contains(out, says) {
		t.Fatalf("expected %q, found %v: %s", says, err, out)
	}

	_, err := m.target.DeleteTopic(m.ctx, "kept")
	must(t, err)
	m.succeeds("--cut-over --quiet-for=0 --topics=kept", "1 topic cut over")
	if theirs, ours := m.committed(m.from, "kept", 3), m.committed(m.to, "kept", 3); len(ours) != len(theirs) {
		t.Fatalf("expected the same records, found %q in the source and %q in the target", theirs, ours)
	}
}
