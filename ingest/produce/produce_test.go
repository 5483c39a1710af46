package produce

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/mirrored"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

func TestProduceErrors(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))
	plain := s.Cluster.AddTopic("plain", 1, nil)
	small := s.Cluster.AddTopic("small", 1, map[string]string{"max.message.bytes": "200"})
	closed := s.Cluster.AddTopic("closed", 1, map[string]string{"max.message.bytes": "0"})
	compacted := s.Cluster.AddTopic("compacted", 1, map[string]string{"cleanup.policy": "compact"})
	good := testBatch(batch.None, "v")
	w := dial(t, s.Addr)
	expect := func(what string, req *kmsg.ProduceRequest, want *kerr.Error) kmsg.ProduceResponseTopicPartition {
		t.Helper()
		p := produced(w, req)
		if p.ErrorCode != want.Code || p.BaseOffset != -1 {
			t.Errorf("%s: expected %s, found %v, offset %d", what, want.Message, kerr.ErrorForCode(p.ErrorCode), p.BaseOffset)
		}
		return p
	}
	damaged := bytes.Clone(good)
	damaged[len(damaged)-1] ^= 1
	magic := bytes.Clone(good)
	magic[16] = 1
	control := batch.NewBuilder(batch.BuilderOptions{Control: true}).Add(time.Now().UnixMilli(), []byte{0, 0, 0, 1}, make([]byte, 6)).Build()
	late := batch.NewBuilder(batch.BuilderOptions{}).Add(time.Now().Add(48*time.Hour).UnixMilli(), nil, []byte("x")).Build()
	keyless := batch.NewBuilder(batch.BuilderOptions{}).Add(time.Now().UnixMilli(), []byte("k"), nil).Add(time.Now().UnixMilli(), nil, []byte("x")).Build()
	expect("damaged", produceRequest(9, plain, 0, -1, damaged), kerr.CorruptMessage)
	expect("truncated", produceRequest(9, plain, 0, -1, good[:len(good)-3]), kerr.InvalidRecord)
	expect("old magic", produceRequest(9, plain, 0, -1, magic), kerr.InvalidRecord)
	expect("two batches", produceRequest(9, plain, 0, -1, append(bytes.Clone(good), good...)), kerr.InvalidRecord)
	expect("no batch", produceRequest(9, plain, 0, -1, nil), kerr.InvalidRecord)
	expect("control batch", produceRequest(9, plain, 0, -1, control), kerr.InvalidRecord)
	expect("acks 2", produceRequest(9, plain, 0, 2, good), kerr.InvalidRequiredAcks)
	expect("future timestamp", produceRequest(9, plain, 0, -1, late), kerr.InvalidTimestamp)
	expect("too large", produceRequest(9, small, 0, -1, testBatch(batch.None, strings.Repeat("x", 300))), kerr.MessageTooLarge)
	expect("a limit of 0", produceRequest(9, closed, 0, -1, good), kerr.MessageTooLarge)
	expect("unknown partition", produceRequest(9, plain, 7, -1, good), kerr.UnknownTopicOrPartition)
	expect("unknown id", produceRequest(13, &metadata.Topic{ID: metadata.TopicID{1}}, 0, -1, good), kerr.UnknownTopicID)
	p := expect("record without key", produceRequest(9, compacted, 0, -1, keyless), kerr.InvalidRecord)
	if len(p.ErrorRecords) != 1 || p.ErrorRecords[0].RelativeOffset != 1 || p.ErrorMessage == nil {
		t.Errorf("record errors: %+v", p)
	}
	transactional := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 1}}).Add(time.Now().UnixMilli(), nil, []byte("x")).Build()
	expect("a transactional batch alone", produceRequest(9, plain, 0, -1, transactional), kerr.TransactionalIDAuthorizationFailed)
	r := s.Cluster.Replicas[1]
	answer := func(err error) {
		r.Mu.Lock()
		r.Lost = func() []shard.Outcome { return []shard.Outcome{{Err: err}} }
		r.Mu.Unlock()
	}
	answer(shard.ErrLogFull)
	expect("log full", produceRequest(9, plain, 0, -1, good), kerr.NotEnoughReplicas)
	answer(shard.ErrDropped)
	expect("dropped", produceRequest(9, plain, 0, -1, good), kerr.NotLeaderForPartition)
}

func TestProduceAcks(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))
	row := s.Cluster.AddTopic("acks", 1, nil)
	good := testBatch(batch.None, "v")
	w := dial(t, s.Addr)
	if p := produced(w, produceRequest(9, row, 0, 1, good)); p.ErrorCode != 0 || p.BaseOffset != 0 || p.LogAppendTime != -1 {
		t.Errorf("acks=1: %+v", p)
	}
	// acks=0 has no answer: the next answer is that of the next request.
	w.Send(produceRequest(9, row, 0, 0, good))
	if p := produced(w, produceRequest(9, row, 0, -1, good)); p.ErrorCode != 0 || p.BaseOffset != 2 {
		t.Errorf("after acks=0: %+v", p)
	}
	w.Send(produceRequest(9, row, 5, 0, good))
	wiretest.ClosedByPeer(t, w.Conn)
	if !strings.Contains(s.Logs.String(), "acks=0") {
		t.Errorf("no log line:\n%s", s.Logs)
	}
}

func TestProduceWaitsForNewPartition(t *testing.T) {
	cluster := ingesttest.NewCluster(1)
	s := startServer(t, cluster)
	cluster.HoldBack = true
	row := s.Cluster.AddTopic("fresh", 1, nil)
	w := dial(t, s.Addr)
	req := produceRequest(9, row, 0, -1, testBatch(batch.None, "v"))
	w.Send(req)
	eventually(t, "the request has arrived", func() bool { return !s.Wire.Idle() })
	cluster.Settle()
	if c := firstError(w.Receive(req, 1)); c != 0 {
		t.Errorf("error %d", c)
	}
}

func TestProduceTimesOut(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(2))
	row := s.Cluster.AddTopic("stalls", 2, nil)
	r := s.Cluster.Replicas[2]
	r.Mu.Lock()
	r.Stall = true
	r.Mu.Unlock()
	w := dial(t, s.Addr)
	req := produceRequest(9, row, 0, -1, testBatch(batch.None, "v"))
	second := req.Topics[0].Partitions[0]
	second.Partition = 1 // the other shard, which does not answer
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, second)
	req.TimeoutMillis = 50
	ps := wiretest.Ask[*kmsg.ProduceResponse](w, req).Topics[0].Partitions
	if ps[0].ErrorCode != 0 || ps[1].ErrorCode != kerr.RequestTimedOut.Code {
		t.Errorf("expected success and a timeout, found %d and %d", ps[0].ErrorCode, ps[1].ErrorCode)
	}
	// The late outcome hurts nobody, and frees the frame.
	r.Mu.Lock()
	late := r.Stalled[0]
	r.Stall = false
	r.Mu.Unlock()
	r.Apply(late)
	eventually(t, "the frame is free", s.Wire.Idle)
}

func TestProduceQueueFull(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))
	row := s.Cluster.AddTopic("full", 1, nil)
	r := s.Cluster.Replicas[1]
	r.Mu.Lock()
	r.Full = true
	r.Mu.Unlock()
	w := dial(t, s.Addr)
	req := produceRequest(9, row, 0, -1, testBatch(batch.None, "v"))
	req.TimeoutMillis = 100
	if p := produced(w, req); p.ErrorCode != kerr.NotEnoughReplicas.Code && p.ErrorCode != kerr.RequestTimedOut.Code {
		t.Errorf("error %d", p.ErrorCode)
	}
}

// TestOneProposalPerShard: all batches of a request for one shard go as one unit.
func TestOneProposalPerShard(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(2))
	row := s.Cluster.AddTopic("grouped", 6, nil)
	for _, r := range s.Cluster.Replicas {
		r.Mu.Lock()
		r.Stall = true
		r.Mu.Unlock()
	}
	w := dial(t, s.Addr)
	req := produceRequest(9, row, 0, -1, testBatch(batch.None, "v"))
	for p := int32(1); p < 6; p++ {
		rp := req.Topics[0].Partitions[0]
		rp.Partition = p
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, rp)
	}
	w.Send(req)
	for _, r := range s.Cluster.Replicas {
		eventually(t, "the proposal is there", func() bool { r.Mu.Lock(); defer r.Mu.Unlock(); return len(r.Stalled) > 0 })
		r.Mu.Lock()
		if len(r.Stalled) != 1 || len(r.Stalled[0].Commands) != 3 {
			t.Errorf("expected one proposal of 3 commands, found %d", len(r.Stalled))
		}
		p := r.Stalled[0]
		r.Stall = false
		r.Mu.Unlock()
		r.Apply(p)
	}
	for i, p := range w.Receive(req, 1).(*kmsg.ProduceResponse).Topics[0].Partitions {
		if p.Partition != int32(i) || p.ErrorCode != 0 {
			t.Errorf("partition %d: %+v", i, p)
		}
	}
}

func TestCopiesPassARefusedBatch(t *testing.T) {
	cluster := ingesttest.NewCluster(1)
	s := startServer(t, cluster)
	row := s.Cluster.AddTopic("t", 1, map[string]string{settings.MirrorOf: "elsewhere", settings.EpochBase: "1000"})
	w, req := dial(t, s.Addr), produceRequest(9, row, 0, -1, batch.Gap(0, 1, 0))
	mirrored.Mark(req)
	if _, k := writeSequence(w, &metadata.Topic{Name: "nowhere"}, 0, 0, 1); k != kerr.UnknownTopicOrPartition {
		t.Fatalf("expected a refusal that the connection remembers, found %v", k)
	}
	if r := produced(w, req); r.ErrorCode != 0 {
		t.Errorf("the copy: %+v", r)
	}
}

func TestFollowerNamesTheLeader(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1, "rack-a", "rack-b"))
	row, r := s.Cluster.AddTopic("t", 1, nil), s.Cluster.Replicas[1]
	r.Change(func() { r.Lead = shard.Leadership{Term: ingesttest.Term} })
	s.Cluster.TransferLeader(1, 2)
	resp := wiretest.Ask[*kmsg.ProduceResponse](dial(t, s.Addr), produceRequest(10, row, 0, -1, testBatch(batch.None, "x")))
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != kerr.NotLeaderForPartition.Code || p.CurrentLeader.LeaderID != 2 || len(resp.Brokers) != 1 || resp.Brokers[0].NodeID != 2 {
		t.Errorf("leader hint: %+v %+v", p, resp.Brokers)
	}
}
