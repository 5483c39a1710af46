package produce

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire/wiretest"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// queueUp sends requests, and returns their proposals without any having had its turn.
func queueUp(t *testing.T, r *ingesttest.Replica, w *wiretest.Client, requests []*kmsg.ProduceRequest) (queued []*shard.Proposal) {
	t.Helper()
	r.Change(func() { r.Stall, r.Stalled = true, nil })
	for _, req := range requests {
		w.Send(req)
	}

	eventually(t, "all batches are queued", func() bool {
		r.Change(func() { queued = r.Stalled })
		return len(queued) == len(requests)
	})
	return queued
}

// A shard may refuse any batch that it has queued, and after a move two shards have a part of them each.
// The first sequence is not 0 if the producer has expired.
func TestNoBatchOvertakesTheFirstOfANewProducer(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))
	r := s.Cluster.Replicas[1]
	w := dial(t, s.Addr)

	const batches = 4
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 0))
		p := &orderedProducer{row: s.Cluster.AddTopic(fmt.Sprint("t", seed), 1, nil), id: int64(seed), rng: rng}
		first := 100 * rng.Int32N(2)

		for next, round := int32(0), 0; next < batches; round++ {
			var sent []*kmsg.ProduceRequest
			for n := next; n < batches; n++ {
				sent = append(sent, p.request(first+n))
				sent[n-next].TimeoutMillis = 60_000
			}

			queued := queueUp(t, r, w, sent)
			troubled := round < 2
			if troubled {
				rng.Shuffle(len(queued), func(i, j int) { queued[i], queued[j] = queued[j], queued[i] })
			}
			for _, proposal := range queued {
				if troubled && rng.IntN(3) == 0 {
					proposal.Refuse(shard.ErrLogFull)
				} else {
					r.Apply(proposal)
				}
			}

			for i, req := range sent {
				resp := w.Receive(req, w.Correlation-int32(len(sent)-1-i)).(*kmsg.ProduceResponse)
				got, n := resp.Topics[0].Partitions[0], int64(batches-len(sent)+i)
				switch {
				case got.ErrorCode == 0 && got.BaseOffset != n:
					t.Fatalf("seed %d: expected batch %d at that offset, found it at %d", seed, n, got.BaseOffset)
				case got.ErrorCode == 0:
					next++
				case !troubled:
					t.Fatalf("seed %d: batch %d is refused though all came in order: %v", seed, n, kerr.ErrorForCode(got.ErrorCode))
				}
			}
		}
	}
}

func TestAppendTimesFollowTheOrderOfTheLog(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))
	r := s.Cluster.Replicas[1]
	row := s.Cluster.AddTopic("t", 1, map[string]string{"message.timestamp.type": "LogAppendTime"})
	req := produceRequest(9, row, 0, -1, testBatch(batch.None, "v"))

	busy, quiet := dial(t, s.Addr), dial(t, s.Addr)
	early := queueUp(t, r, busy, []*kmsg.ProduceRequest{req})[0]
	queuedAt := time.Now().UnixMilli()
	eventually(t, "the clock has moved", func() bool { return time.Now().UnixMilli() > queuedAt })

	r.Apply(queueUp(t, r, quiet, []*kmsg.ProduceRequest{req})[0])
	r.Apply(early)

	view, _ := r.Set.View(partition.Key{Topic: row.ID})
	last := queuedAt + 1
	for i, ref := range view.Tail(0, 1<<20, true, view.LogEnd, nil) {
		payload, err := r.Payload(ref.Index, ref.Term)
		if err != nil {
			t.Fatal(err)
		}

		b := batch.Batch(payload.Bytes()[ref.Pos : ref.Pos+ref.Len])
		told := []*wiretest.Client{quiet, busy}[i].Receive(req, 1).(*kmsg.ProduceResponse).Topics[0].Partitions[0].LogAppendTime
		if err := b.CheckCRC(); err != nil || b.MaxTimestamp() < last || told != b.MaxTimestamp() {
			t.Errorf("offset %d: expected the time %d or later, found %d, and %d in the response: %v", i, last, b.MaxTimestamp(), told, err)
		}
		last = b.MaxTimestamp()
	}
	if view.LogEnd != 2 {
		t.Errorf("expected 2 records, found %d", view.LogEnd)
	}
}

func TestADuplicateGetsTheAppendTimeOfItsOriginal(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))
	row := s.Cluster.AddTopic("t", 1, map[string]string{"message.timestamp.type": "LogAppendTime"})
	w := dial(t, s.Addr)

	var times []int64
	for _, sequence := range []int32{0, 1, 0} {
		got := produced(w, ingesttest.SequenceRequest(row, 0, sequence, 60_000))
		times = append(times, got.LogAppendTime)

		after := time.Now().UnixMilli()
		eventually(t, "the clock has moved", func() bool { return time.Now().UnixMilli() > after })
	}

	if times[2] != times[0] || times[1] <= times[0] {
		t.Errorf("expected the third time to be the first, and the second a later one, found %v", times)
	}
}

// Batch 1 is validated, and its request then waits for room in the lanes. Batch 0 is refused meanwhile, and sent again.
func TestNoBatchOvertakesBehindFullLanes(t *testing.T) {
	s, row, _ := twoShards(t)
	own, other := s.Cluster.Replicas[1], s.Cluster.Replicas[2]
	w := dial(t, s.Addr)
	plain := func(p int32) *kmsg.ProduceRequest {
		req := produceRequest(9, row, p, -1, testBatch(batch.None, "v"))
		req.TimeoutMillis = 60_000
		return req
	}
	numbered := func(n int32) *kmsg.ProduceRequest { return ingesttest.SequenceRequest(row, 0, n, 60_000) }

	sent := []*kmsg.ProduceRequest{numbered(0)}
	send := func(req *kmsg.ProduceRequest) {
		sent = append(sent, req)
		w.Send(req)
	}
	first := queueUp(t, own, w, sent)[0]
	own.Change(func() { own.Stall, own.Full = false, true })
	other.Change(func() { other.Full = true })

	for range maxQueued / 2 {
		send(with(plain(1), plain(0)))
	}
	send(with(plain(1), numbered(1)))
	_, l := waitsFor(t, s)
	eventually(t, "the reader waits for room", func() bool { l.mu.Lock(); defer l.mu.Unlock(); return l.room != nil })

	first.Refuse(partition.ErrMoving)
	validated := s.handler.Stats().Batches
	send(numbered(0))
	other.Change(func() { other.Full = false })
	eventually(t, "the retry is validated", func() bool { return s.handler.Stats().Batches > validated })
	own.Change(func() { own.Full = false })

	var codes []int16
	for i, req := range sent {
		topics := w.Receive(req, int32(i+1)).(*kmsg.ProduceResponse).Topics
		codes = append(codes, topics[len(topics)-1].Partitions[0].ErrorCode)
	}
	if second, retry := codes[len(codes)-2], codes[len(codes)-1]; second == 0 || retry != 0 {
		t.Errorf("expected batch 1 to be refused and batch 0 written, found the errors %d and %d", second, retry)
	}
}
