package restore

import (
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/insync"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// raisedTerm is that of a shard after some promotions. One that was added since has a term near 0.
const raisedTerm = 10 * Above

// withRaisedTerm returns a cluster in which only one shard has a raised term, and a topic whose partition 0 is in shard 1.
func withRaisedTerm(t *testing.T, id uint32) (*former, *metadata.Topic) {
	f := newFormer(t)
	f.shards[id].term = raisedTerm
	return f, f.topic("flights", 1)
}

// setBase has the topic's row say that partition 0 has come to a shard with that epoch base.
func (f *former) setBase(t *metadata.Topic, id metadata.ShardID, base int32) {
	_, err := metadata.UpdateTopic(f.t.Context(), f.meta, t.Name, func(row *metadata.Topic) error {
		row.Moved(0, id, base)
		return nil
	})
	f.must(err)
}

func expectEpochAbove(t *testing.T, p *Plan, topic *metadata.Topic, seen int32) {
	t.Helper()
	v, ok := p.Shards[0].State.View(partition.Key{Topic: topic.ID})
	if !ok || v.Epoch <= seen {
		t.Errorf("expected a leader epoch above %d in shard 1, found %d", seen, v.Epoch)
	}
}

func TestLeaderEpochsBeginAboveThoseOfALostMove(t *testing.T) {
	f, topic := withRaisedTerm(t, 2)
	f.cut()

	expectEpochAbove(t, looked(t, f.store, time.Time{}), topic, partition.EpochMargin+raisedTerm)
}

func TestLeaderEpochsBeginAboveThoseOfMovesAfterTheChosenTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, topic := withRaisedTerm(t, 2)
		to := f.checkpoint()
		f.setBase(topic, 2, 3*raisedTerm)
		f.checkpoint()

		expectEpochAbove(t, looked(t, f.store, to), topic, 4*raisedTerm)
	})
}

// The way to the added shard raises the base by the difference of the terms, and the way back keeps that.
func TestLeaderEpochsBeginAboveThoseOfMovesThatOnlySegmentsTellOf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, topic := withRaisedTerm(t, 1)
		k := partition.Key{Topic: topic.ID}
		f.add(1, k, 100)
		f.checkpoint()

		f.move(topic, 1, 2)
		f.add(2, k, 10)
		f.move(topic, 2, 1)
		f.add(1, k, 1)
		f.upload(1, true, false)

		expectEpochAbove(t, looked(t, f.store, time.Time{}), topic, 2*raisedTerm+2*partition.EpochMargin)
	})
}

func TestARestoreThatUsesUpTheLeaderEpochsIsRefused(t *testing.T) {
	for name, test := range map[string]struct {
		base    int32
		refused bool
	}{
		"just enough are left": {base: math.MaxInt32 - raisedTerm - Above - 1},
		"one too few":          {base: math.MaxInt32 - raisedTerm - Above, refused: true},
		"none was left before": {base: math.MaxInt32},
	} {
		t.Run(name, func(t *testing.T) {
			f, topic := withRaisedTerm(t, 2)
			f.setBase(topic, 1, test.base)
			f.cut()

			_, err := Look(t.Context(), Options{Store: f.store})
			if !test.refused {
				f.must(err)
			} else if err == nil || !strings.Contains(err.Error(), "flights/0 has no leader epochs left") {
				t.Errorf("expected a refusal that names flights/0, found %v", err)
			}

			_, err = Read(t.Context(), Options{Store: f.store}, 0)
			f.must(err)
		})
	}
}

// A shard that was rebuilt lately is in a term that only the record of its in-sync set has.
func TestLeaderEpochsBeginAboveThoseOfAMoveToARebuiltShard(t *testing.T) {
	f := newFormer(t)
	topic := f.topic("flights", 1)
	f.cut()

	ledger := insync.Ledger{Store: f.store, Cluster: cluster, Shard: 2}
	f.must(ledger.Write(t.Context(), insync.Record{Name: insync.Name{Term: raisedTerm, Number: 1}, Members: []metadata.ReplicaID{1}}))

	expectEpochAbove(t, looked(t, f.store, time.Time{}), topic, partition.EpochMargin+raisedTerm)
}

func TestLeaderEpochsBeginAboveTheTermsAfterTheChosenTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		topic := f.topic("flights", 1)
		to := f.checkpoint()

		f.shards[2].term = raisedTerm
		f.write(topic, 0, 1)
		f.checkpoint()

		expectEpochAbove(t, looked(t, f.store, to), topic, partition.EpochMargin+raisedTerm)
	})
}
