package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"thermocline/localstack/processes"
	"thermocline/wal/batch"
	"thermocline/wal/sleep"
)

// What one request costs, at a fixed rate of requests: on a slower machine more of them would
// share a wake-up. Counts do not drift with the host as times do.

const (
	requestsPerSecond = 800
	requestRecords    = 13
	requestRecord     = 1000 // bytes
	// warmUp lets the logs write their first file ahead.
	warmUp = 6 * time.Second

	rowRequest     = "a request of 13 KB at 800/s: "
	rowSwitches    = rowRequest + "context switches"
	rowRequestCPU  = rowRequest + "processor time"
	rowAllocations = rowRequest + "allocations"
	rowFrames      = rowRequest + "frames between brokers"
	rowIdleCPU     = "an idle broker: share of a core"
)

// counts are totals over three processes, by row.
type counts map[string]float64

// sumOf adds up the numbers that a pattern's group matches.
func sumOf(text []byte, pattern string) (sum float64) {
	for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
		n, _ := strconv.ParseFloat(string(m[1]), 64) // the patterns match digits
		sum += n
	}
	return sum
}

// kernelCounts reads what Linux has counted for the threads of processes.
func kernelCounts(pids []int) (counts, error) {
	c := counts{}
	for _, pid := range pids {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // the pattern is well formed
		for _, thread := range threads {
			status, err := os.ReadFile(filepath.Join(thread, "status"))
			ran, err2 := os.ReadFile(filepath.Join(thread, "schedstat"))
			if err = cmp.Or(err, err2); err != nil {
				return nil, err
			}

			c[rowSwitches] += sumOf(status, `\nvoluntary_ctxt_switches:\s+(\d+)`)
			c[rowRequestCPU] += sumOf(ran, `^(\d+)`) / 1e3
		}
	}
	return c, nil
}

// brokerCounts reads what the brokers have counted themselves.
func brokerCounts(ctx context.Context, cluster *processes.Cluster) (counts, error) {
	c := counts{}
	for i := range cluster.Brokers {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, cluster.HTTP(i)+"/debug/pprof/heap?debug=1", nil)
		if err != nil {
			return nil, err
		}

		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return nil, err
		}

		heap, err := io.ReadAll(resp.Body)
		frames, err2 := processes.Metric("thermocline_peer_frames_sent_total", cluster.HTTP(i))
		if err = errors.Join(err, err2, resp.Body.Close()); err != nil {
			return nil, err
		}

		c[rowAllocations] += sumOf(heap, `# Mallocs = (\d+)`)
		c[rowFrames] += frames
	}
	return c, nil
}

// during returns by how much load has raised what read counts.
func during(read func() (counts, error), load func() error) (counts, error) {
	before, err := read()
	if err == nil {
		err = load()
	}
	if err != nil {
		return nil, err
	}

	after, err := read()
	for row := range after {
		after[row] -= before[row]
	}
	return after, err
}

func (r floorRows) putCounts(column string, c counts, requests int) {
	for _, row := range slices.Sorted(maps.Keys(c)) {
		unit := "each"
		if row == rowRequestCPU {
			unit = "µs"
		}
		r.put(column, row, unit, c[row]/float64(requests), false)
	}
}

// requestCosts measures the floor and the brokers at the same rate of requests, and the brokers idle.
func (r floorRows) requestCosts(ctx context.Context, t *target, floor *bareNodes) error {
	if !r.wantedAny(rowSwitches, rowRequestCPU, rowAllocations, rowFrames, rowIdleCPU) {
		return nil
	}

	requests := int(r.o.Duration.Seconds() * requestsPerSecond)
	c, err := during(func() (counts, error) { return kernelCounts(floor.pids()) }, func() error {
		_, err := floor.send(requestRecords*requestRecord, requests, func(offer func()) { pace(ctx, requests, requestsPerSecond, offer) })
		return err
	})
	if err != nil {
		return err
	}
	r.putCounts(Floor, c, requests)

	if err := sendRequests(ctx, t.seeds, int(warmUp.Seconds()*requestsPerSecond)); err != nil {
		return err
	}

	kernel := func() (counts, error) { return kernelCounts(t.pids) }
	own := func() (counts, error) { return brokerCounts(ctx, t.ours) }
	reading, err := during(own, func() error { return nil }) // a look at them allocates too
	if err != nil {
		return err
	}

	counted, err := during(own, func() (err error) {
		c, err = during(kernel, func() error { return sendRequests(ctx, t.seeds, requests) })
		return err
	})
	if err != nil {
		return err
	}

	c[rowAllocations] = counted[rowAllocations] - reading[rowAllocations]
	c[rowFrames] = counted[rowFrames]
	r.putCounts(Ours, c, requests)

	if err := Roll(ctx, t.seeds, settledTopic); err != nil { // else the last upload counts as idling
		return err
	}
	sleep.For(ctx, warmUp)
	idle := func() error {
		sleep.For(ctx, r.o.Duration)
		return ctx.Err()
	}
	if c, err = during(kernel, idle); err != nil {
		return err
	}
	r.put(Ours, rowIdleCPU, "%", 100*c[rowRequestCPU]/float64(r.o.Duration.Microseconds())/float64(len(t.pids)), false)
	return nil
}

// pace calls do n times, at a fixed rate.
func pace(ctx context.Context, n int, perSecond float64, do func()) {
	begin := time.Now()
	for i := 0; i < n && ctx.Err() == nil; i++ {
		time.Sleep(time.Until(begin.Add(time.Duration(float64(i) / perSecond * float64(time.Second)))))
		do()
	}
}

// sendRequests sends n of the requests that are counted.
func sendRequests(ctx context.Context, seeds []string, n int) error {
	_, err := timeRequests(ctx, seeds, n, requestsPerSecond, requestRecords)
	return err
}

// timeRequests sends n requests of one batch of so many records, to the partitions in turn, and returns their delays.
func timeRequests(ctx context.Context, seeds []string, n int, perSecond float64, perBatch int) (Delays, error) {
	leaders, addrs, err := partitionLeaders(ctx, seeds, settledTopic)
	if err != nil {
		return nil, err
	}

	builder := batch.NewBuilder(batch.BuilderOptions{})
	for range perBatch {
		builder.Add(time.Now().UnixMilli(), nil, make([]byte, requestRecord))
	}
	records := builder.Build()

	var sends [partitions]func()
	var reading sync.WaitGroup
	failures := make(chan error, len(leaders))
	var connections []chan time.Time
	var mu sync.Mutex
	var all Delays

	for broker, led := range leaders {
		conn, err := net.Dial("tcp", addrs[broker])
		if err != nil {
			failures <- err
			n = 0
			continue
		}

		sent := make(chan time.Time, n)
		connections = append(connections, sent)
		for _, p := range led {
			frame := prebuiltFrame(settledTopic, []int32{p}, records)
			sends[p] = func() {
				sent <- time.Now()
				_, _ = conn.Write(frame) // the reader tells of a broken connection
			}
		}

		reading.Go(func() {
			_, delays, err := readAnswers(conn, sent)
			failures <- errors.Join(err, conn.Close())
			mu.Lock()
			defer mu.Unlock()
			all = append(all, delays...)
		})
	}

	next := 0
	pace(ctx, n, perSecond, func() {
		sends[next%partitions]()
		next++
	})
	for _, sent := range connections {
		close(sent)
	}
	reading.Wait()

	for range leaders {
		err = errors.Join(err, <-failures)
	}
	return all, cmp.Or(err, ctx.Err())
}
