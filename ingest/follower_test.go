package ingest

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// TestFollowerServes reads from a real follower: what is in its tail, what is
// in the store, and what comes while the client waits; never more than it
// knows to be acknowledged.
func TestFollowerServes(t *testing.T) {
	cluster := newFakeCluster(1)
	rs := ingesttest.StartShard(t, 3, 4<<20)
	s := startServer(t, cluster, nil)
	row, err := cluster.CreateTopic(context.Background(), NewTopic{Name: "t", Partitions: 1, ReplicationFactor: 1})
	if err != nil {
		t.Fatal(err)
	}
	key := partition.Key{Topic: row.ID}
	rs.Command(&partition.CreatePartition{Key: key, Name: row.Name})
	produce := func(from, n int) {
		t.Helper()
		for i := from; i < from+n; i++ {
			b, info, err := batch.Gate(testBatch(batch.None, fmt.Sprint("v", i)), &batch.GateOptions{MaxBytes: 1 << 20, MaxUncompressed: 1 << 20, TimestampBeforeMax: -1, TimestampAfterMax: -1, Codec: batch.CodecProducer})
			if err != nil {
				t.Fatal(err)
			}
			rs.Command(&partition.Produce{Key: key, Batch: b, Info: info})
		}
	}
	produce(0, 6)
	follower := rs.All[0]
	if follower == rs.Leader {
		follower = rs.All[1]
	}
	knows := func(hw int64) {
		t.Helper()
		eventually(t, fmt.Sprintf("the follower knows of high watermark %d", hw), func() bool {
			v, ok := follower.Set.View(key)
			return ok && v.HW >= hw
		})
	}
	knows(6)
	leader := rs.Leader
	s.partitions.Replicas = ingesttest.Only(follower) // before the first connection
	w := dial(t, s.addr)
	fetch := func(offset int64, wait int32) kmsg.FetchResponseTopicPartition {
		t.Helper()
		req := fetchRequest(17, row, offset)
		req.MaxWaitMillis = wait
		return ask[*kmsg.FetchResponse](w, req).Topics[0].Partitions[0]
	}
	p := fetch(0, 0)
	if p.ErrorCode != 0 || p.HighWatermark != 6 || !bytes.Contains(p.RecordBatches, []byte("v5")) {
		t.Errorf("tail: error %d, high watermark %d, %d bytes", p.ErrorCode, p.HighWatermark, len(p.RecordBatches))
	}
	all := p.RecordBatches

	// What is tiered is read from the store, by the follower's own manifest.
	rng, ok := leader.Set.Seal(1 << 40)
	if !ok {
		t.Fatal("nothing to seal")
	}
	for _, sp := range rng.Partitions {
		for _, ref := range sp.Batches {
			view, err := leader.Payload(ref.Index, ref.Term)
			if err != nil {
				t.Fatal(err)
			}
			s.cold.Add(leader.Set.Manifest().Shard, sp.Ref, bytes.Clone(view.Bytes()[ref.Pos:ref.Pos+ref.Len]), ref)
			view.Release()
		}
	}
	rs.Command(&partition.TierSegment{Row: format.SegmentRow{
		Key: "s/1", FirstIndex: rng.First, LastIndex: rng.Last, Size: rng.Bytes, FooterLen: 64, Batches: 1, Records: 1,
	}})
	eventually(t, "the follower knows that it is tiered", func() bool {
		v, _ := follower.Set.View(key)
		return v.TieredEnd == 6
	})
	if p := fetch(0, 20_000); p.ErrorCode != 0 || !bytes.Equal(p.RecordBatches, all) {
		t.Errorf("store: error %d, %d bytes, expected %d", p.ErrorCode, len(p.RecordBatches), len(all))
	}

	// A poll at the end waits for what the leader acknowledges next.
	req := fetchRequest(17, row, 6)
	req.MaxWaitMillis = 15_000
	w.Send(req)
	produce(6, 1)
	if p := w.Receive(req, w.Correlation).(*kmsg.FetchResponse).Topics[0].Partitions[0]; p.ErrorCode != 0 || !bytes.Contains(p.RecordBatches, []byte("v6")) || p.HighWatermark != 7 {
		t.Errorf("long poll: error %d, high watermark %d", p.ErrorCode, p.HighWatermark)
	}
	if p := fetch(9, 0); p.ErrorCode != kerr.OffsetNotAvailable.Code {
		t.Errorf("above what it has: error %d", p.ErrorCode)
	}
	if p := fetch(-1, 0); p.ErrorCode != kerr.OffsetOutOfRange.Code {
		t.Errorf("below the start: error %d", p.ErrorCode)
	}
	if got := ask[*kmsg.ProduceResponse](w, produceRequest(9, row, 0, -1, testBatch(batch.None, "x"))).Topics[0].Partitions[0].ErrorCode; got != kerr.NotLeaderForPartition.Code {
		t.Errorf("produce to a follower: error %d", got)
	}
}

// A follower may be unable to use the store. At the log's end, to come back means nothing.
func TestWhoComesBackFromAFollowerIsServed(t *testing.T) {
	cluster := newFakeCluster(1, "a", "b", "c")
	s := startServer(t, cluster, nil)
	create(t, s, "t", 1, nil)
	row := topicOf(t, s, "t")
	fill(t, s, row, 0, "cold")
	cluster.Replicas[1].Tier(t, s.cold)
	w := dial(t, s.addr)
	for i, step := range []struct {
		offset int64
		sentTo int32
	}{{0, 2}, {0, -1}, {1, 2}, {1, 2}} {
		req := fetchRequest(12, row, step.offset)
		req.Rack, req.MaxWaitMillis, req.MinBytes = "b", 60_000, 1
		p := ask[*kmsg.FetchResponse](w, req).Topics[0].Partitions[0]
		if p.PreferredReadReplica != step.sentTo || (len(p.RecordBatches) > 0) != (step.sentTo < 0) {
			t.Errorf("fetch %d: expected replica %d, found %+v", i, step.sentTo, p)
		}
	}
}

func TestAFollowerDescribesProducers(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "t", 1, nil)
	row, w := topicOf(t, s, "t"), dial(t, s.addr)
	b := batch.NewBuilder(batch.BuilderOptions{Producer: &batch.Producer{ID: 9}}).Add(1, nil, nil).Build()
	ask[kmsg.Response](w, produceRequest(9, row, 0, -1, b))

	replica := s.cluster.Replicas[row.Shards[0]]
	replica.Change(func() { replica.Lead.Ready = false })
	req := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
	describe := func() kmsg.DescribeProducersResponseTopicPartition {
		return ask[*kmsg.DescribeProducersResponse](w, req).Topics[0].Partitions[0]
	}
	if p := describe(); p.ErrorCode != 0 || len(p.ActiveProducers) != 1 || p.ActiveProducers[0].ProducerID != 9 {
		t.Errorf("expected producer 9, found %+v", p)
	}

	replica.Change(func() { replica.Lead.Ready = true })
	replica.Command(&partition.DeletePartition{Key: partition.Key{Topic: row.ID}})
	replica.Change(func() { replica.Lead.Ready = false })
	if p := describe(); p.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("a follower without the partition: expected a refusal, found %+v", p)
	}
}
