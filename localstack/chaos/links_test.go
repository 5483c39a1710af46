//go:build chaos

package chaos

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/localstack/faults"
	"thermocline/localstack/faults/history"
	"thermocline/localstack/hosts"
	"thermocline/localstack/processes"
)

// leaderChanges sums up what all brokers have seen.
func leaderChanges(t *testing.T, w *World) (sum float64) {
	t.Helper()
	for broker := range founders {
		changes, err := w.Metric(broker, "thermocline_shard_leader_changes_total")
		must(t, err)
		sum += changes
	}
	return sum
}

func wantNoWordOfTheMTU(t *testing.T, w *World) {
	t.Helper()
	if logged(w, "Check the MTU") == nil {
		t.Error("a broker blames the MTU, though nothing is wrong with it")
	}
}

// TestAvailableOnFullLinks: a batch job takes all that the links between the brokers carry. Nothing is broken.
func TestAvailableOnFullLinks(t *testing.T) {
	const linkRate, producers, busyPartitions = 4_000_000, 12, 3

	ctx := t.Context()
	w, c := start(t, *seed, processes.Options{Settings: map[string]string{"wal.max.bytes": "1GiB"}})
	must(t, faults.CreateTopic(ctx, w.Cluster, "batch", partitions, nil))
	must(t, w.AwaitSettled(ctx))
	before := leaderChanges(t, w)

	in := &injury{World: w}
	for broker := range founders {
		must(t, in.apply(hosts.Rule{From: w.hostsOf(broker), To: w.hostsOf(w.members...), Rate: linkRate}))
	}
	sent := history.NewRecorder()
	run, err := history.Start(sent, history.Load{
		Bootstrap: w.Bootstrap(), Topic: "batch", Partitions: busyPartitions, Producers: producers, Rate: 100, ValueBytes: 100_000, Skip: history.NoSkip,
		Options: []kgo.Opt{kgo.MaxBufferedRecords(60), kgo.ProducerBatchCompression(kgo.NoCompression())},
	})
	heal := lasting(t, w, in.heal, err)

	served(t, c, Everybody, *long/5)
	if changes := leaderChanges(t, w) - before; changes > 0 {
		t.Errorf("expected no election, found that the brokers have seen %v changes of leader", changes)
	}
	wantNoWordOfTheMTU(t, w)

	heal()
	must(t, run.Stop(ctx))
	logs, err := w.readCold(ctx, "batch", sent.Ops())
	must(t, err)
	must(t, errors.Join(history.Check(sent.Ops(), logs), c.Verify(ctx)))
}

// TestAvailableAfterOutages prints how long it takes until all partitions take writes, after all packets between
// the brokers were lost for a while. The clients are new ones, so none of their own time-outs counts.
func TestAvailableAfterOutages(t *testing.T) {
	const attempt = 300 * time.Millisecond
	// It takes about 2 s. Writes that wait for a retransmission take as long as the outage did.
	const resumeMax = 10 * time.Second

	ctx := t.Context()
	w, c := start(t, *seed, processes.Options{})
	o := &operator{w: w}
	must(t, o.renewProbe(ctx))

	// TCP's pauses double, so each of these ends shortly after one of its retransmissions.
	for _, seconds := range []time.Duration{1, 2, 4, 7, 14, 27, 60} {
		if seconds*time.Second > *long/5 {
			w.Say("the longer outages need a longer -for")
			break
		}
		heal := inject(t, w, "outage", 0)
		pass(ctx, seconds*time.Second)
		heal()

		began := time.Now()
		must(t, await(ctx, "every partition takes a record", func() error {
			within, cancel := context.WithTimeout(ctx, attempt)
			defer cancel()
			return o.write(within, probeBytes)
		}))
		w.Say("  after %d s, every partition takes writes within %.1f s", seconds, time.Since(began).Seconds())
		if time.Since(began) > resumeMax {
			t.Errorf("an outage of %d s has outlasted the network's return by more than %v", seconds, resumeMax)
		}
		must(t, w.AwaitWhole(ctx))
	}

	wantNoWordOfTheMTU(t, w)
	must(t, c.Verify(ctx))
}

// Each broker needs the leaders of all shards for a share group's offsets, as those need its coordinator.
func TestAvailableToGroupsAcrossACutLink(t *testing.T) {
	ctx := t.Context()
	w, _ := start(t, *seed, processes.Options{OwnEtcd: true})
	must(t, w.AwaitSettled(ctx))

	cl, err := kgo.NewClient(kgo.SeedBrokers(w.Bootstrap()...))
	must(t, err)
	defer cl.Close()

	injectAt(t, w, "cut-link", 0)
	for _, broker := range cl.SeedBrokers() {
		must(t, await(ctx, "a broker tells a share group's offsets", func() error {
			req := kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: shareGroup}}}
			resp, err := req.RequestWith(ctx, broker)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.Groups[0].ErrorCode)
		}))

		for _, group := range "abcdefghijklmnop" {
			must(t, await(ctx, "a broker names a coordinator", func() error {
				req := kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{string(group)}}
				resp, err := req.RequestWith(ctx, broker)
				if err != nil {
					return err
				}
				return kerr.ErrorForCode(resp.Coordinators[0].ErrorCode)
			}))
		}
	}
}
