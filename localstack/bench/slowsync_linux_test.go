package bench

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/hosts"
	"thermocline/localstack/processes"
)

// BenchmarkAcksFromMemory slows every sync of three brokers to 20 ms, and writes 10 MB/s to a topic that is
// acknowledged from memory, in turns with bare nodes that do not sync. Its figure is the median p99
// of the turns in which the machine let the bare nodes stay under 5 ms.
func BenchmarkAcksFromMemory(b *testing.B) {
	const topic, rate, turn, quietFloor = "memory", 10e6, 4 * time.Second, 5 * time.Millisecond
	must := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	ctx := b.Context()
	binary, err := processes.Build(b.TempDir())
	must(err)
	memory, err := os.MkdirTemp("/dev/shm", "thermocline-bench-")
	must(err)
	defer func() {
		if b.Failed() {
			b.Log(processes.LogEnds(memory))
		}
		must(os.RemoveAll(memory))
	}()
	floor, err := startBareNodes(ctx, &Options{Binary: binary, Dir: memory})
	must(err)
	defer func() { must(floor.close()) }()
	host, err := hosts.Local(ctx)
	must(err)
	cluster, err := processes.StartReady(ctx, processes.Options{
		Binary: binary, Dir: b.TempDir(), StoreServer: cheapStore(binary), Machine: func(string) processes.Machine { return host },
	})
	must(err)
	defer func() { must(cluster.Close()) }()
	seeds := cluster.Bootstrap()
	must((&runner{o: Options{Out: io.Discard}}).settled(ctx, seeds))
	must(createFromMemory(ctx, seeds, topic))
	host.Disk.Set(hosts.DiskFault{Of: hosts.Syncs, Delay: 20 * time.Millisecond})

	synced, err := paced(ctx, seeds, settledTopic, rate, turn)
	must(err)
	b.ReportMetric(ms(synced.At(0.5)), "synced-p50-ms")
	var counted []float64
	for range b.N * turns {
		bare, err := floor.with(func(conn net.Conn) (Delays, error) { return floorPaced(ctx, conn, rate, turn) })
		must(err)
		delays, err := paced(ctx, seeds, topic, rate, turn)
		must(err)
		b.Logf("p50 %.2f and p99 %.2f ms against %.2f and %.2f", ms(delays.At(0.5)), ms(delays.At(0.99)), ms(bare.At(0.5)), ms(bare.At(0.99)))
		if bare.At(0.99) < quietFloor {
			counted = append(counted, ms(delays.At(0.99)))
		}
	}
	if len(counted) == 0 {
		b.Fatalf("the machine is too busy: in no turn was the bare nodes' p99 under %v", quietFloor)
	}
	slices.Sort(counted)
	b.ReportMetric(counted[len(counted)/2], "p99-ms")
	b.ReportMetric(float64(len(counted)), "turns")
}

func createFromMemory(ctx context.Context, seeds []string, topic string) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(seeds...))
	if err != nil {
		return err
	}
	defer cl.Close()
	_, err = kadm.NewClient(cl).CreateTopic(ctx, partitions, 3, map[string]*string{"thermocline.ack.from": new("memory")}, topic)
	return errors.Join(err, CreateTopic(ctx, seeds, topic, partitions))
}
