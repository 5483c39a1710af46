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

// The field numbers of raftpb.Message.
const (
	messageType       = 1
	messageTo         = 2
	messageFrom       = 3
	messageTerm       = 4
	messageLogTerm    = 5
	messageIndex      = 6
	messageEntries    = 7
	messageCommit     = 8
	messageRejectHint = 11
	messageContext    = 12
)

// The field numbers of raftpb.Entry.
const (
	entryType  = 1
	entryTerm  = 2
	entryIndex = 3
	entryData  = 4
)

// received is an Inbound with all that it points to, but entries and payloads.
type received struct {
	Inbound
	message raftpb.Message
	kind    raftpb.MessageType
	numbers [messageRejectHint + 1]uint64 // by field number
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
	r.Raft = &r.message
	r.Payloads = r.payload[:0]
	if r.decode(b) {
		return &r.Inbound, nil
	}
	return &r.Inbound, proto.Unmarshal(b, r.Raft)
}

func (r *received) decode(b []byte) bool {
	m := &r.message
	pointers := [...]**uint64{
		messageTo:         &m.To,
		messageFrom:       &m.From,
		messageTerm:       &m.Term,
		messageLogTerm:    &m.LogTerm,
		messageIndex:      &m.Index,
		messageCommit:     &m.Commit,
		messageRejectHint: &m.RejectHint,
	}

	for len(b) > 0 {
		f, ok := nextField(&b)
		switch {
		case !ok:
			return false
		case f.is(messageType, protowire.VarintType):
			r.kind = raftpb.MessageType(f.value)
			m.Type = &r.kind
		case f.kind == protowire.VarintType && int(f.number) < len(pointers) && pointers[f.number] != nil:
			r.numbers[f.number] = f.value
			*pointers[f.number] = &r.numbers[f.number]
		case f.is(messageEntries, protowire.BytesType):
			e := &receivedEntry{}
			if !e.decode(f.bytes) {
				return false
			}
			if m.Entries == nil {
				m.Entries = r.entry[:0]
			}
			m.Entries = append(m.Entries, &e.Entry)
		case f.is(messageContext, protowire.BytesType):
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
		case f.is(entryType, protowire.VarintType):
			e.kind = raftpb.EntryType(f.value)
			e.Type = &e.kind
		case f.is(entryTerm, protowire.VarintType):
			e.term, e.Term = f.value, &e.term
		case f.is(entryIndex, protowire.VarintType):
			e.index, e.Index = f.value, &e.index
		case f.is(entryData, protowire.BytesType):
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

	b = appendNumber(b, messageType, new(uint64(*m.Type)))
	b = appendNumber(b, messageTo, m.To)
	b = appendNumber(b, messageFrom, m.From)
	b = appendNumber(b, messageTerm, m.Term)
	b = appendNumber(b, messageLogTerm, m.LogTerm)
	b = appendNumber(b, messageIndex, m.Index)

	for _, e := range m.Entries {
		var room [96]byte // on the stack, and enough for a descriptor
		entry := room[:0]
		if e.Type != nil {
			entry = appendNumber(entry, entryType, new(uint64(*e.Type)))
		}
		entry = appendNumber(entry, entryTerm, e.Term)
		entry = appendNumber(entry, entryIndex, e.Index)
		entry = appendBytes(entry, entryData, e.Data)
		b = appendBytes(b, messageEntries, entry)
	}

	b = appendNumber(b, messageCommit, m.Commit)
	b = appendNumber(b, messageRejectHint, m.RejectHint)
	return appendBytes(b, messageContext, m.Context), nil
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
