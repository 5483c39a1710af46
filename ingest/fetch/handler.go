package fetch

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"thermocline/index"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/reader"
	"thermocline/ingest/wire"
	"thermocline/wal/trace"
)

// Options configure a Handler. All are required but Leaders and Tracer.
type Options struct {
	Partitions *backend.Partitions
	// Leaders is set on a reader, which has no replicas.
	Leaders Leaders
	Wire    *wire.Server
	// Conn returns the state of a request's connection.
	Conn func(*wire.Request) *Conn

	MaxBytes int // fetch.max.bytes
	Sessions int // max.incremental.fetch.session.cache.slots
	// HotMemory and ColdMemory bound the records in unsent responses, from the tail and from the store.
	HotMemory, ColdMemory int64
	// ColdPace throttles what is sent from the store.
	ColdPace *index.Pace

	Logger *slog.Logger
	Tracer *trace.Tracer
	Now    func() time.Time
}

// Conn is what fetches remember of one connection. Its zero value is ready for use.
type Conn struct {
	redirects redirects
	orders    orders
	// number is from Fetcher.NewConsumer, or 0 before the first cold read.
	number atomic.Uint64
	// firstCold is when its first fetch of cold records began. At a reader, it is the first since it has got any.
	firstCold atomic.Pointer[time.Time]
	// served is when a reader has last sent it records.
	served atomic.Pointer[time.Time]
}

// servedLately tells whether records reach the client. It would not fetch again on a connection that has lost a response.
func (c *Conn) servedLately(now time.Time) bool {
	served := c.served.Load()
	return served != nil && now.Sub(*served) < redirectMemory
}

// arrivalTime is how long a consumer's partitions take to join its fetches. librdkafka adds each once it has its offset.
const arrivalTime = time.Second

// beginsColdReads tells whether a fetch of cold records is among the connection's first.
func (c *Conn) beginsColdReads(began time.Time) bool {
	first := c.firstCold.Load()
	if first == nil {
		c.firstCold.CompareAndSwap(nil, new(began))
		return true
	}
	return began.Sub(*first) < arrivalTime
}

// consumer returns the connection's number. It leaves the fetcher when connected ends.
func (c *Conn) consumer(connected context.Context, fetcher *index.Fetcher) uint64 {
	if c.number.Load() == 0 && c.number.CompareAndSwap(0, fetcher.NewConsumer()) {
		context.AfterFunc(connected, func() { fetcher.Leave(c.number.Load()) })
	}
	return c.number.Load()
}

// Handler serves the fetches of one broker. All that it keeps for them is bounded.
type Handler struct {
	o Options

	sessions       *sessionCache
	pollMemory     *semaphore.Weighted
	hotMemory      *responseMemory
	coldReads      *coldReads
	visits         *reader.Visits
	replanInterval time.Duration // Tests set it to rule out that only the timer wakes a fetch.

	bytes, hotBytes, coldBytes atomic.Int64
}

// New returns a handler.
func New(o Options) *Handler {
	h := &Handler{
		o:              o,
		sessions:       newSessionCache(o.Sessions),
		pollMemory:     semaphore.NewWeighted(maxPollMemory),
		hotMemory:      newResponseMemory(o.HotMemory),
		visits:         new(reader.Visits),
		replanInterval: replanInterval,
	}
	h.coldReads = newColdReads(&h.o)
	return h
}

// UseVisits takes the fetches that readers report. It is called before the first request.
func (h *Handler) UseVisits(visits *reader.Visits) { h.visits = visits }

// Close ends all sessions and cold reads. The wire server must have been closed before.
func (h *Handler) Close() {
	h.sessions.closeAll()
	h.coldReads.fetcher().Close()
}

// Idle tells whether no fetch waits, no cold read runs, and no response holds memory.
func (h *Handler) Idle() bool {
	if !h.pollMemory.TryAcquire(maxPollMemory) {
		return false
	}
	h.pollMemory.Release(maxPollMemory)
	return h.hotMemory.idle() && h.coldReads.memory.idle() && h.coldReads.fetcher().Waiting() == 0
}

// Stats are a handler's counters.
type Stats struct {
	// Bytes counts the records in responses. HotBytes and ColdBytes count those that were loaded
	// from the tail and from the store.
	Bytes, HotBytes, ColdBytes int64
	Sessions                   int
}

// Stats returns a snapshot of the counters.
func (h *Handler) Stats() Stats {
	return Stats{Bytes: h.bytes.Load(), HotBytes: h.hotBytes.Load(), ColdBytes: h.coldBytes.Load(), Sessions: h.sessions.len()}
}

// ColdWork counts the bytes that were read from the store for responses, and the planning of those reads as bytes.
// With a drift, planning can be most of the work.
func (h *Handler) ColdWork() int64 {
	return h.coldBytes.Load() + h.coldReads.planned.Load()
}
