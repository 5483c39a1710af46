package replay

import (
	"slices"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// A restore writes its snapshots before it waits. If it is given up, they stay.
func TestSnapshotsOfARestoreThatWasGivenUp(t *testing.T) {
	for _, checkpoints := range []bool{false, true} {
		l := newLiving(t)
		l.write(0, nil, 10)
		l.upload(true)
		l.snapshot()
		if checkpoints {
			l.cut(1, key(0).Topic)
		}
		restored := &living{t: t, store: l.store, index: 1 << 32, set: partition.NewSet(partition.Options{Shard: 1})}
		restored.snapshot()
		l.write(0, nil, 11)
		l.upload(true)
		if got, _ := l.replay(Options{From: Always, To: Forever}, nil); len(got) != 2 {
			t.Errorf("checkpoints %v: of 2 records replay reads %q", checkpoints, got)
		}
	}
}

func TestSegmentsBehindALostOneAreNamed(t *testing.T) {
	l := newLiving(t)
	l.snapshot()
	l.cut(1, key(0).Topic)
	l.write(0, nil, 10)
	lost := l.upload(true)
	l.write(0, nil, 11, 12)
	l.upload(true)
	_, err := l.store.Delete(t.Context(), []string{lost, format.MarkerKey})
	l.must(err)
	topic, err := Find(t.Context(), l.store, "events", time.Time{})
	l.must(err)
	var got [][3]int64
	for _, x := range topic.Lost {
		got = append(got, [3]int64{int64(x.Key.Partition), x.From, x.To})
	}
	if !slices.Equal(got, [][3]int64{{0, 0, 3}, {1, 0, 0}}) { // the lost one may have had records of partition 1
		t.Errorf("lost: %v", got)
	}
}

// The look-up of the first offset passes over what is lost.
func TestLossAtTheBeginningOfASpan(t *testing.T) {
	l := newLiving(t)
	var keys []string
	for at := range int64(3) {
		l.write(0, nil, 10*at)
		keys = append(keys, l.upload(true))
	}
	l.snapshot()
	_, err := l.store.Delete(t.Context(), keys[1:2])
	l.must(err)
	got, r := l.replay(Options{From: 10, To: Forever}, nil)
	if lost := r.Lost(); !slices.Equal(got, []string{"0/02@20"}) || len(lost) != 1 || lost[0].From != 1 || lost[0].To != 2 {
		t.Errorf("%q, lost %+v", got, lost)
	}
}

// What a deleted topic had not uploaded is named, also if another one has its name by now.
func TestLossOfADeletedTopic(t *testing.T) {
	l := newLiving(t)
	l.write(0, nil, 1)
	l.upload(true)
	l.write(0, nil, 2, 3)
	l.snapshot()
	l.cut(1, key(0).Topic)
	l.do(&partition.ForgetTopic{Topic: key(0).Topic})
	next := partition.Key{Topic: metadata.TopicID{8}}
	l.do(&partition.CreatePartition{Key: next, Name: "events"})
	l.do(&partition.Produce{Key: next, Batch: batch.NewBuilder(batch.BuilderOptions{}).Add(4, nil, nil).Build()})
	l.upload(true)
	topic, _, err := FindDeleted(t.Context(), l.store, "events")
	l.must(err)
	if len(topic.Lost) != 1 || topic.Lost[0].From != 1 || topic.Lost[0].To != 3 {
		t.Errorf("lost: %+v", topic.Lost)
	}
}
