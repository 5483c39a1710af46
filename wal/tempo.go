package wal

import "time"

// A log syncs as soon as it has something, so under load it makes as many syncs as the disk
// takes. Where syncs are rationed (a volume with a limit of operations, a virtual machine or
// container with a quota of processor time), that uses the ration up early, and everybody
// stands still until the next one. Fewer, larger groups are faster there, so a log that has
// met stalls begins at most one group in each beat.
//
// Beats are counted from the full second, and so fall together on brokers whose clocks
// agree: a record then waits for one beat, not for the last of three, and logs on one disk
// share its flushes. Clocks that differ cost a part of a beat, and nothing else.
const (
	// stall is far longer than a small group takes on a disk that is quick enough to be
	// spaced at all. Two of them within stallsWithin are no accident.
	stall        = 5 * time.Millisecond
	stallsWithin = time.Second
	// spacedFor is how long after them the log keeps to the beat.
	spacedFor = 30 * time.Second
	// The beat is long from longFrom bytes a second on, which need more of the ration.
	shortBeat = time.Millisecond
	longBeat  = 2 * shortBeat
	longFrom  = 16 << 20
	// From spacedBelow on a group's bytes are the cost, not its sync: no pause follows it.
	spacedBelow = 512 << 10
	// A log is crowded for crowdedFor after a group that several shards shared. Else its
	// producer probably sends nothing more before the answer, and a pause would only slow it.
	crowdedFor = 10 * time.Millisecond
	// rateWindow is the time over which the log's rate is taken.
	rateWindow = 250 * time.Millisecond
)

// tempo watches the Writer's groups: how fast bytes come, and whether the disk stalls.
// Times are those of Options.Clock.
type tempo struct {
	perSecond int64 // bytes, in the last window
	window    time.Duration
	bytes     int64 // since window began

	waryUntil    time.Duration // a stall before this is the second
	spacedUntil  time.Duration
	crowdedUntil time.Duration
}

// committed takes note of a group of size bytes, shared by several shards or not, and
// returns the pause before the next one.
func (t *tempo) committed(began, ended time.Duration, size int64, shared bool) time.Duration {
	t.bytes += size
	if d := ended - t.window; d >= rateWindow {
		t.perSecond, t.window, t.bytes = int64(float64(t.bytes)/d.Seconds()), ended, 0
	}
	if size >= spacedBelow {
		return 0
	}
	if ended-began >= stall {
		if ended < t.waryUntil {
			t.spacedUntil = ended + spacedFor
		}
		t.waryUntil = ended + stallsWithin
	}
	if shared {
		t.crowdedUntil = ended + crowdedFor
	}
	if ended >= min(t.spacedUntil, t.crowdedUntil) {
		return 0
	}
	beat := shortBeat
	if t.perSecond >= longFrom {
		beat = longBeat
	}
	return max(0, began.Truncate(beat)+beat-ended)
}

// shared tells whether a group has payloads of more than one shard.
func shared(group []*Append) bool {
	var first *Append
	for _, a := range group {
		switch {
		case !hasData(a):
		case first == nil:
			first = a
		case a.Shard != first.Shard:
			return true
		}
	}
	return false
}
