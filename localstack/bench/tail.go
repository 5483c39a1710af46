package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/wal/sleep"
)

// What people run: producers at a steady rate, and groups that read each record as it comes.
const (
	rowEvents     = "events in turns: "
	rowEventsAck  = rowEvents + "ack p99"
	rowEventsPoll = rowEvents + "produce to poll p99"
	rowEventsCPU  = rowEvents + "brokers' CPU"
	rowFanOutCPU  = "20 MB/s to eight groups at the tail, in turns: brokers' CPU"
)

// tailLoad is the shape of such a load.
type tailLoad struct {
	about             string
	producers, groups int
	// Each producer sends a burst of records at an interval.
	burst  int
	every  time.Duration
	linger time.Duration
	// codecs are given to the producers in turn.
	codecs []kgo.CompressionCodec
	values func(*rand.Rand) [][]byte
	secure bool

	// Only the load that has ackRow and pollRow reports its delays.
	cpuRow, ackRow, pollRow string
}

var (
	// events is the headline. Its linger is the default of Java's producer.
	events = tailLoad{
		about:     "100 producers send 20,000 JSON events a second in lz4 and zstd, and three groups read them, with TLS and SCRAM",
		producers: 100, groups: 3, burst: 20, every: 100 * time.Millisecond, linger: 5 * time.Millisecond,
		codecs: []kgo.CompressionCodec{kgo.Lz4Compression(), kgo.ZstdCompression()}, values: jsonEvents, secure: true,
		cpuRow: rowEventsCPU, ackRow: rowEventsAck, pollRow: rowEventsPoll,
	}
	fanOut = tailLoad{
		about:     "one producer sends 20 MB/s in records of 1,000 bytes, and eight groups read them",
		producers: 1, groups: 8, burst: 20, every: time.Millisecond,
		codecs: []kgo.CompressionCodec{kgo.NoCompression()}, values: func(rng *rand.Rand) [][]byte { return randomValues(rng, 1000) },
		cpuRow: rowFanOutCPU,
	}
)

// jsonEvents makes a pool of events of about 280 bytes. No batch has one twice, which would flatter compression.
func jsonEvents(rng *rand.Rand) [][]byte {
	const format = `{"event_id":"%016x%016x","time":%d,"type":%q,"user_id":%d,"session":"%016x","page":"/products/%d",` +
		`"country":%q,"device":{"os":%q,"app_version":"4.%d.%d"},"price":%.2f,"currency":"EUR","quantity":%d}`
	pick := func(of ...string) string { return of[rng.IntN(len(of))] }

	values := make([][]byte, 4096)
	for i := range values {
		values[i] = fmt.Appendf(nil, format,
			rng.Uint64(), rng.Uint64(), time.Now().UnixMilli()+int64(i), pick("page_view", "add_to_cart", "search", "purchase"),
			rng.IntN(1e7), rng.Uint64(), rng.IntN(1e5), pick("DE", "FR", "US", "BR", "IN"),
			pick("android", "ios", "windows"), rng.IntN(20), rng.IntN(5), 200*rng.Float64(), 1+rng.IntN(4))
	}
	return values
}

// tailRows measure the tail loads, with Kafka's turns between ours if it is the peer.
type tailRows struct{ *runner }

func (r tailRows) events(ctx context.Context) error {
	if !r.wantedAny(rowEventsAck, rowEventsPoll, rowEventsCPU) {
		return nil
	}
	return r.measure(ctx, events)
}

func (r tailRows) fanOut(ctx context.Context) error {
	if !r.wanted(rowFanOutCPU) {
		return nil
	}
	return r.measure(ctx, fanOut)
}

func (r tailRows) measure(ctx context.Context, l tailLoad) error {
	r.say("%s", l.about)
	ours := func() (*target, error) {
		if l.secure {
			return secureRows(r).start(ctx, Ours)
		}
		return r.cluster(ctx, "tail", nil)
	}
	return r.peer.beside(ctx, l.secure, ours, func(targets []*target) error { return r.inTurns(ctx, l, targets) })
}

func (r tailRows) inTurns(ctx context.Context, l tailLoad, targets []*target) error {
	apps := map[*target]*application{}
	counted := map[*target]tailFigures{}
	w := workload{name: l.cpuRow}
	w.run = func(t *target) error {
		a := apps[t]
		a.resume(counted[t])
		return a.stalls.watch(ctx, r.o.Dir, func() error { return a.run(ctx, r.o.turn()) })
	}
	w.record = func(t *target) { counted[t] = apps[t].tailFigures }

	for _, t := range targets {
		a, err := openApplication(ctx, t, l)
		if err != nil {
			return err
		}
		defer a.close()
		apps[t] = a

		// The clients log in and join their groups, and the brokers use their memory for the first time.
		if err := a.run(ctx, r.o.Duration); err != nil {
			return err
		}
		if err := r.peer.warmUp(ctx, w, t); err != nil {
			return err
		}
	}

	if err := r.peer.inTurns(ctx, w, turns, targets...); err != nil {
		return err
	}
	for _, t := range targets {
		r.report(apps[t])
	}
	return nil
}

func (r tailRows) report(a *application) {
	column, l := a.target.column, a.load
	if l.ackRow != "" {
		r.putAcks(column, l.ackRow, a.acked, &a.stalls)
		r.putDelays(column, l.pollRow, a.polled)
	}

	// In cores, a cluster that falls behind would look cheaper than it is.
	r.put(column, l.cpuRow, "s/GB", a.acked.CPUPerGB(), false)
	r.say("%s: %.1f MB/s before compression, on %.2f cores", column, a.acked.MBps(), a.acked.CPU/a.acked.Took.Seconds())
}

// application is the clients of a tailLoad on one cluster. They stay connected between turns: logins
// and rebalances are not what is measured.
type application struct {
	target               *target
	load                 tailLoad
	values               [][]byte
	producers, consumers []*kgo.Client
	reading              sync.WaitGroup

	mu sync.Mutex
	tailFigures
	failure error
}

// tailFigures are the sums of an application's turns.
type tailFigures struct {
	acked Produced
	// polled has each record once for each group.
	polled Delays
	stalls stalls
}

func openApplication(ctx context.Context, t *target, l tailLoad) (_ *application, err error) {
	client := []kgo.Opt{kgo.SeedBrokers(t.seeds...)}
	if l.secure {
		if client, err = newUser(ctx, t); err != nil {
			return nil, err
		}
	}

	a := &application{target: t, load: l, values: l.values(rand.New(rand.NewPCG(1, 1)))}
	open := func(list *[]*kgo.Client, own ...kgo.Opt) error {
		cl, err := kgo.NewClient(append(own, client...)...)
		if err == nil {
			*list = append(*list, cl)
		}
		return err
	}

	// Producers share their compressors, or the buffers of a hundred would make the client the limit.
	var compressors []kgo.Compressor
	for _, codec := range l.codecs {
		compressor, err := kgo.DefaultCompressor(codec)
		if err != nil {
			return nil, err
		}
		compressors = append(compressors, compressor)
	}

	for i := range l.producers {
		err = errors.Join(err, open(&a.producers, kgo.DefaultProduceTopic(settledTopic), kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)),
			kgo.ProducerBatchCompression(l.codecs[i%len(l.codecs)]), kgo.WithCompressor(compressors[i%len(l.codecs)]),
			kgo.ProducerLinger(l.linger), kgo.RecordDeliveryTimeout(tailPatience)))
	}
	for i := range l.groups {
		err = errors.Join(err, open(&a.consumers, kgo.ConsumeTopics(settledTopic), kgo.ConsumerGroup(fmt.Sprint("tail-", i))))
	}
	if err != nil {
		a.close()
		return nil, err
	}

	for _, cl := range a.consumers {
		a.reading.Go(func() { a.read(ctx, cl) })
	}
	return a, nil
}

// tailPatience bounds the wait for a record's acknowledgement, and for the groups to get it.
const tailPatience = 2 * time.Minute

func (a *application) close() {
	for _, cl := range append(a.producers, a.consumers...) {
		cl.Close()
	}
	a.reading.Wait()
}

// resume drops what has been measured since the application had these figures.
func (a *application) resume(from tailFigures) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.tailFigures = from
}

// run produces for d, and returns once every group has every record.
func (a *application) run(ctx context.Context, d time.Duration) error {
	before, err := CPUSeconds(a.target.pids...)
	if err != nil {
		return err
	}

	began := time.Now()
	var writing sync.WaitGroup
	for i := range a.producers {
		writing.Go(func() { a.write(ctx, i, d) })
	}
	writing.Wait()
	if err := a.awaitGroups(ctx); err != nil {
		return err
	}

	after, err := CPUSeconds(a.target.pids...)
	a.acked.CPU += after - before
	a.acked.Took += time.Since(began)
	return err
}

// write is one producer's part of a turn.
func (a *application) write(ctx context.Context, producer int, d time.Duration) {
	l, cl := a.load, a.producers[producer]
	next := rand.IntN(len(a.values))

	// Producers do not know of each other, so their bursts do not come together.
	sleep.For(ctx, l.every*time.Duration(producer)/time.Duration(l.producers))

	pace(ctx, int(d/l.every), 1/l.every.Seconds(), func() {
		for range l.burst {
			next = (next + 1) % len(a.values)
			sent := time.Now()
			cl.Produce(ctx, &kgo.Record{Value: a.values[next]}, func(r *kgo.Record, err error) { a.acknowledge(r, sent, err) })
		}
	})
	_ = cl.Flush(ctx) // It fails only with ctx, which awaitGroups reports.
}

func (a *application) acknowledge(r *kgo.Record, sent time.Time, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil {
		a.failure = cmp.Or(a.failure, err)
		return
	}

	a.acked.Bytes += int64(len(r.Value))
	a.acked.sample(sent)
}

// read polls until its client is closed. Timestamps are whole milliseconds, so a delay is up to 1 ms too long.
func (a *application) read(ctx context.Context, cl *kgo.Client) {
	for {
		fetches := cl.PollFetches(ctx)
		if fetches.IsClientClosed() || ctx.Err() != nil {
			return
		}

		now := time.Now()
		a.mu.Lock()
		a.failure = cmp.Or(a.failure, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { a.polled = append(a.polled, now.Sub(r.Timestamp)) })
		a.mu.Unlock()
	}
}

func (a *application) awaitGroups(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, tailPatience)
	defer cancel()

	for {
		a.mu.Lock()
		missing, err := a.load.groups*len(a.acked.Delays)-len(a.polled), a.failure
		a.mu.Unlock()

		if err = cmp.Or(err, ctx.Err()); err != nil {
			return fmt.Errorf("%s, with %d records that groups have yet to read: %w", a.target.column, missing, err)
		}
		if missing <= 0 {
			return nil
		}
		sleep.For(ctx, 5*time.Millisecond)
	}
}
