package ingest

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/wire"
)

// mustRebootstrap tells that a Metadata response should send its client back to the bootstrap name (KIP-1102).
//
// librdkafka goes back by itself when the last broker that it knows hangs up, but not if a good response came just
// before. It would then call a stopped site for ever. A replaced site can still be read while it has leaders.
func mustRebootstrap(s *backend.Partitions, r *wire.Request, resp *kmsg.MetadataResponse) bool {
	if backend.Closed(s) == nil || !backend.IsLibrdkafka(r.Software()) {
		return false
	}
	return slices.ContainsFunc(resp.Topics, lacksALeader)
}

func lacksALeader(t kmsg.MetadataResponseTopic) bool {
	return slices.ContainsFunc(t.Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader < 0 })
}
