package produce

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

func TestALargeRequestTakesSeveralTurns(t *testing.T) {
	var proposals []proposal
	for _, result := range []int{0, 1, 2, noResult, 3, 4, 4, 4, 5} {
		proposals = addCommand(proposals, &backend.Target{}, nil, turnBytes/2, result)
	}

	var found string
	for _, p := range proposals {
		found += fmt.Sprint(p.results)
	}
	if expected := "[0 1][2 -1 3][4 4 4][5]"; found != expected {
		t.Errorf("expected the results %s, found %s", expected, found)
	}
}

// takingOne is a shard that has room for one proposal.
type takingOne struct {
	backend.Replica
	full bool
}

func (r *takingOne) Propose(*shard.Proposal) error {
	if r.full {
		return shard.ErrBusy
	}
	r.full = true
	return nil
}

func TestARequestThatAdvancesOutlastsItsDeadline(t *testing.T) {
	replica, req := &takingOne{}, &request{conn: &Conn{}, msg: &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 60_000}}
	part := func() *proposal {
		p := &proposal{replica: replica, req: req}
		p.Copied = func() { t.Fatal("a part was refused") }
		return p
	}

	l := &lanes{byShard: map[backend.Replica][]*proposal{replica: {part(), part(), part()}}, queued: 1}
	for left := 2; left >= 0; left-- {
		replica.full = false
		if l.advance(t.Context(), replica); len(l.byShard[replica]) != left || l.queued != min(left, 1) {
			t.Fatalf("expected %d parts of one request to wait, found %d of %d", left, len(l.byShard[replica]), l.queued)
		}
	}
}

func TestALargeRequestForABusyShardHoldsNoOtherShardBack(t *testing.T) {
	s, row, end := twoShards(t)
	busy := s.Cluster.Replicas[1]
	busy.Change(func() { busy.Full = true })

	part := func() *kmsg.ProduceRequest {
		return produceRequest(9, row, 0, 0, testBatch(batch.None, strings.Repeat("v", turnBytes*2/3)))
	}
	large := part()
	for range maxQueued + 1 {
		with(large, part())
	}

	w := dial(t, s.Addr)
	w.Send(large)
	w.Send(produceRequest(9, row, 1, 0, testBatch(batch.None, "fine")))
	eventually(t, "the shard with room has its batch", func() bool { return end(1) == 1 })

	busy.Change(func() { busy.Full = false })
	eventually(t, "the busy shard has all parts", func() bool { return end(0) == maxQueued+2 })
}

func TestABatchWithoutAcksOutwaitsOneThatIsSentAgain(t *testing.T) {
	s, row, end := twoShards(t)
	busy := s.Cluster.Replicas[1]
	busy.Change(func() { busy.Full = true })

	silent := produceRequest(9, row, 0, 0, testBatch(batch.None, "once"))
	silent.TimeoutMillis = 1
	w := dial(t, s.Addr)
	w.Send(silent)
	w.Send(produceRequest(9, row, 1, 0, testBatch(batch.None, "behind it")))
	eventually(t, "the first batch waits", func() bool { return end(1) == 1 })

	acked := produceRequest(9, row, 0, -1, testBatch(batch.None, "again"))
	acked.TimeoutMillis = 100
	other := dial(t, s.Addr)
	other.Send(acked)
	if code := firstError(other.Receive(acked, 1)); code == 0 {
		t.Fatal("expected the busy shard to refuse the batch with acks")
	}

	busy.Change(func() { busy.Full = false })
	eventually(t, "the batch without acks is written", func() bool { return end(0) >= 1 })
}

// The shard takes a batch now and then, so that the last one waits for longer than its timeout.
func TestARequestsTimeoutBeginsWhenItsShardTakesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 10 * time.Second
		replica, conn := &takingOne{full: true}, &Conn{}
		conn.lanes.byShard = map[backend.Replica][]*proposal{replica: nil}

		expired := make(chan time.Time, 3)
		for range cap(expired) {
			req := &request{conn: conn, msg: &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: int32(timeout.Milliseconds())}}
			req.results.after(timeout, func() { expired <- time.Now() })

			p := &proposal{replica: replica, req: req, deadline: req.queueDeadline()}
			p.Copied = func() { t.Fatal("a batch was refused") }
			req.results.pause()
			conn.lanes.byShard[replica] = append(conn.lanes.byShard[replica], p)
		}

		var taken []time.Time
		for range cap(expired) {
			<-time.After(timeout * 3 / 4)
			replica.full = false
			conn.lanes.advance(t.Context(), replica)
			taken = append(taken, time.Now())
		}

		for i, at := range taken {
			if after := (<-expired).Sub(at); after != timeout {
				t.Errorf("request %d: expected it to time out %v after it was taken, found %v", i, timeout, after)
			}
		}
	})
}

func TestABatchThatHasFoundNoRoomDoesNotTimeOutAsIfItMightBeWritten(t *testing.T) {
	s, row, _ := twoShards(t)
	busy := s.Cluster.Replicas[1]
	busy.Change(func() { busy.Full = true })

	// The second one waits behind the first for longer than its own timeout.
	w := dial(t, s.Addr)
	var sent []*kmsg.ProduceRequest
	for _, timeout := range []int32{2000, 1000} {
		req := produceRequest(9, row, 0, -1, testBatch(batch.None, "v"))
		req.TimeoutMillis = timeout
		w.Send(req)
		sent = append(sent, req)
	}

	for i, req := range sent {
		if code := firstError(w.Receive(req, int32(i+1))); code != kerr.NotEnoughReplicas.Code {
			t.Errorf("request %d: expected NOT_ENOUGH_REPLICAS, found %v", i, kerr.ErrorForCode(code))
		}
	}
}
