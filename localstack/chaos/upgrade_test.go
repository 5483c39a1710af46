//go:build chaos

package chaos

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/ingest/partition"
	"thermocline/localstack/faults"
	"thermocline/localstack/faults/transform"
	"thermocline/localstack/processes"
)

var older = flag.String("older", "", "the binary to upgrade from")

// TestRollingUpgrade does as docs/operating.md says: each broker is stopped and started with the
// new binary once the one before is ready; then all are restarted once more. No client with
// default settings is told of an error, and new commands wait for the last broker.
func TestRollingUpgrade(t *testing.T) {
	if *older == "" {
		t.Fatal("name the older binary with -older, as make upgrade does")
	}
	ctx, installed := t.Context(), filepath.Join(t.TempDir(), "thermocline")
	must(t, os.Symlink(*older, installed))
	w, c := start(t, *seed, processes.Options{Binary: installed, OwnEtcd: *seed%2 == 0})
	finish := startDefaultClients(t, w)
	served(t, c, Everybody, 10*time.Second)            // segments and snapshots in the older formats
	for _, version := range []string{binary, *older} { // one broker may try the new one, and go back
		w.Say("broker 1 is restarted with %s", version)
		must(t, errors.Join(w.Brokers[0].Stop(), os.Remove(installed), os.Symlink(version, installed)))
		within, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		must(t, faults.Restart(within, w.Cluster, 0))
		must(t, leadsAgain(ctx, w, 0))
		served(t, c, Everybody, 5*time.Second)
	}
	must(t, errors.Join(os.Remove(installed), os.Symlink(binary, installed)))
	var mixed []float64
	for n := range 2 * founders {
		b := n % founders
		w.Say("broker %d is restarted with the new binary", b+1)
		must(t, w.Brokers[b].Stop())
		within, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		must(t, faults.Restart(within, w.Cluster, b))
		if n < founders-1 { // versions work side by side, each as leader and as follower
			must(t, leadsAgain(ctx, w, b))
			served(t, c, Everybody, 5*time.Second)
			level, err := w.Metric(b, "thermocline_feature_level", `of="cluster"`)
			must(t, err)
			mixed = append(mixed, level)
		}
	}
	must(t, w.AwaitWhole(ctx))
	must(t, w.pages.expect(0, partition.Version, "thermocline_feature_level", `of="cluster"`))
	w.Say("feature level: %v beside older brokers, %d now", mixed, partition.Version)
	if mixed[0] != mixed[1] {
		t.Error("the feature level has risen while an older broker ran")
	}
	served(t, c, Everybody, 5*time.Second)
	finish()
	must(t, c.Verify(ctx))
}

func leadsAgain(ctx context.Context, w *World, broker int) error {
	return await(ctx, "it leads again", func() error {
		led, err := w.Metric(broker, "thermocline_shard_leader")
		return errors.Join(err, more(led, 0))
	})
}

// startDefaultClients runs franz-go and librdkafka as they come: each error that reaches
// the application fails the test. finish ends them, and looks for all that they sent.
func startDefaultClients(t *testing.T, w *World) (finish func()) {
	const topic = "defaults"
	ctx := t.Context()
	must(t, faults.CreateTopic(ctx, w.Cluster, topic, partitions, nil))
	client := func(opts ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(w.Bootstrap()...), kgo.DefaultProduceTopic(topic))...)
		must(t, err)
		t.Cleanup(cl.Close)
		return cl
	}
	plain, txn, member := client(), client(kgo.TransactionalID(topic)), client(kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic))
	// -E: a lost connection is no reason to end; a record that is not delivered still is one.
	kcat := exec.CommandContext(ctx, "kcat", "-P", "-E", "-b", strings.Join(w.Bootstrap(), ","), "-t", topic)
	var said strings.Builder
	kcat.Stderr = &said
	lines, err := kcat.StdinPipe()
	if err = errors.Join(err, kcat.Start()); err != nil {
		t.Fatalf("kcat (Debian: apt-get install kcat): %v", err)
	}
	var missing sync.Map
	value := func(v string) *kgo.Record { missing.Store(v, true); return kgo.KeyStringRecord(v, v) }
	running, stop := context.WithCancel(ctx)
	var work sync.WaitGroup
	t.Cleanup(work.Wait)
	for name, call := range map[string]func(v string) error{
		"produce": func(v string) error { return plain.ProduceSync(ctx, value(v)).FirstErr() },
		"transaction": func(v string) error {
			return errors.Join(txn.BeginTransaction(), txn.ProduceSync(ctx, value(v)).FirstErr(), txn.EndTransaction(ctx, kgo.TryCommit))
		},
		"poll and commit": func(string) error {
			if err := member.PollFetches(running).Err(); running.Err() == nil {
				return errors.Join(err, member.CommitUncommittedOffsets(ctx))
			}
			return nil
		},
		"kcat": func(v string) error { // it reads its input by the kilobyte
			_, err := fmt.Fprintf(lines, "%s\n", value(fmt.Sprintf("%-1024s", v)).Value)
			return err
		},
	} {
		work.Go(func() {
			calls, longest := 0, time.Duration(0)
			for ; running.Err() == nil; calls++ {
				began := time.Now()
				if err := call(fmt.Sprint(name, calls)); err != nil {
					t.Errorf("%s, at %s: %v", name, time.Now().Format(time.TimeOnly), err)
					return
				}
				longest = max(longest, time.Since(began))
				pass(running, 50*time.Millisecond)
			}
			t.Logf("%s: %d calls without an error, the longest took %.1f s", name, calls, longest.Seconds())
		})
	}
	return func() {
		stop()
		work.Wait()
		if err := errors.Join(lines.Close(), kcat.Wait()); err != nil {
			t.Errorf("kcat: %v\n%s", err, &said)
		}
		must(t, await(ctx, "all that was sent is there", func() error {
			logs, err := transform.Read(ctx, w.Bootstrap(), topic)
			for _, log := range logs {
				for _, r := range log {
					missing.Delete(string(r.Value))
				}
			}
			for v := range missing.Range {
				return errors.Join(err, fmt.Errorf("%.30q is not", v))
			}
			return err
		}))
	}
}
