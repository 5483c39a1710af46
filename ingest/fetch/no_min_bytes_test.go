package fetch

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/metadata"
)

// withoutMinBytes is a fetch as brod makes it, if it has one partition.
func withoutMinBytes(row *metadata.Topic, offsets ...int64) *kmsg.FetchRequest {
	req := fetchRequest(12, row, offsets...)
	req.MinBytes, req.MaxWaitMillis = 0, 20_000
	return req
}

func TestTheEndOfTheLogIsNoErrorWithoutMinBytes(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", 1, nil)
	fill(t, s, row, 0, "read")

	if got := ask(dial(t, s.Addr), withoutMinBytes(row, 1)).Topics[0].Partitions[0]; got.ErrorCode != 0 || got.HighWatermark != 1 {
		t.Errorf("expected an empty response with the high watermark 1, found %+v", got)
	}
}

// A client that gets an error does not look at the preferred replica, and would ask the leader for ever.
func TestARedirectIsNoErrorWithoutMinBytes(t *testing.T) {
	cluster := ingesttest.NewCluster(1, "a")
	cluster.AddReader(7, "b")
	s := startServer(t, cluster, nil)
	row := cluster.AddTopic("t", 1, nil)
	fill(t, s, row, 0, "cold")
	cluster.Replicas[1].Tier(t, s.Cold)

	req := withoutMinBytes(row, 0)
	req.Rack = "b"
	if got := ask(dial(t, s.Addr), req).Topics[0].Partitions[0]; got.ErrorCode != 0 || got.PreferredReadReplica != 7 {
		t.Errorf("expected to be sent to the reader 7, found %+v", got)
	}
}

// The store has answered, and has no batch at these offsets. Another try would bring the same.
func TestAGapInTheStoreIsNoErrorWithoutMinBytes(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", 1, nil)
	fill(t, s, row, 0, "gone")
	s.Cluster.Replicas[1].Tier(t, ingesttest.NewCold())

	if got := ask(dial(t, s.Addr), withoutMinBytes(row, 0)).Topics[0].Partitions[0]; got.ErrorCode != 0 || len(got.RecordBatches) > 0 {
		t.Errorf("expected an empty response, found %+v", got)
	}
}

// Who fetches several partitions knows that some get nothing. After an error it would pause them.
func TestWaitingForATurnIsNoErrorWithoutMinBytes(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", 2, map[string]string{"thermocline.replay.max.drift.ms": "0"})
	fillHours(t, s, row, 0, 1, 2)
	fillHours(t, s, row, 1, 9)
	s.Cluster.Replicas[1].Tier(t, s.Cold)

	got := askUntilRecords(t, dial(t, s.Addr), withoutMinBytes(row, 0, 0))
	if !slices.Equal(batchesOf(got), []int64{1, 0}) || got.Topics[0].Partitions[1].ErrorCode != 0 {
		t.Errorf("expected one batch of the first partition and no error, found %+v", got.Topics)
	}
}
