package ingest

import (
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"thermocline/ingest/acl"
	"thermocline/ingest/quota"
	"thermocline/ingest/wire"
)

const fetchKey = 1

// Fetch v4-18.
//
// v5 adds the log start, v7 sessions (KIP-227), v9 the leader epoch check, v10
// zstd, v11 the rack (KIP-392: from here on followers serve), v12 diverging
// epochs and the current leader, v13 topic ids in place of names, v15 moves
// the replica's id into a tag, v16 leader endpoints (KIP-951).
func fetchAPI(s *fetchHandler) wire.API {
	return wire.Handle(wire.API{Key: fetchKey, Name: "Fetch", Min: 4, Max: 18, Shape: wire.FetchShape}, kmsg.NewPtrFetchRequest, s.handleFetch)
}

// Versions from which a fetch knows of these.
const (
	sessionFetch  = 7
	zstdFetch     = 10
	followerFetch = 11
	endpointFetch = 16
)

// fetchAsk is what a fetch asks for as a whole. The request itself, which may be
// much larger, is not kept while the fetch waits.
type fetchAsk struct {
	version            int16
	flexible           bool
	committed          bool // read_committed
	rack               string
	impostor           bool // says that it is a broker, and may not
	minBytes, maxBytes int
	minOne             bool // a first batch is sent whatever its size; not to who is deep in debt
}

// fetchOp is one fetch under way, on a goroutine of its own: it looks at its partitions
// until there is enough (fetch_plan.go, fetch_wait.go), loads the stored bytes
// (fetch_load.go) and is encoded by hand (fetch_encode.go).
type fetchOp struct {
	fetchPlan
	deadline time.Time
	grace    time.Time   // until which an answer waits for what is under way
	parked   int64       // of fetchHandler.polls
	timer    *time.Timer // of sleep; most fetches need none
	records  fetchRecords
}

// fetchHandler sends records, from the tail and from the store, to clients that may wait
// for them. What it keeps for them is bounded: the sessions, what waiting fetches keep,
// and the records of answers that have not left.
type fetchHandler struct {
	*partitions
	cfg   *Config
	wire  *wire.Server
	stats *recordCounters

	sessions     *sessionCache
	polls        *semaphore.Weighted // maxPolls, kept by fetches that wait
	hotMemory    *answerMemory       // of answers from the tail
	coldReads    *coldReads
	coldFailures coldFailures
	lookAgain    time.Duration // the constant but in tests
}

func newFetchHandler(p *partitions, cfg *Config, w *wire.Server, stats *recordCounters) *fetchHandler {
	s := &fetchHandler{
		partitions: p, cfg: cfg, wire: w, stats: stats,
		sessions:  newSessionCache(cfg.FetchSessions),
		polls:     semaphore.NewWeighted(maxPolls),
		hotMemory: newAnswerMemory(cfg.FetchMemory),
		lookAgain: lookAgain,
	}
	s.coldReads = newColdReads(s, cfg.ColdMemory, cfg.ColdPace)
	return s
}

func (s *fetchHandler) handleFetch(r *wire.Request, req *kmsg.FetchRequest) {
	if len(req.Rack) > maxRack {
		r.Abort(fmt.Errorf("client.rack: expected at most %d bytes, found %d", maxRack, len(req.Rack)))
		return
	}
	r.Trace(s.cfg.Tracer)
	now := time.Now()
	op := &fetchOp{fetchPlan: fetchPlan{srv: s, ctx: r.Context(), wake: make(chan struct{}, 1), began: now, sent: &clientOf(r).sent, r: r}}
	op.deadline = now.Add(min(max(time.Duration(req.MaxWaitMillis)*time.Millisecond, 0), maxFetchWait))
	op.ask = fetchAsk{
		version: req.Version, flexible: req.IsFlexible(), committed: req.IsolationLevel == 1, rack: req.Rack,
		minBytes: int(req.MinBytes), maxBytes: min(max(int(req.MaxBytes), 0), s.cfg.FetchMaxBytes),
	}
	op.ask.impostor = (req.ReplicaID >= 0 || req.ReplicaState.ID >= 0) && !r.May(acl.ClusterAction, acl.Cluster)
	op.ask.maxBytes, op.ask.minOne = r.Allowance(quota.Fetch, op.ask.maxBytes)
	r.Go(func() {
		err := op.begin(req)
		req = nil
		r.Forget()
		op.run(err)
	})
}

func (op *fetchOp) run(err error) {
	if err != nil {
		op.r.Failed = true
		op.r.Span.Fail(err)
		op.reply(&fetchAnswer{err: code(err)})
		return
	}
	op.askLeaders()
	op.r.Span.Step("plan")
	op.await()
	op.r.Span.Step("wait") // for records to come, from producers or from the store
	op.refresh()
	op.records.load(&op.fetchPlan)
	op.traceLoad()
	op.reply(op.answer())
}

// traceLoad tells the span what was found.
func (op *fetchOp) traceLoad() {
	span := op.r.Span
	if span == nil {
		return
	}
	span.Step("load")
	hot, cold := 0, 0
	for _, f := range op.seen.results {
		if f.where.cold != nil {
			cold += f.bytes
		} else {
			hot += f.bytes
		}
		span.Fail(kerr.ErrorForCode(f.err))
	}
	span.Set(slog.Int("thermocline.partitions", len(op.parts)), slog.Int("thermocline.bytes.hot", hot), slog.Int("thermocline.bytes.cold", cold))
}

// begin finds or makes the session, and the list of partitions.
func (op *fetchOp) begin(req *kmsg.FetchRequest) error {
	s := op.srv
	op.parts = fetchParts(req)
	if req.Version < sessionFetch {
		req.SessionID, req.SessionEpoch = 0, -1
	}
	now := s.cfg.Now()
	key := sessionKey{op.r.Principal, req.SessionID}
	if req.SessionEpoch > 0 {
		session, err := s.sessions.use(op.ctx, key, now)
		if err != nil {
			return err
		}
		if err = session.continueWith(req, op.parts); err == nil {
			err = s.sessions.resize(session, op.parts)
		}
		if err != nil {
			s.sessions.done(session)
			return err
		}
		op.session, op.incremental = session, true
		op.parts, op.start = session.order, session.start
		return nil
	}
	if req.SessionID != 0 {
		s.sessions.close(key)
	}
	if req.SessionEpoch < -1 {
		return kerr.InvalidFetchSessionEpoch
	}
	if req.SessionEpoch == 0 {
		if op.session = s.sessions.open(key.owner, op.parts, req.Version >= firstFetchIDs, now); op.session != nil {
			op.parts = op.session.order
		}
	}
	if n := len(op.parts); n > 1 && clientOf(op.r).orders.repeats(op.parts) {
		op.start = rand.IntN(n) // so that each partition comes first now and then
	}
	return nil
}

// answer groups the results by topic and notes what the client is told.
func (op *fetchOp) answer() *fetchAnswer {
	a := &fetchAnswer{}
	at := map[partKey]int{}
	for _, f := range op.seen.results {
		if op.session != nil {
			f.part.told, f.part.toldHW, f.part.toldLSO, f.part.toldFrom = f.err == 0, f.hw, f.lso, f.logStart
		}
		if op.incremental && !f.news {
			continue
		}
		k := partKey{topic: f.part.topic, topicID: f.part.topicID}
		i, ok := at[k]
		if !ok {
			i = len(a.topics)
			at[k] = i
			a.topics = append(a.topics, fetchAnswerTopic{name: f.part.topic, id: f.part.topicID})
		}
		a.topics[i].partitions = append(a.topics[i].partitions, f)
		op.r.Failed = op.r.Failed || f.err != 0
		op.endpoint(a, f)
	}
	if op.session != nil {
		a.sessionID = op.session.id
		switch l := &op.seen; {
		case l.planned > 0:
			op.session.start = l.served + 1
		case l.under > 0 || l.short:
			op.session.start = rand.IntN(len(op.parts)) // the first ones may hang
		}
	}
	return a
}

// endpoint adds the address of the leader that a partition's answer names.
func (op *fetchOp) endpoint(a *fetchAnswer, f *fetched) {
	if f.leader < 0 || op.ask.version < endpointFetch {
		return
	}
	for _, b := range a.brokers {
		if int32(b.ID) == f.leader {
			return
		}
	}
	if b, ok := op.srv.broker(f.leader, op.r.Listener()); ok {
		a.brokers = append(a.brokers, b)
	}
}

// reply encodes and sends; what the answer holds is released once it has left.
func (op *fetchOp) reply(a *fetchAnswer) {
	s := op.srv
	since := op.r.Working()
	head := s.wire.Buffers.Get(4 << 10)
	e := fetchEncoder{version: op.ask.version, flexible: op.ask.flexible}
	e.dst = op.r.AppendHeader((*head)[:0], e.flexible)
	throttleAt := len(e.dst) // the first field
	e.encode(a)
	first, rest, size := e.buffers()
	*head = first
	op.r.Worked(since)
	op.r.Charge(quota.Fetch, float64(len(first)+size))
	binary.BigEndian.PutUint32(first[throttleAt:], uint32(op.r.Throttle.Milliseconds()))
	s.stats.recordBytesOut.Add(int64(e.stored))
	if op.session != nil {
		s.sessions.done(op.session)
	}
	if op.parked > 0 {
		s.polls.Release(op.parked)
	}
	op.r.FinishEncoded(head, rest, size, op.records.leave(&op.fetchPlan, op.r))
}
