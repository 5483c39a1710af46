package index_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering/format"
)

// Java before 4.1 leaves out the partitions of which it has records in its buffer.
func TestAFetchOfOnePartitionCostsTheOthersNoTurn(t *testing.T) {
	const partitions, apart = 8, 1000

	synctest.Test(t, func(t *testing.T) {
		fetcher := index.NewFetcher(evenSource{900_000_000_000, time.Second})
		defer fetcher.Close()

		var reads []index.FetchRead
		for p := range partitions + 1 {
			partition := index.Partition{Manifest: &format.Manifest{Shard: uint32(p)}, TieredEnd: 1 << 40}
			reads = append(reads, index.FetchRead{ReadRequest: index.ReadRequest{Partition: partition, Offset: int64(p * apart), MaxBytes: 32 << 10}})
		}

		// A response has room for one batch of two records.
		many := index.FetchRequest{Consumer: fetcher.NewConsumer(), Reads: reads[:partitions], MaxBytes: 32 << 10, MinOne: true}
		one := many
		one.Reads = reads[partitions:]

		for round := range int64(3) {
			for range partitions {
				fetchOn(t, fetcher, many)
				fetchOn(t, fetcher, one)
			}

			for p, read := range many.Reads {
				if turns := (read.Offset - int64(p*apart)) / 2; turns != round+1 {
					t.Fatalf("partition %d: expected %d turns, found %d", p, round+1, turns)
				}
			}
		}
	})
}

// oneRecovers fails for all shards, until the last one is back.
type oneRecovers struct {
	last uint32
	back atomic.Bool
}

func (s *oneRecovers) Read(ctx context.Context, req index.ReadRequest) (*index.Data, error) {
	if req.Partition.Manifest.Shard != s.last || !s.back.Load() {
		return nil, errors.New("the object is missing")
	}
	return evenSource{900_000_000_000, time.Second}.Read(ctx, req)
}

func TestLostPartitionsDoNotStarveOneThatHasRecovered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := &oneRecovers{last: 7}
		fetcher := index.NewFetcher(source)
		defer fetcher.Close()

		req := fetchOfEight(fetcher)
		if answers, _ := fetcher.Fetch(t.Context(), req); answers[source.last].Err == nil {
			t.Fatal("expected the partition to fail at first")
		}

		source.back.Store(true)
		req.MaxBytes = 1 // A fetch tries one partition.
		for range req.Reads {
			<-time.After(2 * time.Second)
			if answers, _ := fetcher.Fetch(t.Context(), req); answers[source.last].Data != nil {
				answers[source.last].Data.Release()
				return
			}
		}
		t.Errorf("expected records within %d fetches, found none", len(req.Reads))
	})
}
