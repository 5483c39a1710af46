package replay

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

const cluster = "ours"

// living is a cluster of one shard with one topic of two partitions, and its bucket.
type living struct {
	// elections raise the term of its entries.
	elections uint64

	t        *testing.T
	store    object.Store
	set      *partition.Set
	index    uint64
	payloads map[uint64][]byte
}

func newLiving(t *testing.T) *living {
	t.Helper()
	l := &living{t: t, store: memory.New(memory.Options{}), index: partition.BootstrapIndex, payloads: map[uint64][]byte{},
		set: partition.NewSet(partition.Options{Shard: 1})}
	l.must(marker.New(l.store, metadatamemory.New(), cluster, slog.New(slog.DiscardHandler)).Start(t.Context()))
	for i := range int32(2) {
		l.do(&partition.CreatePartition{Key: key(i), Name: "events"})
	}
	return l
}

func key(n int32) partition.Key { return partition.Key{Topic: metadata.TopicID{7}, Partition: n} }

func (l *living) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// term is the leader's.
const term = 5

// do applies a command.
func (l *living) do(cmd any) {
	l.t.Helper()
	payload, p := l.set.Prepare(cmd, term+l.elections, l.index, 1000, nil)
	l.must(p.Err)
	l.index++
	l.payloads[l.index] = payload
	e := shard.Applied{Index: l.index, Term: term + l.elections, Kind: shard.KindItems, TimeUnixMilli: 1000, Payload: payload}
	l.must(l.set.Apply(e, func(_ int, _ any, err error) { l.must(err) }))
	l.set.SetHW(l.index, true)
}

// write writes one batch with a record for each timestamp.
func (l *living) write(n int32, value []byte, times ...int64) {
	l.t.Helper()
	b := batch.NewBuilder(batch.BuilderOptions{})
	for _, at := range times {
		b.Add(at, nil, value, batch.Header{Key: []byte("h")})
	}
	l.do(&partition.Produce{Key: key(n), Batch: b.Build()})
}

// begin has a producer write one record in its only transaction.
func (l *living) begin(n int32, producer, at int64) {
	l.t.Helper()
	l.do(&partition.BeginTransaction{Key: key(n), ProducerID: producer, Number: 1})
	b := batch.NewBuilder(batch.BuilderOptions{Producer: &batch.Producer{ID: producer}, Transactional: true})
	b.Add(at, nil, nil)
	l.do(&partition.Produce{Key: key(n), Batch: b.Build()})
}

func (l *living) end(n int32, producer int64, commit bool) {
	l.t.Helper()
	l.do(&partition.EndTransaction{Key: key(n), ProducerID: producer, Number: 1, Commit: commit})
}

// upload brings what is new into the bucket, but for the batches at the offsets that are
// compacted away, and returns the object's key.
func (l *living) upload(commit bool, compacted ...int64) string {
	l.t.Helper()
	r, ok := l.set.Seal(1 << 40)
	if !ok {
		l.t.Fatal("nothing to seal")
	}
	var b bytes.Buffer
	w, err := format.NewWriter(&b, format.SegmentInfo{Cluster: cluster, Shard: 1, Term: term, FirstIndex: r.First, LastIndex: r.Last})
	l.must(err)
	for _, p := range r.Partitions {
		l.must(w.BeginPartition(p.Ref, p.Key, p.Topic))
		w.Transactions(p.Aborted, p.Open)
		for _, x := range p.Batches {
			if !slices.Contains(compacted, x.First) {
				l.must(w.Add(l.payloads[x.Index][x.Pos:][:x.Len]))
			}
		}
	}
	row, err := w.Finish()
	l.must(err)
	row.Key = format.Name{Kind: format.KindSegment, Shard: 1, Term: term, Number: r.First, Random: l.index}.Key()
	l.put(row.Key, b.Bytes())
	if commit {
		l.do(&partition.TierSegment{Row: row})
	}
	return format.ObjectKey(cluster, row.Key)
}

func (l *living) put(key string, body []byte) {
	l.t.Helper()
	l.must(l.store.Put(l.t.Context(), format.ObjectKey(cluster, key), bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))
}

// snapshot brings the shard's state into the bucket.
func (l *living) snapshot() {
	l.t.Helper()
	fs, name := vfs.NewMem(1), shard.SnapshotName(1, l.index, 1)
	l.must(fs.MkdirAll("wal"))
	meta := shard.SnapshotMeta{Shard: 1, Index: l.index, Term: term, HW: l.index, ConfState: &raftpb.ConfState{Voters: []uint64{1}}}
	l.must(shard.WriteSnapshot(fs, "wal", name, meta, l.set.Image().Encode))
	f, err := fs.Open(path.Join("wal", name))
	l.must(err)
	size, err := f.Size()
	l.must(err)
	p := make([]byte, size)
	_, err = f.ReadAt(p, 0)
	l.must(err)
	l.must(f.Close())
	l.put(format.Name{Kind: format.KindSnapshot, Shard: 1, Term: term, Number: l.index}.Key(), p)
}

// replay returns partition, offset and time of what was read, in order.
func (l *living) replay(o Options, before func()) (got []string, r *Replay) {
	l.t.Helper()
	topic, err := Find(l.t.Context(), l.store, "events", time.Time{})
	l.must(err)
	if before != nil {
		before()
	}
	return l.read(topic, o)
}

// committedWithout replays the committed records, after an object has been lost.
func (l *living) committedWithout(key string) ([]string, *Replay) {
	return l.replay(Options{From: Always, To: Forever, ReadCommitted: true}, func() {
		_, err := l.store.Delete(l.t.Context(), []string{key})
		l.must(err)
	})
}

func (l *living) read(topic *Topic, o Options) (got []string, r *Replay) {
	l.t.Helper()
	r = New(l.store, topic, o)
	var mu sync.Mutex
	l.must(r.Run(l.t.Context(), func(n int32) (Sink, func() error) {
		return func(offset int64, r *batch.Record) error {
			mu.Lock()
			defer mu.Unlock()
			got = append(got, fmt.Sprintf("%d/%02d@%d", n, offset, r.Timestamp))
			return nil
		}, func() error { return nil }
	}))
	slices.Sort(got)
	return got, r
}

// Records are chosen by their own time, in whatever order they were written, and whether
// their segment is in the newest snapshot or came later.
func TestRecordsAreChosenByTheirTime(t *testing.T) {
	l := newLiving(t)
	l.write(0, []byte("v"), 10, 30, 20)
	l.write(1, nil, 15, 4_000_000_000_000, 16)
	l.upload(true)
	l.snapshot()
	l.write(0, []byte("v"), 40, 25, 5)
	l.upload(false)
	everything := []string{"0/00@10", "0/01@30", "0/02@20", "0/03@40", "0/04@25", "0/05@5", "1/00@15", "1/01@4000000000000", "1/02@16"}
	if got, r := l.replay(Options{From: Always, To: Forever}, nil); !slices.Equal(got, everything) || r.Progress() != (Progress{Records: 9, Bytes: 6, Share: 1}) {
		t.Errorf("all: %q, %+v", got, r.Progress())
	}
	if got, _ := l.replay(Options{From: 16, To: 30}, nil); !slices.Equal(got, []string{"0/02@20", "0/04@25", "1/02@16"}) {
		t.Errorf("from 16 to 30: %q", got)
	}
	if got, _ := l.replay(Options{From: 5_000_000_000_000, To: Forever}, nil); len(got) > 0 {
		t.Errorf("from a time that nothing has: %q", got)
	}
}

// Who wants committed records gets none of a transaction that was aborted, that the store
// does not know the end of, or that a restore has abandoned.
func TestCommittedRecords(t *testing.T) {
	const aborted, committed, late, lateAborted, undecided, open = 1, 2, 3, 4, 5, 6
	l := newLiving(t)
	for producer := int64(aborted); producer <= undecided; producer++ {
		l.begin(0, producer, producer)
	}
	l.end(0, aborted, false)
	l.end(0, committed, true)
	l.write(0, nil, 10)
	l.upload(true)
	l.end(0, late, true)
	l.end(0, lateAborted, false)
	l.snapshot()
	expect := func(when string, all int, want ...string) {
		t.Helper()
		if got, r := l.replay(Options{From: Always, To: Forever, ReadCommitted: true}, nil); !slices.Equal(got, want) || len(r.Lost()) > 0 {
			t.Errorf("%s: committed are %q, expected %q, lost %+v", when, got, want, r.Lost())
		}
		if got, _ := l.replay(Options{From: Always, To: Forever}, nil); len(got) != all {
			t.Errorf("%s: %d records in all, expected %d: %q", when, len(got), all, got)
		}
	}
	expect("markers in the log alone", 6, "0/01@2", "0/07@10")
	l.begin(0, open, 6)
	l.write(0, nil, 11)
	l.upload(false)
	expect("markers in a later segment", 8, "0/01@2", "0/02@3", "0/07@10", "0/11@11")

	l.end(0, undecided, true) // lost with the log
	later, err := restore.Later(t.Context(), l.store, cluster, l.set.Manifest(), math.MaxUint64)
	l.must(err)
	_, err = l.set.Revive(later, partition.Beginning{Index: l.index + 100, Term: term + 1})
	l.must(err)
	l.index += 100
	l.snapshot()
	expect("restored", 8, "0/01@2", "0/02@3", "0/07@10", "0/11@11")
}

// Without the marker nobody knows whether the record counts.
func TestALostMarker(t *testing.T) {
	l := newLiving(t)
	l.begin(0, 1, 10)
	l.upload(true)
	l.end(0, 1, true)
	marker := l.upload(true)
	l.write(0, nil, 11)
	l.upload(true)
	l.snapshot()
	got, r := l.committedWithout(marker)
	if lost := r.Lost(); !slices.Equal(got, []string{"0/02@11"}) || len(lost) != 1 || lost[0].From != 0 || lost[0].To != 2 {
		t.Errorf("%q, lost %+v", got, lost)
	}
}

func TestALostMarkerCostsNoEarlierRecord(t *testing.T) {
	l := newLiving(t)
	for producer := range int64(5) {
		l.begin(0, producer+1, producer)
		l.end(0, producer+1, true)
	}
	l.begin(0, 9, 10)
	l.upload(true)
	l.end(0, 9, true)
	marker := l.upload(true)
	l.snapshot()

	got, r := l.committedWithout(marker)
	if lost := r.Lost(); len(got) != 5 || len(lost) != 1 || lost[0].From != 10 {
		t.Errorf("%q, lost %+v", got, lost)
	}
}

// A shard's older records cannot be found without its fences. Its newest can, and those of other shards.
func TestALostDirectoryCostsOnlyWhatItLists(t *testing.T) {
	l := newLiving(t)
	l.write(0, nil, 10, 11)
	l.write(1, nil, 12)
	l.upload(true)
	l.write(0, nil, 13)
	l.upload(true)
	l.snapshot()

	for _, o := range []Options{{From: Always, To: Forever}, {From: 5, To: 50}} {
		topic, err := Find(t.Context(), l.store, "events", time.Time{})
		l.must(err)

		p := &topic.Partitions[0]
		p.Manifest = &format.Manifest{Shard: 1, Segments: p.Manifest.Segments[1:]}
		p.Manifest.Fence.Key = format.Name{Kind: format.KindFence, Shard: 1, Term: term}.Key()
		p.Manifest.Fence.Size, p.Manifest.Fence.Blocks = 1<<20, []format.FenceKey{{Partition: p.Ref}}

		got, r := l.read(topic, o)
		if lost := r.Lost(); !slices.Equal(got, []string{"0/02@13", "1/00@12"}) || len(lost) != 1 || lost[0].To != 2 || !errors.Is(lost[0].Err, object.ErrNotFound) {
			t.Errorf("from %d: %q, lost %+v", o.From, got, lost)
		}
	}
}

func TestWhatIsLostIsNamedAndTheRestIsRead(t *testing.T) {
	l := newLiving(t)
	var keys []string
	for i := range int64(4) {
		l.write(0, nil, 10*i, 10*i+1)
		keys = append(keys, l.upload(true))
	}
	l.snapshot()
	got, r := l.replay(Options{From: Always, To: Forever}, func() {
		failed, err := l.store.Delete(t.Context(), keys[1:3])
		l.must(errors.Join(err, failed[keys[1]]))
	})
	lost := r.Lost()
	if !slices.Equal(got, []string{"0/00@0", "0/01@1", "0/06@30", "0/07@31"}) || len(lost) != 1 || lost[0].From != 2 || lost[0].To != 6 || lost[0].Err == nil {
		t.Errorf("%q, lost %+v", got, lost)
	}
}

// A round of compaction leaves gaps before it moves its mark, and a snapshot may lie between.
func TestGapsOfAnUnfinishedRoundAreNoLoss(t *testing.T) {
	l := newLiving(t)
	l.write(0, nil, 10)
	l.write(0, nil, 11)
	l.upload(true, 1)
	l.write(0, nil, 12)
	l.write(0, nil, 13)
	l.upload(true, 2)
	v, _ := l.set.View(key(0))
	l.do(&partition.MarkCleaned{Partitions: []partition.Cleaned{{Ref: v.Ref, UpTo: 1}}})
	l.snapshot()
	if got, r := l.replay(Options{From: Always, To: Forever}, nil); !slices.Equal(got, []string{"0/00@10", "0/03@13"}) || len(r.Lost()) > 0 {
		t.Errorf("%q, lost %+v", got, r.Lost())
	}
}

// Brokers move records into other objects, and delete the former ones.
func TestRecordsThatMoveAreFound(t *testing.T) {
	l := newLiving(t)
	l.write(0, nil, 0, 1)
	l.upload(true)
	l.write(0, nil, 2, 3)
	former := l.upload(true)
	l.snapshot()
	info, err := l.store.Head(t.Context(), former)
	l.must(err)
	body := make([]byte, info.Size)
	_, err = l.store.GetRange(t.Context(), former, 0, body)
	l.must(err)
	looks := 0
	got, r := l.replay(Options{From: Always, To: Forever, Again: func(ctx context.Context) (*Topic, error) {
		looks++
		l.put(strings.TrimPrefix(former, cluster+"/"), body)
		return Find(ctx, l.store, "events", time.Time{})
	}}, func() {
		_, err := l.store.Delete(t.Context(), []string{former})
		l.must(err)
	})
	if !slices.Equal(got, []string{"0/00@0", "0/01@1", "0/02@2", "0/03@3"}) || len(r.Lost()) > 0 || looks != 1 {
		t.Errorf("%q, lost %+v, %d looks", got, r.Lost(), looks)
	}
}

func TestRecordsThatAreDeletedUnderAReplayAreNamed(t *testing.T) {
	l := newLiving(t)
	l.write(0, nil, 0, 1)
	l.upload(true)
	l.write(0, nil, 2, 3)
	deleted := l.upload(true)
	l.write(0, nil, 4)
	l.upload(true)
	l.snapshot()

	again := func(ctx context.Context) (*Topic, error) {
		now, err := Find(ctx, l.store, "events", time.Time{})
		if err == nil {
			now.Partitions[0].LogStart = 4
		}
		return now, err
	}
	got, r := l.replay(Options{From: Always, To: Forever, Again: again}, func() {
		_, err := l.store.Delete(t.Context(), []string{deleted})
		l.must(err)
	})

	want := []Lost{{Partition: 0, From: 2, To: 4, Err: errOvertaken}}
	if !slices.Equal(got, []string{"0/00@0", "0/01@1", "0/04@4"}) || !slices.Equal(r.Lost(), want) {
		t.Errorf("%q, lost %+v", got, r.Lost())
	}
}

func TestATopicThatIsRecreatedUnderAReplayIsNamedAsTheReason(t *testing.T) {
	l := newLiving(t)
	l.write(0, nil, 0, 1)
	deleted := l.upload(true)
	l.snapshot()

	again := func(ctx context.Context) (*Topic, error) {
		now, err := Find(ctx, l.store, "events", time.Time{})
		if err == nil {
			now.ID[0]++
		}
		return now, err
	}
	_, r := l.replay(Options{From: Always, To: Forever, Again: again}, func() {
		_, err := l.store.Delete(t.Context(), []string{deleted})
		l.must(err)
	})

	if want := []Lost{{To: 2, Err: errRecreated}}; !slices.Equal(r.Lost(), want) {
		t.Errorf("expected %+v, found %+v", want, r.Lost())
	}
}

func TestATopicThatIsNotThere(t *testing.T) {
	l := newLiving(t)
	if _, err := Find(t.Context(), l.store, "events", time.Time{}); err == nil {
		t.Error("found in a bucket without a snapshot")
	}
	l.snapshot()
	other := format.Name{Kind: format.KindSegment, Shard: 10, Term: 1}.Key()
	l.put(other, nil)
	if _, err := Find(t.Context(), l.store, "events", time.Time{}); err == nil || !strings.Contains(err.Error(), "shard 10") {
		t.Errorf("a shard without a snapshot may have partitions of the topic: %v", err)
	}
	_, err := l.store.Delete(t.Context(), []string{format.ObjectKey(cluster, other)})
	l.must(err)
	if _, err := Find(t.Context(), l.store, "other", time.Time{}); !errors.Is(err, ErrNoTopic) {
		t.Error(err)
	}
	if _, err := Find(t.Context(), memory.New(memory.Options{}), "events", time.Time{}); err == nil {
		t.Error("found in an empty bucket")
	}
}

// cut writes a cut of the newest snapshot, with one topic of two partitions.
func (l *living) cut(number uint64, id metadata.TopicID) {
	l.t.Helper()
	meta := metadatamemory.New()
	_, err := metadata.CreateTopic(l.t.Context(), meta, metadata.Topic{Name: "events", ID: id, Shards: []metadata.ShardID{1, 1}})
	l.must(err)
	rows, err := metadata.ReadArchived(l.t.Context(), meta)
	l.must(err)
	c := &format.Cut{Cluster: cluster, Number: number, UnixMilli: int64(number), Snapshots: []format.CutSnapshot{
		{Object: format.Name{Kind: format.KindSnapshot, Shard: 1, Term: term, Number: l.index}, Term: term}}}
	for _, r := range rows.Rows {
		c.Rows = append(c.Rows, format.CutRow{Key: r.Key, Value: r.Value})
	}
	_, err = archive.WriteCut(l.t.Context(), l.store, c)
	l.must(err)
}

// Shards forget a deleted topic one after the other. What is found meanwhile is all of it.
func TestADeletedTopicIsFoundWhole(t *testing.T) {
	l := newLiving(t)
	l.write(0, []byte("v"), 1, 2)
	l.write(1, []byte("v"), 3)
	l.upload(true)
	l.snapshot()
	l.cut(1, key(0).Topic)
	l.do(&partition.DeletePartition{Key: key(1)})
	l.snapshot()
	if got, _ := l.replay(Options{From: Always, To: Forever}, nil); len(got) != 3 {
		t.Errorf("of 3 records replay reads %q", got)
	}
	topic, _, err := FindDeleted(t.Context(), l.store, "events")
	l.must(err)
	if len(topic.Partitions) != 2 || topic.records() != 3 {
		t.Errorf("%d partitions with %d records return, expected 2 with 3", len(topic.Partitions), topic.records())
	}
}

func TestAListedTimeChoosesATopicWithItsLaterUploads(t *testing.T) {
	l := newLiving(t)
	l.write(0, []byte("v"), 1, 2)
	l.upload(true)
	l.snapshot()
	l.cut(1, key(0).Topic)
	l.write(0, []byte("v"), 3)
	l.upload(true)

	_, at, err := FindDeleted(t.Context(), l.store, "events")
	l.must(err)

	if topic, err := FindListed(t.Context(), l.store, "events", at); err != nil || topic == nil || topic.records() != 3 {
		t.Errorf("expected the topic with 3 records, found %v and %+v", err, topic)
	}
	if topic, err := FindListed(t.Context(), l.store, "events", at.Add(time.Millisecond)); err != nil || topic != nil {
		t.Errorf("at another time: expected nothing, found %v and %+v", err, topic)
	}
}

// A client that still asks for a deleted topic makes it anew, and who brings one back may
// be cut off: neither hides the records that there were.
func TestATopicMadeAnewDoesNotHideTheDeletedOne(t *testing.T) {
	l := newLiving(t)
	l.write(0, []byte("v"), 1, 2, 3)
	l.upload(true)
	l.snapshot()
	l.cut(1, key(0).Topic)
	anew := partition.Key{Topic: metadata.TopicID{8}}
	for i := range int32(2) {
		l.do(&partition.DeletePartition{Key: key(i)})
		l.do(&partition.CreatePartition{Key: partition.Key{Topic: anew.Topic, Partition: i}, Name: "events"})
	}
	l.snapshot()
	l.cut(2, anew.Topic)
	topic, _, err := FindDeleted(t.Context(), l.store, "events")
	l.must(err)
	if topic.ID != key(0).Topic || topic.records() != 3 {
		t.Errorf("found %v with %d records, expected the deleted one with 3", topic.ID, topic.records())
	}
	b := batch.NewBuilder(batch.BuilderOptions{})
	b.Add(9, nil, []byte("new"))
	l.do(&partition.Produce{Key: anew, Batch: b.Build()})
	l.upload(true)
	l.snapshot()
	l.cut(3, anew.Topic)
	if _, _, err := FindDeleted(t.Context(), l.store, "events"); !errors.Is(err, ErrSeveral) || !strings.Contains(err.Error(), "at most 3 records") || !strings.Contains(err.Error(), "1 records") {
		t.Errorf("both have records, and one was chosen: %v", err)
	}
}
