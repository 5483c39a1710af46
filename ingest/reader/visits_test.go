package reader

import (
	"errors"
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

// Fetches share a request, and one that is not reported has the offset 0 there.
func TestAFetchThatIsNotReportedDoesNotArriveWithAnother(t *testing.T) {
	var visits Visits
	key, other, now := partition.Key{Partition: 1}, partition.Key{Partition: 2}, time.Now()

	visits.Expect(key, 0, now)
	visits.report([]partQuestion{{key: key}, {key: other, visit: Served}}, now)
	if arrived, served := visits.Last(key, 0); !arrived.IsZero() || !served.IsZero() {
		t.Errorf("expected no visit, found the times %v and %v", arrived, served)
	}
}

// A leader counts only the reports since its last redirect, so an earlier one is as good as none.
func TestEachPartitionKeepsItsLatestReport(t *testing.T) {
	var visits Visits
	parts := make([]partQuestion, 10)
	for i := range parts {
		parts[i] = partQuestion{key: partition.Key{Partition: int32(i)}, visit: Served, offset: 7}
	}

	began := time.Now()
	for _, after := range []time.Duration{0, offsetsKept / 2, offsetsKept, 2 * offsetsKept} {
		now := began.Add(after)
		for _, p := range parts {
			visits.Expect(p.key, p.offset, now)
		}
		visits.report(parts, now)

		for _, p := range parts {
			if _, served := visits.Last(p.key, p.offset); !served.Equal(now) {
				t.Fatalf("after %v, partition %d: expected the report of %v, found %v", after, p.key.Partition, now, served)
			}
		}
	}
}

func TestAnUnknownKindOfVisitIsRefused(t *testing.T) {
	request := appendQuestion(nil, version, []shardQuestion{{parts: []partQuestion{{visit: Served + 1}}}})
	if _, err := decodeQuestion(version, request[2:]); !errors.Is(err, errMessage) {
		t.Errorf("expected %v, found %v", errMessage, err)
	}
}
