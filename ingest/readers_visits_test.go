package ingest

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/partition"
	"thermocline/ingest/reader"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/object"
)

// visitedLeaders notes what the last request has reported of its fetch.
type visitedLeaders struct {
	leadersOf
	visited atomic.Pointer[reader.Place]
}

func (l *visitedLeaders) Look(ctx context.Context, places []reader.Place) []*partition.View {
	l.visited.Store(new(places[0]))
	return l.leadersOf.Look(ctx, places)
}

func TestAReaderReportsOnlyFetchesThatItCanServe(t *testing.T) {
	cluster := newFakeCluster(1, "a")
	writer := startServer(t, cluster, nil)
	create(t, writer, "t", 1, map[string]*string{settings.ReplayMaxDrift: new("1000")})
	row := topicOf(t, writer, "t")
	fill(t, writer, row, 0, "one", "two")
	create(t, writer, "plain", 1, nil)
	plain := topicOf(t, writer, "plain")
	fill(t, writer, plain, 0, "one")
	cluster.Replicas[1].Tier(t, writer.cold)

	leaders := &visitedLeaders{leadersOf: leadersOf{fakeCluster: cluster}}
	s := startServer(t, cluster, func(c *Config) { c.Leaders = leaders })
	s.partitions.Replicas, s.partitions.Cold = noReplicas{}, writer.cold
	w := dial(t, s.addr)

	check := func(when string, topic *metadata.Topic, offset int64, reported reader.Visit) {
		t.Helper()
		eventually(t, fmt.Sprint(when, ": records, or a redirect"), func() bool {
			req := fetchRequest(12, topic, offset)
			req.MaxWaitMillis, req.MinBytes = 100, 1
			p := ask[*kmsg.FetchResponse](w, req).Topics[0].Partitions[0]
			return len(p.RecordBatches) > 0 || p.PreferredReadReplica >= 0
		})

		found := leaders.visited.Load()
		if found.Visit != reported {
			t.Errorf("%s: expected the report %v, found %v", when, reported, found.Visit)
		}
		if reported != reader.NoVisit && found.Offset != offset {
			t.Errorf("%s: expected a report of offset %d, found %d", when, offset, found.Offset)
		}
	}

	check("before its first records", row, 0, reader.Arrived)
	check("after them", row, 0, reader.Served)
	check("further on", row, 1, reader.Served)
	check("without a drift", plain, 0, reader.NoVisit)

	writer.cold.Mu.Lock()
	writer.cold.Err = object.ErrNotFound
	writer.cold.Mu.Unlock()
	fail := fetchRequest(12, row, 1)
	eventually(t, "the consumer is sent back", func() bool {
		return ask[*kmsg.FetchResponse](w, fail).Topics[0].Partitions[0].PreferredReadReplica >= 0
	})
	check("after a failed read", row, 1, reader.NoVisit)
}

// leaderWithAReader has a reader in rack b, and a topic with a drift whose first partition is in the store.
func leaderWithAReader(t *testing.T, racks ...string) (*testServer, *metadata.Topic) {
	cluster := newFakeCluster(1, racks...)
	cluster.AddReader(7, "b")
	s := startServer(t, cluster, nil)
	create(t, s, "t", 2, map[string]*string{settings.ReplayMaxDrift: new("1000")})

	row := topicOf(t, s, "t")
	fill(t, s, row, 0, "cold")
	cluster.Replicas[row.Shards[0]].Tier(t, s.cold)
	return s, row
}

// The follower would send the consumer to the reader again.
func TestWhoCannotReachTheReaderIsNotSentToAFollower(t *testing.T) {
	s, row := leaderWithAReader(t, "a", "b", "c")
	w := dial(t, s.addr)

	eventually(t, "the leader sends the records", func() bool {
		req := fetchRequest(12, row, 0)
		req.Rack, req.MaxWaitMillis, req.MinBytes = "b", 2000, 1
		p := ask[*kmsg.FetchResponse](w, req).Topics[0].Partitions[0]
		if to := p.PreferredReadReplica; to != 7 && to != -1 {
			t.Fatalf("the consumer is sent to broker %d", to)
		}
		return len(p.RecordBatches) > 0
	})
}

// A partition that returns from the reader waits for the long poll of an idle one, and the others would run ahead.
func TestLongPollsAreShortWhilePartitionsAreAtTheReader(t *testing.T) {
	s, row := leaderWithAReader(t, "a")

	// Each has a connection of its own, because clients close those that are idle.
	fetch := func(rack string, partition int32, wait time.Duration) (took time.Duration) {
		req := fetchRequest(12, row, 0)
		req.Topics[0].Partitions[0].Partition = partition
		req.Rack, req.MaxWaitMillis, req.MinBytes = rack, int32(wait.Milliseconds()), 1

		began := time.Now()
		ask[*kmsg.FetchResponse](dial(t, s.addr), req)
		return time.Since(began)
	}

	if took := fetch("b", 1, time.Second); took < time.Second {
		t.Errorf("expected the whole wait before the replay, found %v", took)
	}

	fetch("b", 0, 0)
	if took := fetch("b", 1, 20*time.Second); took >= 20*time.Second {
		t.Errorf("expected the poll to end early, found %v", took)
	}
	eventually(t, "a fetch that asks for no wait gets none", func() bool {
		fetch("b", 0, 0) // The replay would count only for a minute.
		return fetch("b", 1, 0) < 400*time.Millisecond
	})
	if took := fetch("a", 1, time.Second); took < time.Second {
		t.Errorf("expected the whole wait in a rack without a reader, found %v", took)
	}
}
