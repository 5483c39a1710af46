package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sort"
	"sync"
	"time"

	"thermocline/wal/sleep"
	"thermocline/wal/vfs/system"
)

// Two probes run beside a load: a thread that only sleeps, and a small synced write. When they are
// held up too, a late acknowledgement says more about the machine than about the brokers.

const (
	// lateAfter is the delay of an acknowledgement that the p99 is to stay under.
	lateAfter = 10 * time.Millisecond
	// stallAfter is how long a probe must be held up for that to be a stall.
	stallAfter = lateAfter / 2

	probeSleep     = 2 * time.Millisecond
	probeSyncEvery = 10 * time.Millisecond

	// These follow the name of a row of acknowledgements.
	rowLate    = ", later than 10 ms"
	rowStalled = ", of those in a probe's stall"
)

// span is a stretch of time.
type span struct{ from, to time.Time }

func (s span) length() time.Duration { return s.to.Sub(s.from) }

// stalls are the times in which each probe was held up.
type stalls struct {
	sleeper, disk []span
	watched       time.Duration
	diskWatched   bool
}

// watch runs the probes beside load, and adds what they see. Without dir, nothing is written.
func (s *stalls) watch(ctx context.Context, dir string, load func() error) error {
	ctx, stop := context.WithCancel(ctx)
	var probes sync.WaitGroup
	var diskErr error

	probes.Go(func() { s.watchSleeper(ctx) })
	if dir != "" {
		s.diskWatched = true
		probes.Go(func() { diskErr = s.watchDisk(ctx, dir) })
	}

	began := time.Now()
	err := load()
	s.watched += time.Since(began)

	stop()
	probes.Wait()
	return errors.Join(err, diskErr)
}

func (s *stalls) watchSleeper(ctx context.Context) {
	for ctx.Err() == nil {
		due := time.Now().Add(probeSleep)
		time.Sleep(probeSleep)
		s.sleeper = appendIfLonger(s.sleeper, due, stallAfter)
	}
}

func (s *stalls) watchDisk(ctx context.Context, dir string) (err error) {
	f, err := os.CreateTemp(dir, "stall-probe")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()

	block := make([]byte, 4<<10)
	for sleep.For(ctx, probeSyncEvery) {
		began := time.Now()
		if _, err := f.WriteAt(block, 0); err != nil {
			return err
		}
		if err := system.SyncData(f); err != nil {
			return err
		}
		s.disk = appendIfLonger(s.disk, began, stallAfter)
	}
	return nil
}

// appendIfLonger adds the span from a time until now, if that is longer than bound.
func appendIfLonger(spans []span, from time.Time, bound time.Duration) []span {
	if s := (span{from, time.Now()}); s.length() > bound {
		return append(spans, s)
	}
	return spans
}

// union returns the times that any of the spans cover, in order.
func union(lists ...[]span) (joined []span) {
	all := slices.Concat(lists...)
	slices.SortFunc(all, func(a, b span) int { return a.from.Compare(b.from) })

	for _, s := range all {
		last := len(joined) - 1
		switch {
		case last < 0 || s.from.After(joined[last].to):
			joined = append(joined, s)
		case s.to.After(joined[last].to):
			joined[last].to = s.to
		}
	}
	return joined
}

// percentStalled is the share of the late acknowledgements that spent half of their wait or more in
// stalls. Merely touching one is not enough: a long wait always does.
func percentStalled(late []span, probes ...[]span) float64 {
	stalls := union(probes...)
	n := 0
	for _, ack := range late {
		first := sort.Search(len(stalls), func(i int) bool { return stalls[i].to.After(ack.from) })

		var covered time.Duration
		for _, s := range stalls[first:] {
			if !s.from.Before(ack.to) {
				break
			}
			covered += min(s.length(), ack.length(), s.to.Sub(ack.from), ack.to.Sub(s.from))
		}

		if 2*covered >= ack.length() {
			n++
		}
	}
	return 100 * float64(n) / float64(max(len(late), 1))
}

// describe says what one probe saw.
func (s *stalls) describe(probe, late []span) string {
	var stalled time.Duration
	for _, one := range probe {
		stalled += one.length()
	}
	return fmt.Sprintf("stalled for %.1f %% of the time, with %.0f %% of the late acks", 100*stalled.Seconds()/s.watched.Seconds(), percentStalled(late, probe))
}

// putAcks records the delays of acknowledgements, and what the probes have to say about the late ones.
func (r *runner) putAcks(column, row string, p Produced, s *stalls) {
	r.putDelays(column, row, p.Delays)
	r.put(column, row+rowLate, "%", 100*float64(len(p.late))/float64(max(len(p.Delays), 1)), false)
	if len(p.late) > 0 {
		r.put(column, row+rowStalled, "%", percentStalled(p.late, s.sleeper, s.disk), false)
	}

	r.say("%s: a sleeping thread on this machine %s", column, s.describe(s.sleeper, p.late))
	if s.diskWatched {
		r.say("%s: a small synced write beside the brokers' data %s", column, s.describe(s.disk, p.late))
	}
}
