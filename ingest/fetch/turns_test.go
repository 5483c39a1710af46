package fetch

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/index"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
)

// fillHours appends one batch for each hour.
func fillHours(t *testing.T, s *testServer, row *metadata.Topic, p int32, hours ...int64) {
	t.Helper()
	for _, hour := range hours {
		built := batch.NewBuilder(batch.BuilderOptions{}).Add(hour*time.Hour.Milliseconds(), nil, []byte("v")).Build()
		b, info, err := batch.Gate(built, &batch.GateOptions{TimestampBeforeMax: -1, TimestampAfterMax: -1, Codec: batch.CodecProducer})
		if err != nil {
			t.Fatal(err)
		}

		key := partition.Key{Topic: row.ID, Partition: p}
		if out := s.Cluster.Replicas[1].Command(&partition.Produce{Key: key, Batch: b, Info: info}); out.Err != nil {
			t.Fatal(out.Err)
		}
	}
}

// batchesOf counts the batches that a response has of each partition.
func batchesOf(r *kmsg.FetchResponse) []int64 {
	counts := make([]int64, len(r.Topics[0].Partitions))
	for _, p := range r.Topics[0].Partitions {
		eachBatch([][]byte{p.RecordBatches}, func(batchHead) bool {
			counts[p.Partition]++
			return true
		})
	}
	return counts
}

// askUntilRecords repeats a fetch while a replay waits for more partitions. That wait is no error.
func askUntilRecords(t *testing.T, conn *wiretest.Client, req *kmsg.FetchRequest) *kmsg.FetchResponse {
	t.Helper()
	for began := time.Now(); time.Since(began) < time.Minute; {
		got := ask(conn, req)
		if slices.ContainsFunc(got.Topics[0].Partitions, func(p kmsg.FetchResponseTopicPartition) bool { return len(p.RecordBatches) > 0 || p.ErrorCode != 0 }) {
			return got
		}
	}

	t.Fatal("no records have come within a minute")
	return nil
}

// librdkafka's first fetch has only the partitions whose offsets it has got by then.
func TestALeaderWaitsForMorePartitionsOnceForAConnection(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", 2, map[string]string{"thermocline.replay.max.drift.ms": "0"})
	fillHours(t, s, row, 0, 1)
	fillHours(t, s, row, 1, 1)
	s.Cluster.Replicas[1].Tier(t, s.Cold)

	conn, req := dial(t, s.Addr), fetchRequest(12, row, 0, 0)
	req.MaxWaitMillis = 20_000
	began := time.Now()
	if askUntilRecords(t, conn, req); time.Since(began) < arrivalTime {
		t.Errorf("the first replay has got records after %v, expected %v", time.Since(began), arrivalTime)
	}

	if got := batchesOf(ask(conn, req)); !slices.Equal(got, []int64{1, 1}) {
		t.Errorf("expected the second replay to begin at once, found %v batches", got)
	}
	if got := batchesOf(ask(dial(t, s.Addr), withoutMinBytes(row, 0))); got[0] != 1 {
		t.Errorf("a client that skips an offset at an empty response has got %v batches", got)
	}
}

func TestATopicsDriftHoldsPartitionsBack(t *testing.T) {
	for drift, want := range map[string][]int64{"7200000": {3, 0, 0}, "0": {1, 0, 0}, "-1": {4, 2, 0}} {
		s := startServer(t, ingesttest.NewCluster(1), nil)
		row := s.Cluster.AddTopic("t", 3, map[string]string{"thermocline.replay.max.drift.ms": drift})
		fillHours(t, s, row, 0, 1, 2, 3, 4)
		fillHours(t, s, row, 1, 9, 10)
		s.Cluster.Replicas[1].Tier(t, s.Cold)

		w, offsets := dial(t, s.Addr), make([]int64, 3)
		for fetches := 0; !slices.Equal(offsets, []int64{4, 2, 0}); fetches++ {
			req := fetchRequest(12, row, offsets...)
			req.MaxWaitMillis = 20_000
			got := batchesOf(ask(w, req))
			if fetches == 0 && drift != "-1" && slices.Max(got) == 0 {
				got = batchesOf(askUntilRecords(t, w, req))
			}
			if fetches == 0 && !slices.Equal(got, want) || fetches == 10 {
				t.Fatalf("drift %s, fetch %d: found %v batches at %v, and expected %v at first", drift, fetches, got, offsets, want)
			}

			for p, n := range got {
				offsets[p] += n
			}
		}
	}
}

// lateStore has two partitions with a batch each, which the store gives only once the returned channel is closed.
func lateStore(t *testing.T) (*testServer, *metadata.Topic, chan struct{}) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", 2, nil)
	fill(t, s, row, 0, "cold")
	fill(t, s, row, 1, "cold")
	s.Cluster.Replicas[1].Tier(t, s.Cold)

	s.Cold.Mu.Lock()
	defer s.Cold.Mu.Unlock()
	s.Cold.Gate = make(chan struct{})
	return s, row, s.Cold.Gate
}

func TestFetchesThatWaitForALateStore(t *testing.T) {
	for name, tc := range map[string]struct {
		minBytes, maxWait int32
		offsets           []int64
	}{
		"no min_bytes":                   {0, 20_000, []int64{0, 0}},
		"one partition and no min_bytes": {0, 1, []int64{0}},
	} {
		s, row, gate := lateStore(t)
		time.AfterFunc(20*backgroundGrace, func() { close(gate) })

		req := fetchRequest(12, row, tc.offsets...)
		req.MinBytes, req.MaxWaitMillis = tc.minBytes, tc.maxWait
		if got := ask(dial(t, s.Addr), req); !slices.Contains(batchesOf(got), 1) {
			t.Errorf("%s: expected records, found %+v", name, got.Topics)
		}
	}
}

func TestALongPollEndsWhenAnotherPartitionGoesToTheStore(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", 2, nil)
	fill(t, s, row, 0, "cold")
	s.Cluster.Replicas[1].Tier(t, s.Cold)

	conn := dial(t, s.Addr)
	req := fetchRequest(12, row, 0, 0)
	req.MinBytes, req.MaxWaitMillis = 100_000, 600_000
	conn.Send(req)
	eventually(t, "the fetch has read the first partition", func() bool {
		s.Cold.Mu.Lock()
		defer s.Cold.Mu.Unlock()
		return s.Cold.Reads > 0
	})

	fill(t, s, row, 1, "later")
	s.Cluster.Replicas[1].Tier(t, s.Cold)

	if got := batchesOf(conn.Receive(req, conn.Correlation).(*kmsg.FetchResponse)); got[0] != 1 {
		t.Errorf("expected the batch of the first partition, found %v", got)
	}
}

// kafka-go and rskafka give a storage error to the application.
func TestALateStoreIsNoError(t *testing.T) {
	for maxWait, offsets := range map[int32][]int64{100: {0, 0}, 1000: {0}} {
		s, row, _ := lateStore(t)
		req := fetchRequest(12, row, offsets...)
		req.MinBytes, req.MaxWaitMillis = 1, maxWait

		if got := ask(dial(t, s.Addr), req).Topics[0].Partitions[0]; got.ErrorCode != 0 || len(got.RecordBatches) > 0 {
			t.Errorf("after %d ms: expected an empty response, found %+v", maxWait, got)
		}
	}
}

// brod would skip an offset.
func TestOnePartitionWithoutMinBytesIsNeverEmpty(t *testing.T) {
	s, row, _ := lateStore(t)
	req := fetchRequest(12, row, 0)
	req.MinBytes, req.MaxWaitMillis = 0, 1

	if got := ask(dial(t, s.Addr), req).Topics[0].Partitions[0]; got.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("expected an error that clients retry, found %+v", got)
	}
}

// An error would send it from its reader back to the leaders, where no drift holds.
func TestAConsumerWithARackGetsNoErrorForWaiting(t *testing.T) {
	s, row, _ := lateStore(t)
	req := fetchRequest(12, row, 0)
	req.MinBytes, req.MaxWaitMillis, req.Rack = 0, 1, "replay"

	if got := ask(dial(t, s.Addr), req).Topics[0].Partitions[0]; got.ErrorCode != 0 {
		t.Errorf("expected an empty response, found %+v", got)
	}
}

func TestADriftDoesNotHoldBackAProbe(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", 2, map[string]string{"thermocline.replay.max.drift.ms": "0"})
	fillHours(t, s, row, 0, 1, 2)
	fillHours(t, s, row, 1, 9)
	s.Cluster.Replicas[1].Tier(t, s.Cold)

	req := fetchRequest(12, row, 0, 0)
	req.MaxWaitMillis = 20_000
	MarkProbe(req)
	if got := batchesOf(ask(dial(t, s.Addr), req)); !slices.Equal(got, []int64{2, 1}) {
		t.Errorf("found %v batches", got)
	}
}

// The commands of 0.3.0 ask in this way. After an empty response, `topic trim --before -N` would delete too much.
func TestAFetchWithRoomForOnePartitionWaitsForNoOthers(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", 1, map[string]string{"thermocline.replay.max.drift.ms": "0"})
	fillHours(t, s, row, 0, 1)
	s.Cluster.Replicas[1].Tier(t, s.Cold)

	for _, limit := range []int32{1, 1 << 20} {
		req := fetchRequest(12, row, 0)
		req.MaxWaitMillis, req.MaxBytes, req.Topics[0].Partitions[0].PartitionMaxBytes = 20_000, limit, limit
		if got := batchesOf(ask(dial(t, s.Addr), req)); !slices.Equal(got, []int64{1}) {
			t.Errorf("with a limit of %d bytes: expected a batch, found %v", limit, got)
		}
	}
}

// A batch above its partition's limit needs the one exception of a response, wherever it lies.
func TestALargeBatchIsNotStarvedByTheOtherKind(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", 2, nil)
	fill(t, s, row, 0, "cold")
	s.Cluster.Replicas[1].Tier(t, s.Cold)
	fill(t, s, row, 1, "hot")

	for large := range 2 {
		w, served := dial(t, s.Addr), int64(0)
		for range 100 {
			req := fetchRequest(12, row, 0, 0)
			req.MaxWaitMillis, req.Topics[0].Partitions[large].PartitionMaxBytes = 20_000, 1
			served += batchesOf(ask(w, req))[large]
		}

		if served < 20 {
			t.Errorf("partition %d has got its batch in %d of 100 responses, expected about half", large, served)
		}
	}
}

// Either partition would fill every response.
func TestTheTailAndTheStoreTakeTurns(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", 2, nil)
	fill(t, s, row, 0, "cold", "cold")
	s.Cluster.Replicas[1].Tier(t, s.Cold)
	fill(t, s, row, 1, "hot", "hot")

	w, served := dial(t, s.Addr), make([]int64, 2)
	for range 200 {
		req := fetchRequest(12, row, 0, 0)
		req.MaxBytes, req.MaxWaitMillis = 1, 20_000

		for p, n := range batchesOf(ask(w, req)) {
			served[p] += n
		}
	}

	if slices.Min(served) == 0 || served[0]+served[1] > 200 {
		t.Errorf("expected up to 200 batches, some of each partition, found %v", served)
	}
}

func TestAColdPartitionThatIsNamedTwiceIsSentOnce(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", 2, nil)
	fill(t, s, row, 0, "cold")
	s.Cluster.Replicas[1].Tier(t, s.Cold)

	req := fetchRequest(12, row, 0, 0)
	req.MaxWaitMillis, req.Topics[0].Partitions[1].Partition = 20_000, 0
	if got := batchesOf(ask(dial(t, s.Addr), req)); !slices.Equal(got, []int64{1, 0}) {
		t.Errorf("found %v batches", got)
	}
}

func TestOldVersionsGetAnErrorThatTheyRetry(t *testing.T) {
	s, row, gate := lateStore(t)
	s.Cold.Mu.Lock()
	s.Cold.Err = object.ErrNotFound
	s.Cold.Mu.Unlock()
	close(gate)

	for version, want := range map[int16]*kerr.Error{5: kerr.NotLeaderForPartition, 6: kerr.KafkaStorageError} {
		req := fetchRequest(version, row, 0)
		req.MaxWaitMillis = 20_000
		if got := ask(dial(t, s.Addr), req).Topics[0].Partitions[0].ErrorCode; got != want.Code {
			t.Errorf("version %d: expected %v, found the code %d", version, want, got)
		}
	}
}

// A read gives up on a late store after two seconds, and no other is under way until the next try.
func TestAFetchAwaitsTheStoreBetweenTwoTries(t *testing.T) {
	work := background{req: &request{}, read: &coldRead{stalledUntil: time.Unix(1, 0)}}
	if ahead := work.afterRead(); !ahead.awaitsStore() {
		t.Errorf("the fetch would respond without records: %+v", ahead)
	}
}

// The tools that probe have deadlines of their own, and know what an empty response means.
func TestAProbeKeepsToItsWait(t *testing.T) {
	if req := (request{probe: true}); req.skipsWhenEmpty(1) {
		t.Error("a probe without min_bytes is taken for a client that skips")
	}
}

func TestAnotherUnknownTagMakesNoProbe(t *testing.T) {
	req := kmsg.NewPtrFetchRequest()
	if req.UnknownTags.Set(probeTag+1, []byte{1}); isProbe(req) {
		t.Error("a request without the mark counts as a probe")
	}
	if MarkProbe(req); !isProbe(req) {
		t.Error("the other tag hides the mark")
	}
}

func TestAPollReadsNoMoreForManyColdPartitionsThanForOne(t *testing.T) {
	const partitions, wanted, polls = 32, 10, 10
	s, all := startColdShares(t, partitions, polls*wanted)

	var most atomic.Int64
	s.Cold.Lost = func(index.Partition) error {
		most.Store(max(most.Load(), s.fetch.coldReads.memory.held()))
		return nil
	}

	w := s.worker("a")
	for range polls {
		req := w.request(wanted, forEver)
		req.Topics[0].Partitions = all
		wiretest.Ask[*kmsg.ShareFetchResponse](w.Client, req)
	}

	// The response before may still have its memory.
	if limit := int64(2 * shareColdFactor * minColdBytes); most.Load() == 0 || most.Load() > limit {
		t.Errorf("expected reads of up to %d bytes, found %d", limit, most.Load())
	}
}
