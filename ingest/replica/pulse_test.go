package replica

import (
	"reflect"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/shard"
	"thermocline/wal/transport"
)

func TestOnlyABrokersHeartbeatReachesThePulse(t *testing.T) {
	for id, want := range map[uint32]bool{shard.BrokerShard: true, 1: false} {
		s := New(Options{})
		s.Receive(&transport.Inbound{Shard: id, From: 2, To: 1, Raft: &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), Context: []byte{1}}})

		if heard := !reflect.ValueOf(&s.Pulse).Elem().IsZero(); heard != want {
			t.Errorf("a heartbeat of shard %d: expected the pulse to hear it: %v, found %v", id, want, heard)
		}
	}
}
