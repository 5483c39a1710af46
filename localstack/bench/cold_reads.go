package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"thermocline/localstack/processes"
	"thermocline/wal/sleep"
)

const (
	// coldDisk is the setting of the cache on the disk, which 0 turns off.
	coldDisk = "cold.disk.bytes"
	// readerRack is the rack of readers, and of the consumers that they serve.
	readerRack = "analysts"
)

// coldReads see to it that a read finds nothing in a cache.
type coldReads struct{ *runner }

// A coldRead reads records, and returns how many bytes their values have.
type coldRead func() (int64, error)

// fromBrokers restarts our brokers without a cache on the disk, and returns what they spend on a read.
func (r coldReads) fromBrokers(ctx context.Context, t *target, read coldRead) (spent, error) {
	if err := r.restart(ctx, t); err != nil {
		return spent{}, fmt.Errorf("bench: restarting the brokers: %w", err)
	}
	return r.fromStore(t, read)
}

func (r coldReads) restart(ctx context.Context, t *target) error {
	within, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()

	// They stop together, or each would first hand its shards to the others.
	brokers := t.ours.Brokers
	if _, err := sideBySide(len(brokers), func(i int) (int64, error) { return 0, brokers[i].Stop() }); err != nil {
		return err
	}

	for i := range brokers {
		broker, err := t.ours.Mistaken(processes.BrokerName(i), i, map[string]string{coldDisk: "0"})
		if err != nil {
			return err
		}
		brokers[i], t.pids[i] = broker, broker.PID()
	}

	for i := range brokers {
		if err := t.ours.AwaitBroker(within, i); err != nil {
			return err
		}
	}
	return r.settled(ctx, t.seeds)
}

// fromReader starts one new reader in readerRack, and returns what it spends on a read.
func (r coldReads) fromReader(ctx context.Context, t *target, node int, read coldRead) (_ spent, err error) {
	within, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	reader, err := t.ours.StartReader(within, node, readerRack, coldDisk, "0")
	if err != nil {
		return spent{}, err
	}
	defer func() { err = errors.Join(err, reader.Stop()) }()

	if err := awaitReader(within, reader); err != nil {
		return spent{}, err
	}
	return r.fromStore(&target{pids: []int{reader.PID()}, serving: []string{reader.HTTP}}, read)
}

// awaitReader waits until every broker sends consumers to a reader, which its /readyz tells.
func awaitReader(ctx context.Context, reader *processes.Reader) error {
	client := http.Client{Timeout: 5 * time.Second}
	for {
		var page []byte
		resp, err := client.Get(reader.HTTP + "/readyz")
		if err == nil {
			page, err = io.ReadAll(resp.Body)
			err = errors.Join(err, resp.Body.Close())
		}
		if err == nil && string(page) == "ready\n" {
			return nil
		}

		if !sleep.For(ctx, pollEvery) {
			return fmt.Errorf("bench: expected %s to be ready, found %q: %w", reader.Name, page, errors.Join(err, ctx.Err()))
		}
	}
}

// fromStore returns what a target spends on a read. It fails unless all records came from the store.
func (r coldReads) fromStore(t *target, read coldRead) (spent, error) {
	before, err := t.spent()
	if err != nil {
		return spent{}, err
	}
	bytes, err := read()
	if err != nil {
		return spent{}, err
	}
	after, err := t.spent()
	if err != nil {
		return spent{}, err
	}

	cost := spent{cpu: after.cpu - before.cpu, gets: after.gets - before.gets, bytes: after.bytes - before.bytes}
	r.say("for %.1f MB that were read, %.1f MB came from the store in %.0f GETs", float64(bytes)/1e6, cost.bytes/1e6, cost.gets)
	if cost.bytes < float64(bytes) {
		return cost, fmt.Errorf("bench: expected a cold read of %d bytes to come from the store, found that %v fetched %.0f", bytes, t.serving, cost.bytes)
	}
	return cost, nil
}
