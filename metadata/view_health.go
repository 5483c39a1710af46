package metadata

import (
	"maps"
	"slices"
	"time"
)

// health is what a view knows about its store.
type health struct {
	answering bool // the last probe was answered
	watching  bool
	full      bool // see checkRoom
	// lastAnswer is when the store last answered; since is when it became
	// healthy after the last outage.
	lastAnswer, since time.Time
	lastFull          time.Time
}

// note takes a probe's outcome, and tells whether it ends an outage. A silence of more than
// gap counts as one: this process was stopped, and may hear the echo of its own absence.
func (h *health) note(answered bool, now time.Time, gap time.Duration) (back bool) {
	if answered {
		if back = !h.answering || now.Sub(h.lastAnswer) > gap; back {
			h.since = now
		}
		h.lastAnswer = now
	}
	h.answering = answered
	return back
}

// goodFor tells whether the store has been healthy for d.
func (h *health) goodFor(d time.Duration, now time.Time) bool {
	return h.answering && h.watching && now.Sub(h.since) >= d
}

// Health tells how far a view can be believed.
type Health struct {
	// Healthy: the store answers and its changes arrive.
	Healthy bool
	// Full: the store responds, and has no room for a lease. That counts as an outage.
	Full bool
	// LastFull is when it was last found so.
	LastFull time.Time
	// Since is when it became so; meaningful while Healthy.
	Since time.Time
	// LastContact is the last sign of life: without Healthy, the view may be
	// as old as that.
	LastContact time.Time
	Revision    int64
	// Refused are the rows that this binary cannot read, and why.
	Refused []error
}

// staleAfter is longer than an election in the store takes.
const staleAfter = 5 * time.Second

// Stale is for how long the store has not answered, in whole seconds; 0 while that is not
// worth telling anybody. Brokers that die meanwhile stay alive in the view.
func (h Health) Stale(now time.Time) time.Duration {
	if age := now.Sub(h.LastContact); !h.Healthy && age > staleAfter {
		return age.Round(time.Second)
	}
	return 0
}

// Health tells how far the view can be believed.
func (v *View) Health() Health {
	v.mu.RLock()
	defer v.mu.RUnlock()
	h := Health{
		Healthy: v.health.answering && v.health.watching, Full: v.health.full, Since: v.health.since,
		LastContact: v.health.lastAnswer, LastFull: v.health.lastFull, Revision: v.revision,
	}
	for _, key := range slices.Sorted(maps.Keys(v.refused)) {
		h.Refused = append(h.Refused, v.refused[key])
	}
	return h
}

// Absent tells that no live broker has this data directory, and that the view can be believed.
func (v *View) Absent(id ReplicaID) bool {
	present := func(b *Broker) bool { return b.Alive && b.Replica == id }
	return !slices.ContainsFunc(v.Cluster().Brokers, present) && v.Health().Healthy
}

// setWatching notes that a watch has begun or ended. A watch that begins right
// after a listing, without a failed probe in between, is no outage; a listing
// that had to wait for the store shows in the probes.
func (v *View) setWatching(on bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.health.watching = on
	if on { // Somebody may wait for Health.Healthy, and nothing else need change.
		v.broadcast()
	}
}

// probed takes a probe's outcome, and tells whether the store is back from an outage.
func (v *View) probed(answered bool) (back bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now, changed := v.o.Now(), answered != v.health.answering
	gap := max(3*v.o.ProbeEvery, v.o.LapseGrace/2) // in which no lease lapses unnoticed
	back = v.health.note(answered, now, gap)
	if len(v.rows.doubt)+len(v.rows.heard) > 0 && v.health.goodFor(v.o.LapseGrace, now) {
		v.publishCluster()
		for s := range v.subs {
			s.mark(&batch{cluster: true})
		}
		changed = true
	}
	if changed {
		v.broadcast()
	}
	return back
}
