package ingest

import (
	"log/slog"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/fetch/offsetlog"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/batch"
)

type silentCoordinators struct{}

func (silentCoordinators) Observe(func(uint32, uint64, []partition.CoordinatorRecord)) {}

// The partition has what a former leader wrote. A new reader skips that, and one that is behind still gets it.
func TestANewLeaderKeepsOutOfDateOffsetRecords(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	s.partitions.Offsets = offsetlog.New(silentCoordinators{}, slog.New(slog.DiscardHandler), time.Now) // before the first connection
	row := s.cluster.AddTopic(metadata.OffsetsTopic, 1, nil)
	s.cluster.Replicas[row.Shards[0]].Command(&partition.Produce{Key: partition.Key{Topic: row.ID}, Batch: testBatch(batch.None, "a", "b")})
	w := dial(t, s.addr)

	earliest := []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: earliestOffset}}
	req := &kmsg.ListOffsetsRequest{Version: 1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: row.Name, Partitions: earliest}}}
	if p := ask[*kmsg.ListOffsetsResponse](w, req).Topics[0].Partitions[0]; p.ErrorCode != 0 || p.Offset != 2 {
		t.Errorf("expected a new reader to begin at offset 2, found %+v", p)
	}

	if p := ask[*kmsg.FetchResponse](w, fetchRequest(12, row, 0)).Topics[0].Partitions[0]; p.ErrorCode != 0 || len(p.RecordBatches) == 0 {
		t.Errorf("expected the records from offset 0 on, found %+v", p)
	}
}
