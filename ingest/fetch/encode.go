package fetch

import (
	"encoding/binary"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/quota"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

// encoded is a response on its way to the connection's writer.
type encoded struct {
	head     *[]byte // a buffer of the wire server's
	rest     net.Buffers
	files    []*io.SectionReader
	restSize int
}

// encode encodes a response, and charges it to the client's quota.
func (h *Handler) encode(req *request, resp *response) encoded {
	e := encoder{version: req.version, flexible: req.flexible}
	begun := h.beginEncoding(req.wire, &e)
	e.response(resp)
	return h.endEncoding(req.wire, &e, begun)
}

// encoding is a response whose header is written. Its body must begin with the throttle time.
type encoding struct {
	head       *[]byte
	since      time.Time
	throttleAt int
}

func (h *Handler) beginEncoding(r *wire.Request, e *encoder) encoding {
	const headBytes = 4 << 10

	since := r.Working()
	head := h.o.Wire.Buffers.Get(headBytes)
	e.dst = r.AppendHeader((*head)[:0], e.flexible)
	return encoding{head: head, since: since, throttleAt: len(e.dst)}
}

func (h *Handler) endEncoding(r *wire.Request, e *encoder, begun encoding) encoded {
	out := encoded{head: begun.head, files: e.files}
	*out.head, out.rest, out.restSize = e.buffers()
	r.Worked(begun.since)

	r.Charge(quota.Fetch, float64(len(*out.head)+out.restSize))
	binary.BigEndian.PutUint32((*out.head)[begun.throttleAt:], uint32(r.Throttle.Milliseconds()))
	h.bytes.Add(int64(e.stored))
	return out
}

// encoder writes Fetch responses by hand, because kmsg would copy the stored bytes. They are
// spliced in between the bytes of dst instead. A test compares every version with kmsg's.
type encoder struct {
	version  int16
	flexible bool
	dst      []byte
	splices  []splice
	stored   int
	// files take the places of the nil pieces.
	files []*io.SectionReader
}

// splice says that pieces follow dst[:at].
type splice struct {
	at     int
	pieces [][]byte
}

func (e *encoder) i16(v int16) { e.dst = binary.BigEndian.AppendUint16(e.dst, uint16(v)) }
func (e *encoder) i32(v int32) { e.dst = binary.BigEndian.AppendUint32(e.dst, uint32(v)) }
func (e *encoder) i64(v int64) { e.dst = binary.BigEndian.AppendUint64(e.dst, uint64(v)) }
func (e *encoder) uvarint(v int) {
	e.dst = binary.AppendUvarint(e.dst, uint64(v))
}

// noTags ends a struct of a flexible version with an empty tag section.
func (e *encoder) noTags() { e.uvarint(0) }

func (e *encoder) length(n int) {
	if e.flexible {
		e.uvarint(n + 1)
	} else {
		e.i32(int32(n))
	}
}

func (e *encoder) null() {
	if e.flexible {
		e.uvarint(0)
	} else {
		e.i32(-1)
	}
}

func (e *encoder) string(s string) {
	if e.flexible {
		e.uvarint(len(s) + 1)
	} else {
		e.i16(int16(len(s)))
	}
	e.dst = append(e.dst, s...)
}

// response appends the body of a response.
func (e *encoder) response(resp *response) {
	e.i32(0) // the throttle time, which follows from the size of all this
	if e.version >= sessionVersion {
		e.i16(resp.err)
		e.i32(resp.sessionID)
	}

	e.length(len(resp.topics))
	for i := range resp.topics {
		t := &resp.topics[i]
		if e.version >= topicIDVersion {
			e.dst = append(e.dst, t.id[:]...)
		} else {
			e.string(t.name)
		}

		e.length(len(t.partitions))
		for _, p := range t.partitions {
			e.partition(p)
		}
		if e.flexible {
			e.noTags()
		}
	}

	if e.flexible {
		e.endpoints(resp.brokers)
	}
}

func (e *encoder) partition(p *partitionResponse) {
	e.i32(p.partition)
	if p.err == kerr.KafkaStorageError.Code && e.version < storageVersion { // As Kafka does: such a client would not retry.
		e.i16(kerr.NotLeaderForPartition.Code)
	} else {
		e.i16(p.err)
	}
	e.i64(p.hw)
	e.i64(p.lso)
	if e.version >= logStartVersion {
		e.i64(p.logStart)
	}

	if p.committed {
		e.aborted(p.aborted)
	} else {
		e.null()
	}
	if e.version >= followerVersion {
		e.i32(p.preferred)
	}

	if len(p.files) > 0 {
		e.files = append(e.files, p.files...)
		e.records(make([][]byte, len(p.files)), p.bytes)
	} else {
		e.records(p.pieces, p.bytes)
	}
	if e.flexible {
		e.tags(p)
	}
}

func (e *encoder) records(pieces [][]byte, bytes int) {
	e.length(bytes)
	if bytes > 0 {
		e.splices = append(e.splices, splice{at: len(e.dst), pieces: pieces})
		e.stored += bytes
	}
}

func (e *encoder) aborted(list []format.AbortedTransaction) {
	e.length(len(list))
	for i := range list {
		e.i64(list[i].ProducerID)
		e.i64(list[i].FirstOffset)
		if e.flexible {
			e.noTags()
		}
	}
}

// The tags of a partition, with the sizes of their structs, each of which has an empty tag section
// of its own, and the tag of a response.
const (
	divergingEpochTag   = 0
	divergingEpochBytes = 4 + 8 + 1
	currentLeaderTag    = 1
	currentLeaderBytes  = 4 + 4 + 1

	nodeEndpointsTag = 0
)

// tags writes a partition's tags.
func (e *encoder) tags(p *partitionResponse) {
	diverging := p.diverging != noDivergence
	leader := p.leader != noLeader
	n := 0
	if diverging {
		n++
	}
	if leader {
		n++
	}
	e.uvarint(n)

	if diverging {
		e.uvarint(divergingEpochTag)
		e.uvarint(divergingEpochBytes)
		e.i32(p.diverging.epoch)
		e.i64(p.diverging.end)
		e.noTags()
	}

	if leader {
		e.uvarint(currentLeaderTag)
		e.uvarint(currentLeaderBytes)
		e.i32(p.leader.id)
		e.i32(p.leader.epoch)
		e.noTags()
	}
}

// endpoints writes the response's only tag, which has the addresses of the current leaders.
func (e *encoder) endpoints(brokers []metadata.Broker) {
	if len(brokers) == 0 {
		e.noTags()
		return
	}

	e.uvarint(1) // the number of tags
	e.uvarint(nodeEndpointsTag)

	in := encoder{version: e.version, flexible: true}
	in.brokers(brokers)
	e.uvarint(len(in.dst))
	e.dst = append(e.dst, in.dst...)
}

func (e *encoder) brokers(brokers []metadata.Broker) {
	e.length(len(brokers))
	for _, b := range brokers {
		e.i32(int32(b.ID))
		e.string(b.KafkaHost)
		e.i32(b.KafkaPort)
		if b.Rack == "" {
			e.null()
		} else {
			e.string(b.Rack)
		}
		e.noTags()
	}
}

// buffers returns what to write: the first bytes, and all that follows them.
func (e *encoder) buffers() (head []byte, rest net.Buffers, restSize int) {
	if len(e.splices) == 0 {
		return e.dst, nil, 0
	}

	n := len(e.splices)
	for i := range e.splices {
		n += len(e.splices[i].pieces)
	}

	rest = make(net.Buffers, 0, n)
	head = e.dst[:e.splices[0].at]
	for i := range e.splices {
		rest = append(rest, e.splices[i].pieces...)

		end := len(e.dst)
		if i+1 < len(e.splices) {
			end = e.splices[i+1].at
		}
		if between := e.dst[e.splices[i].at:end]; len(between) > 0 {
			rest = append(rest, between)
		}
	}
	return head, rest, e.stored + len(e.dst) - len(head)
}
