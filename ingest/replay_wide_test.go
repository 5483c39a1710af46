package ingest

import (
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/index"
	"thermocline/ingest/quota"
	"thermocline/ingest/yield"
	"thermocline/metadata"
	"thermocline/wal/batch"
)

// wideRig has enough partitions that their plan takes a processor, and rests under a pace.
type wideRig struct {
	*replayRig
	row  *metadata.Topic
	conn *rawClient
}

func withWideRig(t *testing.T, test func(*testing.T, wideRig)) {
	synctest.Test(t, func(t *testing.T) {
		rig := newReplayRig(t, history{partitions: 256, segments: 1, batches: 1}, index.Options{})
		defer rig.close()

		conn, err := rig.pipes.dial(t.Context(), "", "")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()

		row, _ := rig.cluster.TopicByName("history")
		test(t, wideRig{rig, row, &rawClient{T: t, Conn: conn}})
	})
}

// request names all partitions, and has room for one batch.
func (rig wideRig) request(offset int64) *kmsg.FetchRequest {
	req := fetchRequest(12, rig.row, slices.Repeat([]int64{offset}, len(rig.row.Shards))...)
	req.MaxBytes = 1
	return req
}

// waits tells whether the test's own clock has moved during a fetch.
func (rig wideRig) waits(offset int64) bool {
	began := time.Now()
	ask[*kmsg.FetchResponse](rig.conn, rig.request(offset))
	return time.Now().After(began)
}

func TestWideFetchesGiveTheirProcessorsBack(t *testing.T) {
	withWideRig(t, func(t *testing.T, rig wideRig) {
		for i := range runtime.GOMAXPROCS(0) {
			if rig.waits(0) {
				t.Fatalf("fetch %d has waited on an idle broker", i)
			}
		}
	})
}

func TestAWideFetchAtTheTailDoesNotRest(t *testing.T) {
	withWideRig(t, func(t *testing.T, rig wideRig) {
		rig.reader.Pace().Store(yield.Least)
		if rig.waits(rig.each) {
			t.Error("it has waited although it needs nothing from the store")
		}
	})
}

func TestAWidePlanRestsAtNoCostToItsQuota(t *testing.T) {
	withWideRig(t, func(t *testing.T, rig wideRig) {
		const percentage = 0.05 // It pays for the requests, but only for half a rest.
		rig.reader.Pace().Store(yield.Least)
		rig.s.settings.cfg.Access.Quotas.Set(quota.Entity{quota.PartOf(nil)}, quota.Rates{quota.RequestTime: percentage})

		req := rig.request(0)
		rig.conn.Send(req)
		synctest.Wait()
		if rig.reader.Stats().Streams > 0 {
			t.Error("the read has begun without a rest")
		}

		rig.conn.Receive(req, 1)
		if next := ask[*kmsg.FetchResponse](rig.conn, rig.request(rig.each)); next.ThrottleMillis > 0 {
			t.Errorf("work takes no time here, yet the client is throttled for %d ms", next.ThrottleMillis)
		}
	})
}

// The responses have 10 MiB a second, which would be hardly any cold work. Their partitions count for 5 more.
func TestSmallResponsesOfWideFetchesYieldToANewProducer(t *testing.T) {
	withWideRig(t, func(t *testing.T, rig wideRig) {
		const fetchesPerLook = 10
		go rig.s.Yield(t.Context())
		replay := func(looks int) {
			for range looks * fetchesPerLook {
				ask[*kmsg.FetchResponse](rig.conn, rig.request(0))
				<-time.After(yield.Every / fetchesPerLook)
			}
		}

		replay(5)
		for range 10 {
			ask[*kmsg.ProduceResponse](rig.conn, produceRequest(9, rig.row, 0, -1, testBatch(batch.None, "x")))
		}
		replay(1)

		if pace := rig.reader.Pace().Load(); pace != yield.Least {
			t.Errorf("expected a pace of %d until the producer's calm is known, found %d", yield.Least, pace)
		}
	})
}
