package replay

import (
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// A shard's snapshot may still have the first topic of a name, when the second has been deleted too.
// The second may also have come and gone between two checkpoints.
func TestTheLastOfSeveralDeletedTopicsIsFound(t *testing.T) {
	for _, checkpointed := range []bool{true, false} {
		l := newLiving(t)
		l.write(0, nil, 1, 2, 3)
		l.upload(true)
		l.snapshot()
		l.cut(1, key(0).Topic)

		second := partition.Key{Topic: metadata.TopicID{8}}
		l.do(&partition.CreatePartition{Key: second, Name: "events"})
		l.do(&partition.Produce{Key: second, Batch: batch.NewBuilder(batch.BuilderOptions{}).Add(9, nil, nil).Build()})
		l.upload(true)
		l.snapshot()

		if checkpointed {
			l.cut(2, second.Topic)
			l.do(&partition.DeletePartition{Key: second})
			l.snapshot()
		}
		l.cutAfterDeletion(3)

		topic, err := Find(t.Context(), l.store, "events", time.Time{})
		l.must(err)
		if topic.ID != second.Topic || !topic.Deleted || topic.records() != 1 {
			t.Errorf("in a checkpoint: %v: expected the second topic with 1 record, found %v with %d, and Deleted is %v",
				checkpointed, topic.ID, topic.records(), topic.Deleted)
		}
	}
}

// cutAfterDeletion writes a checkpoint without topics.
func (l *living) cutAfterDeletion(number uint64) {
	snapshot := format.Name{Kind: format.KindSnapshot, Shard: 1, Term: term, Number: l.index}
	cut := &format.Cut{Cluster: cluster, Number: number, UnixMilli: int64(number), Snapshots: []format.CutSnapshot{{Object: snapshot, Term: term}}}

	_, err := archive.WriteCut(l.t.Context(), l.store, cut)
	l.must(err)
}

func TestATransactionWhoseEndIsLostIsNamed(t *testing.T) {
	l := newLiving(t)
	l.write(0, nil, 10)
	l.begin(0, 5, 11)
	l.upload(true)
	l.snapshot()
	l.cut(1, key(0).Topic)

	l.end(0, 5, true)
	lost := l.upload(true)
	l.write(0, nil, 12)
	l.upload(true)
	_, err := l.store.Delete(t.Context(), []string{lost})
	l.must(err)

	for committed, want := range map[bool][]Lost{true: {{Partition: 0, From: 1, To: 1, Err: errUndecided}}, false: nil} {
		got, r := l.replay(Options{From: Always, To: Forever, ReadCommitted: committed}, nil)
		if !slices.Equal(r.Undecided(), want) || len(got) != 2-len(want) {
			t.Errorf("ReadCommitted %v: expected %+v to be named, found %+v and the records %q", committed, want, r.Undecided(), got)
		}
	}
}

func TestSnapshotsStandInForAnOnlyCheckpointThatIsDamaged(t *testing.T) {
	l := newLiving(t)
	l.write(0, nil, 1, 2)
	l.upload(true)
	l.snapshot()
	l.put(strings.TrimPrefix(format.CutKey(cluster, 1), cluster+"/"), []byte("damaged"))

	if got, _ := l.replay(Options{From: Always, To: Forever}, nil); len(got) != 2 {
		t.Errorf("expected 2 records, found %q", got)
	}
}

func TestATopicThatOnlyACheckpointHasIsEmpty(t *testing.T) {
	l := newLiving(t)
	l.snapshot()
	young := metadata.TopicID{8}
	l.cut(1, young)

	topic, err := Find(t.Context(), l.store, "events", time.Time{})
	l.must(err)
	if got, _ := l.read(topic, Options{From: Always, To: Forever}); topic.ID != young || len(topic.Partitions) != 2 || len(got) > 0 {
		t.Errorf("expected two empty partitions, found %+v with %q", topic, got)
	}
}

// The setting was removed after the snapshot. It would delete the records of a topic that is restored.
func TestACheckpointWithoutSettingsOverrulesTheSnapshot(t *testing.T) {
	topic := &Topic{Config: map[string]string{"retention.bytes": "1000"}}

	if topic.complete(&metadata.Topic{}); len(topic.Config) > 0 {
		t.Errorf("expected no settings, found %v", topic.Config)
	}
}
