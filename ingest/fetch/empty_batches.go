package fetch

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
)

// Offsets that a promotion has skipped end with a marker, and a hole of a mirrored log may end with a batch
// without records. Clients need these to reach the log's end. But a library that knows no transactions hands
// the marker to the application, or fails at it. It may also fail at a response with only an empty batch, or go
// back to offset 1. So it gets neither, and sees a hole as in a compacted log.

// needsRecords tells the fetches of such libraries. All but kafka-go use the oldest version, as do rskafka and
// kafka-python up to 2.0. Older releases of aiokafka and librdkafka use it too, and know markers.
func needsRecords(clientID string, msg *kmsg.FetchRequest) bool {
	knowsMarkers := strings.HasPrefix(clientID, "aiokafka") || clientID == "rdkafka"
	return msg.Version == minVersion && !knowsMarkers || isLikeKafkaGo(msg)
}

// isLikeKafkaGo tells the fetches of that client's Reader by their form, since applications choose the client id.
// One of sarama's may have the same form, and loses nothing by it.
func isLikeKafkaGo(msg *kmsg.FetchRequest) bool {
	const version, noSession = 10, -1

	if msg.Version != version || msg.SessionEpoch != noSession || len(msg.Topics) != 1 {
		return false
	}
	partitions := msg.Topics[0].Partitions
	return len(partitions) == 1 && partitions[0].LogStartOffset == 0
}

// dropEmptyBatches does that in all results, and tells whether the fetch must begin again.
func (p *plan) dropEmptyBatches() (again bool) {
	for i := range p.results {
		again = p.results[i].dropEmptyBatches() || again
	}
	return again
}

// dropEmptyBatches leaves only the batches that have records which somebody wrote. If there were batches and
// none stays, it moves the request's offset behind them and returns true: the fetch must begin again.
func (res *result) dropEmptyBatches() (again bool) {
	if len(res.pieces) == 0 {
		return false
	}

	var kept [][2]int
	next := res.request.offset

	eachBatch(res.pieces, func(b batchHead) bool {
		endsSkip := b.control && b.producer == batch.SkipProducer
		if !b.empty && !endsSkip {
			kept = append(kept, [2]int{b.at, b.at + b.size})
		}
		next = b.last + 1
		return true
	})

	res.pieces, res.bytes = slicePieces(res.pieces, kept)
	if len(kept) > 0 || next <= res.request.offset {
		return false
	}

	res.request.offset = next
	return true
}
