package survivor

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"thermocline/ingest/move"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

// aMove is the log of a shard that gives another a partition with its slots.
type aMove struct {
	*ruin
	key    partition.Key
	source []any
}

func newMove(t *testing.T) *aMove {
	m := &aMove{ruin: newRuin(t)}
	_, err := metadata.CreateShards(t.Context(), m.meta, unfenced, []metadata.Shard{{ID: 2, Home: 4, Replicas: on(4)}})
	m.must(errors.Join(err, metadata.EnsureOffsetsTopic(t.Context(), m.meta, []metadata.ShardID{1}, time.Now())))
	row, err := metadata.GetTopic(t.Context(), m.meta, metadata.OffsetsTopic)
	m.must(err)
	m.key = partition.Key{Topic: row.ID}
	intent := &partition.Intent{From: 1, Number: 1, Freeze: partition.Freeze{To: 2, EpochStep: 1007, Keys: []partition.Key{m.key}, Slots: []uint32{0}}}
	m.source = []any{
		&partition.CreatePartition{Key: m.key, Name: row.Name}, &intent.Freeze,
		&partition.Decide{Transfer: partition.Transfer{Shard: 2, Number: 1}, Give: true},
	}
	m.must(move.Intents{Store: m.ledger.Store, Cluster: "c"}.Write(t.Context(), move.Attempt{Term: lastTerm}, intent))
	return m
}

// started is a state as its broker will read it.
func (m *aMove) started(s *Shard) *partition.Set {
	var image bytes.Buffer
	set := partition.NewSet(partition.Options{Shard: uint32(s.Row.ID)})
	m.must(errors.Join(s.State.Image().Encode(&image), set.Restore(&image)))
	return set
}

// The source is rebuilt from every moment of a move, of which its target has stored nothing.
func TestLostDecisionIsInDoubt(t *testing.T) {
	for kept := 1; kept <= 3; kept++ {
		m := newMove(t)
		m.record(lastTerm, true, 2, 3)
		m.archive(lastTerm, stateOf(t, 1, slices.Concat([]any{made}, m.source[:kept])...))
		m.must(m.recover(true, func(p *Plan) {
			source := m.started(p.Shards[0])
			if moves := partition.MovesOf(source); !moves.Moving(m.key) || !source.Slot(0).Moving || moves.InDoubt() != (kept < 3) {
				t.Errorf("after %d steps: %v are frozen; in doubt: %v", kept, moves.Frozen(), moves.InDoubt())
			}
		}))
	}
}

// The survivor has led, and was cut off with a decision that nobody else got. Its successor has kept
// the partition, and the target has dropped its copy.
func TestReplacedDecisionDoesNotCount(t *testing.T) {
	m := newMove(t)
	log := slices.Concat([]any{made}, m.source)
	m.with(func(o Options) {
		for i := 1; i < len(log); i++ {
			m.append(o, stateOf(t, 1, log[:i]...), log[i])
		}
	})
	m.archive(lastTerm, stateOf(t, 1, made, m.source[0]))
	m.record(lastTerm+1, true, 2, 3)
	m.must(m.recover(true, func(p *Plan) {
		if !partition.MovesOf(m.started(p.Shards[0])).InDoubt() {
			t.Error("the partition counts as given")
		}
	}))
}

// The target comes back from before its Adopt, with a segment that it has uploaded since.
func TestLostAdoptionCanBeRepeated(t *testing.T) {
	m := newMove(t)
	state := stateOf(t, 2)
	_, err := state.Revive([]partition.Uploaded{{
		Row:        format.SegmentRow{Key: "segment", FirstIndex: 2, LastIndex: 4},
		Partitions: []partition.Written{{PartitionIndex: &format.PartitionIndex{Ref: 1, Key: m.key, Topic: metadata.OffsetsTopic}}},
	}}, partition.Beginning{Index: 100, Term: 100})
	if m.must(err); len(state.Keys()) != 1 {
		t.Fatal("the segment has made no partition")
	}
	m.with(func(o Options) {
		s := &Shard{Row: o.View.Cluster().Shard(2), Doubt: "it was behind", State: state}
		if m.must((&Plan{o: o, Shards: []*Shard{s}}).resumeMoves(t.Context())); len(m.started(s).Keys()) > 0 {
			t.Error("the target has a partition without a past, and will refuse the whole one")
		}
	})
}
