package ingest

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/quota"
	"thermocline/wal/batch"
)

// The rates here are so low that no pause of the machine pays a debt.

func (s *guarded) limit(entity, name string, k quota.Kind, rate float64) {
	req := &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: entity, Name: &name}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: k.String(), Value: rate, Remove: rate == 0}},
	}}}
	if k := refusalIn(ask[kmsg.Response](s.admin, req)); k != nil {
		s.t.Fatal(k)
	}
}

func TestQuotasThrottle(t *testing.T) {
	s := startGuarded(t)
	s.grant(right{acl.All, orders})
	for _, c := range []struct {
		kind quota.Kind
		rate float64
		req  kmsg.Request
	}{
		{quota.Produce, 10, produceRequest(9, s.row, 0, -1, testBatch(batch.None, strings.Repeat("x", 2000)))},
		{quota.Fetch, 10, fetchRequest(4, s.row, 0)},
		{quota.Fetch, 10, fetchRequest(17, s.row, 0)},
		{quota.RequestTime, 1e-6, &kmsg.MetadataRequest{Version: 9}},
	} {
		throttle := func(user string) int32 {
			ms, _ := ask[kmsg.Response](s.as(user), c.req).(kmsg.ThrottleResponse).Throttle()
			return ms
		}
		s.limit("user", "eve", c.kind, c.rate)
		if eve, bob := throttle("eve"), throttle("bob"); eve < 1000 || bob != 0 {
			t.Errorf("%v: who has it waits %d ms, who has not %d", c.kind, eve, bob)
		}
		if s.limit("user", "eve", c.kind, 0); throttle("eve") != 0 {
			t.Errorf("%v holds after it was removed", c.kind)
		}
	}
}

func TestQuotasAreNotEvaded(t *testing.T) {
	s := startGuarded(t)
	s.grant(right{acl.All, orders}, right{acl.All, madeTopics})
	s.limit("user", "eve", quota.Produce, 10)
	s.limit("user", "eve", quota.Fetch, 10)
	s.limit("user", "eve", quota.Mutations, 0.001)

	// By not waiting for answers, or having none.
	w := s.as("eve")
	for range 5 {
		w.Send(produceRequest(9, s.row, 0, 0, testBatch(batch.None, strings.Repeat("x", 2000))))
	}
	fetch := func(w *rawClient) kmsg.FetchResponseTopicPartition {
		return ask[*kmsg.FetchResponse](w, fetchRequest(12, s.row, 0)).Topics[0].Partitions[0]
	}
	eventually(t, "the first is written", func() bool { return fetch(s.admin).HighWatermark > 0 })
	// By connecting anew.
	if first, second := fetch(s.as("eve")), fetch(s.as("eve")); len(first.RecordBatches) == 0 || len(second.RecordBatches) > 0 {
		t.Errorf("fetched %d bytes, and deep in debt %d", len(first.RecordBatches), len(second.RecordBatches))
	}
	for i, want := range []*kerr.Error{nil, kerr.ThrottlingQuotaExceeded} {
		if resp := ask[*kmsg.CreateTopicsResponse](s.as("eve"), s.sample(19, int16(6+i), s.row)); refusalIn(resp) != want || resp.ThrottleMillis == 0 {
			t.Errorf("topic %d: %v, to wait %d ms", i, refusalIn(resp), resp.ThrottleMillis)
		}
	}
	if n := fetch(s.admin).HighWatermark; n != 1 {
		t.Errorf("%d records were read of a muted connection", n)
	}

	s.limit("ip", "127.0.0.1", quota.Connections, 1)
	eventually(t, "an address that connects too fast is turned away", func() bool {
		dial(t, s.addr)
		return s.Stats().Rejected > 0
	})
}

func TestRequestTimeIsNotEvaded(t *testing.T) {
	s := startGuarded(t)
	s.limit("user", "eve", quota.RequestTime, 1e-6)
	req, began := &kmsg.MetadataRequest{Version: 9}, time.Now()
	told := time.Duration(ask[*kmsg.MetadataResponse](s.as("eve"), req).ThrottleMillis) * time.Millisecond
	ask[kmsg.Response](s.as("eve"), req)
	if took := time.Since(began); told == 0 || took < told {
		t.Errorf("told to wait %v, and served on a new connection after %v", told, took)
	}
}

func TestProducersDebtIsBounded(t *testing.T) {
	s := startGuarded(t)
	s.grant(right{acl.All, orders})
	s.limit("user", "eve", quota.Produce, 10)
	for i, c := range []struct {
		bytes int
		want  *kerr.Error
	}{{1000, nil}, {20_000, nil}, {1, kerr.RequestTimedOut}} {
		req := produceRequest(9, s.row, 0, -1, testBatch(batch.None, strings.Repeat("x", c.bytes)))
		if resp := ask[*kmsg.ProduceResponse](s.as("eve"), req); refusalIn(resp) != c.want || resp.ThrottleMillis == 0 {
			t.Errorf("connection %d: %v, to wait %d ms", i, refusalIn(resp), resp.ThrottleMillis)
		}
	}
	if n := ask[*kmsg.FetchResponse](s.admin, fetchRequest(12, s.row, 0)).Topics[0].Partitions[0].HighWatermark; n != 2 {
		t.Errorf("expected 2 records, found %d", n)
	}
}

func TestListenersHaveLimitsOfTheirOwn(t *testing.T) {
	s := startServer(t, newFakeCluster(1), func(c *Config) { c.File = map[string]string{"listener.name.outer.max.connections": "1"} })
	outer := s.listen("OUTER", "eve")
	for _, addr := range []string{s.addr, outer, s.addr} {
		ask[kmsg.Response](dial(t, addr), kmsg.NewPtrApiVersionsRequest())
	}
	closedByPeer(t, dial(t, outer).Conn)
}
