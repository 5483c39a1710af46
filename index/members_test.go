package index_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// startHangs is a source that never has the first record of the first partition.
type startHangs struct{ index.Source }

func (s startHangs) Read(ctx context.Context, req index.ReadRequest) (*index.Data, error) {
	if req.Offset == 0 {
		return firstHangs(s).Read(ctx, req)
	}
	return s.Source.Read(ctx, req)
}

// The consumer seeks past a record that does not come, to records that are in the cache.
func TestAPartitionThatFlowsAgainHoldsTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100))
		s.step(0, 0)
		s.maxWait, s.fetcher = 100*time.Millisecond, index.NewFetcher(startHangs{s.reader})
		defer s.fetcher.Close()
		s.consumer = s.fetcher.NewConsumer()

		s.step(0, 0)
		s.step(1, 0)
		<-time.After(index.Patience)

		if s.step(2, 50) {
			t.Error("the second partition has got records 48 minutes ahead of the first")
		}
	})
}

// slowRest takes a second for a read, and brings one batch for each offset that was asked for.
type slowRest struct{}

func (slowRest) Read(ctx context.Context, req index.ReadRequest) (*index.Data, error) {
	data, err := slowSource{}.Read(ctx, req)
	for ; err == nil && data.NextOffset < req.UpTo; data.NextOffset++ {
		b := batch.NewBuilder(batch.BuilderOptions{BaseOffset: data.NextOffset}).Add(1, nil, nil).Build()
		data.Pieces, data.Bytes = append(data.Pieces, b), data.Bytes+len(b)
	}
	return data, err
}

// The next fetch may see a lower end, since it may get its view from another leader.
func TestAReadThatWaitsServesNoRequestThatEndsEarlier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fetcher := index.NewFetcher(slowRest{})
		defer fetcher.Close()
		consumer := fetcher.NewConsumer()

		fetch := func(upTo int64, maxWait time.Duration) *index.Data {
			ctx, cancel := context.WithTimeout(t.Context(), maxWait)
			defer cancel()
			read := index.ReadRequest{Partition: index.Partition{Manifest: &format.Manifest{}, TieredEnd: 100}, UpTo: upTo, MaxBytes: 1 << 20}
			answers, _ := fetcher.Fetch(ctx, index.FetchRequest{Consumer: consumer, MaxBytes: 1 << 20, Reads: []index.FetchRead{{ReadRequest: read}}})
			return answers[0].Data
		}

		fetch(10, time.Millisecond)
		if got := fetch(3, time.Minute); got == nil || got.NextOffset != 3 {
			t.Errorf("expected the offsets below 3, found %+v", got)
		}
	})
}

// Each shard numbers its partitions by itself.
func TestPartitionsOfTwoShardsWithOneNumberAreBothServed(t *testing.T) {
	fetcher := index.NewFetcher(newCompacted(t, 1))
	defer fetcher.Close()

	req := index.FetchRequest{Consumer: fetcher.NewConsumer(), MaxBytes: 1 << 20}
	for shard := range uint32(2) {
		p := index.Partition{Manifest: &format.Manifest{Shard: shard}, TieredEnd: 100}
		req.Reads = append(req.Reads, index.FetchRead{ReadRequest: index.ReadRequest{Partition: p, MaxBytes: 1 << 20}})
	}

	answers, _ := fetcher.Fetch(t.Context(), req)
	for shard, a := range answers {
		if a.Data == nil {
			t.Errorf("shard %d: expected records, found none and the error %v", shard, a.Err)
		}
	}
}

// Its former self would count as a partition that has left the fetch, and hold all back.
func TestAPartitionThatMovesStaysTheSame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStepper(t, minutes(100), minutes(100))
		fetch := func(shard uint32, offset int64) bool {
			read := index.FetchRead{Key: format.Key{Partition: 1}, MaxDrift: s.drift}
			read.ReadRequest = index.ReadRequest{Partition: s.partition(0), Offset: offset, MaxBytes: 3000}

			// The stored offsets are on loan from the former shard.
			if p := &read.Partition; shard != p.Manifest.Shard {
				p.Lenders = map[uint32]*format.Manifest{p.Manifest.Shard: p.Manifest}
				p.Loans = []format.Loan{{Shard: p.Manifest.Shard, Ref: p.Ref, End: p.TieredEnd}}
				p.Manifest = &format.Manifest{Shard: shard}
			}

			other := index.FetchRead{MaxDrift: s.drift, ReadRequest: index.ReadRequest{Partition: s.partition(1), Offset: offset, MaxBytes: 3000}}
			answers, _ := s.fetcher.Fetch(t.Context(), index.FetchRequest{Consumer: s.consumer, MaxBytes: 1 << 20, Reads: []index.FetchRead{read, other}})
			for _, a := range answers {
				if a.Data != nil {
					a.Data.Release()
				}
			}
			return answers[0].Data != nil
		}

		home := s.partition(0).Manifest.Shard
		if !fetch(home, 0) || !fetch(home+1, 50) {
			t.Error("expected records before the move and after it")
		}
	})
}

// startFails is a source whose first record is damaged.
type startFails struct{ compacted }

func (s startFails) Read(ctx context.Context, req index.ReadRequest) (*index.Data, error) {
	if req.Offset == 0 {
		return nil, format.ErrCorrupt
	}
	return s.compacted.Read(ctx, req)
}

// Else a tool that skips what it cannot read would skip sound records too.
func TestASeekPastDamageLeavesItsErrorBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fetcher := index.NewFetcher(startFails{newCompacted(t, 2)})
		defer fetcher.Close()
		consumer := fetcher.NewConsumer()

		for _, offset := range []int64{0, 100} {
			read := index.ReadRequest{Partition: index.Partition{Manifest: &format.Manifest{}, TieredEnd: 200}, Offset: offset, MaxBytes: 1 << 20}
			answers, _ := fetcher.Fetch(t.Context(), index.FetchRequest{Consumer: consumer, MaxBytes: 1 << 20, Reads: []index.FetchRead{{ReadRequest: read}}})

			if got, damaged := answers[0], offset == 0; (got.Err != nil) != damaged || (got.Data == nil) != damaged {
				t.Errorf("offset %d: expected an error only at offset 0 and else records, found %+v", offset, got)
			}
		}
	})
}
