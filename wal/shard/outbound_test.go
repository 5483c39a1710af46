package shard

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func TestHandOverWaitsForWhatIsUnderWay(t *testing.T) {
	for _, c := range []struct {
		name          string
		at            standing
		stalled, goes bool
	}{
		{"not committed", standing{end: 9, commit: 8, hw: 8}, true, false},
		{"not acknowledged", standing{end: 9, commit: 9, hw: 8}, false, false},
		{"acknowledged", standing{end: 9, commit: 9, hw: 9}, false, true},
		{"the in-sync set is stalled", standing{end: 9, commit: 9, hw: 8}, true, true},
		{"the disk hangs", standing{end: 9, commit: 9, hw: 8, straggling: straggling{behind: true}}, false, true},
		{"out of service", standing{end: 9, commit: 9, hw: 9, failed: ErrStopped}, false, false},
	} {
		ob := outbound{o: &Options{}, at: &c.at, links: &links{o: &Options{}, at: &c.at}, set: &inSync{}}
		takeOver := &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum()}
		ob.send(nil, takeOver)
		for range 2 { // it is sent once
			ob.handOver(nil, c.stalled)
		}
		switch sent := ob.take(); {
		case !c.goes && len(sent) > 0:
			t.Errorf("%s: expected nothing, found %d messages", c.name, len(sent))
		case c.goes && (len(sent) != 2 || sent[0].HW != c.at.hw || sent[1].Raft != takeOver):
			t.Errorf("%s: expected the high watermark and then the hand-over, found %v", c.name, sent)
		}
	}
}
