package produce

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/mirrored"
	"thermocline/ingest/wire"
)

// The versions of Produce that are served, and what they add. Version 8 adds errors of single
// records (KIP-467) and 10 the current leader (KIP-951), which older ones just do not encode.
const (
	minVersion          = 3
	zstdVersion         = 7
	abortableVersion    = 11 // TRANSACTION_ABORTABLE (KIP-890)
	implicitJoinVersion = 12 // A batch adds its partition to the transaction, without AddPartitionsToTxn.
	topicIDVersion      = 13 // topic ids in place of names
	maxVersion          = 13
)

// API returns the handler's row for the table of API keys. It advertises versions from 0, because
// old librdkafka takes that for the sign that a broker knows the codecs. A request below
// minVersion closes the connection.
func (h *Handler) API() wire.API {
	api := wire.API{
		Key:        0,
		Name:       "Produce",
		Min:        0,
		Served:     minVersion,
		Max:        maxVersion,
		Records:    true,
		Shape:      wire.ProduceShape,
		EntryBytes: handledEntryBytes,
	}
	return wire.Handle(api, kmsg.NewPtrProduceRequest, h.handle)
}

func (h *Handler) handle(r *wire.Request, msg *kmsg.ProduceRequest) {
	r.Trace(h.o.Tracer)
	req := h.newRequest(r, msg)
	defer forgetRecords(msg)

	var err error
	if mirrored.Marked(msg) {
		err = h.mirror(req)
	} else {
		err = h.produce(req)
	}
	if err != nil {
		req.results.failAll(err)
	}

	if req.results.handlerDone() {
		h.respond(req)
	}
}

// produce takes a request's batches to their shards, which complete its results later. An error
// fails the whole request.
func (h *Handler) produce(req *request) error {
	if err := cmp.Or(req.checkTransactionalID(), req.checkAcks()); err != nil {
		return err
	}

	v := h.newValidator(req)
	batches := v.validate()

	// From here on the request may wait for shards, and other requests need the rest of its memory.
	req.wire.Shrink(req.wire.Keeps)
	h.startTimeout(req)
	h.propose(req, batches.ready)
	h.propose(req, h.join(req, batches.joining))

	// Late batches come last, so that the wait for their partitions delays no other batch.
	if len(batches.late) > 0 {
		batches = v.validateLate(batches.late)
		h.propose(req, batches.ready)
		h.propose(req, h.join(req, batches.joining))
	}
	return nil
}
