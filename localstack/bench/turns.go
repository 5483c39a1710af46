package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"thermocline/localstack/ports"
	"thermocline/localstack/processes"
)

// A shared machine's times can drift tenfold within an hour. So a latency is taken in short turns
// with what it is compared to, and the row has the median of the turns' ratios.

const (
	turns = 5

	rowTurns10  = "ack p99 at 10 MB/s in turns, cheap store, times the floor's"
	rowTurns82  = "ack p99 at 82 MB/s in turns, cheap store, times the floor's"
	rowSame10   = "ack p99 at 10 MB/s in turns, the floor's requests, times the floor's"
	rowSame82   = "ack p99 at 82 MB/s in turns, the floor's requests, times the floor's"
	rowUploaded = "ack p99 at 82 MB/s in turns, with uploads, times without"
)

// turn is how long each load of a turn lasts.
func (o *Options) turn() time.Duration { return max(o.Duration/4, 2*time.Second) }

// floorRows are the rows that are taken side by side with the floor.
type floorRows struct{ *runner }

// bareNodes are the floor: a leader and two followers, each a process.
type bareNodes struct {
	addr  string // the leader's
	nodes []*processes.Process
}

func startBareNodes(ctx context.Context, o *Options) (*bareNodes, error) {
	first, err := ports.Take(3)
	if err != nil {
		return nil, err
	}

	addr := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", first+i) }
	b := &bareNodes{addr: addr(0)}

	for i := 2; i >= 0; i-- {
		dir := filepath.Join(o.Dir, fmt.Sprint("bare", i))
		args := []string{"bare-node", "--listen", addr(i), "--dir", dir}
		if i == 0 {
			args = append(args, "--follower", addr(1), "--follower", addr(2))
		}

		var node *processes.Process
		if err = os.MkdirAll(dir, 0o755); err == nil {
			node, err = processes.Run(ctx, fmt.Sprint("bare", i), o.Binary, o.Dir, addr(i), args...)
		}
		if err != nil {
			return nil, errors.Join(err, b.close())
		}
		b.nodes = append(b.nodes, node)
	}

	// Nodes respond once they have written their files.
	if _, err := b.send(1, 1, func(offer func()) { offer() }); err != nil {
		return nil, errors.Join(err, b.close())
	}
	return b, nil
}

func (b *bareNodes) close() (err error) {
	for _, n := range b.nodes {
		err = errors.Join(err, n.Kill())
	}
	return err
}

func (b *bareNodes) pids() (pids []int) {
	for _, n := range b.nodes {
		pids = append(pids, n.PID())
	}
	return pids
}

// send is floorClient on a connection of its own.
func (b *bareNodes) send(size, window int, load func(offer func())) (Delays, error) {
	return b.with(func(conn net.Conn) (Delays, error) { return floorClient(conn, size, window, load) })
}

func (b *bareNodes) with(load func(net.Conn) (Delays, error)) (Delays, error) {
	conn, err := net.Dial("tcp", b.addr)
	if err != nil {
		return nil, err
	}
	delays, err := load(conn)
	return delays, errors.Join(err, conn.Close())
}

// inTurns fills a row with medianRatio, if it is wanted.
func (r floorRows) inTurns(row string, load, against func() (Delays, error)) error {
	if !r.wanted(row) {
		return nil
	}
	ratio, err := r.medianRatio(load, against)
	if err == nil {
		r.put(Ours, row, "times", ratio, false)
	}
	return err
}

// medianRatio returns the median of the ratios of two loads' p99, which it runs one after the other.
func (r floorRows) medianRatio(load, against func() (Delays, error)) (float64, error) {
	var ratios []float64
	for turn := range turns {
		base, err := against()
		if err != nil {
			return 0, err
		}
		delays, err := load()
		if err != nil {
			return 0, err
		}

		r.say("turn %d: p50 %.2f and p99 %.2f ms against %.2f and %.2f", turn+1, ms(delays.At(0.5)), ms(delays.At(0.99)), ms(base.At(0.5)), ms(base.At(0.99)))
		ratios = append(ratios, ms(delays.At(0.99))/ms(base.At(0.99)))
	}
	return median(ratios), nil
}

// measure holds brokers whose store costs next to nothing against the bare nodes, and
// against brokers that upload nothing.
func (r floorRows) measure(ctx context.Context) (err error) {
	if !r.wantedAny(rowSwitches, rowRequestCPU, rowAllocations, rowFrames, rowIdleCPU, rowTurns10, rowTurns82, rowSame10, rowSame82, rowUploaded) {
		return nil
	}

	floor, err := startBareNodes(ctx, &r.o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, floor.close()) }()

	cheap, err := storeRows(r).settledOn(ctx, cheapStore(r.o.Binary), "cheap", nil)
	if err != nil {
		return err
	}
	defer func() { err = joinClose(err, cheap) }()

	turn := r.o.turn()
	bare := func(mbps float64) func() (Delays, error) {
		return func() (Delays, error) {
			return floor.with(func(conn net.Conn) (Delays, error) { return floorPaced(ctx, conn, mbps*1e6, turn) })
		}
	}

	brokers := func(t *target, mbps float64) func() (Delays, error) {
		return func() (Delays, error) { return paced(ctx, t.seeds, settledTopic, mbps*1e6, turn) }
	}

	// franz-go makes two or three requests of what the floor gets in one.
	same := func(mbps int) func() (Delays, error) {
		return func() (Delays, error) {
			return timeRequests(ctx, cheap.seeds, int(turn.Seconds()*floorFrames), floorFrames, mbps*1e6/floorFrames/requestRecord)
		}
	}

	err = errors.Join(r.requestCosts(ctx, cheap, floor), r.inTurns(rowTurns10, brokers(cheap, 10), bare(10)), r.inTurns(rowSame10, same(10), bare(10)))
	if err != nil || !r.wantedAny(rowTurns82, rowSame82, rowUploaded) {
		return err
	}

	err = errors.Join(r.warm(ctx, cheap), r.inTurns(rowTurns82, brokers(cheap, 82), bare(82)), r.inTurns(rowSame82, same(82), bare(82)))
	if err != nil || !r.wanted(rowUploaded) {
		return err
	}

	off, err := r.settledCluster(ctx, "off", map[string]string{"store.url": discarding})
	if err != nil {
		return err
	}
	return joinClose(errors.Join(r.warm(ctx, off), r.inTurns(rowUploaded, brokers(cheap, 82), brokers(off, 82))), off)
}

// warm loads new brokers until they use their memory and their log's files a second time, as the floor does from its start.
func (r floorRows) warm(ctx context.Context, t *target) error {
	_, err := Produce(ctx, t.seeds, Load{Topic: settledTopic, RecordBytes: 1024, Duration: 2 * r.o.turn(), BatchBytes: 1 << 20}, nil)
	if err != nil {
		return err
	}
	return Roll(ctx, t.seeds, settledTopic)
}

// paced writes so many bytes a second in records of 1 KiB, and returns the delays of one turn.
func paced(ctx context.Context, seeds []string, topic string, rate float64, turn time.Duration) (Delays, error) {
	const connecting = 4 // the first of so many parts is left out
	p, err := Produce(ctx, seeds, Load{Topic: topic, RecordBytes: 1024, Rate: int(rate / 1024), Duration: turn * connecting / (connecting - 1)}, nil)
	return p.Delays[len(p.Delays)/connecting:], err
}
