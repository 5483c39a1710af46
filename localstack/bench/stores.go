package bench

import (
	"context"
	"errors"

	"thermocline/localstack/processes"
	"thermocline/localstack/stores"
)

// Full speed beside other stores than the local one, whose writes to memory take the brokers' cores.
const (
	rowCheap    = "produce 1 KiB, cheap store"
	rowCheapCPU = "produce 1 KiB, cheap store, broker CPU"
	rowMinIO    = "produce 1 KiB, MinIO"
	rowMinIOCPU = "produce 1 KiB, MinIO, broker CPU"

	// rowElections follows the name of such a row. A machine that is merely busy must have none.
	rowElections = ", elections"
)

// cheapStore is the path of the binary, which runs package discard as a process of its own.
type cheapStore string

// Command implements processes.StoreServer.
func (c cheapStore) Command(_, addr, _, _ string) (commandLine, env []string, err error) {
	return []string{string(c), "bare-store", "--listen", addr}, nil, nil
}

// storeRows are the rows that choose their store.
type storeRows struct{ *runner }

func (r storeRows) measure(ctx context.Context) (err error) {
	if r.wanted(rowCheap) {
		err = r.fullSpeed(ctx, cheapStore(r.o.Binary), nil, rowCheap, rowCheapCPU)
	}
	if r.wanted(rowOff) {
		err = errors.Join(err, r.fullSpeed(ctx, nil, map[string]string{"store.url": discarding}, rowOff, rowOffCPU))
	}
	if !r.wanted(rowMinIO) {
		return err
	}
	minio, missing := stores.Find(ctx, "minio")
	if missing != nil {
		r.say("the row %q is left out: %v", rowMinIO, missing)
		return err
	}
	return errors.Join(err, r.fullSpeed(ctx, minio, nil, rowMinIO, rowMinIOCPU))
}

// settledOn is settledCluster beside this store, or the local one if it is nil.
func (r storeRows) settledOn(ctx context.Context, store processes.StoreServer, name string, settings map[string]string) (*target, error) {
	t, err := r.clusterOn(ctx, store, name, settings, nil)
	if err != nil {
		return nil, err
	}
	if err := r.settled(ctx, t.seeds); err != nil {
		return nil, joinClose(err, t)
	}
	return t, nil
}

// fullSpeed measures 1 KiB records on a cluster of their own.
func (r storeRows) fullSpeed(ctx context.Context, store processes.StoreServer, settings map[string]string, row, cpuRow string) error {
	t, err := r.settledOn(ctx, store, "full-speed", settings)
	if err != nil {
		return err
	}

	// Each election raises the term of a shard, and each of the three brokers has every shard.
	const term = "thermocline_shard_term"
	before, err := processes.Metric(term, t.ours.HTTP(0))
	if err != nil {
		return joinClose(err, t)
	}
	p, err := r.steady(ctx, t, row)
	if err != nil {
		return joinClose(err, t)
	}
	after, err := processes.Metric(term, t.ours.HTTP(0))
	if err != nil {
		return joinClose(err, t)
	}

	r.put(Ours, row, "MB/s", p.MBps(), true)
	r.put(Ours, cpuRow, "s/GB", p.CPUPerGB(), false)
	r.put(Ours, row+rowElections, "", after-before, false)
	return t.close()
}

// discarding is a store that every broker has for itself and that keeps only
// what opens a segment: sealing, committing and trimming go on, nothing is
// uploaded.
const discarding = "memory:bench?discard=true&keep=4MiB"
