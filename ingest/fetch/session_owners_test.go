package fetch

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/wire"
	"thermocline/ingest/wire/wiretest"
)

func TestWhoHasMostYieldsASession(t *testing.T) {
	parse := func(owner string) sessionOwner { return sessionOwner(strings.Split(owner, "/")) }
	for _, c := range []struct{ holders, newcomer, loser string }{
		{"eve/a/1 eve/b/2 eve/b/3 bob/c/4", "alice/a/5", "eve/b"},
		{"anybody/a/1 anybody/a/2 anybody/b/3", "anybody/c/4", "anybody/a"},
		{"anybody/a/1 anybody/a/1 anybody/a/2", "anybody/a/3", "anybody/a/1"},
		// Nobody has more than the newcomer would.
		{"eve/a/1 bob/b/2", "alice/c/3", ""},
		{"eve/a/1 eve/a/2 alice/b/3", "alice/b/4", ""},
		{"anybody/a/1 anybody/a/2 anybody/a/3", "anybody/a/4", ""},
		{"eve/a/1 eve/a/1 eve/a/1", "eve/a/1", ""},
		// More connections or addresses get a user nothing from others.
		{"eve/a/1 eve/b/2 alice/c/3 alice/c/3", "eve/d/4", ""},
	} {
		var h holdings[int]
		holders := strings.Fields(c.holders)
		for i, owner := range holders {
			h.set(parse(owner), i, 1)
		}

		i, found := h.yieldSession(parse(c.newcomer))
		if found != (c.loser != "") || !strings.HasPrefix(holders[i], c.loser) {
			t.Errorf("%s beside %s: expected %q to yield, found %v and %s", c.newcomer, c.holders, c.loser, found, holders[i])
		}

		for i, owner := range holders {
			h.remove(parse(owner), i)
		}
		if h.sessions != 0 || h.partitions != 0 || len(h.below) != 0 {
			t.Errorf("without sessions there is still %+v", h)
		}
	}
}

func TestOneConnectionCannotKeepAllFetchSessions(t *testing.T) {
	s := startGuarded(t, ingesttest.NewCluster(1), wire.Guard{}, func(o *Options) { o.Sessions = 5 })
	row := s.Cluster.AddTopic("t", 1, nil)
	opens := func(w *wiretest.Client) bool {
		req := fetchRequest(12, row, 0)
		req.SessionEpoch, req.MaxWaitMillis = 0, 0
		return ask(w, req).SessionID != 0
	}

	greedy := dial(t, s.Addr)
	for range 5 {
		opens(greedy)
	}
	if !opens(dial(t, s.Addr)) || opens(greedy) || s.fetch.sessions.len() != 5 {
		t.Errorf("expected another connection to get one of the 5 sessions, and to keep it; there are %d", s.fetch.sessions.len())
	}
}

func TestOneUserCannotKeepAllPartitionsOfFetchSessions(t *testing.T) {
	partitions := make([]*partitionRequest, maxSessionPartitions/4)
	for i := range partitions {
		partitions[i] = &partitionRequest{partitionKey: partitionKey{partition: int32(i)}}
	}

	c, now := newSessionCache(100), time.Now()
	for range 4 {
		c.open(sessionOwner{"eve"}, partitions, false, now)
	}
	if c.open(sessionOwner{"eve"}, partitions[:1], false, now) != nil || c.open(sessionOwner{"alice"}, partitions[:1], false, now) == nil {
		t.Errorf("expected room for another user alone, beside %d partitions", c.held.partitions)
	}
}

func TestOneConnectionCannotKeepAllShareSessions(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.produce(1, 1)
	greedy := dial(t, s.Addr)
	member := func(n int) *worker { return &worker{Client: greedy, s: s, id: fmt.Sprint(n)} }
	for n := range 20 {
		member(n).expect(0, "")
	}
	member(20).expect(1, "SHARE_SESSION_LIMIT_REACHED")

	s.worker("other").expect(1, "0-0x1 @0")
	member(20).expect(1, "SHARE_SESSION_LIMIT_REACHED")
	if n := s.shares.Stats().Sessions; n != 20 {
		t.Errorf("expected 20 sessions, found %d", n)
	}
}

func TestOneConnectionCannotKeepAllPartitionsOfShareSessions(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.produce(1, 1)
	greedy := dial(t, s.Addr)
	open := func(member string, partitions int) int16 {
		req := (&worker{s: s, id: member}).request(0, 0)
		req.IsRenewAck, req.MinBytes, req.MaxBytes = true, 0, 0 // It fetches nothing.
		req.Topics[0].Partitions = make([]kmsg.ShareFetchRequestTopicPartition, partitions)
		for i := range partitions {
			req.Topics[0].Partitions[i].Partition = int32(i)
		}
		return wiretest.Ask[*kmsg.ShareFetchResponse](greedy, req).ErrorCode
	}

	const each = maxSessionPartitions / 20
	s.shares.sessions.mu.Lock()
	s.shares.sessions.held.partitions += maxSessionPartitions - 2*each
	s.shares.sessions.mu.Unlock()
	if codes := fmt.Sprint(open("a", each), open("b", each), open("c", 1)); codes != "0 0 133" {
		t.Errorf("expected two sessions to take all partitions, found the codes %s", codes)
	}
	s.worker("other").expect(1, "0-0x1 @0")

	s.shares.sessions.mu.Lock()
	s.shares.sessions.held.partitions -= maxSessionPartitions - 2*each
	s.shares.sessions.mu.Unlock()
}
