package index

import (
	"testing"
	"time"
)

func TestFetchesAfterEmptyResponsesMeasureNoRoundTrip(t *testing.T) {
	now := time.Unix(1e9, 0)
	trip := roundTrip{respondedAt: now}

	for range 2 * roundTripSamples {
		now = now.Add(time.Second)
		trip.noteFetch(now)
	}

	if found := trip.bytes(); found != 0 {
		t.Errorf("expected no growth after a single response with records, found %d bytes", found)
	}
}
