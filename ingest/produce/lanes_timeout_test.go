package produce

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// The request never enters a lane: its shard takes it when the wait ends, and then gives no outcome.
func TestARequestThatHasWaitedBehindFullLanesStillTimesOut(t *testing.T) {
	s, row, _ := twoShards(t)
	busy, stuck := s.Cluster.Replicas[1], s.Cluster.Replicas[2]
	busy.Change(func() { busy.Full = true })
	stuck.Change(func() { stuck.Full = true })

	w := dial(t, s.Addr)
	for range maxQueued {
		w.Send(produceRequest(9, row, 0, 0, testBatch(batch.None, "v")))
	}
	req := produceRequest(9, row, 1, -1, testBatch(batch.None, "v"))
	req.TimeoutMillis = 100
	w.Send(req)

	_, l := waitsFor(t, s)
	eventually(t, "the reader waits for room", func() bool { l.mu.Lock(); defer l.mu.Unlock(); return l.room != nil })
	stuck.Change(func() { stuck.Full, stuck.Stall = false, true })
	busy.Change(func() { busy.Full = false })

	var taken []*shard.Proposal
	eventually(t, "its shard has taken it", func() bool {
		stuck.Change(func() { taken = stuck.Stalled })
		return len(taken) == 1
	})
	defer taken[0].Refuse(shard.ErrUnknownFate)

	if err := w.Conn.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if code := firstError(w.Receive(req, w.Correlation)); code != kerr.RequestTimedOut.Code {
		t.Errorf("expected REQUEST_TIMED_OUT, found %v", kerr.ErrorForCode(code))
	}
}
