//go:build soak

package faults_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/localstack/faults"
	"thermocline/localstack/faults/history"
	"thermocline/localstack/faults/transactions"
	"thermocline/localstack/faults/transform"
	"thermocline/localstack/processes"
)

// TestTransactionsWhileBrokersDie: a consume-transform-produce job whose workers come and
// go, and producers that commit, abort, time out and are fenced, run while brokers are
// killed, paused and restarted at random: for 20 seconds, or THERMOCLINE_SOAK. Then no
// transaction is open, each record that the job's group is past was transformed once, and
// every reader, of leaders and followers, while it was written and from the store, has found
// all of each committed transaction and nothing of the others.
func TestTransactionsWhileBrokersDie(t *testing.T) {
	t.Parallel()
	long := 20 * time.Second
	if s := os.Getenv("THERMOCLINE_SOAK"); s != "" {
		var err error
		long, err = time.ParseDuration(s)
		must(t, err)
	}
	racks := []string{"a", "b", "c"}
	c, _ := cluster(t, map[string]string{
		"tiering.segment.bytes": "128KiB", "tiering.segment.ms": "500ms", "group.min.session.timeout.ms": "1000", "group.initial.rebalance.delay.ms": "0",
	}, func(o *processes.Options) {
		for _, rack := range racks {
			o.Of = append(o.Of, map[string]string{"broker.rack": rack})
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), patience+long)
	defer cancel()
	for _, topic := range []string{"random", "from", "to"} {
		must(t, faults.CreateTopic(ctx, c, topic, partitions, nil))
	}
	var live []*transactions.Reader
	for _, rack := range racks {
		r, err := transactions.Follow(transactions.ReadOptions{Bootstrap: c.Bootstrap(), Topic: "random", Name: "live in rack " + rack, Committed: true, Rack: rack})
		must(t, err)
		t.Cleanup(r.Close)
		live = append(live, r)
	}
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	made := transactions.NewRecorder()
	random := transactions.Start(made, transactions.Load{Bootstrap: c.Bootstrap(), Topic: "random", Partitions: partitions, Producers: producers, Timeout: txnTimeout, ValueBytes: 200, Seed: seed})
	t.Cleanup(func() { _ = random.Stop(ended()) })
	input := load(t, c, history.NewRecorder(), history.Load{Topic: "from", Partitions: partitions, Producers: 2, ValueBytes: 100, Rate: 500, Skip: history.NoSkip})
	job := &transform.Job{Bootstrap: c.Bootstrap(), Group: "job", From: "from", To: "to", Timeout: txnTimeout}
	workers := hire(t, job)

	going := func(ctx context.Context) error { return committing(ctx, made, job) }
	must(t, going(ctx))
	hurt(t, ctx, c, rand.New(rand.NewPCG(seed, 0)), long, workers, going)

	must(t, random.Stop(ctx))
	must(t, input.Stop(ctx))
	t.Logf("random: %d committed, %d aborted, %d unsure, %v", made.Ended(transactions.Committed), made.Ended(transactions.Aborted), made.Ended(transactions.Unknown), made.Errors())
	t.Logf("job: %d transactions, %v", job.Committed(), job.Errors())
	workers.leave()
	adm, err := faults.Admin(c)
	must(t, err)
	defer adm.Close()
	checkRandom(t, ctx, c, adm, made, live)
	checkJob(t, ctx, adm, job, workers)
}

const (
	producers  = 6
	txnTimeout = 3 * time.Second
)

// ended is a context that is over: after a failure nobody waits for answers.
func ended() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// committing waits until the producers and the job have committed more.
func committing(ctx context.Context, made *transactions.Recorder, job *transform.Job) error {
	random, jobs := made.Ended(transactions.Committed)+50, job.Committed()+5
	return faults.Until(ctx, "transactions are committed", func() error {
		if a, b := made.Ended(transactions.Committed), job.Committed(); a < random || b < jobs {
			return fmt.Errorf("%d of %d, and %d of %d of the job; %v, %v", a, random, b, jobs, made.Errors(), job.Errors())
		}
		return nil
	})
}

// hurt kills, pauses or restarts one broker after the other, and replaces workers meanwhile.
func hurt(t *testing.T, ctx context.Context, c *processes.Cluster, rng *rand.Rand, long time.Duration, w *staff, going func(context.Context) error) {
	t.Helper()
	for start, round := time.Now(), 0; round < 3 || time.Since(start) < long; round++ {
		b := rng.IntN(len(c.Brokers))
		how := (round + int(rng.Uint32()%2)) % 3
		w.replace(rng.IntN(len(w.workers)))
		var err error
		switch how {
		case 0:
			err = errors.Join(c.Brokers[b].Kill(), going(ctx), faults.Restart(ctx, c, b))
		case 1:
			err = c.Brokers[b].Pause()
			pause := time.NewTimer(time.Duration(500+rng.IntN(4000)) * time.Millisecond)
			<-pause.C
			err = errors.Join(err, c.Brokers[b].Continue())
		case 2:
			err = errors.Join(c.Brokers[b].Stop(), faults.Restart(ctx, c, b))
		}
		if err = errors.Join(err, going(ctx)); err != nil {
			t.Fatalf("round %d, broker %d %s: %v", round, b+1, []string{"killed", "paused", "restarted"}[how], err)
		}
	}
}

// checkRandom reads the random transactions in every way and checks them.
func checkRandom(t *testing.T, ctx context.Context, c *processes.Cluster, adm *kadm.Client, made *transactions.Recorder, live []*transactions.Reader) {
	t.Helper()
	var ends map[int32]int64
	must(t, faults.Until(ctx, "no transaction is open", func() (err error) { ends, err = transactions.Ends(ctx, adm, "random"); return err }))
	o := transactions.ReadOptions{Bootstrap: c.Bootstrap(), Topic: "random", Name: "all"}
	raw, err := transactions.Read(ctx, o, ends)
	must(t, err)
	var views []transactions.View
	for _, r := range live {
		v, err := r.Upto(ctx, ends)
		must(t, err)
		views = append(views, v)
	}
	for _, rack := range []string{"", "a", "b", "c"} {
		for _, committed := range []bool{false, true} {
			o.Name, o.Rack, o.Committed = fmt.Sprintf("afterwards, rack %q, committed %v", rack, committed), rack, committed
			v, err := transactions.Read(ctx, o, ends)
			must(t, err)
			views = append(views, v)
		}
	}
	offsets, err := transactions.Offsets(ctx, adm, "random", producers)
	must(t, err)
	if err := transactions.Check(made.History(), raw.Logs, offsets, views...); err != nil {
		t.Error(err)
	}
}

// checkJob compares input, output and offsets where the workers have left them, and again
// when others have finished their work.
func checkJob(t *testing.T, ctx context.Context, adm *kadm.Client, job *transform.Job, w *staff) {
	t.Helper()
	closed := func() error { _, err := transactions.Ends(ctx, adm, "to"); return err }
	must(t, faults.Until(ctx, "no transaction is open", closed))
	if err := job.Verify(ctx, adm); err != nil {
		t.Fatalf("where the workers have left it: %v", err)
	}
	listed, err := adm.ListEndOffsets(ctx, job.From)
	must(t, errors.Join(err, listed.Error()))
	ends := map[int32]int64{}
	listed.Each(func(o kadm.ListedOffset) { ends[o.Partition] = o.Offset })
	w.start()
	must(t, faults.Until(ctx, "the job is done", func() error { return faults.Lag(ctx, adm, job.Group, job.From, ends) }))
	w.leave()
	must(t, faults.Until(ctx, "no transaction is open", closed))
	if err := job.Verify(ctx, adm); err != nil {
		t.Errorf("at the end: %v", err)
	}
}

// staff are the workers of a job.
type staff struct {
	job     *transform.Job
	workers []*transform.Worker
}

// hire starts the workers, which end with the test.
func hire(t *testing.T, job *transform.Job) *staff {
	s := &staff{job: job, workers: make([]*transform.Worker, 3)}
	s.start()
	t.Cleanup(s.leave)
	return s
}

func (s *staff) start() {
	for i := range s.workers {
		s.workers[i] = s.job.Start(i)
	}
}

// replace has a worker end in the middle of what it does, and another take its place.
func (s *staff) replace(i int) {
	s.workers[i].Abandon()
	s.workers[i] = s.job.Start(i)
}

func (s *staff) leave() {
	for _, w := range s.workers {
		w.Abandon()
	}
}
