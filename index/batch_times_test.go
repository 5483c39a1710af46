package index_test

import (
	"testing"
	"time"

	"thermocline/index"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// The batches are an hour apart, and all have the same value in the place of the first timestamp.
func TestTheDriftGoesByTheTimesThatConsumersSee(t *testing.T) {
	for name, build := range map[string]func(at int64) (batch.Batch, error){
		"the broker's time": func(at int64) (batch.Batch, error) {
			return batch.NewBuilder(batch.BuilderOptions{LogAppendTime: true}).Add(0, nil, nil).Add(at, nil, nil).Build(), nil
		},
		"a delete horizon": func(at int64) (batch.Batch, error) {
			b := batch.NewBuilder(batch.BuilderOptions{}).Add(at, nil, nil).Build()
			return batch.Retain(b, 100*time.Hour.Milliseconds(), func(batch.Record) bool { return true })
		},
	} {
		var source compacted
		for i := range int64(3) {
			b, err := build(i * time.Hour.Milliseconds())
			if err != nil {
				t.Fatal(err)
			}
			b.Stamp(100*i, 0)
			source = append(source, b)
		}

		fetcher := index.NewFetcher(source)
		t.Cleanup(fetcher.Close)
		read := index.ReadRequest{Partition: index.Partition{Manifest: &format.Manifest{}, TieredEnd: 300}, MaxBytes: 1 << 20}
		req := index.FetchRequest{Consumer: fetcher.NewConsumer(), MaxBytes: 1 << 20, Reads: []index.FetchRead{{ReadRequest: read, MaxDrift: time.Minute}}}

		if answers, _ := fetcher.Fetch(t.Context(), req); answers[0].Data == nil || answers[0].Data.Bytes != len(source[0]) {
			t.Errorf("%s: expected only the first batch, of %d bytes, found %+v", name, len(source[0]), answers[0].Data)
		}
	}
}
