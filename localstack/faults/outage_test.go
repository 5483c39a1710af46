package faults_test

import (
	"context"
	"os"
	"regexp"
	"testing"
	"time"

	"thermocline/ingest/insync/lease"
	"thermocline/localstack/faults"
	"thermocline/localstack/faults/history"
	"thermocline/localstack/processes"
)

// leased waits until a broker's leases are all as wanted.
func leased(t *testing.T, ctx context.Context, c *processes.Cluster, i int, what string, wanted func(lease.Lease) bool) {
	t.Helper()
	must(t, faults.Until(ctx, what, func() error {
		table := lease.Load(c.DataDir(i))
		for _, l := range table {
			if !wanted(l) {
				return atLeast(0, 1)
			}
		}
		return atLeast(int64(len(table)), 1)
	}))
}

// TestStoreAndBrokerAway: the store and a broker go at once, as on one machine. The other two take
// records, also after a restart. When they are lost too, the record in the store still names the
// first broker, which must not be called complete.
func TestStoreAndBrokerAway(t *testing.T) {
	t.Parallel()
	c, ctx := cluster(t, map[string]string{"store.url": ""})
	const topic = "goes-on"
	must(t, faults.CreateTopic(ctx, c, topic, partitions, nil))
	recorded(t, ctx, c, topic, 0, 1, 2)
	leased(t, ctx, c, 2, "broker 3 has its leases", func(l lease.Lease) bool { return l.Until > 0 })
	r := history.NewRecorder()
	run := load(t, c, r, history.Load{Topic: topic, Partitions: partitions, Producers: 1, ValueBytes: 100, Rate: 200, Skip: history.NoSkip})
	must(t, c.Store.Kill())
	must(t, c.Brokers[2].Kill())
	must(t, progress(ctx, r, partitions, 20))
	must(t, c.Brokers[1].Kill())
	must(t, c.RestartBroker(1))
	must(t, progress(ctx, r, partitions, 20))
	must(t, run.Stop(ctx))
	checkHistory(t, ctx, c, topic, r)

	for i := range 2 {
		must(t, c.Brokers[i].Kill())
	}
	must(t, c.RestartStore(ctx))
	recoverOn(t, ctx, c, 2, false, "the others may have gone on without this broker")
	recoverOn(t, ctx, c, 2, false, "not proven", "--lost-by", "2999-01-01T00:00:00Z")
}

// TestSurvivorOfSilentBrokers: brokers that fall silent may live on beyond a broken link, so only
// the operator can tell that they do not.
func TestSurvivorOfSilentBrokers(t *testing.T) {
	t.Parallel()
	c, ctx := cluster(t, nil)
	const topic = "silent"
	must(t, faults.CreateTopic(ctx, c, topic, partitions, nil))
	r := history.NewRecorder()
	must(t, load(t, c, r, history.Load{Topic: topic, Partitions: partitions, Producers: 1, ValueBytes: 100, Max: 120, Skip: history.NoSkip}).Wait(ctx))
	recorded(t, ctx, c, topic, 0, 1, 2)
	leased(t, ctx, c, 2, "broker 3 has its leases", func(l lease.Lease) bool { return l.Until > 0 })
	for i := range 2 {
		must(t, c.Brokers[i].Pause())
	}
	leased(t, ctx, c, 2, "its leases run out", func(l lease.Lease) bool { return l.Until < time.Now().UnixMilli() })
	for i := range 3 {
		must(t, c.Brokers[i].Kill())
	}
	out, err := c.AsBroker(ctx, 2, "shard", "recover")
	advice := regexp.MustCompile(`run this again with --lost-by (\S+Z)`).FindStringSubmatch(out)
	if err == nil || advice == nil {
		t.Fatalf("expected a refusal that names --lost-by, found %v:\n%s", err, out)
	}
	recoverOn(t, ctx, c, 2, true, "The proof assumes that the other brokers have not run since", "--lost-by", advice[1])
	must(t, faults.Restart(ctx, c, 2))
	checkHistory(t, ctx, c, topic, r)
}

// TestSurvivorLongAfterItsStop: a broker that has seen the others go down keeps its proof.
func TestSurvivorLongAfterItsStop(t *testing.T) {
	t.Parallel()
	c, ctx := cluster(t, nil)
	must(t, faults.CreateTopic(ctx, c, "t", partitions, nil))
	recorded(t, ctx, c, "t", 0, 1, 2)
	leased(t, ctx, c, 2, "broker 3 has its leases", func(l lease.Lease) bool { return l.Until > 0 })
	for i := range 2 {
		must(t, c.Brokers[i].Kill())
		must(t, os.RemoveAll(c.DataDir(i)))
	}
	leased(t, ctx, c, 2, "broker 3 sees the others down", func(l lease.Lease) bool { return l.Lost })
	must(t, c.Brokers[2].Kill())
	leased(t, ctx, c, 2, "its leases run out", func(l lease.Lease) bool { return l.Until < time.Now().UnixMilli() })
	recoverOn(t, ctx, c, 2, true, "which were seen to be down")
}

// TestCrashBesideOneThatLags: a broker lags, a second dies, the third crashes. The first and the
// third are a majority, and serve.
func TestCrashBesideOneThatLags(t *testing.T) {
	t.Parallel()
	c, ctx := cluster(t, nil)
	x := &rollbacks{t: t, ctx: ctx, c: c, r: history.NewRecorder()}
	must(t, faults.CreateTopic(ctx, c, rolledBackTopic, partitions, nil))
	x.kill(2)
	x.produce()
	x.kill(0, 1)
	x.start(1, 2)
	x.produce()
	checkHistory(t, ctx, c, rolledBackTopic, x.r)
}
