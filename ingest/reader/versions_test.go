package reader

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// compactedKey is a partition that compaction has finished up to offset 40.
var (
	compactedKey  = partition.Key{Topic: metadata.TopicID{1}}
	compactedView = partition.View{TieredEnd: 50, CleanedTo: 40, Config: map[string]string{"cleanup.policy": "compact"}}
)

func TestCompactionsProgressReachesTheReader(t *testing.T) {
	w := newWorld(t)
	w.brokers[0].put(compactedKey, compactedView)
	if v := w.look(compactedKey)[0]; v.CleanedTo != 40 {
		t.Errorf("expected compaction to have come to offset 40, found %d", v.CleanedTo)
	}
}

// olderBroker leads a shard with transactions, and refuses questions of a newer version than it knows.
type olderBroker struct {
	knows byte
	// asked are the versions of the questions since the last check.
	asked []byte
	line  *line
}

func newOlderBroker(knows byte) *olderBroker {
	state := &shards{views: map[partition.Key]partition.View{compactedKey: compactedView}}
	state.lead(true, 1)
	state.transactional.Store(true)
	answers := &Answers{Led: func(metadata.ShardID) (State, bool) { return state, true }}

	b := &olderBroker{knows: knows}
	send := func(_ context.Context, _ metadata.ReplicaID, question []byte) ([]byte, error) {
		b.asked = append(b.asked, question[0])
		if question[0] > b.knows {
			return []byte{b.knows}, nil
		}
		return answers.To(question), nil
	}
	b.line = &line{leaders: &Leaders{o: Options{Send: send}}, speaks: version}
	return b
}

// check asks for the partition's bounds once, which must take questions of these versions.
func (b *olderBroker) check(t *testing.T, cleanedTo int64, versions ...byte) {
	t.Helper()
	b.asked = nil
	answers, err := b.line.bounds(t.Context(), nil, []shardQuestion{{shard: 1, parts: []partQuestion{{compactedKey, -1, NoVisit, 0}}}})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(b.asked, versions) {
		t.Fatalf("expected questions of the versions %v, found %v", versions, b.asked)
	}

	found := answers[0].bounds
	if len(found) != 1 || found[0].tieredEnd != 50 || !found[0].gaps || found[0].cleanedTo != cleanedTo {
		t.Fatalf("expected a partition with gaps that ends at 50 and is cleaned to %d, found %+v", cleanedTo, found)
	}
}

// Version 2 must not tell of compaction's progress: a reader that knows no newer one would take it for the epoch.
func TestABrokerOfVersionTwoIsAskedInThatUntilItsUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newOlderBroker(2)
		b.check(t, 0, version, 2)
		b.check(t, 0, 2)

		<-time.After(2 * upgradeCheckEvery)
		b.check(t, 0, version, 2)

		b.knows = version
		<-time.After(2 * upgradeCheckEvery)
		b.check(t, 40, version)
	})
}
