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
)

type peerRows struct{ *runner }

func (r peerRows) measure(ctx context.Context) (err error) {
	if r.o.Peer != "kafka" || !r.wantedAny(rowPeerRate, rowPeerCPU, rowPeerCatchUp) {
		return nil
	}

	theirs, err := r.kafka(ctx, false)
	if err != nil {
		return err
	}
	defer func() { err = joinClose(err, theirs) }()

	if err := r.settled(ctx, theirs.seeds); err != nil {
		return err
	}
	if _, err := paced(ctx, theirs.seeds, settledTopic, 20e6, peerWarmUp); err != nil {
		return err
	}

	ours, err := r.settledCluster(ctx, "turns", nil)
	if err != nil {
		return err
	}
	defer func() { err = joinClose(err, ours) }()

	both := [2]*target{ours, theirs}
	records, err := r.produce(ctx, both)
	if err != nil || !r.wanted(rowPeerCatchUp) {
		return err
	}
	return r.consume(ctx, both, min(records, int64(catchUpBytes)/1024))
}

// produce returns how many records both clusters have. Its first turn does not count: it begins the segments.
func (r peerRows) produce(ctx context.Context, both [2]*target) (int64, error) {
	if err := errors.Join(CreateTopic(ctx, both[0].seeds, "kib", partitions), CreateTopic(ctx, both[1].seeds, "kib", partitions)); err != nil {
		return 0, err
	}

	var rates, costs []float64
	var records [2]int64
	for turn := range turns + 1 {
		var p [2]Produced
		for i, t := range both {
			if err := r.writeBack(ctx); err != nil {
				return 0, err
			}

			var err error
			if p[i], err = Produce(ctx, t.seeds, Load{Topic: "kib", RecordBytes: 1024, Duration: r.o.turn(), BatchBytes: 1 << 20}, t.pids); err != nil {
				return 0, err
			}
			records[i] += p[i].Records
		}

		if turn > 0 {
			r.say("turn %d: %.0f MB/s at %.2f s/GB against %.0f at %.2f", turn, p[0].MBps(), p[0].CPUPerGB(), p[1].MBps(), p[1].CPUPerGB())
			rates = append(rates, p[0].MBps()/p[1].MBps())
			costs = append(costs, p[0].CPUPerGB()/p[1].CPUPerGB())
		}
	}

	r.put(Ours, rowPeerRate, "times", median(rates), true)
	r.put(Ours, rowPeerCPU, "times", median(costs), false)
	return min(records[0], records[1]), nil
}

// writeBack comes before a turn: what Kafka has left in the page cache must not be written during the other's.
func (r *runner) writeBack(ctx context.Context) error {
	if out, err := exec.CommandContext(ctx, "sync", "-f", r.o.Dir).CombinedOutput(); err != nil {
		return fmt.Errorf("bench: sync: %w: %s", err, out)
	}
	return nil
}

// consume reads the same newest records in each turn.
func (r peerRows) consume(ctx context.Context, both [2]*target, records int64) error {
	var ratios []float64
	for turn := range turns {
		var c [2]Consumed
		for i, t := range both {
			var err error
			if c[i], err = ConsumeTail(ctx, t.seeds, "kib", records, t.pids); err != nil {
				return err
			}
		}

		r.say("turn %d: %.1f GB at %.0f MB/s against %.0f", turn+1, float64(c[0].Bytes)/1e9, c[0].MBps(), c[1].MBps())
		ratios = append(ratios, c[0].MBps()/c[1].MBps())
	}

	r.put(Ours, rowPeerCatchUp, "times", median(ratios), true)
	return nil
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
