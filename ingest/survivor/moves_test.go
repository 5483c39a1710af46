package survivor

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

// aMove is the logs of two shards, the first of which gives the second a partition with its slots.
type aMove struct {
	*ruin
	key            partition.Key
	source, target []any
}

func newMove(t *testing.T) *aMove {
	m := &aMove{ruin: newRuin(t)}
	_, err := metadata.CreateShards(t.Context(), m.meta, unfenced, []metadata.Shard{{ID: 2, Home: 4, Replicas: on(4)}})
	m.must(errors.Join(err, metadata.EnsureOffsetsTopic(t.Context(), m.meta, []metadata.ShardID{1}, time.Now())))
	row, err := metadata.GetTopic(t.Context(), m.meta, metadata.OffsetsTopic)
	m.must(err)
	m.key = partition.Key{Topic: row.ID}
	out, in := partition.Transfer{Shard: 2, Number: 1}, partition.Transfer{Shard: 1, Number: 1}
	m.source = []any{
		&partition.CreatePartition{Key: m.key, Name: row.Name},
		&partition.Freeze{To: 2, EpochStep: 1007, Keys: []partition.Key{m.key}, Slots: []uint32{0}},
		&partition.Decide{Transfer: out, Give: true},
	}
	parcel, err := partition.MovesOf(stateOf(t, 1, m.source...)).Parcel(out)
	m.must(err)
	m.target = []any{&partition.Adopt{Transfer: in, Parcel: parcel}, &partition.Conclude{Transfer: in, Given: true}}
	return m
}

// started is a state as its broker will read it.
func (m *aMove) started(s *Shard) *partition.Set {
	var image bytes.Buffer
	set := partition.NewSet(partition.Options{Shard: uint32(s.Row.ID)})
	m.must(errors.Join(s.State.Image().Encode(&image), set.Restore(&image)))
	return set
}

// The source is rebuilt from every moment of a move, beside a target that lives at every moment.
func TestLostDecisionLeavesOneOwner(t *testing.T) {
	for kept := 1; kept <= 3; kept++ {
		for done := 1; done <= 2; done++ {
			m := newMove(t)
			m.record(lastTerm, true, 2, 3)
			m.archive(lastTerm, stateOf(t, 1, slices.Concat([]any{made}, m.source[:kept])...))
			m.archive(lastTerm, stateOf(t, 2, m.target[:done]...))
			m.must(m.recover(true, func(p *Plan) {
				source, gone := m.started(p.Shards[0]), kept == 3 || done == 2
				want := []metadata.Relocated{{Topic: m.key.Topic, From: 1, To: 2, ToBase: 1007}}
				_, serves := source.View(m.key)
				if given := partition.MovesOf(source).Given(); serves == gone || gone && (!slices.Equal(given, want) || !source.Slot(0).Moving) {
					t.Errorf("%d steps of the source, %d of the target: the source serves: %v; it has given %+v", kept, done, serves, given)
				}
			}))
		}
	}
}

// The target comes back from before its Adopt, with a segment that it has uploaded since.
func TestLostAdoptionCanBeRepeated(t *testing.T) {
	m := newMove(t)
	m.archive(lastTerm, stateOf(t, 1, m.source...))
	state := stateOf(t, 2)
	_, err := state.Revive([]partition.Uploaded{{
		Row:        format.SegmentRow{Key: "segment", FirstIndex: 2, LastIndex: 4},
		Partitions: []partition.Written{{PartitionIndex: &format.PartitionIndex{Ref: 1, Key: m.key, Topic: metadata.OffsetsTopic}}},
	}}, partition.Beginning{Index: 100, Term: 100})
	if m.must(err); len(state.Keys()) != 1 {
		t.Fatal("the segment has made no partition")
	}
	m.with(func(o Options) {
		s := &Shard{Row: o.View.Cluster().Shard(2), Doubt: "it was behind", stored: &restore.Shard{State: state}}
		s.takeStored()
		if m.must((&Plan{o: o, Shards: []*Shard{s}}).alignMoves(t.Context())); len(m.started(s).Keys()) > 0 {
			t.Error("the target has a partition without a past, and will refuse the whole one")
		}
	})
}
