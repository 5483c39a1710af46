package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	apache "thermocline/localstack/kafka"
	"thermocline/localstack/ports"
	"thermocline/localstack/processes"
)

// Options of a run.
type Options struct {
	// Binary is the thermocline executable, also started for the bare nodes.
	Binary string
	// Dir holds the brokers' data: on the disk that is to be measured.
	Dir string
	// BucketDir holds the bucket. By default it is in memory (/dev/shm), since
	// three brokers and a store on one disk are not what users have.
	BucketDir string
	// Peer is "kafka" to measure Apache Kafka beside, or empty.
	Peer string
	// KafkaLibs is where Apache Kafka's jars are kept.
	KafkaLibs string
	// WarmUp is how long Kafka may repeat one kind of load in order to get warm.
	WarmUp time.Duration
	// Duration of each load.
	Duration time.Duration
	// Quick shrinks what takes minutes: the figures are for comparing two
	// versions, not for judging one.
	Quick bool
	// Only limits the run to rows whose name contains one of these.
	Only []string
	// Settings are extra broker settings.
	Settings map[string]string
	// Bootstrap, unless empty, is a running cluster that is measured instead of local ones, and
	// Client how to log in to it.
	Bootstrap []string
	Client    []kgo.Opt
	Out       io.Writer
}

// target is a cluster under load: ours, or a peer.
type target struct {
	serving []string // HTTP addresses of the brokers that serve replays
	column  string
	seeds   []string
	pids    []int
	close   func() error
	// ours are the processes; nil for a peer.
	ours *processes.Cluster
	// theirs are a peer's processes.
	theirs *apache.Cluster
	// rack is that of replaying consumers: readers, or none.
	rack string
	// further are its listeners beside that of seeds.
	further ports.Listeners
	// authority is the file that clients trust, if it has TLS.
	authority string
}

// joinClose closes a cluster and joins the errors.
func joinClose(err error, t *target) error { return errors.Join(err, t.close()) }

// output ends the run when a write fails.
type output struct {
	to   io.Writer
	stop context.CancelCauseFunc
}

var errOutput = errors.New("stopped, since the output cannot be written")

func (o output) Write(b []byte) (int, error) {
	n, err := o.to.Write(b)
	if err != nil {
		o.stop(fmt.Errorf("%w: %w", errOutput, err))
	}
	return n, err
}

// Run measures everything asked for and prints the table.
func Run(ctx context.Context, o Options) error {
	if o.Duration < 0 {
		return fmt.Errorf("--duration is %v: write a positive one, such as 5s", o.Duration)
	}
	if o.WarmUp < 0 {
		return fmt.Errorf("--warm-up is %v: write a positive one, such as 5m", o.WarmUp)
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	o.Out = output{o.Out, stop}
	err := run(ctx, o)
	if cause := context.Cause(ctx); errors.Is(cause, errOutput) {
		return errors.Join(cause, err)
	}
	return err
}

func run(ctx context.Context, o Options) error {
	if o.Duration == 0 {
		o.Duration = 20 * time.Second
		if o.Quick {
			o.Duration = 5 * time.Second
		}
	}
	if o.WarmUp == 0 {
		o.WarmUp = 8 * time.Minute
		if o.Quick {
			o.WarmUp = warmWindow
		}
	}
	if len(o.Bootstrap) > 0 {
		r := newRunner(o)
		if err := checkRemote(r); err != nil {
			return err
		}
		err := measureRemote(ctx, r)
		r.print()
		return err
	}
	if o.BucketDir == "" {
		dir, err := os.MkdirTemp("/dev/shm", "thermocline-bench-")
		if err != nil {
			return fmt.Errorf("bench: a bucket in memory (name a directory with --bucket to do without): %w", err)
		}
		defer os.RemoveAll(dir)
		o.BucketDir = dir
	}
	dir, err := os.MkdirTemp(o.Dir, "bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	o.Dir = dir
	r := newRunner(o)
	r.say("bucket in %s, brokers' data in %s, %v per load", o.BucketDir, dir, o.Duration)
	if o.Quick {
		r.say("quick: short loads, fewer partitions, rounds and segments than the budget's rows say")
	}
	err = r.all(ctx)
	r.print()
	return err
}

type runner struct {
	o     Options
	rows  map[string]*Row
	order []string
	peer  sharedKafka
}

func newRunner(o Options) *runner {
	r := &runner{o: o, rows: map[string]*Row{}}
	r.peer.r = r
	return r
}

func (r *runner) say(format string, args ...any) { fmt.Fprintf(r.o.Out, "# "+format+"\n", args...) }

func (r *runner) wanted(name string) bool {
	return len(r.o.Only) == 0 || slices.ContainsFunc(r.o.Only, func(s string) bool { return strings.Contains(name, s) })
}

// wantedAny tells whether any of the rows is asked for.
func (r *runner) wantedAny(names ...string) bool { return slices.ContainsFunc(names, r.wanted) }

// put records one value of a row. One of Kafka's must come from its latest workload.
func (r *runner) put(column, name, unit string, v float64, higher bool) {
	row, ok := r.rows[name]
	if !ok {
		row = &Row{Name: name, Unit: unit, Values: map[string]float64{}, Higher: higher, compiling: map[string]jvmTime{}, turns: map[string][]float64{}}
		r.rows[name] = row
		r.order = append(r.order, name)
	}
	row.Values[column] = v
	if column == KafkaPlain || column == KafkaFsync {
		row.compiling[column] = r.peer.counted
	}
	r.say("%s: %s %.4g %s", column, name, v, unit)
}

// putTurn records the value of one turn. The table has the median of them.
func (r *runner) putTurn(column, name, unit string, v float64, higher bool) {
	r.put(column, name, unit, v, higher)
	row := r.rows[name]
	row.turns[column] = append(row.turns[column], v)
	row.Values[column] = median(row.turns[column])
}

func (r *runner) all(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := r.machine(ctx); err != nil {
		return err
	}

	measure := func(groups ...func(context.Context) error) (err error) {
		for _, rows := range groups {
			if ctx.Err() == nil {
				err = errors.Join(err, rows(ctx))
			}
		}
		return err
	}

	// The rows that need Kafka follow each other, those with TLS last, so that it is started only twice.
	return errors.Join(
		measure(mainLoads{r}.onOurs, floorRows{r}.measure, storeRows{r}.measure),
		measure(mainLoads{r}.onKafka, tailRows{r}.fanOut, peerRows{r}.measure, toolRows{r}.measure, datasetRows{r}.measure, catchUpRows{r}.measure),
		measure(tailRows{r}.events, secureRows{r}.measure),
		r.peer.stop(),
		measure(r.replays, minioReplayRows{r}.measure, tableRows{r}.measure, r.many, r.state, r.lookups, schemaRows{r}.measure, pauseRows{r}.measure),
	)
}

// mainLoads are the rows that each cluster is measured by alone.
type mainLoads struct{ *runner }

// onOurs measures a cluster with tiering on.
func (r mainLoads) onOurs(ctx context.Context) (err error) {
	if !r.wantedAny(mainRows...) {
		return nil
	}

	start := time.Now()
	t, err := r.cluster(ctx, "ours", nil)
	if err != nil {
		return err
	}
	defer func() { err = joinClose(err, t) }()

	if err := r.started(ctx, t, start); err != nil {
		return err
	}
	return r.loads(ctx, t)
}

// onKafka measures Kafka as it comes, when the kernel decides when it syncs, and then with fsync.
func (r mainLoads) onKafka(ctx context.Context) error {
	if r.o.Peer != "kafka" || !r.wantedAny(mainRows...) && !r.wantedAny(rowCheap, rowOff) {
		return nil
	}

	as := func(column string) error {
		t, err := r.peer.open(ctx, false)
		if err != nil {
			return err
		}
		t.column = column
		return joinClose(r.loads(ctx, t), t)
	}

	if err := as(KafkaPlain); err != nil {
		return err
	}
	return r.peer.withFsync(ctx, func() error { return as(KafkaFsync) })
}

// cluster starts three brokers with settings of their own beside those of the
// run, and a store process unless a setting names a store. They have further listeners
// of these names.
func (r *runner) cluster(ctx context.Context, name string, own map[string]string, listeners ...string) (*target, error) {
	return storeRows{r}.clusterOn(ctx, nil, name, own, listeners)
}

func (r storeRows) clusterOn(ctx context.Context, store processes.StoreServer, name string, own map[string]string, listeners []string) (*target, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	settings := map[string]string{"wal.max.bytes": "2GiB", "log.level": "warn"}
	maps.Copy(settings, own)
	maps.Copy(settings, r.o.Settings)
	dir := filepath.Join(r.o.Dir, name)
	c, err := processes.StartReady(ctx, processes.Options{
		Binary: r.o.Binary, Dir: dir, StoreDir: filepath.Join(r.o.BucketDir, name), StoreServer: store, Settings: settings, Listeners: listeners,
		Early: true, // The time to the first acknowledgement must not include a wait for readiness.
	})
	if err != nil {
		return nil, err
	}
	t := &target{column: Ours, seeds: c.Bootstrap(), ours: c, further: c.Listeners}
	t.close = func() error {
		// What a cluster leaves would only take the next one's disk and memory.
		return errors.Join(c.Close(), os.RemoveAll(dir), os.RemoveAll(filepath.Join(r.o.BucketDir, name)))
	}
	for i, p := range c.Brokers {
		t.pids = append(t.pids, p.PID())
		t.serving = append(t.serving, c.HTTP(i))
	}
	return t, nil
}

// settledCluster is cluster with the leaders where they stay.
func (r *runner) settledCluster(ctx context.Context, name string, own map[string]string) (*target, error) {
	return storeRows{r}.settledOn(ctx, nil, name, own)
}

// kafkaCluster starts three brokers of Apache Kafka, in a directory below the run's.
func (r *runner) kafkaCluster(ctx context.Context, dir string, own map[string]string, listeners ...string) (_ *target, err error) {
	// By default the files of a deleted topic stay for a minute, and would be removed during a later measurement.
	settings := map[string]string{"log.segment.delete.delay.ms": "500"}
	maps.Copy(settings, own)

	o := apache.Options{Dir: dir, Settings: settings, Listeners: listeners}
	if o.Libs, err = apache.Jars(ctx, r.o.KafkaLibs); err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	o.Dir, o.Nodes, o.Heap = filepath.Join(r.o.Dir, o.Dir), 3, "1g"
	k, err := apache.Start(ctx, o)
	if err != nil {
		return nil, err
	}
	stop := func() error { return errors.Join(k.Close(), os.RemoveAll(o.Dir)) }
	return &target{column: KafkaPlain, seeds: k.Bootstrap(), further: k.Listeners, pids: k.PIDs(), theirs: k, close: stop}, nil
}

// started measures from the start of the first process to the first ack, and
// the memory of the idle cluster.
func (r *runner) started(ctx context.Context, t *target, start time.Time) error {
	if err := CreateTopic(ctx, t.seeds, "first", 1); err != nil {
		return err
	}
	if _, err := Produce(ctx, t.seeds, Load{Topic: "first", RecordBytes: 100, Duration: time.Millisecond}, t.pids); err != nil {
		return err
	}
	r.put(t.column, rowStart, "s", time.Since(start).Seconds(), false)
	var resident int64
	for _, pid := range t.pids {
		n, err := ResidentBytes(pid)
		if err != nil {
			return err
		}
		resident += n
	}
	r.put(t.column, rowIdle, "MiB", float64(resident)/(1<<20), false)
	return nil
}

// settledTopic has its leaders spread over the brokers.
const settledTopic = "settled"

// settleWithin is how long leaders may take to be spread over the brokers.
const settleWithin = time.Minute

// settled waits until every broker leads as much as the others: a change of
// leader in the middle of a load would be what the load measures. It says so
// when that does not come about.
func (r *runner) settled(ctx context.Context, seeds []string) error {
	const topic = settledTopic
	if err := CreateTopic(ctx, seeds, topic, partitions); err != nil {
		return err
	}
	within, cancel := context.WithTimeout(ctx, settleWithin)
	defer cancel()
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	for {
		leaders, _, err := partitionLeaders(within, seeds, topic)
		even := err == nil && len(leaders) == len(seeds)
		for _, led := range leaders {
			even = even && len(led) == partitions/len(seeds)
		}
		if even {
			r.say("leaders are spread over the brokers")
			return nil
		}
		select {
		case <-within.Done():
			r.say("leaders are not spread over the brokers after %v: %v, %v", settleWithin, leaders, err)
			return ctx.Err()
		case <-tick.C:
		}
	}
}
