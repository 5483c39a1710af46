package fetch

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/metadata"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

func TestFetchLongPoll(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(2), nil)
	row := s.Cluster.AddTopic("poll", 2, nil)
	w := dial(t, s.Addr)
	req := fetchRequest(12, row, 0, 0)
	req.MaxWaitMillis = 45_000
	w.Send(req)
	eventually(t, "fetch is under way", func() bool { return s.waiting() == 1 })
	began := time.Now()
	fill(t, s, row, 1, "wake")
	resp := w.Receive(req, w.Correlation).(*kmsg.FetchResponse)
	if len(resp.Topics[0].Partitions[0].RecordBatches)+len(resp.Topics[0].Partitions[1].RecordBatches) == 0 {
		t.Errorf("nothing came: %+v", resp.Topics)
	}
	if d := time.Since(began); d > 20*time.Second {
		t.Errorf("woken after %v", d)
	}
	// Without data it returns when the time is over.
	req = fetchRequest(12, row, 0)
	req.MaxWaitMillis, req.MinBytes = 50, 1
	began = time.Now()
	if resp := ask(w, req); len(resp.Topics[0].Partitions[0].RecordBatches) != 0 || time.Since(began) < 40*time.Millisecond {
		t.Errorf("after %v: %+v", time.Since(began), resp.Topics)
	}
}

func TestFetchLimits(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("limits", 3, nil)
	big := string(bytes.Repeat([]byte{'x'}, 3000))
	for p := range int32(3) {
		fill(t, s, row, p, big, big)
	}
	w := dial(t, s.Addr)
	count := func(version int16, maxBytes, partBytes int32) (partitions, batches int) {
		req := fetchRequest(version, row, 0, 0, 0)
		req.MaxBytes = maxBytes
		for i := range req.Topics[0].Partitions {
			req.Topics[0].Partitions[i].PartitionMaxBytes = partBytes
		}
		resp := ask(w, req)
		for _, p := range resp.Topics[0].Partitions {
			rest := p.RecordBatches
			if len(rest) > 0 {
				partitions++
			}
			for len(rest) > 0 {
				var err error
				if _, rest, err = batch.Next(rest); err != nil {
					t.Fatal(err)
				}
				batches++
			}
		}
		return partitions, batches
	}
	for _, c := range []struct {
		max, part           int32
		partitions, batches int
	}{
		{1, 1 << 20, 1, 1},       // one whole batch per request
		{1 << 20, 1, 1, 1},       // not one per partition
		{1 << 20, 1 << 20, 3, 6}, // everything
		{1 << 20, 4000, 3, 3},
		{4000, 1 << 20, 1, 1},
		{8000, 1 << 20, 1, 2},
	} {
		if p, b := count(12, c.max, c.part); p != c.partitions || b != c.batches {
			t.Errorf("max %d, per partition %d: expected %d batches of %d partitions, found %d of %d", c.max, c.part, c.batches, c.partitions, b, p)
		}
	}
	// Fairness: with room for one partition, repeated fetches serve all of them.
	seen := map[int32]bool{}
	for range 60 { // the start is drawn
		req := fetchRequest(12, row, 0, 0, 0)
		req.MaxBytes = 1
		for _, p := range ask(w, req).Topics[0].Partitions {
			if len(p.RecordBatches) > 0 {
				seen[p.Partition] = true
			}
		}
	}
	if len(seen) != 3 {
		t.Errorf("only partitions %v were served", seen)
	}
	// A client that changes the order itself is served in that order.
	for round := range int32(30) {
		req, first := fetchRequest(12, row, 0, 0, 0), (round+1)%3
		parts := req.Topics[0].Partitions
		req.MaxBytes, parts[0], parts[first] = 1, parts[first], parts[0]
		if p := ask(w, req).Topics[0].Partitions[0]; p.Partition != first || len(p.RecordBatches) == 0 {
			t.Fatalf("asked for partition %d first, found %d with %d bytes", first, p.Partition, len(p.RecordBatches))
		}
	}
}

func TestFetchErrors(t *testing.T) {
	cluster := ingesttest.NewCluster(2, "rack-a", "rack-b")
	s := startServer(t, cluster, nil)
	row := s.Cluster.AddTopic("errors", 2, nil)
	fill(t, s, row, 0, "a", "b")
	w := dial(t, s.Addr)
	first := func(req *kmsg.FetchRequest) kmsg.FetchResponseTopicPartition {
		t.Helper()
		return ask(w, req).Topics[0].Partitions[0]
	}
	expect := func(what string, req *kmsg.FetchRequest, want *kerr.Error) kmsg.FetchResponseTopicPartition {
		t.Helper()
		p := first(req)
		if p.ErrorCode != want.Code {
			t.Errorf("%s: expected %s, found %v", what, want.Message, kerr.ErrorForCode(p.ErrorCode))
		}
		return p
	}
	expect("above the end", fetchRequest(12, row, 3), kerr.OffsetOutOfRange)
	expect("below the start", fetchRequest(12, row, -1), kerr.OffsetOutOfRange)
	epoch := fetchRequest(12, row, 0)
	epoch.Topics[0].Partitions[0].CurrentLeaderEpoch = ingesttest.Term - 1
	if p := expect("old epoch", epoch, kerr.FencedLeaderEpoch); p.CurrentLeader.LeaderID != 1 || p.CurrentLeader.LeaderEpoch != ingesttest.Term {
		t.Errorf("old epoch: expected the leader and its epoch, found %+v", p.CurrentLeader)
	}
	epoch.Topics[0].Partitions[0].CurrentLeaderEpoch = ingesttest.Term + 1
	expect("new epoch", epoch, kerr.UnknownLeaderEpoch)
	unknown := fetchRequest(13, row, 0)
	unknown.Topics[0].TopicID = [16]byte{1}
	expect("unknown id", unknown, kerr.UnknownTopicID)
	beyond := fetchRequest(12, row, 0)
	beyond.Topics[0].Partitions[0].Partition = 9
	expect("unknown partition", beyond, kerr.UnknownTopicOrPartition)
	diverging := fetchRequest(12, row, 2)
	diverging.Topics[0].Partitions[0].LastFetchedEpoch = ingesttest.Term - 2
	if p := first(diverging); p.DivergingEpoch.EndOffset < 0 || len(p.RecordBatches) != 0 {
		t.Errorf("diverging epoch: %+v", p)
	}
	rack := fetchRequest(12, row, 0)
	rack.Rack = "rack-b"
	if p := first(rack); p.PreferredReadReplica != 2 || len(p.RecordBatches) != 0 {
		t.Errorf("preferred replica: %+v", p)
	}
	cluster.Replicas[1].Mu.Lock()
	cluster.Replicas[1].Behind = map[metadata.ReplicaID]bool{101: true}
	cluster.Replicas[1].Mu.Unlock()
	if p := first(rack); p.PreferredReadReplica != -1 || len(p.RecordBatches) == 0 {
		t.Errorf("preferred replica that does not keep up: %+v", p)
	}
	rack.Rack = "rack-a"
	if p := first(rack); p.PreferredReadReplica != -1 || len(p.RecordBatches) == 0 {
		t.Errorf("own rack: %+v", p)
	}
	// This broker becomes a follower.
	cluster.Mu.Lock()
	cluster.Leaders[1] = 2
	cluster.Mu.Unlock()
	r := cluster.Replicas[1]
	r.Mu.Lock()
	r.Lead = shard.Leadership{Leader: 101, Term: ingesttest.Term}
	r.Mu.Unlock()
	r.Set.SetHW(r.Index, false)
	if p := first(fetchRequest(12, row, 0)); len(p.RecordBatches) == 0 {
		t.Errorf("a follower serves below its high watermark: %+v", p)
	}
	expect("follower, above its high watermark", fetchRequest(12, row, 5), kerr.OffsetNotAvailable)
	expect("follower, old client", fetchRequest(10, row, 0), kerr.NotLeaderForPartition)
	r.Mu.Lock()
	r.Lead = shard.Leadership{Term: ingesttest.Term}
	r.Mu.Unlock()
	if p := expect("follower that hears from no leader", fetchRequest(16, row, 0), kerr.NotLeaderForPartition); p.CurrentLeader.LeaderID != 2 {
		t.Errorf("%+v", p.CurrentLeader)
	}
}

func TestColdFetchKeepsItsDownload(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("cold", 3, nil)
	for p := range int32(3) {
		fill(t, s, row, p, "a", "b")
	}
	s.Cluster.Replicas[1].Tier(t, s.Cold)
	gate := make(chan struct{})
	s.Cold.Mu.Lock()
	s.Cold.Gate = gate
	s.Cold.Mu.Unlock()
	w := dial(t, s.Addr)
	req := fetchRequest(12, row, 0, 0, 0)
	req.MaxWaitMillis = 30
	for _, p := range ask(w, req).Topics[0].Partitions {
		if p.ErrorCode != 0 || len(p.RecordBatches) != 0 {
			t.Errorf("a read that hangs: %+v", p)
		}
	}
	eventually(t, "3 parallel reads", func() bool { s.Cold.Mu.Lock(); defer s.Cold.Mu.Unlock(); return s.Cold.Reads == 3 })
	s.Cold.Mu.Lock()
	s.Cold.Gate = nil
	s.Cold.Mu.Unlock()
	close(gate)
	req.MaxWaitMillis = 5000
	came := map[int32]bool{} // an answer has what is there, which may be one of them
	eventually(t, "cold data of each partition", func() bool {
		for _, p := range ask(w, req).Topics[0].Partitions {
			if len(p.RecordBatches) > 0 {
				came[p.Partition] = true
			}
		}
		return len(came) == 3
	})
	eventually(t, "cold memory is given back", func() bool { return s.fetch.coldReads.memory.held() == 0 })
	s.Cold.Mu.Lock()
	s.Cold.Err = object.ErrUnavailable
	s.Cold.Mu.Unlock()
	if p := ask(w, req).Topics[0].Partitions[0]; p.ErrorCode != kerr.KafkaStorageError.Code {
		t.Errorf("store away: error %d", p.ErrorCode)
	}
}

func TestAWaitingFetchKeepsNoLongRack(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	req := fetchRequest(12, s.Cluster.AddTopic("t", 1, nil), 0)
	req.Rack = strings.Repeat("x", maxRack+1)
	dial(t, s.Addr).Send(req)
	eventually(t, "the connection is closed", func() bool { return s.Wire.Stats().ClosedOnError == 1 })
}
