package produce

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// twoShards is a topic with one partition in each of two shards.
func twoShards(t *testing.T) (*testServer, *metadata.Topic, func(p int32) int64) {
	t.Helper()
	s := startServer(t, ingesttest.NewCluster(2))
	row := s.Cluster.AddTopic("both", 2, nil)
	return s, row, func(p int32) int64 {
		v, _ := s.Cluster.Replicas[metadata.ShardID(p+1)].Set.View(partition.Key{Topic: row.ID, Partition: p})
		return v.LogEnd
	}
}

// with adds another partition's batch to a produce request.
func with(req *kmsg.ProduceRequest, more *kmsg.ProduceRequest) *kmsg.ProduceRequest {
	req.Topics = append(req.Topics, more.Topics...)
	return req
}

// TestBusyShardHoldsNobodyBack: while one shard has no room, the batches of the
// same request and of later ones reach the others, and none overtakes another.
func TestBusyShardHoldsNobodyBack(t *testing.T) {
	s, row, end := twoShards(t)
	busy := s.Cluster.Replicas[1]
	busy.Change(func() { busy.Full = true })
	w := dial(t, s.Addr)
	const rounds = 3
	var sent []*kmsg.ProduceRequest
	for i := range rounds {
		req := produceRequest(9, row, 0, -1, testBatch(batch.None, string(rune('a'+i))))
		with(req, produceRequest(9, row, 1, -1, testBatch(batch.None, "fine")))
		req.TimeoutMillis = 60_000
		w.Send(req)
		sent = append(sent, req)
	}
	eventually(t, "the shard with room has everything", func() bool { return end(1) == rounds })
	if n := end(0); n != 0 {
		t.Fatalf("the busy shard has taken %d batches", n)
	}
	busy.Change(func() { busy.Full = false })
	for i, req := range sent {
		for _, topic := range w.Receive(req, int32(i+1)).(*kmsg.ProduceResponse).Topics {
			if p := topic.Partitions[0]; p.ErrorCode != 0 || p.BaseOffset != int64(i) {
				t.Errorf("request %d: partition %d: error %d, offset %d", i, p.Partition, p.ErrorCode, p.BaseOffset)
			}
		}
	}
}

// TestLanesAreBounded: beyond its bound a connection is not read any more, and
// everything is refused in the end when the shard stays busy.
func TestLanesAreBounded(t *testing.T) {
	s, row, _ := twoShards(t)
	busy := s.Cluster.Replicas[1]
	busy.Change(func() { busy.Full = true })
	w := dial(t, s.Addr)
	var sent []*kmsg.ProduceRequest
	for range 2 * maxQueued {
		req := produceRequest(9, row, 0, -1, testBatch(batch.None, "v"))
		req.TimeoutMillis = 300
		w.Send(req)
		sent = append(sent, req)
	}
	for i, req := range sent {
		if c := firstError(w.Receive(req, int32(i+1))); c != kerr.NotEnoughReplicas.Code && c != kerr.RequestTimedOut.Code {
			t.Errorf("request %d: error %d", i, c)
		}
	}
	eventually(t, "all memory is given back", s.Wire.Idle)
}

// TestRefusedProposalsGiveMemoryBack: more bytes than all requests may hold are
// refused, and then an ordinary request is answered.
func TestRefusedProposalsGiveMemoryBack(t *testing.T) {
	s, row, _ := twoShards(t)
	r := s.Cluster.Replicas[1]
	r.Change(func() { r.Full = true })
	w := dial(t, s.Addr)
	value := string(bytes.Repeat([]byte{'v'}, 900<<10))
	for range wire.LeastRequestMemory>>20 + 1 {
		req := produceRequest(9, row, 0, -1, testBatch(batch.None, value))
		req.TimeoutMillis = 1
		if produced(w, req).ErrorCode == 0 {
			t.Fatal("a full shard took a batch")
		}
	}
	eventually(t, "all memory is given back", s.Wire.Idle)
	r.Change(func() { r.Full = false })
	if p := produced(w, produceRequest(9, row, 0, -1, testBatch(batch.None, value))); p.ErrorCode != 0 {
		t.Errorf("error %d", p.ErrorCode)
	}
}

// TestNewPartitionHoldsNobodyBack: a partition that its shard does not know yet
// is waited for, the others are not.
func TestNewPartitionHoldsNobodyBack(t *testing.T) {
	s, row, end := twoShards(t)
	s.Cluster.Mu.Lock()
	s.Cluster.HoldBack = true
	s.Cluster.Mu.Unlock()
	late := s.Cluster.AddTopic("late", 1, nil)
	w := dial(t, s.Addr)
	req := produceRequest(9, late, 0, -1, testBatch(batch.None, "v"))
	w.Send(with(req, produceRequest(9, row, 1, -1, testBatch(batch.None, "v"))))
	eventually(t, "the known partition has its batch", func() bool { return end(1) == 1 })
	s.Cluster.Settle()
	for _, topic := range w.Receive(req, 1).(*kmsg.ProduceResponse).Topics {
		if c := topic.Partitions[0].ErrorCode; c != 0 && (topic.Topic != "late" || c != kerr.UnknownTopicOrPartition.Code) {
			t.Errorf("%s: error %d", topic.Topic, c)
		}
	}
}

// TestStuckMoveLetsAConnectionGoOn: a move stands still, as without the store. Were each
// request to wait for it, the producer's other partitions would get one request a second.
func TestStuckMoveLetsAConnectionGoOn(t *testing.T) {
	s, row, end := twoShards(t)
	source := s.Cluster.Replicas[1]
	var looks atomic.Int64
	source.Looked = func() { looks.Add(1) }
	if err := source.Command(&partition.Freeze{To: 2, Keys: []partition.Key{{Topic: row.ID}}}).Err; err != nil {
		t.Fatal(err)
	}
	w := dial(t, s.Addr)
	write := func() kmsg.ProduceResponseTopicPartition {
		req := with(produceRequest(10, row, 0, -1, testBatch(batch.None, "v")), produceRequest(10, row, 1, -1, testBatch(batch.None, "v")))
		req.TimeoutMillis = 60_000
		return produced(w, req)
	}
	if p := write(); p.ErrorCode != kerr.NotLeaderForPartition.Code || p.CurrentLeader.LeaderID < 0 {
		t.Errorf("expected to be sent to the present leader again, found %+v", p)
	}
	write()
	write()
	looks.Store(0)
	if p := write(); p.ErrorCode != kerr.NotLeaderForPartition.Code || p.CurrentLeader.LeaderID >= 0 || looks.Load() > 3 {
		t.Errorf("expected a refusal at once, found %+v after %d looks", p, looks.Load())
	}
	source.Command(&partition.Decide{Transfer: partition.Transfer{Shard: 2, Number: 1}})
	if c := write().ErrorCode; c != 0 || end(0) != 1 || end(1) != 5 {
		t.Errorf("after the freeze: error %d, logs end at %d and %d", c, end(0), end(1))
	}
}

// A batch has passed the gate when its partition freezes, or its shard is handed over. Without the
// next leader in the answer its producer would back off, or wait for metadata.
func TestBouncedBatchIsToldTheNextLeader(t *testing.T) {
	for _, why := range []error{partition.ErrMoving, shard.ErrNotLeader} {
		s, row, _ := twoShards(t)
		c, source := s.Cluster, s.Cluster.Replicas[1]
		source.Change(func() { source.Lead.Ready = why == partition.ErrMoving })
		parts, res := s.Partitions, &result{topic: row, err: why}
		learns := func(within time.Duration) bool {
			return awaitNextLeader(t.Context(), parts, res, &backend.Wait{Max: within}, &backend.Wait{Max: within})
		}
		if learns(10 * time.Millisecond) {
			t.Errorf("%v: expected a wait, with an end", why)
		}
		c.Mu.Lock()
		c.Live = append(c.Live, metadata.Broker{ID: 77})
		if why == partition.ErrMoving {
			c.Rows[row.ID] = row.Clone()
			c.Rows[row.ID].Moved(0, 2, 1000)
		}
		c.Leaders[c.Rows[row.ID].Shards[0]] = 77
		c.Mu.Unlock()
		if leader, _, _ := parts.LeaderHint(backend.NewPlacement(c), row, 0); leader != 77 || !learns(time.Minute) {
			t.Errorf("%v: expected broker 77 at once, found %d", why, leader)
		}
	}
}

func TestBatchWaitsForAHandOver(t *testing.T) {
	s, row, _ := twoShards(t)
	elected := s.Cluster.Replicas[1]
	elected.Change(func() { elected.Lead.Ready = false })
	// The second partition is looked at after the first was found without a leader.
	s.Cluster.Replicas[2].Looked = func() { elected.Change(func() { elected.Lead.Ready = true }) }
	req := with(produceRequest(10, row, 0, -1, testBatch(batch.None, "v")), produceRequest(10, row, 1, -1, testBatch(batch.None, "v")))
	if req.TimeoutMillis = 60_000; produced(dial(t, s.Addr), req).ErrorCode != 0 {
		t.Error("the batch is refused by a leader that was about to be ready")
	}
}

// waitsFor returns a produce request that has a batch waiting for room in a shard,
// and the lanes in which it waits.
func waitsFor(t *testing.T, s *testServer) (req *request, found *lanes) {
	t.Helper()
	eventually(t, "a batch waits for room", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, c := range s.conns {
			c.lanes.mu.Lock()
			for _, line := range c.lanes.byShard {
				req, found = line[0].req, &c.lanes
			}
			c.lanes.mu.Unlock()
		}
		return found != nil
	})
	return req, found
}

// TestRefusedBatchIsNotOvertaken: what follows a refused batch of a new producer
// on the same connection is refused until that has come again.
func TestRefusedBatchIsNotOvertaken(t *testing.T) {
	for name, refuse := range map[string]func(r *ingesttest.Replica){
		"leader not ready yet": func(r *ingesttest.Replica) { r.Lead.Ready = false },
		"log full": func(r *ingesttest.Replica) {
			r.Lost = func() []shard.Outcome { return []shard.Outcome{{Err: shard.ErrLogFull}} }
		},
		"queue full": func(r *ingesttest.Replica) { r.Full = true },
	} {
		t.Run(name, func(t *testing.T) {
			s, row, _ := twoShards(t)
			r := s.Cluster.Replicas[1]
			w := dial(t, s.Addr)
			write := func(epoch int16, sequence int32) (int64, *kerr.Error) {
				return writeSequence(w, row, epoch, sequence, 50)
			}
			r.Change(func() { refuse(r) })
			if _, err := write(0, 0); err == nil {
				t.Fatal("the first batch was taken")
			}
			r.Change(func() { r.Lead.Ready, r.Lost, r.Full = true, nil, false })
			// Refused, or in its place: what waited for room may have been written.
			if _, err := write(0, 1); err != nil && !err.Retriable {
				t.Errorf("the second batch before the first: %v", err)
			}
			for seq := range int32(3) {
				if at, err := write(0, seq); err != nil || at != int64(seq) {
					t.Errorf("sequence %d: offset %d, %v", seq, at, err)
				}
			}
			// A client that gives a batch up begins a new epoch.
			r.Change(func() { refuse(r) })
			_, _ = write(0, 3)
			r.Change(func() { r.Lead.Ready, r.Lost, r.Full = true, nil, false })
			if _, err := write(1, 0); err != nil {
				t.Errorf("a new epoch: %v", err)
			}
		})
	}
}

// TestRefusedWhileTheNextWaits: a batch that waits for room in its shard's queue
// does not overtake the one before it, which the shard refuses meanwhile.
func TestRefusedWhileTheNextWaits(t *testing.T) {
	s, row, _ := twoShards(t)
	r := s.Cluster.Replicas[1]
	w := dial(t, s.Addr)
	r.Change(func() { r.Stall = true })
	first, second := ingesttest.SequenceRequest(row, 0, 0, 60_000), ingesttest.SequenceRequest(row, 0, 1, 60_000)
	w.Send(first)
	eventually(t, "the first is in the queue", func() bool { r.Mu.Lock(); defer r.Mu.Unlock(); return len(r.Stalled) == 1 })
	r.Change(func() { r.Stall, r.Full = false, true })
	w.Send(second)
	waitsFor(t, s)
	r.Stalled[0].Refuse(shard.ErrDropped)
	r.Change(func() { r.Full = false })
	for i, req := range []*kmsg.ProduceRequest{first, second} {
		if c := firstError(w.Receive(req, int32(i+1))); c != kerr.NotLeaderForPartition.Code {
			t.Errorf("sequence %d: error %d", i, c)
		}
	}
	for seq := range int32(2) {
		if at, err := writeSequence(w, row, 0, seq, 5000); err != nil || at != int64(seq) {
			t.Errorf("sequence %d again: offset %d, %v", seq, at, err)
		}
	}
}

// TestRefusedWhileTheNextIsQueued: the shard refuses a batch, and finds the next one in its queue
// out of order. For that error librdkafka begins a new epoch, and writes batches twice.
func TestRefusedWhileTheNextIsQueued(t *testing.T) {
	s, row, _ := twoShards(t)
	r := s.Cluster.Replicas[1]
	w := dial(t, s.Addr)
	if _, err := writeSequence(w, row, 0, 0, 5000); err != nil {
		t.Fatal(err)
	}
	r.Change(func() { r.Stall = true })
	w = dial(t, s.Addr)
	sent := []*kmsg.ProduceRequest{ingesttest.SequenceRequest(row, 0, 1, 60_000), ingesttest.SequenceRequest(row, 0, 2, 60_000)}
	for _, req := range sent {
		w.Send(req)
	}
	eventually(t, "both are in the queue", func() bool { r.Mu.Lock(); defer r.Mu.Unlock(); return len(r.Stalled) == 2 })
	r.Change(func() { r.Stall = false })
	r.Stalled[0].Refuse(shard.ErrNotLeader)
	r.Apply(r.Stalled[1])
	for i, req := range sent {
		if c := firstError(w.Receive(req, int32(i+1))); c != kerr.NotLeaderForPartition.Code {
			t.Errorf("sequence %d: expected NOT_LEADER_OR_FOLLOWER, found %v", i+1, kerr.ErrorForCode(c))
		}
	}
	for seq := int32(1); seq <= 2; seq++ {
		if at, err := writeSequence(w, row, 0, seq, 5000); err != nil || at != int64(seq) {
			t.Errorf("sequence %d again: offset %d, %v", seq, at, err)
		}
	}
	if _, err := writeSequence(w, row, 0, 4, 5000); err != kerr.OutOfOrderSequenceNumber {
		t.Errorf("a gap without a refusal: expected OUT_OF_ORDER_SEQUENCE_NUMBER, found %v", err)
	}
}

// TestRefusedBatchComesByAnotherWay: what another broker has written, while it led,
// is not waited for when the producer comes back.
func TestRefusedBatchComesByAnotherWay(t *testing.T) {
	s, row, _ := twoShards(t)
	r := s.Cluster.Replicas[1]
	w, other := dial(t, s.Addr), dial(t, s.Addr)
	r.Change(func() { r.Lead.Ready = false })
	if _, err := writeSequence(w, row, 0, 0, 5000); err == nil {
		t.Fatal("a follower took a batch")
	}
	r.Change(func() { r.Lead.Ready = true })
	for seq := range int32(3) {
		if at, err := writeSequence(other, row, 0, seq, 5000); err != nil || at != int64(seq) {
			t.Fatalf("sequence %d: offset %d, %v", seq, at, err)
		}
	}
	if at, err := writeSequence(w, row, 0, 3, 5000); err != nil || at != 3 {
		t.Errorf("back at the first broker: offset %d, %v", at, err)
	}
}

// TestEarlierBatchComesFirst: a batch is not refused because a later one was, which
// clients send again only after it.
func TestEarlierBatchComesFirst(t *testing.T) {
	s, row, _ := twoShards(t)
	r := s.Cluster.Replicas[1]
	w := dial(t, s.Addr)
	r.Change(func() { r.Stall = true })
	if _, err := writeSequence(w, row, 0, 0, 50); err != kerr.RequestTimedOut {
		t.Fatalf("a batch without a fate: %v", err)
	}
	r.Change(func() { r.Stall, r.Lead.Ready = false, false })
	if _, err := writeSequence(w, row, 0, 1, 5000); err != kerr.NotLeaderForPartition {
		t.Fatalf("the next one: %v", err)
	}
	r.Stalled[0].Refuse(shard.ErrUnknownFate)
	r.Change(func() { r.Lead.Ready = true })
	if _, err := writeSequence(w, row, 0, 2, 5000); err != kerr.NotLeaderForPartition {
		t.Errorf("the third before the first: %v", err)
	}
	for seq := range int32(3) {
		if at, err := writeSequence(w, row, 0, seq, 5000); err != nil || at != int64(seq) {
			t.Errorf("sequence %d: offset %d, %v", seq, at, err)
		}
	}
}

// TestSequencesWrap: the largest sequence number is followed by 0.
func TestSequencesWrap(t *testing.T) {
	for _, pair := range [][2]int32{{0, 1}, {5, 900}, {math.MaxInt32, 0}, {math.MaxInt32 - 3, 7}} {
		if !before(pair[0], pair[1]) || before(pair[1], pair[0]) || before(pair[0], pair[0]) {
			t.Errorf("%d does not come before %d", pair[0], pair[1])
		}
	}
}

// TestLanesKeepTheOrder: what comes when a shard has room again does not overtake
// what still waits for it, nor outlive it when its time is up.
func TestLanesKeepTheOrder(t *testing.T) {
	s, row, _ := twoShards(t)
	r := s.Cluster.Replicas[1]
	w := dial(t, s.Addr)
	request := func(ms int32) *kmsg.ProduceRequest {
		req := produceRequest(9, row, 0, -1, testBatch(batch.None, "v"))
		req.TimeoutMillis = ms
		return req
	}
	answer := func(req *kmsg.ProduceRequest, n int) kmsg.ProduceResponseTopicPartition {
		return w.Receive(req, int32(n+1)).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	}
	const rounds = 30
	for n := 0; n < 2*rounds; n += 2 {
		first, second := request(60_000), request(60_000)
		r.Change(func() { r.Full = true })
		w.Send(first)
		waitsFor(t, s)
		r.Change(func() { r.Full = false })
		w.Send(second)
		if one, two := answer(first, n), answer(second, n+1); one.BaseOffset != int64(n) || two.BaseOffset != int64(n+1) {
			t.Fatalf("the batches are at %d and %d, expected %d and %d", one.BaseOffset, two.BaseOffset, n, n+1)
		}
	}
	r.Change(func() { r.Full = true })
	first, second := request(500), request(60_000)
	w.Send(first)
	_, c := waitsFor(t, s)
	w.Send(second)
	one := answer(first, 2*rounds)
	eventually(t, "the first has left its lane", func() bool { c.mu.Lock(); defer c.mu.Unlock(); return c.queued < 2 })
	r.Change(func() { r.Full = false })
	if two := answer(second, 2*rounds+1); one.ErrorCode == 0 || two.ErrorCode == 0 {
		t.Errorf("the first batch gets error %d, and the one behind it %d", one.ErrorCode, two.ErrorCode)
	}
}

// TestSendAndLeave: what a client has sent is written when there is room, although
// the client has gone.
func TestSendAndLeave(t *testing.T) {
	s, row, end := twoShards(t)
	r := s.Cluster.Replicas[1]
	r.Change(func() { r.Full = true })
	w := dial(t, s.Addr)
	w.Send(produceRequest(9, row, 0, 0, testBatch(batch.None, "v")))
	req, _ := waitsFor(t, s)
	if err := w.Conn.Close(); err != nil {
		t.Fatal(err)
	}
	<-req.wire.Context().Done()
	var tries int
	r.Change(func() { tries = r.Refused })
	eventually(t, "the batch is offered on", func() bool { r.Mu.Lock(); defer r.Mu.Unlock(); return r.Refused > tries+2 })
	r.Change(func() { r.Full = false })
	eventually(t, "the batch is written", func() bool { return end(0) == 1 })
}

// TestCloseRefusesNothingForGood: a batch that is on its way in when the server
// begins to close is to be sent again.
func TestCloseRefusesNothingForGood(t *testing.T) {
	s, row, _ := twoShards(t)
	r := s.Cluster.Replicas[1]
	var once sync.Once
	r.Looked = func() {
		once.Do(func() {
			go func() { _ = s.Wire.Close(context.Background()) }() // The cleanup closes it again, and checks.
			eventually(t, "the server closes", func() bool { return s.Wire.Closing().Err() != nil })
		})
	}
	p := produced(dial(t, s.Addr), produceRequest(9, row, 0, -1, testBatch(batch.None, "v")))
	if err := kerr.TypedErrorForCode(p.ErrorCode); err == nil || !err.Retriable {
		t.Errorf("error %v", err)
	}
}

// TestRequestUnpacksSoMuch: what the batches of one request decompress to is
// bounded in all, also when none of them is valid.
func TestRequestUnpacksSoMuch(t *testing.T) {
	s, row, _ := twoShards(t)
	zeroes := testBatch(batch.Zstd, string(make([]byte, 100<<20)))
	bad := bytes.Clone(zeroes)
	bad[batch.HeaderLen-1]++ // one record more than there are
	bad[26]++                // and a last offset delta to match
	binary.BigEndian.PutUint32(bad[17:], crc32.Checksum(bad[21:], crc32.MakeTable(crc32.Castagnoli)))
	for name, b := range map[string][]byte{"valid": zeroes, "not valid": bad} {
		req := produceRequest(9, row, 0, -1, b)
		for range 9 {
			with(req, produceRequest(9, row, 1, -1, b))
		}
		topics := wiretest.Ask[*kmsg.ProduceResponse](dial(t, s.Addr), req).Topics
		if c := topics[9].Partitions[0].ErrorCode; c != kerr.MessageTooLarge.Code {
			t.Errorf("%s: the tenth batch: error %d", name, c)
		}
		if c := topics[0].Partitions[0].ErrorCode; name == "valid" && c != 0 {
			t.Errorf("the first batch: error %d", c)
		}
	}
}
