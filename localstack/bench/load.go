package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Load is a produce load: what is sent, how fast, for how long.
type Load struct {
	Topic       string
	RecordBytes int
	Rate        int // records per second, 0: as fast as they are acknowledged
	Duration    time.Duration
	Records     int // of each producer, which ends the load before Duration; 0: no limit
	Keys        int // distinct keys, 0: none
	// FirstPartitions sends to the first so many partitions in turn, a run of
	// records each; 0: to all, by key or as the client likes.
	FirstPartitions int
	Producers       int // clients, default 1
	BatchBytes      int32
	Linger          time.Duration
	Commit          time.Duration // how long a transaction lasts, 0: there are none
	Client          []kgo.Opt     // beside the others, or in their place
	// Events sends JSON events in lz4 instead of random values. RecordBytes then only sizes the client's buffer.
	Events bool
}

// partitionRun is how many records go to a partition before the next one's turn.
const partitionRun = 64

// Produced is what came of a Load.
type Produced struct {
	Records int64
	Bytes   int64
	Took    time.Duration
	Delays  Delays // produce to ack, a sample of at most 1 in 64 records when unlimited
	CPU     float64

	// late are the waits among Delays that were longer than lateAfter.
	late []span
}

// sample notes the delay of a record that has just been acknowledged.
func (p *Produced) sample(sent time.Time) {
	wait := span{sent, time.Now()}
	p.Delays = append(p.Delays, wait.length())
	if wait.length() > lateAfter {
		p.late = append(p.late, wait)
	}
}

// warm leaves out the first third of one producer's delays: the client connects, and the brokers
// still upload what the load before has left.
func (p Produced) warm() Produced {
	first := len(p.Delays) / 3
	for _, d := range p.Delays[:first] {
		if d > lateAfter {
			p.late = p.late[1:]
		}
	}
	p.Delays = p.Delays[first:]
	return p
}

// MBps is megabytes of values per second.
func (p Produced) MBps() float64 { return float64(p.Bytes) / 1e6 / p.Took.Seconds() }

// RecordsPerSecond is the rate in records.
func (p Produced) RecordsPerSecond() float64 { return float64(p.Records) / p.Took.Seconds() }

// CPUPerGB is broker processor seconds per gigabyte.
func (p Produced) CPUPerGB() float64 { return p.CPU / (float64(p.Bytes) / 1e9) }

// CreateTopic makes a topic and waits until every partition has a leader.
func CreateTopic(ctx context.Context, seeds []string, topic string, partitions int) error {
	return createTopic(ctx, seeds, topic, partitions, nil)
}

func createTopic(ctx context.Context, seeds []string, topic string, partitions int, settings map[string]*string) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(seeds...))
	if err != nil {
		return err
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	for {
		resp, err := adm.CreateTopic(ctx, int32(partitions), 3, settings, topic)
		if err == nil {
			err = resp.Err
		}
		if err == nil || errors.Is(err, kerr.TopicAlreadyExists) {
			break
		}
		if !kerr.IsRetriable(err) || ctx.Err() != nil { // a young cluster may have nowhere to put it
			if resp.ErrMessage != "" {
				err = fmt.Errorf("%w: %s", err, resp.ErrMessage)
			}
			return fmt.Errorf("creating %s: %w", topic, err)
		}
	}
	for {
		ends, err := adm.ListEndOffsets(ctx, topic)
		if err == nil && ends.Error() == nil && len(ends[topic]) == partitions {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("waiting for the partitions of %s: %w", topic, ctx.Err())
		}
	}
}

// countRecords adds up the end offsets of a topic.
func countRecords(ctx context.Context, seeds []string, topic string) (records int64, _ error) {
	adm, err := kadm.NewOptClient(kgo.SeedBrokers(seeds...))
	if err != nil {
		return 0, err
	}
	defer adm.Close()

	ends, err := adm.ListEndOffsets(ctx, topic)
	ends.Each(func(end kadm.ListedOffset) { records += end.Offset })
	return records, errors.Join(err, ends.Error())
}

// Roll asks for a topic to be sealed, uploaded and trimmed, and waits until
// the brokers hold none of it themselves.
func Roll(ctx context.Context, seeds []string, topic string) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(seeds...))
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	adm := kadm.NewClient(cl)
	ends, err := adm.ListEndOffsets(ctx, topic)
	if err != nil {
		return err
	}
	now := strconv.FormatInt(time.Now().UnixMilli(), 10)
	if _, err := adm.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "thermocline.roll", Value: &now}}, topic); err != nil {
		return err
	}
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		const earliestLocal = -4 // KIP-405
		local, err := adm.ListOffsetsAfterMilli(ctx, earliestLocal, topic)
		done := err == nil && local.Error() == nil
		ends.Each(func(e kadm.ListedOffset) {
			l, ok := local.Lookup(topic, e.Partition)
			done = done && ok && l.Offset >= e.Offset
		})
		if done {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("bench: %s is not in the store: %w", topic, ctx.Err())
		case <-tick.C:
		}
	}
}

// Produce runs a load with franz-go, acks=all and idempotent, and counts the
// processor time of the brokers named by pids meanwhile.
func Produce(ctx context.Context, seeds []string, l Load, pids []int) (Produced, error) {
	producers := max(l.Producers, 1)
	before, err := CPUSeconds(pids...)
	if err != nil {
		return Produced{}, err
	}
	var wg sync.WaitGroup
	results := make([]Produced, producers)
	errs := make([]error, producers)
	start := time.Now()
	for i := range producers {
		wg.Go(func() { results[i], errs[i] = produceOne(ctx, seeds, l, l.Rate/producers, uint64(i)) })
	}
	wg.Wait()
	total := Produced{Took: time.Since(start)}
	for i, r := range results {
		if errs[i] != nil {
			return total, errs[i]
		}
		total.Records += r.Records
		total.Bytes += r.Bytes
		total.Delays = append(total.Delays, r.Delays...)
		total.late = append(total.late, r.late...)
	}
	after, err := CPUSeconds(pids...)
	total.CPU = after - before
	return total, err
}

func produceOne(ctx context.Context, seeds []string, l Load, rate int, seed uint64) (Produced, error) {
	opts := []kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.DefaultProduceTopic(l.Topic),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(max(200_000, 64<<20/l.RecordBytes)), kgo.MaxBufferedBytes(64 << 20),
		kgo.ProducerLinger(l.Linger),
		kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)),
	}
	if l.FirstPartitions > 0 {
		opts = append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	if l.Events {
		opts = append(opts, kgo.ProducerBatchCompression(kgo.Lz4Compression()))
	}
	if l.Commit > 0 {
		opts = append(opts, kgo.TransactionalID(fmt.Sprint(l.Topic, "-", seed)))
	}
	if l.BatchBytes > 0 {
		opts = append(opts, kgo.ProducerBatchMaxBytes(l.BatchBytes))
	}
	cl, err := kgo.NewClient(append(opts, l.Client...)...)
	if err != nil {
		return Produced{}, err
	}
	defer cl.Close()
	return pump(ctx, cl, l, rate, seed)
}

// pump sends until the time is over and waits for what is under way.
func pump(ctx context.Context, cl *kgo.Client, l Load, rate int, seed uint64) (Produced, error) {
	rng := rand.New(rand.NewPCG(seed, 1))
	values := randomValues(rng, l.RecordBytes)
	if l.Events {
		values = jsonEvents(rng)
	}
	keys := make([][]byte, l.Keys)
	for i := range keys {
		keys[i] = []byte("key-" + strconv.Itoa(i))
	}
	var records, failed atomic.Int64
	var failure atomic.Value
	var mu sync.Mutex
	// Made at once: acks would wait behind the copying of a list that grows.
	p := Produced{Delays: make(Delays, 0, int(float64(rate)*l.Duration.Seconds())+1)}
	ends := commits{cl: cl, every: l.Commit}
	if err := ends.begin(); err != nil {
		return Produced{}, err
	}
	start := time.Now()
	for n := 0; time.Since(start) < l.Duration && ctx.Err() == nil && (l.Records == 0 || n < l.Records); n++ {
		if ends.due() {
			if err := errors.Join(ends.end(ctx), ends.begin()); err != nil {
				return Produced{}, err
			}
		}
		if rate > 0 {
			if wait := time.Until(start.Add(time.Duration(float64(n) / float64(rate) * 1e9))); wait > 0 {
				time.Sleep(wait)
			}
		}
		r := &kgo.Record{Value: values[n%len(values)]}
		if l.FirstPartitions > 0 {
			r.Partition = int32(n / partitionRun % l.FirstPartitions)
		}
		if len(keys) > 0 {
			r.Key = keys[rng.IntN(len(keys))]
		}
		p.Bytes += int64(len(r.Value))
		sample := rate > 0 || n%64 == 0
		sent := time.Now()
		cl.Produce(ctx, r, func(_ *kgo.Record, err error) {
			if err != nil {
				failed.Add(1)
				failure.Store(err)
				return
			}
			records.Add(1)
			if sample {
				mu.Lock()
				p.sample(sent)
				mu.Unlock()
			}
		})
	}
	if err := ends.end(ctx); err != nil {
		return Produced{}, err
	}
	if failed.Load() > 0 {
		return Produced{}, fmt.Errorf("%d records failed, the last with: %w", failed.Load(), failure.Load().(error))
	}
	p.Records, p.Took = records.Load(), time.Since(start)
	return p, nil
}

// commits are the transactions of a producer, one after the other; none if every is 0.
type commits struct {
	cl    *kgo.Client
	every time.Duration
	began time.Time
}

func (c *commits) due() bool { return c.every > 0 && time.Since(c.began) >= c.every }

func (c *commits) begin() error {
	if c.every == 0 {
		return nil
	}
	c.began = time.Now()
	return c.cl.BeginTransaction()
}

// end waits for all that was sent, and commits it.
func (c *commits) end(ctx context.Context) error {
	if err := c.cl.Flush(ctx); err != nil || c.every == 0 {
		return err
	}
	return c.cl.EndTransaction(ctx, kgo.TryCommit)
}

// randomValues makes a pool of values, half random bytes, half zeros.
func randomValues(rng *rand.Rand, size int) [][]byte {
	values := make([][]byte, 256)
	for i := range values {
		v := make([]byte, size)
		for j := range size / 2 {
			v[j] = byte(rng.Uint32())
		}
		values[i] = v
	}
	return values
}
