package ingest

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/wire"
	"thermocline/wal/sleep"
)

// mustRebootstrap tells that a Metadata response should send its client back to the bootstrap name (KIP-1102).
//
// librdkafka goes back by itself when the last broker that it knows hangs up, but not if a good response came just
// before. It would then call a stopped site for ever. A replaced site can still be read while it has leaders.
func mustRebootstrap(s *backend.Partitions, r *wire.Request, resp *kmsg.MetadataResponse) bool {
	if backend.Closed(s) == nil || !backend.IsLibrdkafka(r.Software()) {
		return false
	}
	return s.Stopping.Load() || slices.ContainsFunc(resp.Topics, lacksALeader)
}

// goodResponsesSettle is ample for a client to take in a response that is on its way.
const goodResponsesSettle = 500 * time.Millisecond

// AnnounceStop comes before a broker stops. On a site that takes no writes it returns after a moment, in which
// librdkafka gets no good response any more. The last broker there leads all partitions until it hangs up.
func (s *Server) AnnounceStop(ctx context.Context) {
	s.partitions.Stopping.Store(true)
	if backend.Closed(s.partitions.Partitions) != nil {
		sleep.For(ctx, goodResponsesSettle)
	}
}

func lacksALeader(t kmsg.MetadataResponseTopic) bool {
	return slices.ContainsFunc(t.Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader < 0 })
}
