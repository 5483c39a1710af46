package bench

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// mainRows are what the main cluster, and a peer, are measured by.
var mainRows = []string{
	rowProduce, rowFranz, rowPrebuilt, rowAck82, rowAck24, rowAck10, rowPoll, rowKeyed, rowStart, rowIdle,
	rowTxnRate, rowTxnProduce, rowTxnCommit, rowTxnWhole, rowShareRate, rowShareDelay,
}

// The loads: the rows of the table that a cluster is measured by. Each uses
// topics of its own.

func (r *runner) loads(ctx context.Context, t *target) error {
	if err := r.settled(ctx, t.seeds); err != nil {
		return err
	}
	for _, load := range []func(context.Context, *target) error{
		r.produce1K, r.produce100, r.prebuilt, r.fixedRates, r.endToEnd, r.keyed, r.transactions, shareRows{r}.local, r.cold,
	} {
		if err := load(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

const partitions = 12

// catchUpBytes is how far behind a consumer begins at most.
const catchUpBytes = 3e9

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// produce1K is full speed with 1 KiB records, and reading them back hot.
func (r *runner) produce1K(ctx context.Context, t *target) error {
	if !r.wantedAny(rowProduce, rowOff, rowCheap) || t.column == Ours && !r.wanted(rowProduce) {
		return nil
	}
	p, err := r.steady(ctx, t, rowProduce)
	if err != nil {
		return err
	}
	r.put(t.column, rowProduce, "MB/s", p.MBps(), true)
	r.put(t.column, rowProduceCPU, "s/GB", p.CPUPerGB(), false)
	if t.column != Ours { // ours with tiering off is a cluster of its own
		r.put(t.column, rowOff, "MB/s", p.MBps(), true)
		r.put(t.column, rowOffCPU, "s/GB", p.CPUPerGB(), false)
		r.put(t.column, rowCheap, "MB/s", p.MBps(), true)
		r.put(t.column, rowCheapCPU, "s/GB", p.CPUPerGB(), false)
	}
	// The newest second's worth is what a hot consumer reads; reading it all
	// shows the log's files too.
	n := min(p.Records, int64(p.RecordsPerSecond()))
	tail := func() (Consumed, error) { return ConsumeTail(ctx, t.seeds, "kib", n, t.pids) }
	c, err := measureOnce(ctx, r, t, rowHot, nil, tail)
	if err != nil {
		return err
	}
	r.put(t.column, rowHot, "MB/s", c.MBps(), true)
	r.put(t.column, "consume hot, broker CPU", "s/GB", c.cpuPerGB(), false)
	n = min(p.Records, int64(catchUpBytes)/1024)
	if c, err = measureOnce(ctx, r, t, rowCatchUp, nil, tail); err != nil {
		return err
	}
	r.put(t.column, rowCatchUp, "MB/s", c.MBps(), true)
	r.put(t.column, "consume what was just written, broker CPU", "s/GB", c.cpuPerGB(), false)
	return nil
}

// steady is full speed with 1 KiB records, measured once the load has gone on
// for so long that segments are sealed, uploaded and trimmed.
func (r *runner) steady(ctx context.Context, t *target, row string, client ...kgo.Opt) (Produced, error) {
	const topic = "kib"
	produce := func(d time.Duration) (Produced, error) {
		return Produce(ctx, t.seeds, Load{Topic: topic, RecordBytes: 1024, Duration: d, BatchBytes: 1 << 20, Client: client}, t.pids)
	}
	prepare := func() error {
		if err := CreateTopic(ctx, t.seeds, topic, partitions); err != nil {
			return err
		}
		_, err := produce(r.o.Duration / 2)
		return err
	}
	return measureOnce(ctx, r, t, row, prepare, func() (Produced, error) { return produce(r.o.Duration) })
}

// newTopic is how most loads are prepared.
func newTopic(ctx context.Context, t *target, topic string, partitions int) func() error {
	return func() error { return CreateTopic(ctx, t.seeds, topic, partitions) }
}

// cold rolls the topic of produce1K to the store and reads all of it back from there.
// It is the last load, since it leaves the brokers without their cache on the disk.
func (r *runner) cold(ctx context.Context, t *target) error {
	if t.column != Ours || !r.wanted(rowProduce) {
		return nil
	}
	if err := Roll(ctx, t.seeds, "kib"); err != nil {
		return err
	}
	records, err := countRecords(ctx, t.seeds, "kib")
	if err != nil {
		return err
	}
	var c Consumed
	_, err = coldReads{r}.fromBrokers(ctx, t, func() (_ int64, err error) {
		c, err = Consume(ctx, t.seeds, "kib", records, t.pids)
		return c.Bytes, err
	})
	if err != nil {
		return err
	}
	r.put(t.column, rowCold, "MB/s", c.MBps(), true)
	r.put(t.column, "consume cold, broker CPU", "s/GB", c.cpuPerGB(), false)
	return nil
}

func (r *runner) produce100(ctx context.Context, t *target) error {
	const name = rowFranz
	if !r.wanted(name) {
		return nil
	}
	if t.column == Ours {
		if err := r.sink(ctx, name); err != nil {
			return err
		}
	}
	p, err := measureOnce(ctx, r, t, name, newTopic(ctx, t, "small", partitions), func() (Produced, error) {
		return Produce(ctx, t.seeds, Load{Topic: "small", RecordBytes: 100, Duration: r.o.Duration, BatchBytes: 1 << 20}, t.pids)
	})
	if err != nil {
		return err
	}
	r.put(t.column, name, "records/s", p.RecordsPerSecond(), true)
	return nil
}

// sink runs the same client against a peer that only answers.
func (r *runner) sink(ctx context.Context, name string) error {
	s, err := NewSink("small", partitions)
	if err != nil {
		return err
	}
	defer s.Close()
	p, err := Produce(ctx, []string{s.Addr()}, Load{Topic: "small", RecordBytes: 100, Duration: min(r.o.Duration, 10*time.Second), BatchBytes: 1 << 20}, nil)
	if err != nil {
		return err
	}
	r.put(Floor, name, "records/s", p.RecordsPerSecond(), true)
	return nil
}

func (r *runner) prebuilt(ctx context.Context, t *target) error {
	if !r.wanted(rowPrebuilt) {
		return nil
	}
	p, err := measureOnce(ctx, r, t, rowPrebuilt, newTopic(ctx, t, "prebuilt", partitions), func() (Produced, error) {
		return ProducePrebuilt(ctx, t.seeds, "prebuilt", 100, r.o.Duration, t.pids)
	})
	if err != nil {
		return err
	}
	r.put(t.column, rowPrebuilt, "records/s", p.RecordsPerSecond(), true)
	return nil
}

// rates are the loads below saturation, each with the row of its p99.
var rates = []struct {
	row   string
	bytes int // of a record
	mbps  float64
}{{rowAck82, 1024, 82}, {rowAck24, 100, 24}, {rowAck10, 1024, 10}}

// putDelays records a row's p99, and the median in a row beside it.
func (r *runner) putDelays(column, row string, d Delays) {
	r.put(column, row, "ms", ms(d.At(0.99)), false)
	r.put(column, strings.Replace(row, "p99", "p50", 1), "ms", ms(d.At(0.5)), false)
}

// fixedRates measures the delay to the ack below saturation.
func (r *runner) fixedRates(ctx context.Context, t *target) error {
	for _, l := range rates {
		if !r.wanted(l.row) {
			continue
		}
		topic := fmt.Sprint("rate-", l.mbps)
		load := Load{Topic: topic, RecordBytes: l.bytes, Rate: int(l.mbps * 1e6 / float64(l.bytes)), Duration: r.o.Duration * 3 / 2}

		var s stalls
		p, err := measureOnce(ctx, r, t, l.row, newTopic(ctx, t, topic, partitions), func() (p Produced, _ error) {
			s = stalls{}
			err := s.watch(ctx, r.o.Dir, func() (err error) {
				p, err = Produce(ctx, t.seeds, load, t.pids)
				return err
			})
			return p, err
		})
		if err != nil {
			return err
		}
		r.putAcks(t.column, l.row, p.warm(), &s)
	}
	return nil
}

func (r *runner) endToEnd(ctx context.Context, t *target) error {
	const name = rowPoll
	if !r.wanted(name) {
		return nil
	}
	d, err := measureOnce(ctx, r, t, name, newTopic(ctx, t, "e2e", partitions), func() (Delays, error) {
		return EndToEnd(ctx, t.seeds, "e2e", 2000, min(r.o.Duration, 10*time.Second))
	})
	if err != nil {
		return err
	}
	r.put(t.column, name, "ms", ms(d.At(0.99)), false)
	return nil
}

func (r *runner) keyed(ctx context.Context, t *target) error {
	const name = rowKeyed
	if !r.wanted(name) {
		return nil
	}
	p, err := measureOnce(ctx, r, t, name, newTopic(ctx, t, "wide", 1000), func() (Produced, error) {
		return Produce(ctx, t.seeds, Load{Topic: "wide", RecordBytes: 1024, Keys: 100_000, Duration: r.o.Duration, BatchBytes: 1 << 20}, t.pids)
	})
	if err != nil {
		return err
	}
	r.put(t.column, name, "MB/s", p.MBps(), true)
	return nil
}
