package index_test

import (
	"cmp"
	"context"
	"testing"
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
	const start, mib = 1_700_000_000_000, 1 << 20
	thin := evenSource{start, time.Hour}

	for name, c := range map[string]struct {
		source                                         evenSource
		partitions, partitionBytes, minBytes, maxBytes int
		// first and later are the sizes of the responses in MiB.
		first, later float64
	}{
		"a thin history":                 {source: thin, first: 2, later: 2},
		"a dense history":                {source: evenSource{start, time.Second}, first: 2, later: 8},
		"4 MiB in an hour":               {source: evenSource{start, time.Hour / 16}, first: 2, later: 4},
		"equal timestamps":               {source: evenSource{start, 0}, first: 2, later: 8},
		"no timestamps":                  {source: evenSource{-1, 0}, first: 2, later: 8},
		"falling timestamps":             {source: evenSource{start, -time.Hour}, first: 2, later: 8},
		"many partitions":                {source: thin, partitions: 96, first: 6, later: 6},
		"a raised limit for a partition": {source: thin, partitionBytes: 5 * mib, first: 5, later: 5},
		"a client that waits for more":   {source: thin, minBytes: 3 * mib, first: 3, later: 3},
		"a client that allows less":      {source: thin, maxBytes: mib, first: 1, later: 1},
	} {
		t.Run(name, func(t *testing.T) {
			fetcher := index.NewFetcher(c.source)
			defer fetcher.Close()

			req := index.FetchRequest{Consumer: fetcher.NewConsumer(), MinBytes: c.minBytes, MaxBytes: cmp.Or(c.maxBytes, 8*mib), MinOne: true}
			for p := range cmp.Or(c.partitions, 16) {
				partition := index.Partition{Manifest: &format.Manifest{Shard: uint32(p)}, TieredEnd: 1 << 40}
				read := index.ReadRequest{Partition: partition, MaxBytes: cmp.Or(c.partitionBytes, mib)}
				req.Reads = append(req.Reads, index.FetchRead{ReadRequest: read})
			}

			for i, expected := range []float64{c.first, c.later, c.later} {
				if found := float64(fetchOn(t, fetcher, req)) / mib; found < 0.9*expected || found > 1.1*expected {
					t.Errorf("response %d: expected about %v MiB, found %.2f", i, expected, found)
				}
			}
		})
	}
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
