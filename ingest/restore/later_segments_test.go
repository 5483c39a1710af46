package restore

import (
	"bytes"
	"errors"
	"testing"

	"thermocline/ingest/partition"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
)

// No row has the checksum of such a segment, and one of an earlier term may have records that a restore has given up.
func TestALaterSegmentCountsOnlyUnderItsOwnName(t *testing.T) {
	var body bytes.Buffer
	w, err := format.NewWriter(&body, format.SegmentInfo{Cluster: "c", Shard: 1, Term: 1, FirstIndex: 10, LastIndex: 10})
	if err != nil {
		t.Fatal(err)
	}

	record := batch.NewBuilder(batch.BuilderOptions{}).Add(1000, nil, []byte("v")).Build()
	written := errors.Join(w.BeginPartition(1, partition.Key{Topic: [16]byte{1}}, "t"), w.Add(record))
	if _, err := w.Finish(); err != nil || written != nil {
		t.Fatal(written, err)
	}

	store := memory.New(memory.Options{})
	for term, counts := range map[uint64]bool{1: true, 2: false} {
		name := format.Name{Kind: format.KindSegment, Shard: 1, Term: term, Number: 10}
		s := segment{full: format.ObjectKey("c", name.Key()), size: int64(body.Len())}
		if err := store.Put(t.Context(), s.full, bytes.NewReader(body.Bytes()), object.PutOptions{CRC32C: object.CRC32C(body.Bytes())}); err != nil {
			t.Fatal(err)
		}

		if err := s.open(t.Context(), store); err != nil || (s.data > 0) != counts {
			t.Errorf("under a name of term %d: expected it to count: %v, found data up to %d and the error %v", term, counts, s.data, err)
		}
	}
}
