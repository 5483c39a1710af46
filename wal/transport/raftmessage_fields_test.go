package transport

import (
	"bytes"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// setField gives a field a value that no other field has.
func setField(m protoreflect.Message, field protoreflect.FieldDescriptor) {
	switch kind := field.Kind(); {
	case field.IsList():
		m.Mutable(field).List().AppendMutable()
	case kind == protoreflect.MessageKind:
		m.Mutable(field)
	case kind == protoreflect.EnumKind:
		m.Set(field, protoreflect.ValueOfEnum(1))
	case kind == protoreflect.BoolKind:
		m.Set(field, protoreflect.ValueOfBool(true))
	case kind == protoreflect.BytesKind:
		m.Set(field, protoreflect.ValueOfBytes([]byte(field.Name())))
	default:
		m.Set(field, protoreflect.ValueOfUint64(1<<40+uint64(field.Number())))
	}
}

// The fields come from the library's schema, so one that a later version adds is not dropped unnoticed.
func TestEveryFieldOfARaftMessageIsEncoded(t *testing.T) {
	entry := &raftpb.Entry{}
	m := &raftpb.Message{Type: raftpb.MsgApp.Enum(), Entries: []*raftpb.Entry{entry}}
	for _, part := range []protoreflect.Message{entry.ProtoReflect(), m.ProtoReflect()} {
		fields := part.Descriptor().Fields()
		for i := range fields.Len() {
			field := fields.Get(i)
			had := part.Has(field)
			setField(part, field)
			expected, err := proto.Marshal(m)
			if err != nil {
				t.Fatal(err)
			}
			if found, err := appendMessage(nil, m); err != nil || !bytes.Equal(found, expected) {
				t.Errorf("%s: expected %x, found %x (%v)", field.FullName(), expected, found, err)
			}
			if in, err := decodeInbound(expected); err != nil || !proto.Equal(in.Raft, m) {
				t.Errorf("%s: expected %v, found %v (%v)", field.FullName(), m, in.Raft, err)
			}
			if !had {
				part.Clear(field)
			}
		}
	}
}
