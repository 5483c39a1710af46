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
	// A response also has bytesPerMillisecond of the network's round trip, which then allows 260 MB/s.
	// So up to 4 ms, as between the zones of a region, all brokers send the same.
	bytesPerMillisecond = 256 << 10
)

// responseBytes is the room of a response: less than the request allows, if that would cover much event time.
// A consumer's first response is small too, since nothing is known of its partitions yet.
//
// A client that reads from several brokers lets one get some responses ahead of another. Where a broker has
// 6 MB for each day, five responses of 8 MiB are a week, and five of 1 MiB under a day. Where it has
// 6 MB for each minute, the lead does not matter, and large responses are faster.
//
// The size must not depend on how soon the client fetches again. That differs by chance among
// the brokers of a slow application, and those with larger responses would run ahead.
func responseBytes(req *FetchRequest, members []*member) int {
	least := max(minResponse, minResponsePerPartition*len(members), req.MinBytes)
	var inSpan int64

	for i, m := range members {
		if m != nil {
			limit := req.Reads[i].MaxBytes
			inSpan += min(m.density.bytesInSpan, int64(limit)) // More room for a dense partition would go to the thin ones.
			least = max(least, limit)                          // A client that has raised it wants large responses.
		}
	}

	wanted := max(inSpan, int64(least), req.RoundTrip.Milliseconds()*bytesPerMillisecond)
	return int(min(wanted, int64(req.MaxBytes)))
}

// density is how much a partition has in a responseSpan, going by its last read.
type density struct {
	bytesInSpan int64
	// first is the first timed batch of that read, or zero.
	first timedBatch
}

// estimate takes a read of so many bytes, whose last timed batch ends at newest.
// A read counts for a second at least, so records without timestamps get large responses.
func (d *density) estimate(batches []timedBatch, bytes int, newest int64) {
	covered := time.Second.Milliseconds()

	if i := slices.IndexFunc(batches, timedBatch.timed); i >= 0 {
		previous := d.first
		d.first = batches[i]
		if d.first.next == previous.next { // It had no room, and was read again.
			return
		}

		covered = max(covered, newest-d.first.time)
		if previous.next > 0 { // A read of one large record covers no time by itself.
			covered = max(covered, d.first.time-previous.time)
		}
	}

	d.bytesInSpan = int64(bytes) * responseSpan.Milliseconds() / covered
}
