package index_test

import (
	"cmp"
	"context"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// evenSource has endless partitions. Each batch has two records of 16 KiB, and the records lie a step apart.
type evenSource struct {
	start int64
	step  time.Duration
}

func (s evenSource) Read(_ context.Context, req index.ReadRequest) (*index.Data, error) {
	value := make([]byte, 16<<10-100)
	data := &index.Data{NextOffset: req.Offset}

	for data.Bytes == 0 || data.Bytes+32<<10 <= req.MaxBytes {
		builder := batch.NewBuilder(batch.BuilderOptions{BaseOffset: data.NextOffset})
		for range 2 {
			builder.Add(s.start+data.NextOffset*s.step.Milliseconds(), nil, value)
			data.NextOffset++
		}

		b := builder.Build()
		data.Pieces = append(data.Pieces, b)
		data.Bytes += len(b)
	}
	return data, nil
}

func TestResponsesAreSmallWhereTheyCoverMuchTime(t *testing.T) {
	const start, mib = 900_000_000_000, 1 << 20 // The simulated clock shows the year 2000.
	const fetches = 12
	thin := evenSource{start, time.Hour}

	for name, c := range map[string]struct {
		source                                         index.Source
		partitions, partitionBytes, minBytes, maxBytes int
		// pause comes between the fetches.
		pause, roundTrip time.Duration
		// first and later are the sizes of the responses in MiB.
		first, later float64
	}{
		"a thin history":                 {source: thin, first: 1, later: 1},
		"a dense history":                {source: evenSource{start, time.Second}, first: 1, later: 8},
		"4 MiB in an hour":               {source: evenSource{start, time.Hour / 32}, partitions: 8, first: 1, later: 4},
		"one dense partition":            {source: oneDense{}, partitionBytes: mib / 2, first: 1, later: 1},
		"equal timestamps":               {source: evenSource{start, 0}, first: 1, later: 8},
		"no timestamps":                  {source: evenSource{-1, 0}, first: 1, later: 8},
		"falling timestamps":             {source: evenSource{start, -time.Hour}, first: 1, later: 8},
		"a distant client":               {source: thin, roundTrip: 60 * time.Millisecond, first: 8, later: 8},
		"a round trip of 20 ms":          {source: thin, roundTrip: 20 * time.Millisecond, first: 5, later: 5},
		"a client in another zone":       {source: thin, roundTrip: 4 * time.Millisecond, first: 1, later: 1},
		"a slow application":             {source: thin, pause: 200 * time.Millisecond, first: 1, later: 1},
		"many partitions":                {source: thin, partitions: 96, first: 3, later: 3},
		"a raised limit for a partition": {source: thin, partitionBytes: 5 * mib, first: 5, later: 5},
		"a client that waits for more":   {source: thin, minBytes: 3 * mib, first: 3, later: 3},
		"a client that allows less":      {source: thin, maxBytes: mib / 2, first: 0.5, later: 0.5},
	} {
		synctest.Test(t, func(t *testing.T) {
			fetcher := index.NewFetcher(c.source)
			defer fetcher.Close()

			req := index.FetchRequest{Consumer: fetcher.NewConsumer(), MinBytes: c.minBytes, MaxBytes: cmp.Or(c.maxBytes, 8*mib), MinOne: true}
			req.RoundTrip = c.roundTrip
			for p := range cmp.Or(c.partitions, 16) {
				partition := index.Partition{Manifest: &format.Manifest{Shard: uint32(p)}, TieredEnd: 1 << 40}
				read := index.ReadRequest{Partition: partition, MaxBytes: cmp.Or(c.partitionBytes, mib*3/4)}
				req.Reads = append(req.Reads, index.FetchRead{ReadRequest: read})
			}

			var sizes []float64
			for range fetches {
				sizes = append(sizes, float64(fetchOn(t, fetcher, req))/mib)
				<-time.After(c.pause)
			}

			about := func(found, expected float64) bool { return math.Abs(found/expected-1) < 0.1 }
			if !about(sizes[0], c.first) || !about(sizes[4], c.later) || !about(slices.Max(sizes), c.later) {
				t.Errorf("%s: expected responses that grow from %v to %v MiB, found %.2f", name, c.first, c.later, sizes)
			}
		})
	}
}

// fetchOfEight asks for 8 MiB from the start of eight partitions.
func fetchOfEight(fetcher *index.Fetcher) index.FetchRequest {
	req := index.FetchRequest{Consumer: fetcher.NewConsumer(), MaxBytes: 8 << 20, MinOne: true}
	for p := range uint32(8) {
		partition := index.Partition{Manifest: &format.Manifest{Shard: p}, TieredEnd: 1 << 40}
		req.Reads = append(req.Reads, index.FetchRead{ReadRequest: index.ReadRequest{Partition: partition, MaxBytes: 1 << 20}})
	}
	return req
}

func TestADenseHistoryIsRecognizedByItsFirstRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fetcher := index.NewFetcher(evenSource{900_000_000_000, time.Second})
		defer fetcher.Close()

		req := fetchOfEight(fetcher)
		fetchOn(t, fetcher, req)
		if found := fetchOn(t, fetcher, req); found < 7<<20 {
			t.Errorf("expected a second response of about 8 MiB, found %d bytes", found)
		}
	})
}

func TestARaisedLimitOfAnyPartitionEnlargesTheResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fetcher := index.NewFetcher(evenSource{900_000_000_000, time.Hour})
		defer fetcher.Close()

		req := fetchOfEight(fetcher)
		req.Reads[3].MaxBytes = 5 << 20
		if found := fetchOn(t, fetcher, req); found < 4<<20 || found > 5<<20 {
			t.Errorf("expected about 5 MiB, found %d bytes", found)
		}
	})
}

// oneDense has a dense history in shard 0, and thin ones in the others.
type oneDense struct{}

func (oneDense) Read(ctx context.Context, req index.ReadRequest) (*index.Data, error) {
	source := evenSource{900_000_000_000, time.Hour}
	if req.Partition.Manifest.Shard == 0 {
		source.step = time.Millisecond
	}
	return source.Read(ctx, req)
}

// largeRecords has one record of 512 KiB a day in each partition.
type largeRecords struct{}

func (largeRecords) Read(_ context.Context, req index.ReadRequest) (*index.Data, error) {
	timestamp := (1 + req.Offset) * 24 * time.Hour.Milliseconds()
	b := batch.NewBuilder(batch.BuilderOptions{BaseOffset: req.Offset}).Add(timestamp, nil, make([]byte, 512<<10)).Build()

	data := &index.Data{NextOffset: req.Offset + 1, Bytes: len(b)}
	data.Pieces = append(data.Pieces, b)
	return data, nil
}

func TestSingleRecordsDoNotPassForADenseHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fetcher := index.NewFetcher(largeRecords{})
		defer fetcher.Close()

		req := fetchOfEight(fetcher)
		var sizes []int
		for range 30 {
			sizes = append(sizes, fetchOn(t, fetcher, req))
		}
		if slices.Max(sizes[4:]) > 1<<20 {
			t.Errorf("expected responses of 1 MiB at most after the first turns, found %v", sizes)
		}
	})
}

// fetchOn moves the reads of a request behind their answers, and returns the bytes of those.
func fetchOn(t *testing.T, fetcher *index.Fetcher, req index.FetchRequest) (bytes int) {
	answers, _ := fetcher.Fetch(t.Context(), req)

	for i, answer := range answers {
		if answer.Err != nil {
			t.Fatal(answer.Err)
		}
		if answer.Data != nil {
			bytes += answer.Data.Bytes
			req.Reads[i].Offset = answer.Data.NextOffset
			answer.Data.Release()
		}
	}
	return bytes
}
