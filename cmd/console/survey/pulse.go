package survey

import (
	"math"
	"slices"
	"sync"
	"time"

	"thermocline/ingest/wire"
	"thermocline/tiering/object"
)

const (
	// beat is the time between two readings of the counters, of which five minutes are kept.
	beat      = 2 * time.Second
	beatsKept = 150
	// beatsNow are those that "now" is the mean of.
	beatsNow = 5
	// The load of a quarter of an hour is told in loadSpans parts, so that a burst does not pass for it.
	loadSpan  = 5 * time.Minute
	loadSpans = 3
)

// Counters are what a broker has counted since its start.
type Counters struct {
	BytesIn, BytesOut int64
	// Acks is the histogram of produce requests' durations, as wire counts it.
	Acks  [wire.LatencyBuckets]int64
	Store object.Stats
}

// Flow is what goes through a broker, or through all of them.
type Flow struct {
	In  float64 `json:"in_bytes_per_second"`
	Out float64 `json:"out_bytes_per_second"`
	// AckP99 is what 99 of 100 produce requests stay below, on the slowest broker; 0
	// when there were none.
	AckP99 float64 `json:"ack_p99_seconds"`
}

func (f *Flow) add(g Flow) {
	f.In, f.Out, f.AckP99 = f.In+g.In, f.Out+g.Out, max(f.AckP99, g.AckP99)
}

// Operation is one kind of request to the object store, in the last five minutes.
type Operation struct {
	Name     string `json:"name"`
	Calls    int64  `json:"calls"`
	Failures int64  `json:"failures"`
	// Bytes are those of bodies; of list and delete, the number of objects.
	Bytes int64 `json:"bytes"`
	// Seconds is the time of all calls together.
	Seconds float64 `json:"seconds"`
}

// traffic is what a pulse tells.
type traffic struct {
	Now   Flow        `json:"now"`
	Beats []Flow      `json:"beats"` // the newest first
	Store []Operation `json:"store"`
	// Loads are the bytes a second that producers have sent in each of the last spans, or nil before it has run for that long.
	Loads []float64 `json:"loads,omitempty"`
	// LongestAck is the seconds that the slowest produce request of now has taken at the least.
	LongestAck float64 `json:"longest_ack,omitempty"`
	// StoreFailing: most of the requests of the last seconds have failed, or a probe has.
	StoreFailing bool `json:"store_failing"`
}

// pulse keeps the last readings of a broker's counters.
type pulse struct {
	mu       sync.Mutex
	readings []reading // the newest first
	// minutes has one reading of each minute, the newest first.
	minutes []reading
}

type reading struct {
	at time.Time
	Counters
}

func (p *pulse) take(at time.Time, c Counters) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.readings = slices.Insert(p.readings[:min(len(p.readings), beatsKept)], 0, reading{at, c})

	const minutesKept = loadSpans * int(loadSpan/time.Minute)
	if len(p.minutes) == 0 || at.Sub(p.minutes[0].at) > time.Minute-beat/2 {
		p.minutes = slices.Insert(p.minutes[:min(len(p.minutes), minutesKept)], 0, reading{at, c})
	}
}

// loads is called with mu held.
func (p *pulse) loads() (loads []float64) {
	const span = int(loadSpan / time.Minute)
	if len(p.minutes) <= loadSpans*span {
		return nil
	}

	for i := range loadSpans {
		loads = append(loads, p.minutes[i*span].since(&p.minutes[(i+1)*span]).In)
	}
	return loads
}

// wroteLately tells whether the store has taken a PUT, and refused none, within about probeEvery.
func (p *pulse) wroteLately() bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	const beats = int(probeEvery / beat)
	if len(p.readings) <= beats {
		return false
	}
	is, was := p.readings[0].Store[object.OpPut], p.readings[beats].Store[object.OpPut]
	return is.Calls > was.Calls && is.Failures == was.Failures
}

func (p *pulse) traffic() (t traffic) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.readings) - 1
	if n < 1 {
		return t
	}
	newest, lately, oldest := &p.readings[0], &p.readings[min(n, beatsNow)], &p.readings[n]
	t.Now, t.Loads = newest.since(lately), p.loads()
	t.LongestAck = newest.longestAckSince(lately)
	for i := range n {
		t.Beats = append(t.Beats, p.readings[i].since(&p.readings[i+1]))
	}
	var calls, failures int64
	for _, op := range object.Ops {
		is, was := newest.Store[op], oldest.Store[op]
		t.Store = append(t.Store, Operation{op.String(), is.Calls - was.Calls, is.Failures - was.Failures, is.Bytes - was.Bytes, time.Duration(is.Nanos - was.Nanos).Seconds()})
		calls += is.Calls - lately.Store[op].Calls
		failures += is.Failures - lately.Store[op].Failures
	}
	t.StoreFailing = failures > 1 && 2*failures > calls
	return t
}

func (r *reading) since(before *reading) Flow {
	took, acks := r.at.Sub(before.at).Seconds(), r.Acks
	for i := range acks {
		acks[i] -= before.Acks[i]
	}
	return Flow{In: float64(r.BytesIn-before.BytesIn) / took, Out: float64(r.BytesOut-before.BytesOut) / took, AckP99: p99(acks[:])}
}

// longestAckSince returns the lower bound of the highest bucket that has grown, in seconds.
func (r *reading) longestAckSince(before *reading) float64 {
	for i, count := range slices.Backward(r.Acks[:]) {
		if count > before.Acks[i] {
			return math.Exp2(float64(i-1)) / 1e6
		}
	}
	return 0
}

// p99 reads a histogram whose bucket i counts what is below 2^i microseconds, in seconds.
// Within a bucket it interpolates.
func p99(buckets []int64) float64 {
	rank := 0.0
	for _, n := range buckets {
		rank += 0.99 * float64(n)
	}
	for i, n := range buckets {
		if n > 0 && rank <= float64(n) {
			return math.Exp2(float64(i-1)+rank/float64(n)) / 1e6
		}
		rank -= float64(n)
	}
	return 0
}
