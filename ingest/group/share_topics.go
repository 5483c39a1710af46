package group

import (
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group/assign"
	"thermocline/ingest/journal"
)

// kindShareTopics is the one record that only a share group has; doc.go draws it.
const kindShareTopics = kindConsumerHas + 1 + byte(shareKind)

// ShareTopicsLevel is the feature level from which every broker can load that record.
const ShareTopicsLevel = 8

const (
	// shareTopicBytes is what a topic takes in the record.
	shareTopicBytes = 20
	// shareTopicsMax bounds the topics in it, so that it fits into the replicated map.
	shareTopicsMax = 100_000
)

// shareTopics says how many partitions each topic had when a share group began to read it. The
// group reads later partitions from their start: share.auto.offset.reset would skip what they get
// before its first fetch.
type shareTopics map[assign.TopicID]int32

// IsAddedPartition is a Call's request that asks whether a partition was added to its topic after
// a share group began to read that. The response is a *Verdict.
type IsAddedPartition struct {
	kmsg.ShareGroupHeartbeatRequest // Only GroupID counts.
	Topic                           [16]byte
	Partition                       int32
}

// Verdict is a coordinator's yes or no. It counts only if ErrorCode is 0.
type Verdict struct {
	kmsg.ShareGroupHeartbeatResponse
	Yes bool
}

func (c shares) isAddedPartition(call *Call, r *IsAddedPartition) {
	g, no := c.groupOfKind(shareKind, r.GroupID)
	if no != nil {
		c.fail(call, no.err)
		return
	}

	had, reads := g.consumer.shareTopics[r.Topic]
	c.reply(call, &Verdict{Yes: reads && r.Partition >= had})
}

// beginTopics notes the present size of those topics that the group has not read before.
func (c shares) beginTopics(ch *change, topics []assign.TopicID) {
	sizes := shareTopics{}
	for _, id := range topics {
		if _, reads := ch.cg.shareTopics[id]; reads {
			continue
		}
		if t, ok := c.topics.TopicByID(id); ok {
			sizes[id] = t.Partitions
		}
	}
	c.noteTopics(ch, sizes)
}

// alterTopics notes the topics in which the group is given start offsets. A partition whose offset
// is taken away follows share.auto.offset.reset again, so it no longer counts as added.
func (c shares) alterTopics(ch *change, altered []kmsg.AlterShareGroupOffsetsRequestTopic) {
	sizes := shareTopics{}
	for _, named := range altered {
		t, ok := c.topics.Topic(named.Topic)
		if !ok {
			continue
		}

		had, reads := ch.cg.shareTopics[t.ID]
		for _, p := range named.Partitions {
			switch {
			case !reads && p.StartOffset >= 0:
				sizes[t.ID] = t.Partitions
			case reads && p.StartOffset < 0 && p.Partition >= had:
				sizes[t.ID] = max(sizes[t.ID], p.Partition+1)
			}
		}
	}
	c.noteTopics(ch, sizes)
}

// noteTopics stores the sizes of topics. Where it cannot, the group's next heartbeat tries again.
func (c shares) noteTopics(ch *change, sizes shareTopics) {
	if len(sizes) == 0 || c.o.FeatureLevel == nil || c.o.FeatureLevel() < ShareTopicsLevel {
		return
	}

	all := shareTopics{}
	maps.Copy(all, ch.cg.shareTopics)
	maps.Copy(all, sizes)
	maps.DeleteFunc(all, func(id assign.TopicID, _ int32) bool { return c.topics.Deleted(id) })

	growth := shareTopicBytes * (len(all) - len(ch.cg.shareTopics))
	if len(all) > shareTopicsMax || !c.room.goOn(growth) {
		return
	}
	ch.cg.shareTopics = all
	ch.add(all.record(ch.g.name))
}

// forgetTopics has the group begin anew in topics whose offsets are deleted.
func (c shares) forgetTopics(ch *change, deleted []kmsg.DeleteShareGroupOffsetsRequestTopic) {
	before := len(ch.cg.shareTopics)
	for _, named := range deleted {
		if t, ok := c.topics.Topic(named.Topic); ok {
			delete(ch.cg.shareTopics, t.ID)
		}
	}

	if len(ch.cg.shareTopics) < before {
		ch.add(ch.cg.shareTopics.record(ch.g.name))
	}
}

// record is a tombstone if there are no topics.
func (s shareTopics) record(group string) Record {
	r := Record{Key: key(group, kindShareTopics, "")}
	if len(s) == 0 {
		return r
	}

	e := make(journal.Encoder, 0, 5+shareTopicBytes*len(s))
	e.U8(1)
	e.U32(uint32(len(s)))
	for _, id := range slices.SortedFunc(maps.Keys(s), assign.TopicID.Compare) {
		e.ID(id)
		e.I32(s[id])
	}
	r.Value = e
	return r
}

func (g *consumerGroup) loadShareTopics(k recordKey, value []byte) error {
	d := journal.Decode(value)
	d.Version(1)
	g.shareTopics = shareTopics{}
	for range d.Count(shareTopicBytes) {
		id := d.ID()
		g.shareTopics[id] = d.I32()
	}

	if k.rest != "" || len(g.shareTopics) == 0 {
		return errors.New("expected one record of a share group's topics, with at least one topic")
	}
	return d.Done()
}
