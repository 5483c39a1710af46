package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/processes"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
)

// The throttled store: what one connection to a store far away carries. Three
// brokers with three connections each stay within what two cores can deliver.
const (
	replayLatency     = 30 * time.Millisecond
	replayBandwidth   = "80MB"
	replayConnections = 3
	// replayGet is the size of the raw GETs: what the reader itself aims at.
	replayGet = 4 << 20
	// replayAckMBps is the load beside the replays.
	replayAckMBps = 10
	replayers     = 4
)

// replay is a topic that is read back.
type replay struct {
	row        string
	partitions int
	brokers    int // that lead them
	clients    int // that share them
}

// replayed are the topics: one for each row, which would else find in the caches what another
// has left. The last two are read beside producers too.
var replayed = []replay{{rowReplayOne, 1, 1, 1}, {rowReplayTwelve, 12, 3, 1}, {rowReplay, replayMost, 3, 1}, {rowReplayFour, replayMost, 3, replayers}}

const replayMost = 100

func (r *runner) throttled(connections int) string {
	return fmt.Sprintf("file://%s?latency=%v&bandwidth=%s&connections=%d", filepath.Join(r.o.BucketDir, "replay"), replayLatency, replayBandwidth, connections)
}

// replays reads topics back from a throttled store, beside raw GETs of the same objects
// with as many connections, and then beside a produce load.
func (r *runner) replays(ctx context.Context) error {
	if !r.wantedAny(rowReplayOne, rowReplayTwelve, rowReplay, rowReplayFour, rowReplayAck) {
		return nil
	}
	t, err := r.settledCluster(ctx, "replay", map[string]string{
		"store.url": r.throttled(replayConnections), "cold.connections": strconv.Itoa(replayConnections), coldDisk: "0",
	})
	if err != nil {
		return err
	}
	return joinClose(r.replaysOn(ctx, t), t)
}

// throughReaders ends the name of a row that is measured through reader brokers.
const throughReaders = ", through readers"

// row names a row by who serves the replays.
func (t *target) row(name string) string {
	if t.rack != "" {
		return name + throughReaders
	}
	return name
}

// topic is the replay's topic.
func (one replay) topic() string { return fmt.Sprint("history-", one.partitions, "-", one.clients) }

// replaysOn fills the store, and has it replayed by the writing brokers, then by as many readers.
func (r *runner) replaysOn(ctx context.Context, t *target) (err error) {
	records := map[replay]int64{}
	for _, one := range replayed {
		beside := one.partitions == replayMost && r.wanted(rowReplayAck)
		if !r.wanted(one.row) && !beside {
			continue
		}
		if err := CreateTopic(ctx, t.seeds, one.topic(), one.partitions); err != nil {
			return err
		}
		p, err := Produce(ctx, t.seeds, Load{Topic: one.topic(), RecordBytes: 1024, Keys: 100_000, Duration: r.o.Duration, BatchBytes: 1 << 20}, t.pids)
		if err != nil {
			return err
		}
		if err := Roll(ctx, t.seeds, one.topic()); err != nil {
			return err
		}
		records[one] = p.Records
	}
	if err := r.replayAll(ctx, t, records); err != nil {
		return err
	}
	t.rack = readerRack
	for i := range t.seeds {
		reader, failed := t.ours.StartReader(ctx, 11+i, t.rack)
		if failed != nil {
			return failed
		}
		defer func() { err = errors.Join(err, reader.Stop()) }()
		t.pids, t.serving[i] = append(t.pids, reader.PID()), reader.HTTP
	}
	return r.replayAll(ctx, t, records)
}

// replayAll measures the rows that are asked for.
func (r *runner) replayAll(ctx context.Context, t *target, records map[replay]int64) error {
	for _, one := range replayed {
		if r.wanted(one.row) {
			if err := r.replayOnce(ctx, t, one, records[one]); err != nil {
				return err
			}
		}
	}
	if r.wanted(rowReplayAck) {
		return r.replayBeside(ctx, t)
	}
	return nil
}

// spent is what brokers have taken so far: seconds of processors, GETs, and their bytes.
// sent are the bytes that their caches on the disk have sent from the page cache.
type spent struct{ cpu, gets, bytes, sent float64 }

func (t *target) spent() (s spent, err error) {
	var errs [4]error
	s.cpu, errs[0] = CPUSeconds(t.pids...)
	s.gets, errs[1] = processes.Metric("thermocline_cold_gets_total", t.serving...)
	s.bytes, errs[2] = processes.Metric("thermocline_cold_fetched_bytes_total", t.serving...)
	s.sent, errs[3] = processes.Metric("thermocline_cold_disk_sent_bytes_total", t.serving...)
	return s, errors.Join(errs[:]...)
}

// replayOnce measures a replay, beside what its brokers' connections bring. It tells what
// came from the store too: less than all, and a cache has flattered the row.
func (r *runner) replayOnce(ctx context.Context, t *target, one replay, records int64) error {
	n := one.brokers * replayConnections
	raw, err := rawGets(ctx, r.throttled(n), n, min(r.o.Duration, 3*time.Second))
	if err != nil {
		return err
	}
	r.put(Floor, t.row(one.row), "MB/s", raw/1e6, true)
	before, err := t.spent()
	if err != nil {
		return err
	}
	c, err := one.read(ctx, t, records)
	if err != nil {
		return err
	}
	after, err := t.spent()
	if err != nil {
		return err
	}
	r.put(t.column, t.row(one.row), "MB/s", c.MBps(), true)
	fetched := after.bytes - before.bytes
	r.say("for %d MB the brokers fetched %.0f, in GETs of %.2g MiB, with %.3g s of processors for a GB",
		c.Bytes/1e6, fetched/1e6, fetched/(1<<20)/max(after.gets-before.gets, 1), (after.cpu-before.cpu)/(float64(c.Bytes)/1e9))
	return nil
}

// read reads the topic, which has so many records, once.
func (one replay) read(ctx context.Context, t *target, records int64) (Consumed, error) {
	if one.clients == 1 {
		return Consume(ctx, t.seeds, one.topic(), records, nil, kgo.Rack(t.rack))
	}
	start := time.Now()
	bytes, err := sideBySide(one.clients, func(i int) (int64, error) {
		return replayPart(ctx, t, one.topic(), startOf(i, one.clients))
	})
	return Consumed{Bytes: bytes, Took: time.Since(start)}, cmp.Or(err, ctx.Err())
}

// sideBySide runs n replays side by side and adds up what they have read.
func sideBySide(n int, read func(i int) (int64, error)) (int64, error) {
	var wg sync.WaitGroup
	var total atomic.Int64
	errs := make([]error, n)
	for i := range n {
		wg.Go(func() {
			var bytes int64
			bytes, errs[i] = read(i)
			total.Add(bytes)
		})
	}
	wg.Wait()
	return total.Load(), errors.Join(errs...)
}

// rawGets reads objects with ranged GETs of replayGet bytes on so many
// connections, and returns bytes per second.
func rawGets(ctx context.Context, url string, connections int, d time.Duration) (float64, error) {
	address, err := storeurl.Parse(url)
	if err != nil {
		return 0, err
	}
	if address.S3 != nil { // a store server of the bench's own
		address.S3.AccessKey, address.S3.SecretKey = processes.Credentials()
	}

	store, err := address.Open(ctx, object.Options{MaxConns: connections})
	if err != nil {
		return 0, err
	}
	defer object.Close(store)
	pieces, err := listPieces(ctx, store)
	if err != nil {
		return 0, err
	}
	var next, total atomic.Int64
	errs := make([]error, connections)
	start := time.Now()
	var wg sync.WaitGroup
	for i := range connections {
		wg.Go(func() {
			p := make([]byte, replayGet)
			for time.Since(start) < d && errs[i] == nil {
				at := pieces[int(next.Add(1)-1)%len(pieces)]
				n, err := store.GetRange(ctx, at.key, at.offset, p)
				total.Add(int64(n))
				errs[i] = err
			}
		})
	}
	wg.Wait()
	return float64(total.Load()) / time.Since(start).Seconds(), errors.Join(errs...)
}

type objectPiece struct {
	key    string
	offset int64
}

// listPieces cuts the segments of a bucket into pieces of replayGet bytes.
func listPieces(ctx context.Context, store object.Store) ([]objectPiece, error) {
	var pieces []objectPiece
	err := store.List(ctx, "", "", func(i object.Info) bool {
		for at := int64(0); strings.HasSuffix(i.Key, ".seg") && at+replayGet <= i.Size; at += replayGet {
			pieces = append(pieces, objectPiece{i.Key, at})
		}
		return true
	})
	if err == nil && len(pieces) == 0 {
		err = errors.New("bench: the bucket has no segment of 4 MiB")
	}
	return pieces, err
}

// replayBeside measures the ack delay at a fixed load, without replays, beside one, and
// beside four that share the partitions.
func (r *runner) replayBeside(ctx context.Context, t *target) error {
	if err := CreateTopic(ctx, t.seeds, "beside", partitions); err != nil {
		return err
	}
	all := map[int]Delays{}
	beside := func(n int) func() (Delays, error) {
		positions := make([]position, n)
		return func() (Delays, error) {
			before, err := t.spent()
			if err != nil {
				return nil, err
			}
			running, stop := context.WithCancel(ctx)
			var read int64
			ended := make(chan error, 1)
			start := time.Now()
			go func() {
				var err error
				read, err = sideBySide(n, func(i int) (int64, error) { return replayAgain(running, t, i, n, &positions[i]) })
				ended <- err
			}()
			delays, err := paced(ctx, t.seeds, "beside", replayAckMBps*1e6, r.o.turn())
			stop()
			err = errors.Join(err, <-ended)
			took := time.Since(start)
			after, unknown := t.spent()
			if err = errors.Join(err, unknown); n > 0 {
				r.say("%d replays read %.4g MB/s together, and %.4g MB/s came from the store, beside %d MB/s that are produced",
					n, float64(read)/1e6/took.Seconds(), (after.bytes-before.bytes)/1e6/took.Seconds(), replayAckMBps)
			}
			all[n] = append(all[n], delays...)
			return delays, err
		}
	}
	if _, err := beside(1)(); err != nil {
		return err
	}
	ratio, err := floorRows{r}.medianRatio(beside(replayers), beside(0))
	if err != nil {
		return err
	}
	for _, n := range []int{0, 1, replayers} {
		r.putDelays(t.column, t.row(fmt.Sprintf("ack p99 beside %d cold replays", n)), all[n])
	}
	r.put(t.column, t.row(rowReplayAck), "x", ratio, false)
	return nil
}

// position is where a replay goes on in its next turn. From the start, it would find in the brokers'
// memory what it has read in the turn before.
type position struct {
	passes int
	left   map[int32]kgo.Offset
}

// startOf is the start of every of-th partition.
func startOf(which, of int) map[int32]kgo.Offset {
	from := map[int32]kgo.Offset{}
	for p := which; p < replayMost; p += of {
		from[int32(p)] = kgo.NewOffset().AtStart()
	}
	return from
}

// replayAgain reads every of-th partition, again and again,
// until ctx ends, and returns the bytes read. Two topics take turns: the caches hold most of one.
func replayAgain(ctx context.Context, t *target, which, of int, at *position) (int64, error) {
	var total int64
	for ctx.Err() == nil {
		if len(at.left) == 0 {
			at.passes++
			at.left = startOf(which, of)
		}
		n, err := replayPart(ctx, t, replayed[len(replayed)-2+(of+at.passes)%2].topic(), at.left)
		if total += n; err != nil {
			return total, err
		}
	}
	return total, nil
}

// replayPart reads partitions to their ends, and leaves in from what it has not read when ctx ends.
func replayPart(ctx context.Context, t *target, topic string, from map[int32]kgo.Offset) (bytes int64, err error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(t.seeds...), kgo.Rack(t.rack), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: maps.Clone(from)}),
		kgo.FetchMaxBytes(16<<20), kgo.FetchMaxPartitionBytes(4<<20))
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	for len(from) > 0 {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return bytes, nil
		}
		for _, e := range fetches.Errors() {
			return bytes, fmt.Errorf("reading %s/%d: %w", e.Topic, e.Partition, e.Err)
		}
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			for _, rec := range p.Records {
				bytes += int64(len(rec.Value))
			}
			if len(p.Records) == 0 {
				return
			}
			next := p.Records[len(p.Records)-1].Offset + 1
			from[p.Partition] = kgo.NewOffset().At(next)
			if next >= p.HighWatermark {
				delete(from, p.Partition)
			}
		})
	}
	return bytes, nil
}
