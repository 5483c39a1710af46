package wire

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// LatencyBuckets is the number of buckets of a latency histogram: bucket i
// counts latencies below 2^i microseconds, the last one all others.
const LatencyBuckets = 28

// keyCounters count one API key's requests.
type keyCounters struct {
	requests, errors, bytesIn, bytesOut atomic.Int64
	latencyMicros, unanswered           atomic.Int64
	latency                             [LatencyBuckets]atomic.Int64
}

// counters are those of one server.
type counters struct {
	connections, accepted, rejected, closedOnError atomic.Int64
	handshakesFailed, sessionsExpired              atomic.Int64
	denied, throttled                              atomic.Int64
	keys                                           [maxKey + 1]keyCounters
}

// count adds a request whose answer has left.
func (c *counters) count(r *Request, now time.Time) {
	k := &c.keys[r.api.Key]
	k.requests.Add(1)
	if r.Throttle > 0 {
		c.throttled.Add(1)
	}
	k.bytesIn.Add(int64(r.Size) + 4)
	if r.head != nil {
		k.bytesOut.Add(int64(len(*r.head) + r.restSize))
	}
	if r.Failed {
		k.errors.Add(1)
	}
	us := max(now.Sub(r.received).Microseconds(), 0)
	k.latencyMicros.Add(us)
	k.latency[min(bits.Len64(uint64(us)), LatencyBuckets-1)].Add(1)
}

// KeyStats is a snapshot of one API key's counters.
type KeyStats struct {
	Key                                 int16
	Name                                string
	Requests, Errors, BytesIn, BytesOut int64
	// LatencyMicros is the sum, Latency the histogram, of the time from the
	// last byte of a request to the last byte of its answer.
	LatencyMicros int64
	Latency       [LatencyBuckets]int64
}

// Stats is a snapshot of a server's counters.
type Stats struct {
	// Connections are open now; the others only rise.
	Connections, Accepted, Rejected, ClosedOnError int64
	// HandshakesFailed counts connections that did not pass TLS, SessionsExpired those that
	// were used after their login had ended.
	HandshakesFailed, SessionsExpired int64
	// Denied counts refusals of the authorizer; Throttled the requests whose senders had to
	// wait for a quota.
	Denied, Throttled int64
	// Waiting requests are on goroutines of their own (Request.Go).
	Waiting int64
	Keys    []KeyStats
}

// Answered is how many requests of an API key have been answered, and what all of them
// together have waited.
func (s *Server) Answered(key int16) (requests int64, waited time.Duration) {
	k := &s.stats.keys[key]
	return k.requests.Load(), time.Duration(k.latencyMicros.Load()) * time.Microsecond
}

// Unanswered is how many requests of an API key are under way.
func (s *Server) Unanswered(key int16) int64 { return s.stats.keys[key].unanswered.Load() }

// Stats returns a snapshot of the counters.
func (s *Server) Stats() Stats {
	c := &s.stats
	out := Stats{Connections: c.connections.Load(), Accepted: c.accepted.Load(), Rejected: c.rejected.Load(), ClosedOnError: c.closedOnError.Load()}
	out.HandshakesFailed, out.SessionsExpired = c.handshakesFailed.Load(), c.sessionsExpired.Load()
	out.Denied, out.Throttled = c.denied.Load(), c.throttled.Load()
	for _, conn := range s.conns.list() {
		out.Waiting += int64(len(conn.async))
	}
	for key, a := range s.table {
		if a == nil {
			continue
		}
		k := &c.keys[key]
		ks := KeyStats{
			Key: a.Key, Name: a.Name, Requests: k.requests.Load(), Errors: k.errors.Load(),
			BytesIn: k.bytesIn.Load(), BytesOut: k.bytesOut.Load(), LatencyMicros: k.latencyMicros.Load(),
		}
		for i := range k.latency {
			ks.Latency[i] = k.latency[i].Load()
		}
		out.Keys = append(out.Keys, ks)
	}
	return out
}

// Idle tells whether no request and no answer holds memory: so it is when nothing is
// under way.
func (s *Server) Idle() bool { return s.requests.whole() && s.unread.bytes.Load() == 0 }
