package ingest

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/ingest/reader"
	"thermocline/metadata"
	"thermocline/tiering/object"
)

// leadersOf answers from the shards' state, as their leaders do.
type leadersOf struct {
	*fakeCluster
	away bool // nobody answers
}

func (l *leadersOf) Look(_ context.Context, places []reader.Place) []*partition.View {
	views := make([]*partition.View, len(places))
	for i, p := range places {
		if v, ok := l.Replicas[p.Shard].Set.View(p.Key); ok && !l.away {
			aborted := v.Aborted(max(p.From, 0), min(v.LSO, v.TieredEnd))
			if p.From < 0 {
				aborted = nil
			}
			v.SetAborted(aborted)
			views[i] = &v
		}
	}
	return views
}

// noReplicas is a broker without shards.
type noReplicas struct{}

func (noReplicas) Replica(metadata.ShardID) (backend.Replica, bool) { return nil, false }

// TestReaderServesTheStore: a broker without shards sends what is in the store, and
// sends consumers back to the leader for all else, without keeping them waiting.
func TestReaderServesTheStore(t *testing.T) {
	cluster := newFakeCluster(1, "a")
	writer := startServer(t, cluster, nil)
	create(t, writer, "t", 1, nil)
	row := topicOf(t, writer, "t")
	fill(t, writer, row, 0, "one", "two", "three")
	cluster.Replicas[1].Tier(t, writer.cold)
	fill(t, writer, row, 0, "four")

	leaders := &leadersOf{fakeCluster: cluster}
	s := startServer(t, cluster, func(c *Config) { c.Leaders = leaders })
	s.partitions.Replicas, s.partitions.Cold = noReplicas{}, writer.cold // before the first connection
	w := dial(t, s.addr)
	fetch := func(version int16, offset int64) kmsg.FetchResponseTopicPartition {
		t.Helper()
		req := fetchRequest(version, row, offset)
		req.MaxWaitMillis, req.MinBytes = 60_000, 1<<20
		return ask[*kmsg.FetchResponse](w, req).Topics[0].Partitions[0]
	}
	for _, version := range []int16{11, 12, 17} {
		p := fetch(version, 1)
		if p.ErrorCode != 0 || p.PreferredReadReplica != -1 || p.HighWatermark != 4 || !bytes.Contains(p.RecordBatches, []byte("three")) || bytes.Contains(p.RecordBatches, []byte("four")) {
			t.Errorf("version %d, store: error %d, preferred %d, high watermark %d, %q", version, p.ErrorCode, p.PreferredReadReplica, p.HighWatermark, p.RecordBatches)
		}
		for what, offset := range map[string]int64{"tail": 3, "end": 4, "above the end": 9, "below the start": -1} {
			if p := fetch(version, offset); p.ErrorCode != 0 || p.PreferredReadReplica != 1 || len(p.RecordBatches) != 0 {
				t.Errorf("version %d, %s: error %d, preferred %d, %d bytes", version, what, p.ErrorCode, p.PreferredReadReplica, len(p.RecordBatches))
			}
		}
	}
	if p := fetch(10, 0); p.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("a client that knows of no followers: error %d", p.ErrorCode)
	}

	// What is deleted while the store is slow is not sent.
	gate := make(chan struct{})
	reads := func() int { writer.cold.Mu.Lock(); defer writer.cold.Mu.Unlock(); return writer.cold.Reads }
	before := reads()
	writer.cold.Mu.Lock()
	writer.cold.Gate = gate
	writer.cold.Mu.Unlock()
	req := fetchRequest(12, row, 0)
	req.MaxWaitMillis, req.MinBytes = 60_000, 1
	w.Send(req)
	eventually(t, "the store is read", func() bool { return reads() > before })
	cluster.Replicas[1].Command(&partition.DeleteRecords{Key: partition.Key{Topic: row.ID}, Offset: 2})
	time.AfterFunc(1100*time.Millisecond, func() { close(gate) }) // The leader's report counts for a second.
	if p := w.Receive(req, w.Correlation).(*kmsg.FetchResponse).Topics[0].Partitions[0]; len(p.RecordBatches) != 0 || p.PreferredReadReplica != 1 {
		t.Errorf("deleted meanwhile: preferred %d, %q", p.PreferredReadReplica, p.RecordBatches)
	}

	writer.cold.Mu.Lock()
	writer.cold.Err = object.ErrNotFound
	writer.cold.Mu.Unlock()
	if p := fetch(12, 2); p.ErrorCode != 0 || p.PreferredReadReplica != 1 {
		t.Errorf("without the store: error %d, preferred %d", p.ErrorCode, p.PreferredReadReplica)
	}

	leaders.away = true
	if p := fetch(12, 2); p.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("without an answer of the leader: error %d", p.ErrorCode)
	}
	if got := ask[*kmsg.ProduceResponse](w, produceRequest(9, row, 0, -1, nil)).Topics[0].Partitions[0].ErrorCode; got != kerr.NotLeaderForPartition.Code {
		t.Errorf("produce to a reader: error %d", got)
	}
}

// TestConsumersAreSentToReaders: replays of clients in a reader's rack, and only
// those; the readers of a rack share a topic's partitions.
func TestConsumersAreSentToReaders(t *testing.T) {
	cluster := newFakeCluster(1, "a")
	cluster.AddReader(7, "b")
	cluster.AddReader(8, "b")
	cluster.AddReader(9, "c")
	s := startServer(t, cluster, nil)
	create(t, s, "t", 4, nil)
	row := topicOf(t, s, "t")
	for p := range int32(4) {
		fill(t, s, row, p, "old")
	}
	cluster.Replicas[1].Tier(t, s.cold)
	for p := range int32(4) {
		fill(t, s, row, p, "new")
	}
	w := dial(t, s.addr)
	sent := func(rack string, offset int64) (to []int32) {
		t.Helper()
		w := dial(t, s.addr) // who comes back is not sent again
		req := fetchRequest(12, row, offset, offset, offset, offset)
		req.Rack = rack
		eventually(t, "each partition's records, or who has them", func() bool { // the store may take its time
			to = nil
			for _, p := range ask[*kmsg.FetchResponse](w, req).Topics[0].Partitions {
				if p.PreferredReadReplica >= 0 && len(p.RecordBatches) > 0 || p.ErrorCode != 0 {
					t.Errorf("rack %q, offset %d: %d bytes, preferred %d, error %d", rack, offset, len(p.RecordBatches), p.PreferredReadReplica, p.ErrorCode)
				}
				if p.PreferredReadReplica >= 0 || len(p.RecordBatches) > 0 {
					to = append(to, p.PreferredReadReplica)
				}
			}
			return len(to) == len(req.Topics[0].Partitions)
		})
		slices.Sort(to)
		return to
	}
	here := []int32{-1, -1, -1, -1}
	for _, c := range []struct {
		rack   string
		offset int64
		want   []int32
	}{
		{"b", 0, []int32{7, 7, 8, 8}}, {"c", 0, []int32{9, 9, 9, 9}},
		{"b", 1, here}, {"", 0, here}, {"a", 0, here}, {"elsewhere", 0, here},
	} {
		if got := sent(c.rack, c.offset); !slices.Equal(got, c.want) {
			t.Errorf("rack %q, offset %d: sent to %v, expected %v", c.rack, c.offset, got, c.want)
		}
	}

	// Java's consumers go where they are sent only if Metadata lists that replica.
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 12
	resp := ask[*kmsg.MetadataResponse](w, req)
	if len(resp.Brokers) != 4 {
		t.Errorf("metadata: %d brokers", len(resp.Brokers))
	}
	fetch := fetchRequest(12, row, 0, 0, 0, 0)
	fetch.Rack = "b"
	for i, p := range ask[*kmsg.FetchResponse](w, fetch).Topics[0].Partitions {
		for _, listed := range [][]int32{resp.Topics[0].Partitions[p.Partition].Replicas, resp.Topics[0].Partitions[p.Partition].ISR} {
			if len(listed) != 3 || listed[0] != 1 || !slices.Contains(listed, p.PreferredReadReplica) {
				t.Errorf("partition %d: sent to %d, listed are %v", i, p.PreferredReadReplica, listed)
			}
		}
	}
	described := kmsg.NewPtrDescribeTopicPartitionsRequest()
	described.ResponsePartitionLimit = 10
	if p := ask[*kmsg.DescribeTopicPartitionsResponse](w, described).Topics[0].Partitions[0]; !slices.Equal(p.Replicas, []int32{1}) {
		t.Errorf("tools are told of replicas %v", p.Replicas)
	}

	cluster.Mu.Lock()
	cluster.Disconnected = map[metadata.BrokerID]bool{9: true}
	cluster.Mu.Unlock()
	if got := sent("c", 0); !slices.Equal(got, here) {
		t.Errorf("to a reader that has gone: sent to %v", got)
	}
}

// TestStandIns: franz-go is told of brokers that take the calls for a reader that has
// gone, one of its rack if there is one; others are not.
func TestStandIns(t *testing.T) {
	cluster := newFakeCluster(1, "a")
	cluster.AddReader(7, "b")
	cluster.departed = []metadata.Broker{{ID: 8, Rack: "b", Reader: true}, {ID: 9, Rack: "c", Reader: true}}
	s := startServer(t, cluster, nil)
	for software, want := range map[string]map[int32]int32{
		"kgo": {1: cluster.Live[0].KafkaPort, 7: 9107, 8: 9107, 9: cluster.Live[0].KafkaPort}, "librdkafka": {1: cluster.Live[0].KafkaPort, 7: 9107},
	} {
		w := dial(t, s.addr)
		versions := kmsg.NewPtrApiVersionsRequest()
		versions.Version, versions.ClientSoftwareName, versions.ClientSoftwareVersion = 3, software, "1"
		ask[*kmsg.ApiVersionsResponse](w, versions)
		req := kmsg.NewPtrMetadataRequest()
		req.Version = 12
		found := map[int32]int32{}
		for _, b := range ask[*kmsg.MetadataResponse](w, req).Brokers {
			found[b.NodeID] = b.Port
		}
		if !maps.Equal(found, want) {
			t.Errorf("%s: found ports %v, expected %v", software, found, want)
		}
	}
}

// Who comes back to the same offset without having read on cannot reach the reader. This one has read on.
func TestASecondReplayIsSentToTheReaderToo(t *testing.T) {
	cluster := newFakeCluster(1, "a")
	cluster.AddReader(7, "b")
	s := startServer(t, cluster, nil)
	create(t, s, "t", 1, nil)
	row := topicOf(t, s, "t")
	fill(t, s, row, 0, "old")
	cluster.Replicas[1].Tier(t, s.cold)

	w := dial(t, s.addr)
	sentTo := func(offset int64) int32 {
		req := fetchRequest(12, row, offset)
		req.Rack, req.MaxWaitMillis = "b", 1000 // At the end it waits, for longer than a consumer may take to find a reader.
		return ask[*kmsg.FetchResponse](w, req).Topics[0].Partitions[0].PreferredReadReplica
	}
	if got := []int32{sentTo(0), sentTo(1), sentTo(0)}; !slices.Equal(got, []int32{7, -1, 7}) {
		t.Errorf("it was sent to %v", got)
	}
}
