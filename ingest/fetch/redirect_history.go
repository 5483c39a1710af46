package fetch

import (
	"sync"
	"time"

	"thermocline/ingest/partition"
)

// redirects remembers where a connection's consumer was sent for cold records. If it comes back
// with the same offset, it could not go there: its metadata does not list that broker yet, or it
// cannot reach it. It is then served here for a while, so that it gets its records whatever is
// wrong. The first stay is short, because new metadata comes soon.
//
// With a drift the offset proves nothing, and a stay would put the partition out of step. So there
// the reader reports who has arrived.
//
// On a reader it remembers which reader each of the consumer's partitions belongs to.
type redirects struct {
	mu    sync.Mutex
	last  map[partition.Key]redirect
	swept time.Time // when old entries were last removed
	// staysEnd is when the last stay at a leader ends.
	staysEnd time.Time
}

// stayGrowth is how many times longer each stay is than the one before.
const stayGrowth = 4

// redirect is the last decision about one partition.
type redirect struct {
	offset  int64
	to      int32
	at      time.Time     // the start of the fetch that decided
	staying bool          // whether the consumer is served here instead
	stay    time.Duration // for how long, before it is redirected again
	reached bool          // whether it had got records there, and so may come back once without
	missed  bool          // whether it has done so
}

// evidence is what tells why a consumer has come back with the same offset.
type evidence struct {
	// repeat is for how long it is just sent there again.
	repeat time.Duration
	// drift is set if the topic has one. Only then readers report fetches from that offset, last at these times.
	drift           bool
	arrived, served time.Time
}

// allow tells whether the fetch that began at the given time may be sent to a broker.
func (r *redirects) allow(key partition.Key, offset int64, to int32, began time.Time, why evidence) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	last, known := r.last[key]
	next := redirect{offset: offset, to: to, at: began}

	arrived, repeat := why.arrived.After(last.at), why.repeat
	if arrived {
		repeat = firstRecordsWait
	}
	if why.drift {
		repeat = min(repeat+time.Duration(len(r.last)-1)*repeatPerPartition, maxRepeat)
	}

	switch since := began.Sub(last.at); {
	case known && since == 0: // The same fetch plans again.
		return !last.staying
	case !known || to != last.to:
	case last.staying && since < last.stay:
		return false
	case last.staying:
		next.stay = last.stay
	case offset != last.offset: // It got records there.
		next.reached = true
	case why.served.After(last.at): // It is held back there, or has gone back as in a rebalance.
		next.reached, next.stay = true, last.stay
	case since < repeat && last.stay == 0:
		return true
	case why.drift && (arrived || last.reached) && !last.missed && last.stay == 0: // A slow consumer fetches seldom.
		next.missed = true
	case since < redirectMemory:
		next.staying = true
		next.stay = min(max(stayGrowth*last.stay, firstStay), redirectMemory)
	}

	if !r.note(key, next) { // With a drift, it goes where those go that are remembered.
		return why.drift && !began.Before(r.staysEnd)
	}

	if end := began.Add(next.stay); next.staying && end.After(r.staysEnd) {
		r.staysEnd = end
	}
	return !next.staying
}

// handOver tells a reader whether to send a consumer back to the leader, for a partition that it
// believes to belong to owner. If the consumer is sent here all the same, the leader may know
// better. It then gets some records first, so that it does not seem unable to reach this reader,
// and stays longer each time.
func (r *redirects) handOver(key partition.Key, offset int64, self, owner int32, began time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	last, known := r.last[key]
	next := redirect{offset: offset, to: owner, at: began, staying: true, stay: firstStay}

	switch since := began.Sub(last.at); {
	case !known:
	case since == 0: // The same fetch plans again.
		return !last.staying
	case owner != last.to && last.staying: // The readers have changed while it was here.
		next.offset = -1
	case owner != last.to:
	case !last.staying:
		next.stay = min(stayGrowth*last.stay, redirectMemory)
	case owner == self, since < last.stay, offset == last.offset:
		return false
	default:
		next.staying, next.stay = false, last.stay
	}
	return r.note(key, next) && !next.staying
}

// forget is for a consumer that has got beyond the store. If it comes back to the same offset, it replays once more.
func (r *redirects) forget(key partition.Key) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.last, key)
}

// note remembers a decision, and returns false if there is no room for it.
func (r *redirects) note(key partition.Key, next redirect) bool {
	if _, known := r.last[key]; !known && !r.makeRoom(next.at) {
		return false
	}

	if r.last == nil {
		r.last = map[partition.Key]redirect{}
	}
	r.last[key] = next
	return true
}

func (r *redirects) makeRoom(now time.Time) bool {
	if len(r.last) >= maxRedirects && now.Sub(r.swept) >= firstStay {
		r.swept = now
		for key, last := range r.last {
			if now.Sub(last.at) >= redirectMemory {
				delete(r.last, key)
			}
		}
	}
	return len(r.last) < maxRedirects
}
