package replica

import (
	"context"
	"math"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/metadata/controller"
	"thermocline/wal/sleep"
)

const (
	// loadEvery is the time over which a shard's load is measured: leaders do not move for a burst.
	loadEvery = 5 * time.Minute
	// loadNoise is the change in bytes a second that is not worth a write, beside an eighth.
	loadNoise = 16 << 10

	// gaugeEvery is the time between two readings of the partitions. All shards take them at the same
	// times of the clock, so that their rates can be compared.
	gaugeEvery = time.Minute
	// gaugeLeast is the shortest time that a rate is taken over.
	gaugeLeast = 3 * time.Second
	// busyMax bounds the busy partitions of a shard: each has that part of its load at least.
	busyMax = 128
)

// TellLoad is the duty to tell the controller how much the shard takes in, and how much its
// partitions do when they are about to be spread.
func TellLoad(view *metadata.View, store metadata.Store) Duty {
	return func(ctx context.Context, r *Replica, _ uint64) {
		rows := view.Subscribe()
		defer rows.Close()
		tick := time.NewTicker(loadEvery)
		defer tick.Stop()
		reading := time.NewTimer(sleep.UntilNext(gaugeEvery))
		defer reading.Stop()

		teller := newLoadTeller(r.State(), func(load metadata.Load) error {
			err := metadata.WriteLoad(ctx, store, r.ID, load)
			if err != nil {
				r.Log.Debug("reporting a shard's load failed", "error", err)
			}
			return err
		})
		if !sleep.For(ctx, gaugeLeast) {
			return
		}

		for {
			rows.Take()
			teller.noteArrivals(view.Cluster().Moves[r.ID])

			if c := view.Cluster(); teller.isAsked(c, r.ID) {
				wait := teller.readNewPartitions(measureFor(c))
				if !sleep.For(ctx, wait) {
					return
				}
			}
			teller.tellPartitions(view.Cluster(), r.ID)

			select {
			case <-ctx.Done():
				return
			case <-rows.C:
			case <-reading.C:
				reading.Reset(sleep.UntilNext(gaugeEvery))
				teller.nextGauge()
			case <-tick.C:
				teller.tellShard(view.Cluster(), r.ID)
			}
		}
	}
}

// loadTeller is what TellLoad remembers in one term.
type loadTeller struct {
	state *partition.Set
	write func(metadata.Load) error
	// bytes is what the shard had taken in at the last tellShard.
	bytes        int64
	older, newer gauge
	// moveSeen is the revision of the row of the move into the shard, or 0.
	moveSeen int64
	// told is what tellPartitions has last written: the view shows it only later.
	told *metadata.PartitionLoads
}

func newLoadTeller(state *partition.Set, write func(metadata.Load) error) *loadTeller {
	t := &loadTeller{state: state, write: write, bytes: state.Stats().Bytes}
	t.nextGauge()
	return t
}

func (t *loadTeller) nextGauge() {
	t.older, t.newer = t.newer, gauge{}
	t.newer.read(t.state)
}

// noteArrivals begins to measure what a move has brought: the cluster may grow again before the next gauge.
func (t *loadTeller) noteArrivals(in metadata.Move) {
	if in.Revision != t.moveSeen {
		t.moveSeen = in.Revision
		t.newer.read(t.state)
	}
}

// tellShard is called once in each loadEvery. What it fails to write, the next call does.
func (t *loadTeller) tellShard(c *metadata.Cluster, id metadata.ShardID) {
	before := t.bytes
	t.bytes = t.state.Stats().Bytes

	rate, told := (t.bytes-before)/int64(loadEvery/time.Second), c.Loads[id].BytesPerSecond
	if max(rate-told, told-rate) > told/8+loadNoise {
		_ = t.write(metadata.Load{BytesPerSecond: rate, Partitions: t.current(c, id)})
	}
}

// current returns what has been told for the next spreading of partitions, or nil.
func (t *loadTeller) current(c *metadata.Cluster, id metadata.ShardID) *metadata.PartitionLoads {
	if t.told.AreFor(c.Balanced) {
		return t.told
	}
	return c.PartitionLoads(id)
}

// isAsked tells whether the controller waits for the loads of the shard's partitions.
func (t *loadTeller) isAsked(c *metadata.Cluster, id metadata.ShardID) bool {
	return c.NeedsLoads() && t.current(c, id) == nil
}

// measureFor is short for a growth, which may have to relieve full links.
func measureFor(c *metadata.Cluster) time.Duration {
	if c.Grown() {
		return gaugeLeast
	}
	return controller.RequestMeasuresFor
}

// readNewPartitions begins to measure the partitions that have come since the last gauge. It returns
// the time until each with records has been measured for least. Before that it could pass for idle.
func (t *loadTeller) readNewPartitions(least time.Duration) (wait time.Duration) {
	t.newer.read(t.state)

	for _, b := range t.state.Partitions(0, math.MaxInt, nil) {
		first, had := t.older[uint64(b.Ref)]
		if !had {
			first = t.newer[uint64(b.Ref)]
		}
		if b.LogEnd > 0 {
			wait = max(wait, least-time.Since(first.at))
		}
	}
	return wait
}

// tellPartitions writes the partitions' loads, if the controller needs them.
func (t *loadTeller) tellPartitions(c *metadata.Cluster, id metadata.ShardID) {
	if !t.isAsked(c, id) {
		return
	}

	loads := partitionLoads(t.state.Partitions(0, math.MaxInt, nil), time.Now(), t.older, t.newer)
	loads.GrownFrom, loads.Request = c.Balanced.Shards, c.Balanced.Pending
	if t.write(metadata.Load{BytesPerSecond: c.Loads[id].BytesPerSecond, Partitions: loads}) == nil {
		t.told = loads
	}
}

// gauge has one reading of each partition, by its Ref: one that has left and come back counts from 0.
type gauge map[uint64]writtenAt

type writtenAt struct {
	bytes int64
	at    time.Time
}

// read adds the partitions that g lacks.
func (g gauge) read(state *partition.Set) {
	now := time.Now()
	for _, b := range state.Partitions(0, math.MaxInt, nil) {
		if _, has := g[uint64(b.Ref)]; !has {
			g[uint64(b.Ref)] = writtenAt{b.WrittenBytes, now}
		}
	}
}

// partitionLoads measures each partition from the first gauge that has it. It names the busy ones of a
// quiet shard too: if they counted with its mean, each request to balance would move some anew.
func partitionLoads(partitions []partition.Bounds, now time.Time, gauges ...gauge) *metadata.PartitionLoads {
	rates := make([]int64, len(partitions))
	var sum int64
	for i := range partitions {
		rates[i] = rateOf(&partitions[i], now, gauges)
		sum += rates[i]
	}

	loads := &metadata.PartitionLoads{Busy: map[string]map[int32]int64{}}
	for i, b := range partitions {
		if rates[i]*busyMax <= sum {
			loads.Rest += rates[i]
			continue
		}

		if loads.Busy[b.Topic] == nil {
			loads.Busy[b.Topic] = map[int32]int64{}
		}
		loads.Busy[b.Topic][b.Key.Partition] = rates[i]
	}
	return loads
}

// rateOf is in bytes a second.
func rateOf(b *partition.Bounds, now time.Time, gauges []gauge) int64 {
	for _, g := range gauges {
		was, had := g[uint64(b.Ref)]
		if since := now.Sub(was.at); had && since >= gaugeLeast {
			return int64(float64(b.WrittenBytes-was.bytes) / since.Seconds())
		}
	}
	return 0
}
