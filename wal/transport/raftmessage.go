package transport

import (
	"bytes"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Every number of a raftpb.Message is a pointer, for which proto.Unmarshal allocates one by one:
// some twenty times for an append. The messages of the data path are decoded here instead, into
// one allocation and one for each entry. Any other goes to proto.Unmarshal.

// received is an Inbound with all that it points to, but entries and payloads.
type received struct {
	Inbound
	message raftpb.Message
	kind    raftpb.MessageType
	numbers [12]uint64 // by field number
	entry   [1]*raftpb.Entry
	payload [1][]byte
}

// receivedEntry stays in memory for as long as the log has the entry.
type receivedEntry struct {
	raftpb.Entry
	term, index uint64
	kind        raftpb.EntryType
	data        [64]byte // room for a descriptor
}

// decodeInbound decodes a Raft message. The result shares nothing with b.
func decodeInbound(b []byte) (*Inbound, error) {
	r := &received{}
	r.Raft, r.Payloads = &r.message, r.payload[:0]
	if r.decode(b) {
		return &r.Inbound, nil
	}
	return &r.Inbound, proto.Unmarshal(b, r.Raft)
}

func (r *received) decode(b []byte) bool {
	m := &r.message
	pointers := [...]**uint64{2: &m.To, 3: &m.From, 4: &m.Term, 5: &m.LogTerm, 6: &m.Index, 8: &m.Commit, 11: &m.RejectHint}
	for len(b) > 0 {
		f, ok := nextField(&b)
		switch {
		case !ok:
			return false
		case f.is(1, protowire.VarintType):
			r.kind = raftpb.MessageType(f.value)
			m.Type = &r.kind
		case f.kind == protowire.VarintType && int(f.number) < len(pointers) && pointers[f.number] != nil:
			r.numbers[f.number] = f.value
			*pointers[f.number] = &r.numbers[f.number]
		case f.is(7, protowire.BytesType):
			e := &receivedEntry{}
			if !e.decode(f.bytes) {
				return false
			}
			if m.Entries == nil {
				m.Entries = r.entry[:0]
			}
			m.Entries = append(m.Entries, &e.Entry)
		case f.is(12, protowire.BytesType):
			m.Context = bytes.Clone(f.bytes)
		default:
			return false
		}
	}
	return true
}

func (e *receivedEntry) decode(b []byte) bool {
	for len(b) > 0 {
		f, ok := nextField(&b)
		switch {
		case !ok:
			return false
		case f.is(1, protowire.VarintType):
			e.kind = raftpb.EntryType(f.value)
			e.Type = &e.kind
		case f.is(2, protowire.VarintType):
			e.term, e.Term = f.value, &e.term
		case f.is(3, protowire.VarintType):
			e.index, e.Index = f.value, &e.index
		case f.is(4, protowire.BytesType):
			e.Data = append(e.data[:0], f.bytes...)
		default:
			return false
		}
	}
	return true
}

// field is a number or bytes in protobuf's wire format.
type field struct {
	number protowire.Number
	kind   protowire.Type
	value  uint64
	bytes  []byte
}

func (f *field) is(number protowire.Number, kind protowire.Type) bool {
	return f.number == number && f.kind == kind
}

// nextField takes a field off the front of b; false if it is malformed or of another kind.
func nextField(b *[]byte) (f field, ok bool) {
	var tag, n int
	if f.number, f.kind, tag = protowire.ConsumeTag(*b); tag < 0 {
		return f, false
	}
	switch f.kind {
	case protowire.VarintType:
		f.value, n = protowire.ConsumeVarint((*b)[tag:])
	case protowire.BytesType:
		f.bytes, n = protowire.ConsumeBytes((*b)[tag:])
	}
	if n <= 0 {
		return f, false
	}
	*b = (*b)[tag+n:]
	return f, true
}

// appendMessage writes what proto.Marshal would, without reflection for the messages of the data path.
func appendMessage(b []byte, m *raftpb.Message) ([]byte, error) {
	if m.Type == nil || m.Snapshot != nil || m.Reject != nil || m.Vote != nil || m.Responses != nil {
		return proto.MarshalOptions{}.MarshalAppend(b, m)
	}
	b = appendNumber(b, 1, new(uint64(*m.Type)))
	for i, n := range [...]*uint64{m.To, m.From, m.Term, m.LogTerm, m.Index} {
		b = appendNumber(b, protowire.Number(2+i), n)
	}
	for _, e := range m.Entries {
		var room [96]byte
		entry := room[:0]
		if e.Type != nil {
			entry = appendNumber(entry, 1, new(uint64(*e.Type)))
		}
		b = appendBytes(b, 7, appendBytes(appendNumber(appendNumber(entry, 2, e.Term), 3, e.Index), 4, e.Data))
	}
	return appendBytes(appendNumber(appendNumber(b, 8, m.Commit), 11, m.RejectHint), 12, m.Context), nil
}

func appendNumber(b []byte, field protowire.Number, n *uint64) []byte {
	if n == nil {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), *n)
}

func appendBytes(b []byte, field protowire.Number, value []byte) []byte {
	if value == nil {
		return b
	}
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), value)
}
