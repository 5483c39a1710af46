package fetch

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// oneBatchEach has the same batch in every partition.
type oneBatchEach struct {
	backend.Cold
	batch batch.Batch
}

func (s oneBatchEach) Read(context.Context, index.ReadRequest) (*index.Data, error) {
	return &index.Data{Pieces: [][]byte{s.batch}, Bytes: len(s.batch), NextOffset: 1}, nil
}

func TestADistantClientGetsALargerColdRead(t *testing.T) {
	store := oneBatchEach{batch: batch.NewBuilder(batch.BuilderOptions{}).Add(1, nil, make([]byte, 768<<10)).Build()}

	for roundTrip, batches := range map[time.Duration]int{0: 1, 60 * time.Millisecond: 4} {
		synctest.Test(t, func(t *testing.T) {
			c := newColdReads(&Options{
				Wire: wire.New(wire.Options{}), Partitions: &backend.Partitions{Cold: store},
				ColdMemory: 256 << 20, ColdPace: new(index.Pace),
			})
			defer c.fetcher().Close()

			wish := coldWish{maxBytes: 8 << 20, roundTrip: roundTrip}
			for p := range int32(4) {
				stored := index.Partition{Manifest: &format.Manifest{Shard: uint32(p)}, TieredEnd: 1}
				read := index.FetchRead{ReadRequest: index.ReadRequest{Partition: stored, MaxBytes: 1 << 20}}
				wish.add(coldKey{partition: partition.Key{Partition: p}}, &metadata.Topic{}, read)
			}

			read := c.start(t.Context(), 1, wish, c.admit(wish.demand()), make(signal, 1))
			<-read.done
			defer read.release()

			if found := read.bytes / len(store.batch); found != batches {
				t.Errorf("a round trip of %v: expected %d batches, found %d", roundTrip, batches, found)
			}
		})
	}
}
