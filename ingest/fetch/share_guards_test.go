package fetch

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/partition/delivery"
	"thermocline/ingest/wire"
	"thermocline/wal/batch"
)

func TestOversizedShareRequests(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.produce(1, 10)
	s.worker(strings.Repeat("m", maxShareMemberID+1)).expect(1, "INVALID_REQUEST")
	w := s.worker("a")
	w.expect(1, "0-9x1 @0")

	before := s.replica.Set.Status().Index
	repeated := w.request(0, 0, acksOf(0, 0, delivery.Accept))
	repeated.Topics = slices.Repeat(repeated.Topics, 1000)
	if got, writes := w.send(repeated), s.replica.Set.Status().Index-before; got != "ack:INVALID_RECORD_STATE" || writes != 0 {
		t.Errorf("a partition that is named 1000 times: expected a refusal and no write, found %q and %d", got, writes)
	}
	split := w.request(0, 0, acksOf(0, 0, delivery.Accept))
	split.Topics = append(split.Topics, w.request(0, 0, acksOf(2, 2, delivery.Accept)).Topics...)
	w.epoch--
	if got := w.send(split) + s.stored(); got != "1 [{2 2 -1}]" {
		t.Errorf("a partition in two parts: expected both to count, and not the record between them, found %s", got)
	}

	w.acknowledge(nil, acksOf(1, 1, delivery.Accept), acksOf(3, 9, delivery.Accept))
	types := slices.Repeat([]delivery.Type{delivery.Accept, delivery.Reject}, maxAckRuns)
	w.acknowledge(kerr.InvalidRequest, acksOf(0, int64(len(types))-1, types...))
}

func TestPartitionsOfShareSessionsAreBounded(t *testing.T) {
	keys := make([]partition.Key, maxPartitionsPerSession+1)
	for i := range keys {
		keys[i].Partition = int32(i)
	}
	for others, add := range map[int][]partition.Key{0: keys, maxSessionPartitions - 1: keys[:2]} {
		table := shareSessions{held: holdings[*shareSession]{partitions: others}}
		if _, _, err := table.update(&shareSession{has: map[partition.Key]bool{}}, add, nil); shareCode(err) != kerr.ShareSessionLimitReached.Code {
			t.Errorf("%d partitions beside %d: found %v", len(add), others, err)
		}
	}
}

// They would otherwise fill the table of open partitions for a minute.
func TestSharesThatCannotBeOpenedAreForgotten(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.replica.Change(func() { s.replica.Full = true })
	s.worker("a").expect(1, "KAFKA_STORAGE_ERROR")
	eventually(t, "the entry is removed", func() bool {
		entries := s.shares.partitions.of("g")
		for _, p := range entries {
			p.mu.Lock()
			p.used = s.shares.now() - shareFailedIdle.Milliseconds()
			p.retryAt = p.used
			p.mu.Unlock()
			p.tick()
		}
		return len(entries) == 0
	})
}

func TestShareRecordLimitHoldsForAllPartitionsTogether(t *testing.T) {
	s := startShares(t, wire.Guard{})
	w := s.worker("a")
	fetch := func(records int32) (total int) {
		req := w.request(records, forEver)
		req.ShareAcquireMode = recordLimitMode
		req.Topics[0].Partitions = []kmsg.ShareFetchRequestTopicPartition{{Partition: 0}, {Partition: 1}}
		for word := range strings.FieldsSeq(w.send(req)) {
			var first, last int
			if _, err := fmt.Sscanf(word, "%d-%dx1", &first, &last); err == nil {
				total += last - first + 1
			}
		}
		return total
	}
	// Both shares are open once each has delivered a record.
	for p := range int32(2) {
		fill(t, s.testServer, s.row, p, "v")
		fetch(1)
	}
	for p := range int32(2) {
		s.Cluster.Replicas[s.row.Shards[p]].Command(&partition.Produce{
			Key: partition.Key{Topic: s.row.ID, Partition: p}, Batch: ingesttest.Batch(batch.None, "a", "b", "c"),
		})
	}
	if got := fetch(4); got != 4 {
		t.Errorf("expected 4 of the 6 records, found %d", got)
	}
}

func TestShareRenewalInAFetchAndCloseInAnAcknowledgement(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.produce(1, 2)
	w := s.worker("a")
	w.expect(1, "0-1x1 @0")
	renew := w.request(0, 0, acksOf(0, 1, delivery.Renew))
	renew.IsRenewAck, renew.MinBytes, renew.MaxBytes = true, 0, 0
	if got := w.send(renew); got != "" || s.shares.Stats().Renewed != 2 {
		t.Errorf("expected two renewals, found %q and %+v", got, s.shares.Stats())
	}
	w.epoch = closeEpoch
	w.acknowledge(nil, acksOf(0, 0, delivery.Accept))
	if got := s.stored(); got != "1 [{1 1 1}]" || s.shares.Stats().Sessions != 0 {
		t.Errorf("expected the session to end and release its record, found %s and %+v", got, s.shares.Stats())
	}
}

// Another leader has had the share, and this one leads again when it asks the quorum.
func TestShareFencedAfterAcquiringSendsNothing(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.produce(2, 1)
	w := s.worker("a")
	w.expect(1, "0-0x1 @0")
	s.beforeConfirm.Store(new(func() {
		s.replica.Command(&partition.ShareWrite{Key: keyOf(s.row), Op: partition.ResetShare, Share: partition.Share{Group: "g", Start: 2}})
	}))
	w.expect(1, "NOT_LEADER_FOR_PARTITION")
}

func TestShareFetchOfNothingRespondsAtOnce(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.produce(1, 2)
	w := s.worker("a")

	for _, limits := range [][2]int32{{0, 1 << 20}, {-1, 1 << 20}, {10, 0}, {10, -1}} {
		req := w.request(limits[0], forEver)
		req.MaxBytes = limits[1]
		if got := w.send(req); got != "" {
			t.Errorf("max_records and max_bytes of %d: expected nothing, found %s", limits, got)
		}
	}
	w.expect(1, "0-1x1 @0")
}
