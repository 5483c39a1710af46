package shard

import "time"

// ticker times a runner's ticks, which never come faster than the clock. A shard without new
// entries takes them in pairs: that halves how often an idle broker wakes, and the heartbeats of
// all its shards leave at one moment.
//
// It belongs to the shard's goroutine while its timer runs, and else to the broker's Pulse.
type ticker struct {
	timer *time.Timer
	every time.Duration
	// next is when the timer fires, and due how many ticks that stands for.
	next time.Time
	due  int
	// odd: next lies between two of the moments at which pairs are taken.
	odd bool
	// end is the log's last index at the tick before.
	end uint64

	// pulsed is set while the pulse delivers the ticks.
	pulsed bool
	// tell are the peers that the broker's heartbeats are to give mark to. It is empty unless the replica is idle.
	tell []uint64
	mark idleMark
}

func newTicker(now time.Time, every time.Duration, id ReplicaID) *ticker {
	t := &ticker{every: every, next: now.Add(untilTick(now, 2*every, id)), due: 1}
	if t.next.Sub(now) > every {
		t.next = t.next.Add(-every)
		t.odd = true
	}

	t.timer = time.NewTimer(t.next.Sub(now))
	return t
}

// schedule finds the time of the next tick or pair. Ticks that were missed are left out.
func (t *ticker) schedule(now time.Time, noEntries bool) {
	t.due = 1
	if noEntries && !t.odd {
		t.due = 2
	}

	steps := max(t.due, int(now.Sub(t.next)/t.every)+1)
	t.next = t.next.Add(time.Duration(steps) * t.every)
	t.odd = t.odd != (steps%2 == 1)
}

// arm has the shard's goroutine deliver the next ticks.
func (t *ticker) arm() {
	t.pulsed = false
	t.timer.Reset(time.Until(t.next))
}

// deliver gives the core the ticks that are due, and sees to the next ones.
func (t *ticker) deliver(r *Runner) {
	if t.due > 1 {
		r.late.excuse(t.every)
	}

	tick := r.ticked
	t.tell = t.tell[:0]
	r.guard(func() {
		if t.pulsed && t.quiescent(r) {
			tick = r.skipped
		}
	})

	for range t.due {
		r.guard(tick)
	}
	if r.core.quiescence.missesLeader() {
		t.tell = t.tell[:0]
	}

	at := &r.core.at
	t.schedule(time.Now(), at.lead != 0 && at.end == t.end && at.hw >= at.end)
	t.end = at.end

	// A busy machine is later to wake the pulse than to run a timer, so a shard that has been late keeps its own.
	rests := t.due == 2 && !t.odd && r.core.clock.late == 0
	if !rests || !r.c.Pulse.join(r, t) {
		t.arm()
	}
}

// quiescent tells whether the shard goes without the ticks that are due, and notes what its peers are to hear.
func (t *ticker) quiescent(r *Runner) bool {
	mark, isIdle := r.core.quiescence.idle()
	if !isIdle {
		return false
	}

	t.mark, t.tell = mark, r.core.quiescence.dependsOn(t.tell)
	age, agreed := r.c.Pulse.beats.agree(mark, t.tell, time.Now())
	if agreed {
		r.core.quiescence.skipTick(int(age/t.every) + 1)
	}
	return agreed
}

// untilTick is the time until the first tick. The shards of one broker tick
// together, so that their heartbeats leave as one and wake everybody once; those
// of different brokers do not, or they would stand for election at the same time.
func untilTick(now time.Time, tick time.Duration, id ReplicaID) time.Duration {
	phase := time.Duration(uint64(id) % uint64(tick))
	return tick - (time.Duration(now.UnixNano())-phase)%tick
}
