package fetch

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/wire"
	"thermocline/wal/trace"
)

// The versions of Fetch that are served, and what they add.
const (
	minVersion      = 4
	logStartVersion = 5
	storageVersion  = 6  // KAFKA_STORAGE_ERROR (KIP-112)
	sessionVersion  = 7  // KIP-227
	followerVersion = 11 // the consumer's rack, and fetching from followers (KIP-392)
	leaderVersion   = 12 // diverging epochs, and the current leader
	topicIDVersion  = 13 // topic ids in place of names
	endpointVersion = 16 // the current leader's address (KIP-951)
	maxVersion      = 18
)

// What one partition of a request costs in memory while the request is handled.
const (
	fetchEntryBytes      = 576
	shareFetchEntryBytes = 1664
)

// API returns the handler's row for the table of API keys.
func (h *Handler) API() wire.API {
	api := wire.API{Key: 1, Name: "Fetch", Min: minVersion, Max: maxVersion, Shape: wire.FetchShape, EntryBytes: fetchEntryBytes}
	return wire.Handle(api, kmsg.NewPtrFetchRequest, h.handle)
}

// handle runs on the connection's reader, which must not wait, so the fetch gets a goroutine.
func (h *Handler) handle(r *wire.Request, msg *kmsg.FetchRequest) {
	if len(msg.Rack) > maxRack {
		r.Abort(fmt.Errorf("client.rack: expected at most %d bytes, found %d", maxRack, len(msg.Rack)))
		return
	}

	r.Trace(h.o.Tracer)
	req := h.newRequest(r, msg)
	r.Go(func() {
		selected, err := h.sessions.selectPartitions(req, msg, h.o.Now())
		msg = nil // It may be large, and the fetch may wait for minutes.
		if selected.session != nil || len(selected.partitions) <= fewPartitions {
			r.Forget() // Any other stays charged as a request until poll.charge takes over.
		}

		if err == nil {
			h.serve(req, selected)
			return
		}

		r.Span.Fail(err)
		r.Failed = true
		out := h.encode(req, &response{err: kafkaerr.Code(err)})
		r.FinishEncoded(out.head, out.rest, out.restSize, func() {})
	})
}

// serve takes a fetch from its partitions to its response.
func (h *Handler) serve(req *request, selected selection) {
	planned, held, poll := h.gather(req, selected)
	for req.needsRecords && planned.dropEmptyBatches() {
		h.release(held)
		poll.release()
		planned, held, poll = h.gather(req, selected)
	}
	traceLoad(req.wire.Span, selected, planned.results)
	if h.o.Leaders != nil && slices.ContainsFunc(planned.results, func(res result) bool { return res.bytes > 0 }) {
		req.conn.served.Store(new(time.Now()))
	}

	resp := h.respond(req, selected.sessionID(), planned.results)
	out := h.encode(req, &resp)

	h.sessions.finish(selected, &planned)
	poll.release()
	req.wire.FinishWithFiles(out.head, out.rest, out.files, out.restSize, h.holdUntilSent(req.wire, held))
}

// gather waits until there is enough to send, and loads it. The caller releases the buffers and the poll.
func (h *Handler) gather(req *request, selected selection) (plan, loaded, poll) {
	span := req.wire.Span
	report := h.askLeaders(req, selected)
	work := h.newBackground(req)
	poll := h.newPoll(req, selected, work.done)
	span.Step("plan")

	var planned plan
	for again := poll.start(); again; again = poll.wait(&planned, &work) {
		located := h.locate(req, selected, report)
		planned = h.plan(req, located, &work, planned.results)
	}
	poll.unsubscribe()
	span.Step("wait")

	// Records may have been deleted since the leaders reported, and a read that waits for some
	// partitions may have the records of others.
	work.finish()
	stale := report.stale()
	if stale {
		report = h.askLeaders(req, selected)
	}
	if stale || planned.pending && req.ctx.Err() == nil {
		planned = h.plan(req, h.locate(req, selected, report), &work, planned.results)
	}
	if req.skipsWhenEmpty(len(selected.partitions)) {
		planned.refuseEmpty()
	}

	held := h.load(req, planned.results, &work)
	return planned, held, poll
}

func traceLoad(span *trace.Span, selected selection, results []result) {
	if span == nil {
		return
	}
	span.Step("load")

	hot, cold := 0, 0
	for i := range results {
		res := &results[i]
		if res.cold != nil {
			cold += res.bytes
		} else {
			hot += res.bytes
		}
		span.Fail(kerr.ErrorForCode(res.err))
	}

	span.Set(
		slog.Int("thermocline.partitions", len(selected.partitions)),
		slog.Int("thermocline.bytes.hot", hot),
		slog.Int("thermocline.bytes.cold", cold),
	)
}
