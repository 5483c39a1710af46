package fetch

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/index"
	"thermocline/ingest/wire"
	"thermocline/ingest/wire/wiretest"
	"thermocline/tiering/object"
)

// Each fetch finds a new record in one partition, and must still come to the other's cold records.
func TestHotRecordsDoNotStarveColdOnes(t *testing.T) {
	const batches = 50
	s := startShares(t, wire.Guard{})
	s.produce(batches, 2)
	s.replica.Tier(t, s.Cold)
	w, cold := s.worker("a"), 0
	fetch := func() {
		fill(t, s.testServer, s.row, 1, "v", "v")
		req := w.request(2, forEver)
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: 1})
		for _, p := range wiretest.Ask[*kmsg.ShareFetchResponse](w.Client, req).Topics[0].Partitions {
			if p.Partition == 0 && len(p.AcquiredRecords) > 0 {
				cold++
			}
		}
	}
	// It has its turn in every other fetch.
	for fetches := 0; cold < batches; fetches++ {
		if fetches == 18*batches {
			t.Fatalf("expected %d cold batches, found %d after %d fetches", batches, cold, fetches)
		}
		fetch()
	}
}

// startColdShares has a topic whose records of 1 kB are all in the store. It also returns a request's partitions.
func startColdShares(t *testing.T, partitions, records int) (*shareServer, []kmsg.ShareFetchRequestTopicPartition) {
	s := startShares(t, wire.Guard{})
	s.row = s.Cluster.AddTopic("wide", partitions, nil)

	var all []kmsg.ShareFetchRequestTopicPartition
	for p := range int32(partitions) {
		fill(t, s.testServer, s.row, p, slices.Repeat([]string{strings.Repeat("v", 1000)}, records)...)
		all = append(all, kmsg.ShareFetchRequestTopicPartition{Partition: p})
	}
	for _, replica := range s.Cluster.Replicas {
		replica.Tier(t, s.Cold)
	}
	return s, all
}

// The store's read is divided among the partitions, and each has less than a poll.
func TestAPollOfManyColdPartitionsIsFull(t *testing.T) {
	const partitions, wanted = 32, 100
	s, all := startColdShares(t, partitions, 2*wanted)

	// The first polls may come before all shares are open.
	w, got := s.worker("a"), int64(0)
	for range 10 {
		req := w.request(wanted, forEver)
		req.Topics[0].Partitions = all

		got = 0
		for _, p := range wiretest.Ask[*kmsg.ShareFetchResponse](w.Client, req).Topics[0].Partitions {
			for _, a := range p.AcquiredRecords {
				got += a.LastOffset - a.FirstOffset + 1
			}
		}
	}

	if got != wanted {
		t.Errorf("expected %d records, found %d", wanted, got)
	}
}

func TestLostPartitionsLeaveAPollToTheOthers(t *testing.T) {
	const partitions, wanted, polls = 32, 10, 20
	s, all := startColdShares(t, partitions, polls*wanted)

	sound, _ := s.Cluster.Replicas[1].State().View(keyOf(s.row))
	s.Cold.Lost = func(p index.Partition) error {
		if p.Ref == sound.Ref && p.Manifest.Shard == sound.Manifest.Shard {
			return nil
		}
		return object.ErrNotFound
	}

	// The first polls may come before all shares are open.
	w, served := s.worker("a"), 0
	for range polls {
		req := w.request(wanted, forEver)
		req.Topics[0].Partitions = all
		for _, p := range wiretest.Ask[*kmsg.ShareFetchResponse](w.Client, req).Topics[0].Partitions {
			served += min(len(p.AcquiredRecords), 1)
		}
	}

	if served < polls/2 {
		t.Errorf("%d of %d polls have had records", served, polls)
	}
}
