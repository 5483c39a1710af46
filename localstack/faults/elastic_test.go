//go:build soak

package faults_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/clustercmd"
	"thermocline/localstack/faults"
	"thermocline/localstack/faults/history"
	"thermocline/localstack/faults/members"
	"thermocline/localstack/faults/transactions"
	"thermocline/localstack/processes"
	"thermocline/localstack/s3"
	"thermocline/metadata"
	"thermocline/metadata/controller"
)

// TestFromThreeToSixBrokers: three brokers join under load, and get their shares by themselves. Then
// one is drained, and one dies and is replaced. Clients with their default settings see no error,
// and every record, transaction and committed offset is as it was acknowledged. The store is S3.
func TestFromThreeToSixBrokers(t *testing.T) {
	c, ctx := cluster(t, map[string]string{"store.url": "", "tiering.segment.ms": "3s", "broker.replace.after": "15s", "group.initial.rebalance.delay.ms": "0"})
	b := startBusy(t, ctx, c)
	b.grow(c)
	operate(t, ctx, c, "cluster", "status")
	b.measure("a broker is drained", func() { operate(t, ctx, c, "broker", "drain", "5") })
	if errs := b.member.Errors(); len(errs) > 0 {
		t.Errorf("the consumer saw errors: %v", errs)
	}
	operate(t, ctx, c, "broker", "drain", "5", "--cancel")
	operate(t, ctx, c, "cluster", "balance")
	must(t, c.Brokers[4].Kill()) // its log has two lives of some shards
	must(t, faults.Restart(ctx, c, 4))
	must(t, c.Brokers[5].Kill())
	b.await("the dead broker is replaced", func(r *controller.Report) bool { return r.Brokers[5].Replicas == 0 })
	operate(t, ctx, c, "cluster", "balance")
	b.check(c)
}

// TestGrowingBesideADistantStore: each request to the store takes 50 ms more.
func TestGrowingBesideADistantStore(t *testing.T) {
	distant := storeBehind(t, func(*http.Request) bool { <-time.After(50 * time.Millisecond); return true })
	c, ctx := cluster(t, map[string]string{"store.url": "", "group.initial.rebalance.delay.ms": "0"}, distant)
	b := startBusy(t, ctx, c)
	b.grow(c)
	b.check(c)
}

// storeBehind gives a cluster an S3 store that serves the requests which pass.
func storeBehind(t *testing.T, passes func(*http.Request) bool) func(*processes.Options) {
	store, err := s3.Start(context.Background(), s3.Config{Dir: t.TempDir(), Addr: "127.0.0.1:0", AccessKey: "distant", SecretKey: "distant-secret", Bucket: "distant"})
	must(t, err)
	t.Cleanup(func() { _ = store.Close() })
	near, err := url.Parse(store.Endpoint())
	must(t, err)
	proxy := httputil.NewSingleHostReverseProxy(near)
	distant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if passes(r) {
			proxy.ServeHTTP(w, r)
		} else {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(distant.Close)
	return func(o *processes.Options) {
		o.StoreURL = "s3://distant/cluster?region=us-east-1&endpoint=" + distant.URL
		o.Env = []string{"AWS_ACCESS_KEY_ID=distant", "AWS_SECRET_ACCESS_KEY=distant-secret"}
	}
}

// TestMovesWhileBrokersDie: partitions and coordinator slots are reassigned at random, and a broker is
// killed in the middle of each round.
func TestMovesWhileBrokersDie(t *testing.T) {
	c, ctx := cluster(t, map[string]string{"tiering.segment.ms": "1s", "cluster.balance.pause.ms.per.minute": "60000", "group.initial.rebalance.delay.ms": "0"})
	b, seed := startBusy(t, ctx, c), rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	for _, phase := range []metadata.MovePhase{metadata.MoveAsked, metadata.MoveGiven, metadata.MoveStored} {
		report, err := clustercmd.Ask(ctx, b.client)
		must(t, err)
		var to []int32
		for _, id := range report.Shards[rng.IntN(len(report.Shards))].Brokers {
			to = append(to, int32(id))
		}
		var moves kadm.AlterPartitionAssignmentsReq
		for topic, n := range map[string]int32{"plain": partitions, "random": partitions, metadata.OffsetsTopic: metadata.CoordinatorSlots} {
			for range n {
				moves.Assign(topic, rng.Int32N(n), to)
			}
		}
		must(t, faults.Until(ctx, "the moves are asked for", func() error {
			answers, err := kadm.NewClient(b.client).AlterPartitionAssignments(ctx, moves)
			return errors.Join(err, answers.Error())
		}))
		victim := rng.IntN(len(c.Brokers))
		for seen := false; !seen; { // without a pause: a phase lasts milliseconds
			report, err = clustercmd.Ask(ctx, b.client)
			must(t, err)
			seen = len(report.Moving) == 0 || slices.ContainsFunc(report.Moving, func(f controller.Flow) bool { return f.Phase == phase })
		}
		t.Logf("broker %d is killed at %+v", victim+1, report.Moving)
		must(t, c.Brokers[victim].Kill())
		must(t, faults.Restart(ctx, c, victim))
		b.await("all have moved", func(r *controller.Report) bool { return len(r.Moving) == 0 })
	}
	b.check(c)
}

// busy is a cluster's clients: a producer and a group's member, and transactions with their reader.
type busy struct {
	t       *testing.T
	ctx     context.Context
	client  *kgo.Client
	written *history.Recorder
	stop    func()
	read    *members.Recorder
	member  *members.Member
	made    *transactions.Recorder
	random  *transactions.Running
	live    *transactions.Reader
}

func startBusy(t *testing.T, ctx context.Context, c *processes.Cluster) *busy {
	b := &busy{t: t, ctx: ctx, written: history.NewRecorder(), read: members.NewRecorder(), made: transactions.NewRecorder()}
	must(t, errors.Join(faults.CreateTopic(ctx, c, "plain", partitions, nil), faults.CreateTopic(ctx, c, "random", partitions, nil)))
	var err error
	b.client, err = kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(t, err)
	t.Cleanup(b.client.Close)
	producing, cancel := context.WithCancel(ctx)
	var producer sync.WaitGroup
	producer.Go(func() { b.produce(producing) })
	b.stop = func() { cancel(); producer.Wait() }
	t.Cleanup(b.stop)
	b.member, err = members.Start(b.read, members.Options{Bootstrap: c.Bootstrap(), Group: "readers", Topic: "plain", Name: "one"})
	must(t, err)
	t.Cleanup(b.member.Leave)
	b.live, err = transactions.Follow(transactions.ReadOptions{Bootstrap: c.Bootstrap(), Topic: "random", Name: "live", Committed: true})
	must(t, err)
	t.Cleanup(b.live.Close)
	b.random = transactions.Start(b.made, transactions.Load{
		Bootstrap: c.Bootstrap(), Topic: "random", Partitions: partitions, Producers: producers, Timeout: txnTimeout, ValueBytes: 100, Pause: 20 * time.Millisecond, Seed: rand.Uint64(),
	})
	t.Cleanup(func() { _ = b.random.Stop(ended()) })
	must(t, progress(ctx, b.written, partitions, 20))
	return b
}

// produce writes to each partition ten times a second, with the client's default settings. Its
// records come evenly, so that no short freeze falls between them.
func (b *busy) produce(ctx context.Context) {
	tick := time.NewTicker(100 * time.Millisecond / time.Duration(partitions))
	defer tick.Stop()
	for seq := int32(0); ctx.Err() == nil; seq++ {
		id, p := history.ID{Seq: seq}, seq%partitions
		<-tick.C
		op, _ := b.written.Call(id, p)
		b.client.Produce(b.ctx, &kgo.Record{Topic: "plain", Partition: p, Value: history.Value(id, 200)}, func(r *kgo.Record, err error) {
			b.written.Return(op, history.Fate(err), r.Offset, err)
		})
	}
}

func (b *busy) await(what string, done func(*controller.Report) bool) {
	b.t.Helper()
	must(b.t, faults.Until(b.ctx, what, func() error {
		r, err := clustercmd.Ask(b.ctx, b.client)
		if err == nil && !done(r) {
			err = fmt.Errorf("%+v", *r)
		}
		return err
	}))
}

// check stops the clients, and compares what they have seen with what the cluster has.
func (b *busy) check(c *processes.Cluster) {
	t, ctx, adm := b.t, b.ctx, kadm.NewClient(b.client)
	must(t, progress(ctx, b.written, partitions, 5))
	b.stop()
	must(t, errors.Join(b.client.Flush(ctx), b.random.Stop(ctx)))
	ops := b.written.Ops()
	t.Logf("%d records, longest pause %v; %d transactions committed, %v", len(ops), history.Longest(ops), b.made.Ended(transactions.Committed), b.made.Errors())
	if errs := b.written.Errors(); len(errs) > 0 {
		t.Errorf("the producer saw errors: %v", errs)
	}
	logs, err := history.Read(ctx, c.Bootstrap()[:3], "plain", all(partitions), ops)
	must(t, err)
	must(t, history.Check(ops, logs))
	ends := map[int32]int64{}
	for p, log := range logs {
		ends[p] = int64(len(log))
	}
	must(t, faults.Until(ctx, "the group has read all", func() error { return faults.Lag(ctx, adm, "readers", "plain", ends) }))
	must(t, members.Check(b.read.History(), ends))
	checkRandom(t, ctx, c, adm, b.made, []*transactions.Reader{b.live})
}

// operate runs a command as an operator would.
func operate(t *testing.T, ctx context.Context, c *processes.Cluster, args ...string) {
	t.Helper()
	began := time.Now()
	said, err := faults.CLI(ctx, binary, append(args, "-b", c.Bootstrap()[0])...)
	t.Logf("thermocline %s (%v)\n%s", strings.Join(args, " "), time.Since(began).Round(time.Millisecond), said)
	must(t, err)
}

// measure logs the times to an acknowledgement of the records that are produced during something.
func (b *busy) measure(what string, during func()) {
	from := b.written.Now()
	during()
	to := b.written.Now()
	must(b.t, progress(b.ctx, b.written, partitions, 5)) // the last ones have their answers
	took := []time.Duration{0}
	for _, o := range b.written.Ops() {
		if o.Outcome == history.Acked && o.Call >= from && o.Call < to {
			took = append(took, (o.Return - o.Call).Round(100*time.Microsecond))
		}
	}
	slices.Sort(took)
	n := len(took) - 1
	b.t.Logf("%s: %v, %d records; p50 %v, p99 %v, p99.9 %v, max %v", what, (to - from).Round(time.Second), n, took[n/2], took[n*99/100], took[n*999/1000], took[n])
}

// grow starts three more brokers, and waits until all have the same.
func (b *busy) grow(c *processes.Cluster) {
	b.measure("three brokers", func() { must(b.t, progress(b.ctx, b.written, partitions, 100)) })
	b.measure("from the fourth one's start to the last move", func() {
		for range 3 {
			must(b.t, c.AddBroker())
		}
		must(b.t, c.WaitReady(b.ctx))
		operate(b.t, b.ctx, c, "cluster", "plan")
		b.await("shards are added", func(r *controller.Report) bool { return len(r.Shards) == 12 })
		b.measure("from the first new shard on", func() {
			b.await("all brokers have the same", even)
		})
	})
	b.measure("six brokers", func() { must(b.t, progress(b.ctx, b.written, partitions, 100)) }) // on the same processors
}

// even tells whether each broker has its sixth of 12 shards, 24 partitions and the slots.
func even(r *controller.Report) bool {
	return len(r.Moving) == 0 && !slices.ContainsFunc(r.Brokers, func(x controller.BrokerReport) bool {
		return x.Replicas != 6 || x.Leads != 2 || x.Partitions != 4 || x.Slots != 8
	})
}
