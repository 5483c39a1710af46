package produce

import (
	"testing"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/metadata"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// Only acks=all of a topic that has asked for it is answered from memory, and only if no other
// batch of the request shares its entry.
func TestWhoIsAcknowledgedFromMemory(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))
	memory, disk := s.Cluster.AddTopic("memory", 1, map[string]string{"thermocline.ack.from": "memory"}), s.Cluster.AddTopic("disk", 1, nil)
	for name, x := range map[string]struct {
		topics []*metadata.Topic
		acks   int16
		want   shard.Acks
	}{
		"the topic asks for it": {[]*metadata.Topic{memory}, -1, shard.AcksMemory},
		"by default":            {[]*metadata.Topic{disk}, -1, shard.AcksAll},
		"beside another topic":  {[]*metadata.Topic{memory, disk}, -1, shard.AcksAll},
		"acks=1":                {[]*metadata.Topic{memory}, 1, shard.AcksLeader},
	} {
		req := produceRequest(9, x.topics[0], 0, x.acks, testBatch(batch.None, "v"))
		for _, other := range x.topics[1:] {
			req.Topics = append(req.Topics, produceRequest(9, other, 0, x.acks, testBatch(batch.None, "v")).Topics...)
		}
		for _, r := range s.Cluster.Replicas {
			r.Change(func() { r.Stall, r.Stalled = true, nil })
			dial(t, s.Addr).Send(req)
			eventually(t, "the proposal is there", func() bool { r.Mu.Lock(); defer r.Mu.Unlock(); return len(r.Stalled) > 0 })
			if got := r.Stalled[0].Acks; got != x.want {
				t.Errorf("%s: expected acks %d, found %d", name, x.want, got)
			}
			r.Apply(r.Stalled[0])
		}
	}
}
