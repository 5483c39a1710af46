package reader

import (
	"math"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

func TestOnlyTheFetchesThatWereExpectedAreKept(t *testing.T) {
	var visits Visits
	answers := &Answers{Visits: &visits, Led: func(metadata.ShardID) (State, bool) { return nil, false }}
	key, other := partition.Key{Partition: 1}, partition.Key{Partition: 2}
	report := func(version byte, place Place) {
		answers.To(appendQuestion(nil, version, []shardQuestion{{shard: 1, parts: []partQuestion{place.question()}}}))
	}

	visits.Expect(key, 0, time.Now())
	report(visitVersion-1, Place{Key: key, Visit: Served})
	report(version, Place{Key: key})
	report(version, Place{Key: key, Visit: Served, Offset: 1})
	report(version, Place{Key: key, Visit: Served, Offset: -1})
	report(version, Place{Key: other, Visit: Served})
	if kept := visits.served.newer; len(kept) > 0 {
		t.Fatalf("expected no arrival, found %v", kept)
	}

	report(version, Place{Key: key, Visit: Served})
	if arrived, served := visits.Last(key, 0); served.IsZero() || !arrived.IsZero() {
		t.Errorf("expected a consumer that is served, found the times %v and %v", arrived, served)
	}

	report(version, Place{Key: key, Visit: Arrived})
	if arrived, _ := visits.Last(key, 0); arrived.IsZero() {
		t.Error("the fetch that was expected has not arrived")
	}
}

func TestRefusalsAreKeptForAMinuteAndBounded(t *testing.T) {
	var visits Visits
	key, began := partition.Key{}, time.Now()

	visits.Refuse(key, 0, began)
	visits.Refuse(key, 1, began.Add(offsetsKept/2))
	now := began.Add(offsetsKept)
	visits.Refuse(key, 2, now)
	if visits.Refused(key, 0, now) || !visits.Refused(key, 1, now) {
		t.Error("expected only the refusals of the last minute")
	}

	for offset := range int64(3 * maxOffsets) {
		visits.Refuse(key, offset, now)
	}
	if kept := len(visits.refused.newer) + len(visits.refused.older); kept > 2*maxOffsets {
		t.Errorf("%d offsets are kept", kept)
	}
}

// Fetches share a request, so an offset that the leader refuses would fail them all.
func TestAnyOffsetOfAConsumerMakesAValidRequest(t *testing.T) {
	for _, offset := range []int64{math.MinInt64, -1, 0, math.MaxInt64} {
		place := Place{From: max(offset, 0), Visit: Served, Offset: offset}
		request := appendQuestion(nil, version, []shardQuestion{{parts: []partQuestion{place.question()}}})
		if _, err := decodeQuestion(version, request[2:]); err != nil {
			t.Errorf("offset %d: %v", offset, err)
		}
	}
}

func TestAReplayIsActiveForAMinuteAfterEachReport(t *testing.T) {
	var visits Visits
	began := time.Now()

	visits.report([]partQuestion{{}}, began)
	if visits.Active(began) {
		t.Error("a fetch of a topic without a drift counts as a replay in step")
	}

	visits.report([]partQuestion{{}, {visit: Served, offset: 7}}, began)
	if !visits.Active(began.Add(offsetsKept/2)) || visits.Active(began.Add(offsetsKept)) {
		t.Error("expected the replay to be active for a minute")
	}
}
