package storecopy

import (
	"bytes"
	"testing"

	"thermocline/ingest/partition"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
)

// putOneRecord writes a segment whose only record has the segment's Raft index as its offset.
func putOneRecord(t *testing.T, store object.Store, term, index uint64) {
	var body bytes.Buffer
	w, err := format.NewWriter(&body, format.SegmentInfo{Cluster: cluster, Shard: 1, Term: term, FirstIndex: index, LastIndex: index})
	must(t, err)
	must(t, w.BeginPartition(1, partition.Key{Topic: [16]byte{1}}, "t"))
	must(t, w.Add(batch.NewBuilder(batch.BuilderOptions{BaseOffset: int64(index)}).Add(1000, nil, []byte("v")).Build()))
	_, err = w.Finish()
	must(t, err)

	name := format.Name{Kind: format.KindSegment, Shard: 1, Term: term, Number: index, Random: index}
	must(t, store.Put(t.Context(), format.ObjectKey(cluster, name.Key()), bytes.NewReader(body.Bytes()), object.PutOptions{CRC32C: object.CRC32C(body.Bytes())}))
}

// A later leader's merge of old records is listed last. A source that was put back has those too.
func TestTheNewestRecordsAreComparedAlthoughOlderOnesAreListedLast(t *testing.T) {
	to := memory.New(memory.Options{})
	putOneRecord(t, to, 1, 90)
	putOneRecord(t, to, 2, 10)

	c := New(Options{From: memory.New(memory.Options{}), To: to})
	c.cluster = cluster
	l := &lastRecords{Copier: c, point: &Point{Shards: map[uint32]Reach{1: {Index: 90}}}}

	last, err := l.lastSegment(t.Context(), 1)
	must(t, err)
	if last == nil || len(last.records) != 1 || last.records[0].offset != 90 {
		t.Errorf("expected the record at offset 90, found %+v", last)
	}
}
