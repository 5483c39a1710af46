package archive

import (
	"slices"
	"time"

	"thermocline/metadata"
)

const (
	// paceBytes is how many bytes a second the snapshots of a shard, and the cuts, may
	// come to: what changes little and is large is stored less often.
	paceBytes = 128 << 10
	// paceMax is the longest that this makes anything wait.
	paceMax = 10 * time.Minute
	// SnapshotPauseMax is the longest pause between two snapshots of a shard that changes.
	SnapshotPauseMax = paceMax
	// thinner makes a cut superfluous if those beside it are closer to each other than
	// this part of its age.
	thinner = 16
	// ExactInCopy is how far back a copy has all checkpoints.
	ExactInCopy = time.Hour
	// marksMax bounds what is remembered of how a shard went on.
	marksMax = 64
)

// paced is the pause before something of a size is stored again: the wanted one, or
// longer for what is large.
func paced(wanted time.Duration, size int64) time.Duration {
	return max(wanted, min(paceMax, time.Duration(size/paceBytes)*time.Second))
}

// Expired picks the checkpoints whose time is over when the newest is written. See expired.
func Expired(unixMilli []int64, window, exact time.Duration) (over []int) {
	return ExpiredByAge(unixMilli, unixMilli, window, exact)
}

// ExpiredByAge is Expired for checkpoints whose ages count from other times than those written in them.
// Many may share such a time, so the written ones also tell how far apart they are.
func ExpiredByAge(unixMilli, written []int64, window, exact time.Duration) (over []int) {
	return expired(unixMilli, written, 0, window, exact)
}

// expired picks the cuts whose time is over, of those stored at these times (Unix
// milliseconds, by the store's clock, the oldest first), since when the newest is there.
// A cut stands for the time until the next one, so it stays while that is in the window.
// Those older than exact are thinned out: the more the older they are, so that a window
// of any length has some hundred. Cuts that were moved or copied have arrived all at once,
// so they count as close to each other only if the times written in them are too.
func expired(stored, written []int64, since, window, exact time.Duration) (over []int) {
	if len(stored) == 0 {
		return nil
	}
	now := stored[len(stored)-1] + since.Milliseconds()
	apart := func(a, b int) int64 { return max(stored[b]-stored[a], written[b]-written[a], written[a]-written[b]) }

	// One from a clock that was far ahead would stay until that time has come. It is no younger than the next.
	latest := slices.Clone(stored)
	for i := len(latest) - 2; i >= 0; i-- {
		if latest[i] > now {
			latest[i] = latest[i+1]
		}
	}

	before := -1
	for i := range len(stored) - 1 {
		age := now - stored[i]
		switch {
		case now-latest[i+1] > window.Milliseconds():
		case before >= 0 && age > exact.Milliseconds() && apart(before, i+1) < age/thinner:
		default:
			before = i
			continue
		}
		over = append(over, i)
	}
	return over
}

// progress is how a shard's state went on: each mark is an applied index, and when the
// state was first newer than at the mark before. Marks are step apart at least.
type progress struct {
	marks []mark
	step  time.Duration
}

type mark struct {
	index uint64
	at    time.Time
}

// forget drops what is of no interest once a cut has the state at an index.
func (p *progress) forget(index uint64) {
	for len(p.marks) > 0 && p.marks[0].index <= index {
		p.marks = p.marks[1:]
	}
	if len(p.marks) == 0 {
		p.step = 0
	}
}

// see notes the applied index.
func (p *progress) see(applied uint64, now time.Time) {
	if n := len(p.marks); n > 0 {
		last := &p.marks[n-1]
		if last.index >= applied {
			return
		}
		if now.Sub(last.at) < p.step {
			last.index = applied
			return
		}
	}
	if len(p.marks) == marksMax { // two become one that says the earlier time of both
		for i := range marksMax / 2 {
			p.marks[i] = mark{p.marks[2*i+1].index, p.marks[2*i].at}
		}
		p.marks, p.step = p.marks[:marksMax/2], max(2*p.step, 2*look)
	}
	p.marks = append(p.marks, mark{applied, now})
}

// since is when the state was first newer than at an index; false if it is not.
func (p *progress) since(index uint64) (time.Time, bool) {
	for _, m := range p.marks {
		if m.index > index {
			return m.at, true
		}
	}
	return time.Time{}, false
}

// watch notes how far the shards that are led here have come.
func (a *Archiver) watch() {
	now, cuts := a.now(), a.o.View.Cuts()
	led := a.o.Led()
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.progress
	a.progress = make(map[metadata.ShardID]*progress, len(led))
	for _, s := range led {
		p := before[s.ID]
		if p == nil {
			p = &progress{}
			if at := cuts.Written; cuts.Newest > 0 && at.Before(now) && s.Applied > cuts.Shards[s.ID].Newest {
				p.see(s.Applied, at) // nobody here knows since when: at most since then
			}
		}
		p.see(s.Applied, now)
		p.forget(cuts.Shards[s.ID].Newest)
		a.progress[s.ID] = p
	}
}

// Age is how old the state is that the newest cut in the store has of a shard that is led
// here: since when it lacks something. 0: it lacks nothing.
func (a *Archiver) Age(id metadata.ShardID) time.Duration {
	covered := a.o.View.Cuts().Shards[id].Newest
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.progress[id]; p != nil {
		if at, behind := p.since(covered); behind {
			return max(0, a.now().Sub(at))
		}
	}
	return 0
}
