package bench

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
)

// Rates drift as latencies do, and the main rows measure Kafka minutes after our brokers. These
// rows have both clusters running, and load them in turns.
const (
	rowPeerRate    = "produce 1 KiB in turns, times Kafka's"
	rowPeerCPU     = "produce 1 KiB in turns, broker CPU, times Kafka's"
	rowPeerCatchUp = "consume the last gigabytes in turns, times Kafka's"

	rowPeerSmall     = "produce 100 B in turns, times Kafka's"
	rowPeerSmallCPU  = "produce 100 B in turns, broker CPU, times Kafka's"
	rowPeerEvents    = "produce events in lz4 in turns, times Kafka's"
	rowPeerEventsCPU = "produce events in lz4 in turns, broker CPU, times Kafka's"
)

// peerLoad is a load at full speed, and the rows of its rate and of its processor time.
type peerLoad struct {
	Load
	rateRow, cpuRow string
}

var (
	peerEvents = peerLoad{Load{Topic: "events", RecordBytes: 280, Events: true}, rowPeerEvents, rowPeerEventsCPU}
	peerSmall  = peerLoad{Load{Topic: "small", RecordBytes: 100}, rowPeerSmall, rowPeerSmallCPU}
	peerKiB    = peerLoad{Load{Topic: "kib", RecordBytes: 1024}, rowPeerRate, rowPeerCPU}
)

type peerRows struct{ *runner }

func (r peerRows) measure(ctx context.Context) error {
	if r.o.Peer != "kafka" || !r.wantedAny(rowPeerRate, rowPeerCPU, rowPeerCatchUp, rowPeerSmall, rowPeerSmallCPU, rowPeerEvents, rowPeerEventsCPU) {
		return nil
	}

	ours := func() (*target, error) { return r.cluster(ctx, "turns", nil) }
	return r.peer.beside(ctx, false, ours, func(both []*target) error {
		for _, l := range []peerLoad{peerEvents, peerSmall} {
			if !r.wantedAny(l.rateRow, l.cpuRow) {
				continue
			}
			if _, err := r.produce(ctx, both, l); err != nil {
				return err
			}
		}
		if !r.wantedAny(rowPeerRate, rowPeerCPU, rowPeerCatchUp) {
			return nil
		}

		records, err := r.produce(ctx, both, peerKiB)
		if err != nil || !r.wanted(rowPeerCatchUp) {
			return err
		}
		return r.consume(ctx, both, min(records, int64(catchUpBytes)/1024))
	})
}

// putRatio records a turn of a row that divides our figure by Kafka's.
func (r peerRows) putRatio(row string, ratio float64, higher bool) {
	r.putTurn(Ours, row, "times", ratio, higher)
	r.rows[row].compiling[KafkaPlain] = r.peer.counted
}

// produce returns how many records both clusters have.
func (r peerRows) produce(ctx context.Context, both []*target, l peerLoad) (int64, error) {
	l.Duration, l.BatchBytes = r.o.turn(), 1<<20

	latest := map[string]Produced{}
	w := workload{name: l.rateRow}
	w.prepare = func(t *target) error { return CreateTopic(ctx, t.seeds, l.Topic, partitions) }
	w.run = func(t *target) (err error) {
		latest[t.column], err = Produce(ctx, t.seeds, l.Load, t.pids)
		return errors.Join(err, t.awaitCacheWrites(ctx)) // A backfill must not run during Kafka's turn.
	}

	// Our first turn does not count either: it begins the segments.
	kafka, ours := both[0], both[1]
	if err := r.peer.warmUp(ctx, w, kafka); err != nil {
		return 0, err
	}
	if err := r.peer.inTurns(ctx, w, 1, ours); err != nil {
		return 0, err
	}

	w.prepare = nil // The topics stay, for the consumers.
	for range turns {
		if err := r.peer.inTurns(ctx, w, 1, both...); err != nil {
			return 0, err
		}

		p, theirs := latest[Ours], latest[KafkaPlain]
		r.say("%.0f MB/s at %.2f s/GB against %.0f at %.2f", p.MBps(), p.CPUPerGB(), theirs.MBps(), theirs.CPUPerGB())
		r.putRatio(l.rateRow, p.MBps()/theirs.MBps(), true)
		r.putRatio(l.cpuRow, p.CPUPerGB()/theirs.CPUPerGB(), false)
	}

	inKafka, err := countRecords(ctx, kafka.seeds, l.Topic)
	if err != nil {
		return 0, err
	}
	inOurs, err := countRecords(ctx, ours.seeds, l.Topic)
	return min(inKafka, inOurs), err
}

// writeBack comes before a turn: what Kafka has left in the page cache must not be written during the other's.
func (r *runner) writeBack(ctx context.Context) error {
	if out, err := exec.CommandContext(ctx, "sync", "-f", r.o.Dir).CombinedOutput(); err != nil {
		return fmt.Errorf("bench: sync: %w: %s", err, out)
	}
	return nil
}

// consume reads the same newest records in each turn.
func (r peerRows) consume(ctx context.Context, both []*target, records int64) error {
	latest := map[string]Consumed{}
	w := workload{name: rowPeerCatchUp}
	w.run = func(t *target) (err error) {
		latest[t.column], err = ConsumeTail(ctx, t.seeds, peerKiB.Topic, records, t.pids)
		return err
	}
	if err := r.peer.warmUp(ctx, w, both...); err != nil {
		return err
	}

	for range turns {
		if err := r.peer.inTurns(ctx, w, 1, both...); err != nil {
			return err
		}

		c, theirs := latest[Ours], latest[KafkaPlain]
		r.say("%.1f GB at %.0f MB/s against %.0f", float64(c.Bytes)/1e9, c.MBps(), theirs.MBps())
		r.putRatio(rowPeerCatchUp, c.MBps()/theirs.MBps(), true)
	}
	return nil
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
