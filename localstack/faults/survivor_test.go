package faults_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"thermocline/localstack/faults"
	"thermocline/localstack/faults/history"
	"thermocline/localstack/processes"
)

// recorded waits until the records of all shards name just these brokers, counted from 0,
// and Metadata says the same of a topic.
func recorded(t *testing.T, ctx context.Context, c *processes.Cluster, topic string, brokers ...int) {
	t.Helper()
	adm, err := faults.Admin(c)
	must(t, err)
	defer adm.Close()
	differs := func(ids []int32) bool {
		slices.Sort(ids)
		return !slices.EqualFunc(ids, brokers, func(id int32, i int) bool { return int(id) == i+1 })
	}
	must(t, faults.Until(ctx, fmt.Sprint("the in-sync sets are of the brokers ", brokers), func() error {
		led, shards := map[uint32]bool{}, 0
		for _, i := range brokers {
			status, err := faults.Status(c, i)
			if err != nil {
				return err
			}
			shards = max(shards, len(status.Shards))
			for _, s := range status.Shards {
				var set []int32
				for _, v := range s.Voters {
					if v.InSync {
						set = append(set, v.Broker)
					}
				}
				if !differs(set) {
					led[s.Shard] = true
				}
			}
		}
		if len(led) < max(shards, 1) {
			return fmt.Errorf("only those of the shards %v are", led)
		}
		topics, err := adm.ListTopics(ctx, topic)
		for _, p := range topics[topic].Partitions {
			if differs(slices.Clone(p.ISR)) {
				return fmt.Errorf("Metadata has %v in sync for partition %d", p.ISR, p.Partition)
			}
		}
		return err
	}))
}

// recoverOn runs `thermocline shard recover` with a broker's settings, and expects it to
// succeed or fail, and to say something.
func recoverOn(t *testing.T, ctx context.Context, c *processes.Cluster, i int, succeeds bool, says string, flags ...string) {
	t.Helper()
	out, err := c.AsBroker(ctx, i, append([]string{"shard", "recover"}, flags...)...)
	t.Logf("shard recover %v:\n%s", flags, out)
	if (err == nil) != succeeds || !strings.Contains(out, says) {
		t.Fatalf("expected success %v and %q, found %v", succeeds, says, err)
	}
}

func checkHistory(t *testing.T, ctx context.Context, c *processes.Cluster, topic string, r *history.Recorder) {
	t.Helper()
	ops := r.Ops()
	logs, err := history.Read(ctx, c.Bootstrap(), topic, all(partitions), ops)
	must(t, err)
	must(t, history.Check(ops, logs))
	t.Logf("%d calls, %d acknowledged, errors %v", len(ops), r.Acked(), r.Errors())
}

// TestTwoOfThreeDestroyed: two brokers go with their disks, and with etcd's majority, at a
// random moment under load. The third has every acknowledged record, and serves the same
// producers on; two new brokers make the cluster whole.
func TestTwoOfThreeDestroyed(t *testing.T) {
	t.Parallel()
	c, ctx := cluster(t, smallSegments)
	const topic = "survives"
	must(t, faults.CreateTopic(ctx, c, topic, partitions, nil))
	r := history.NewRecorder()
	run := load(t, c, r, history.Load{Topic: topic, Partitions: partitions, Producers: 3, ValueBytes: 200, Rate: 2000, Skip: history.NoSkip})
	order, records := rand.Perm(3), 20+rand.Int64N(500)
	left, lost := order[0], order[1:]
	t.Logf("broker %d is left, after %d records in each partition", left+1, records)
	for proven := false; !proven; {
		must(t, progress(ctx, r, partitions, records))
		recorded(t, ctx, c, topic, 0, 1, 2)
		for _, i := range lost {
			must(t, c.Brokers[i].Kill())
		}
		recoverOn(t, ctx, c, left, false, "stop it first")
		must(t, c.Brokers[left].Kill())
		// On a machine that stalls, it may have dropped out of a set in the last moment.
		out, _ := c.AsBroker(ctx, left, "shard", "recover", "--dry-run")
		if proven = !strings.Contains(out, "was not in its in-sync set"); !proven {
			for i := range c.Brokers {
				must(t, c.RestartBroker(i))
			}
		}
	}
	for _, i := range lost {
		must(t, os.RemoveAll(c.DataDir(i)))
	}
	recoverOn(t, ctx, c, left, true, "yes, proven")
	must(t, faults.Restart(ctx, c, left))
	must(t, progress(ctx, r, partitions, 20))
	for _, i := range lost {
		must(t, c.RestartBroker(i))
	}
	recorded(t, ctx, c, topic, 0, 1, 2)
	must(t, c.Brokers[left].Stop())
	must(t, progress(ctx, r, partitions, 20))
	must(t, run.Stop(ctx))
	checkHistory(t, ctx, c, topic, r)
}

// TestSurvivorThatWasBehind: a broker that had left the in-sync sets is refused. With the
// loss accepted it still loses nothing that is in the store, not even a topic that it has
// never heard of. The two that were given up return with their disks, and do no harm.
func TestSurvivorThatWasBehind(t *testing.T) {
	t.Parallel()
	c, ctx := cluster(t, smallSegments)
	const topic = "unheard"
	must(t, faults.CreateTopic(ctx, c, "early", 1, nil))
	recorded(t, ctx, c, "early", 0, 1, 2)
	must(t, c.Brokers[2].Stop())
	recoverOn(t, ctx, c, 2, true, "No shard of this broker has lost its majority")
	recorded(t, ctx, c, "early", 0, 1)
	must(t, faults.CreateTopic(ctx, c, topic, partitions, nil))
	r := history.NewRecorder()
	produce := func(producer int32) {
		must(t, load(t, c, r, history.Load{Topic: topic, Partitions: partitions, Producers: 1, First: producer, ValueBytes: 100, Max: 600, Skip: history.NoSkip}).Wait(ctx))
	}
	produce(0)
	_, err := faults.CLI(ctx, binary, "topic", "roll", topic, "--wait", "-b", c.Bootstrap()[0])
	must(t, err)
	for i := range 2 {
		must(t, c.Brokers[i].Kill())
	}
	recoverOn(t, ctx, c, 2, false, "may be missing")
	recoverOn(t, ctx, c, 2, true, "Done", "--accept-loss")

	for i := range 2 { // among themselves they are a majority of everything
		must(t, c.RestartBroker(i))
	}
	(&rollbacks{t: t, ctx: ctx, c: c}).waits("on another broker, which must run first. This broker cannot reach etcd", 0, 1)
	for i := range 2 {
		must(t, c.Brokers[i].Kill())
	}
	must(t, faults.Restart(ctx, c, 2))
	produce(1)
	for i := range 2 {
		must(t, c.RestartBroker(i))
	}
	recorded(t, ctx, c, topic, 0, 1, 2)
	must(t, c.Brokers[2].Stop())
	checkHistory(t, ctx, c, topic, r)
}
