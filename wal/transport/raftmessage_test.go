package transport

import (
	"bytes"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func appendOf(t testing.TB, entries int) []byte {
	m := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), To: new(uint64(1 << 62)), From: new(uint64(2)), Term: new(uint64(3)),
		LogTerm: new(uint64(4)), Index: new(uint64(5)), Commit: new(uint64(0)),
	}
	for i := range entries {
		m.Entries = append(m.Entries, &raftpb.Entry{Term: new(uint64(3)), Index: new(uint64(6 + i)), Type: raftpb.EntryNormal.Enum(), Data: make([]byte, 56+i*50)})
	}
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// FuzzRaftMessage: whatever the bytes are, they mean what proto.Unmarshal takes them for, and that is
// encoded as proto.Marshal does it.
func FuzzRaftMessage(f *testing.F) {
	for entries := range 3 {
		f.Add(appendOf(f, entries))
	}
	f.Add(append(appendOf(f, 1), 0x50, 1))       // a rejection
	f.Add(append(appendOf(f, 1), 0x62, 2, 7, 8)) // a context
	f.Add(append(appendOf(f, 1), 0x3a, 9))       // an entry that is cut off
	f.Fuzz(func(t *testing.T, b []byte) {
		want := &raftpb.Message{}
		wantErr := proto.Unmarshal(b, want)
		in, err := decodeInbound(b)
		if (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(in.Raft, want) {
			t.Errorf("expected %v (%v), found %v (%v)", want, wantErr, in.Raft, err)
		}
		if err != nil || (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, want) != nil {
			return
		}
		encoded, _ := proto.Marshal(want)
		if found, err := appendMessage(nil, want); err != nil || !bytes.Equal(found, encoded) {
			t.Errorf("%v: expected the encoding %x, found %x (%v)", want, encoded, found, err)
		}
	})
}

func TestAnAppendIsDecodedInTwoAllocations(t *testing.T) {
	b := appendOf(t, 1)
	if n := testing.AllocsPerRun(10, func() { _, _ = decodeInbound(b) }); n != 2 {
		t.Errorf("%v allocations", n)
	}
}
