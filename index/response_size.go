package index

import (
	"slices"
	"time"
)

const (
	// responseSpan is the event time that a response should cover at the most.
	responseSpan = time.Hour
	// No response is made smaller for that than minResponse, or minResponsePerPartition for each of its partitions.
	minResponse             = 1 << 20
	minResponsePerPartition = 32 << 10
	// A response also has bytesPerMillisecond of the consumer's round trip, which then allows 1 GB/s.
	bytesPerMillisecond = 1 << 20
	// roundTripSamples are needed before the shortest is believed. A client that has just started is slow.
	roundTripSamples = 4
	// roundTripCost is the time that round trips must have cost a consumer before its responses grow.
	roundTripCost = 250 * time.Millisecond
	// longestRoundTrip is the most that distance explains. A longer one shows a slow link or a slow
	// application, where a larger response gains nothing and can outlast the client's deadline.
	longestRoundTrip = 2 * time.Second
)

// roundTrip measures the shortest time from a response with records to the consumer's next fetch.
type roundTrip struct {
	respondedAt time.Time
	shortest    time.Duration
	samples     int
}

func (r *roundTrip) noteFetch(now time.Time) {
	if r.respondedAt.IsZero() {
		return
	}

	if took := now.Sub(r.respondedAt); r.samples == 0 || took < r.shortest {
		r.shortest = took
	}
	r.samples++
	r.respondedAt = time.Time{}
}

// bytes is the size of a response that is worth the round trip.
//
// A client takes longer for a larger response, so an estimate that is too high confirms itself, and
// that broker runs ahead of the others. Hence short round trips, which cost little, are sampled more often.
func (r *roundTrip) bytes() int64 {
	cost := time.Duration(r.samples) * r.shortest
	if r.samples < roundTripSamples || cost < roundTripCost || r.shortest > longestRoundTrip {
		return 0
	}
	return r.shortest.Milliseconds() * bytesPerMillisecond
}

// responseBytes is the room of a response: less than the request allows, if that would cover much event time.
// A consumer's first response is small too, since nothing is known of its partitions yet.
//
// A client that reads from several brokers lets one get some responses ahead of another. Where a broker has
// 6 MB for each day, five responses of 8 MiB are a week, and five of 1 MiB under a day. Where it has
// 6 MB for each minute, the lead does not matter, and large responses are faster.
func (c *consumer) responseBytes(req *FetchRequest, members []*member) int {
	least := max(minResponse, minResponsePerPartition*len(members), req.MinBytes)
	var inSpan int64

	for i, m := range members {
		if m != nil {
			inSpan += m.bytesInSpan
			least = max(least, req.Reads[i].MaxBytes) // A client that has raised it wants large responses.
		}
	}

	wanted := max(inSpan, int64(least), c.roundTrip.bytes())
	return int(min(wanted, int64(req.MaxBytes)))
}

// estimateSpan sets bytesInSpan from the turn's read, whose last timed batch ends at newest.
// A read counts for a second at least, so records without timestamps get large responses.
func (t *turn) estimateSpan(newest int64) {
	covered := time.Second.Milliseconds()
	if first := slices.IndexFunc(t.batches, timedBatch.timed); first >= 0 {
		covered = max(covered, newest-t.batches[first].time)
	}

	t.bytesInSpan = int64(t.data.Bytes) * responseSpan.Milliseconds() / covered
}
