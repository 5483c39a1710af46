package fetch

import (
	"bytes"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/index"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire/wiretest"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

// The transaction begins behind the fetch's offset, and its marker is not in the store yet.
func TestColdRecordsThatWereAbortedInTheTailAreNamed(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row, r := s.Cluster.AddTopic("t", 1, nil), s.Cluster.Replicas[1]
	fill(t, s, row, 0, "stable", "stable")

	b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 7}})
	begun := r.Command(&partition.BeginTransaction{Key: keyOf(row), ProducerID: 7, Number: 1})
	written := r.Command(&partition.Produce{Key: keyOf(row), Batch: b.Add(1, nil, []byte("aborted")).Build()})
	r.Tier(t, s.Cold)
	ended := r.Command(&partition.EndTransaction{Key: keyOf(row), ProducerID: 7, Number: 1})
	if err := errors.Join(begun.Err, written.Err, ended.Err); err != nil {
		t.Fatal(err)
	}

	req := fetchRequest(12, row, 0)
	req.IsolationLevel, req.MaxWaitMillis = 1, forEver
	got := ask(dial(t, s.Addr), req).Topics[0].Partitions[0]
	if named := got.AbortedTransactions; !bytes.Contains(got.RecordBatches, []byte("aborted")) || len(named) != 1 || named[0].FirstOffset != 2 {
		t.Errorf("expected the records with the transaction at offset 2, found %q and %+v", got.RecordBatches, named)
	}
}

// Else the fetch would respond without records, long before its time is over.
func TestAReadForWhichTheStoreWasLateIsMadeAgain(t *testing.T) {
	all := newColdReads(&Options{ColdMemory: 1 << 20, ColdPace: new(index.Pace)})
	for wait, again := range map[time.Duration]bool{time.Hour: false, -time.Hour: true} {
		read := &coldRead{all: all, cancel: func() {}, done: make(chan struct{}), stalledUntil: time.Now().Add(wait)}
		close(read.done)

		work := background{req: &request{}, read: read}
		if work.beginPass(); (work.read == nil) != again {
			t.Errorf("%v before the next try: expected a new read: %v", wait, again)
		}
	}
}

// The response's limit leaves each partition less than a poll, though each has more than that in the store.
func TestAPollIsFilledFromSeveralShortColdReads(t *testing.T) {
	const partitions, wanted = 4, 100
	s, all := startColdShares(t, partitions, 10*wanted)

	// A poll that comes before all shares are open may have only one partition.
	for i := range 10 {
		w := s.worker(strconv.Itoa(i))
		req := w.request(wanted, forEver)
		req.MaxBytes, req.Topics[0].Partitions = 120_000, all

		got, from := int64(0), 0
		for _, p := range wiretest.Ask[*kmsg.ShareFetchResponse](w.Client, req).Topics[0].Partitions {
			from += min(len(p.AcquiredRecords), 1)
			for _, a := range p.AcquiredRecords {
				got += a.LastOffset - a.FirstOffset + 1
			}
		}
		if got == wanted && from > 1 {
			return
		}
	}
	t.Errorf("no poll has had %d records of several partitions", wanted)
}

// Once the records are copied, the cache may give their memory to another GET.
func TestAResponseHasTheCopyThatACrowdedCacheMakes(t *testing.T) {
	shard, store := tieringtest.New(1), memory.New(memory.Options{})
	written := batch.NewBuilder(batch.BuilderOptions{}).Add(1, nil, make([]byte, 3<<20)).Build()
	shard.Append([]format.PartitionRef{0}, func(format.PartitionRef, int64) batch.Batch { return written })

	sealer, err := tiering.Start(tiering.Options{
		Cluster: "c", Shard: 1, Term: 1, Source: shard, Committer: shard, Store: store,
		SegmentBytes: 1 << 40, SegmentAge: time.Hour, Tick: time.Hour, PaceFactor: -1,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer sealer.Stop()
	if err := errors.Join(sealer.Roll(t.Context()), sealer.Settle(t.Context())); err != nil {
		t.Fatal(err)
	}

	reader := index.NewReader(store, index.Options{Cluster: "c", DataBytes: 4 << 20})
	defer reader.Close()
	data, err := reader.Read(t.Context(), index.ReadRequest{Partition: index.Partition{Manifest: shard.Manifest(), TieredEnd: 1}, MinOne: true, Tentative: true})
	if err != nil {
		t.Fatal(err)
	}
	defer data.Release()

	cached, response := data.Pieces[0], partitionResponse{pieces: data.Pieces, bytes: data.Bytes}
	new(coldRead).noteSent(data, &response)
	if clear(cached); !bytes.Equal(bytes.Join(response.pieces, nil), shard.Partition(0).Batches[0]) {
		t.Error("the response has changed with the cache's memory")
	}
}
