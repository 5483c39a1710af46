package fetch

import (
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// skippedTo needs three empty batches before the marker.
const skippedTo = 2*math.MaxInt32 + 100

func startWithSkip(t *testing.T) (*testServer, *metadata.Topic) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", 1, nil)
	fill(t, s, row, 0, "before")

	for _, command := range (partition.Skip{Key: keyOf(row), From: 1, To: skippedTo}).Commands() {
		if out := s.Cluster.Replicas[1].Command(command); out.Err != nil {
			t.Fatal(out.Err)
		}
	}
	return s, row
}

func kafkaGoFetch(row *metadata.Topic, offset int64, maxBytes int32) *kmsg.FetchRequest {
	req := fetchRequest(10, row, offset)
	req.SessionEpoch, req.MinBytes, req.MaxWaitMillis = -1, 1, 20_000
	req.Topics[0].Partitions[0].LogStartOffset = 0
	req.Topics[0].Partitions[0].PartitionMaxBytes = maxBytes
	return req
}

func firstOffsets(r *kmsg.FetchResponse) (offsets []int64) {
	eachBatch([][]byte{records(r)}, func(b batchHead) bool {
		offsets = append(offsets, b.first)
		return true
	})
	return offsets
}

func TestKafkaGoGetsOnlyRecordsThatSomebodyWrote(t *testing.T) {
	s, row := startWithSkip(t)
	fill(t, s, row, 0, "after")
	w := dial(t, s.Addr)

	for _, place := range []string{"tail", "store"} {
		if got := firstOffsets(ask(w, kafkaGoFetch(row, 0, 1<<20))); !slices.Equal(got, []int64{0, skippedTo}) {
			t.Errorf("%s: expected the two records, found batches at %v", place, got)
		}
		// The marker alone fills this response.
		if got := firstOffsets(ask(w, kafkaGoFetch(row, 1, 1))); !slices.Equal(got, []int64{skippedTo}) {
			t.Errorf("%s: expected the record after the skip, found batches at %v", place, got)
		}
		if got := firstOffsets(ask(w, fetchRequest(10, row, 0))); !slices.Contains(got, skippedTo-1) {
			t.Errorf("%s: expected the marker for another client, found them at %v", place, got)
		}

		if place == "tail" {
			s.Cluster.Replicas[1].Tier(t, s.Cold)
		}
	}
}

func TestKafkaGoWaitsAtASkipAsAtTheEndOfTheLog(t *testing.T) {
	const wait = 200 * time.Millisecond
	s, row := startWithSkip(t)

	req := kafkaGoFetch(row, 1, 1<<20)
	req.MaxWaitMillis = int32(wait.Milliseconds())
	began := time.Now()
	got := ask(dial(t, s.Addr), req).Topics[0].Partitions[0]

	if got.ErrorCode != 0 || len(got.RecordBatches) > 0 || time.Since(began) < wait {
		t.Errorf("expected an empty response after %v, found %+v after %v", wait, got, time.Since(began))
	}
}

func TestTheOldestFetchGetsOnlyRecordsFromEachPartition(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", 3, nil)

	// Partition 0 ends with a skip, 1 has a record behind it, and 2 has none.
	for p := range int32(2) {
		skip := partition.Skip{Key: partition.Key{Topic: row.ID, Partition: p}, To: skippedTo}
		for _, command := range skip.Commands() {
			if out := s.Cluster.Replicas[1].Command(command); out.Err != nil {
				t.Fatal(out.Err)
			}
		}
	}
	fill(t, s, row, 1, "after")
	fill(t, s, row, 2, "plain")

	for _, place := range []string{"tail", "store"} {
		req := fetchRequest(minVersion, row, 0, 0, 0)
		req.MinBytes, req.MaxWaitMillis = 1, 20_000

		found := map[int32][]int64{}
		for _, p := range ask(dial(t, s.Addr), req).Topics[0].Partitions {
			eachBatch([][]byte{p.RecordBatches}, func(b batchHead) bool {
				found[p.Partition] = append(found[p.Partition], b.first)
				return true
			})
		}
		if want := (map[int32][]int64{1: {skippedTo}, 2: {0}}); !reflect.DeepEqual(found, want) {
			t.Errorf("%s: expected batches at %v, found %v", place, want, found)
		}

		if place == "tail" {
			s.Cluster.Replicas[1].Tier(t, s.Cold)
		}
	}
}

func TestOldLibrariesThatKnowMarkersGetThem(t *testing.T) {
	for clientID, want := range map[string]bool{"aiokafka-0.12.0": false, "rdkafka": false, "kafka-python-2.0.2": true, "rskafka": true, "": true} {
		if found := needsRecords(clientID, &kmsg.FetchRequest{Version: minVersion}); found != want {
			t.Errorf("%q: expected %t, found %t", clientID, want, found)
		}
	}
}
