package group

import (
	"maps"
	"slices"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// offsets is the part for committed offsets.
//
// byTopic counts, for each topic id, the offsets that each group has of it: both
// change together (setOffset, unsetOffset). Nothing is committed in part for want
// of room.
type offsets struct {
	*core
	classics *classics
	byTopic  map[[16]byte]map[*groupState]int
}

// committed is one committed offset.
type committed struct {
	offset      int64
	leaderEpoch int32 // -1: not told
	at          int64 // when it was committed
	expires     int64 // when it expires by the client's wish (versions 2 to 4); -1: none
	topicID     [16]byte
	metadata    string
}

// retentionMax bounds what a client may ask for, in ms: a hundred years.
const retentionMax = 100 * 366 * 24 * 3_600_000

// commitCheck tells whether a member may commit one partition; a nil one: it may.
type commitCheck func(topic string, id [16]byte, partition int32) *kerr.Error

// offsetCommit handles OffsetCommit.
//
//	v2-4: retention time   v6: leader epoch   v7: instance id
//	v9: KIP-848's members   v10: topic ids
func (c *offsets) offsetCommit(now int64, call *Call, r *kmsg.OffsetCommitRequest) {
	if err := checkLength(r.Group); err != nil {
		c.fail(call, err)
		return
	}
	n := 0
	for _, t := range r.Topics {
		n += len(t.Partitions)
	}
	if n > c.o.MaxOffsetsPerRequest {
		c.fail(call, kerr.InvalidRequest)
		return
	}
	check, err := c.checkCommit(now, r)
	if err != nil {
		c.fail(call, err)
		return
	}
	c.commit(now, call, r, check)
}

// commitTerms are what holds for all offsets of one OffsetCommit or TxnOffsetCommit.
type commitTerms struct {
	at, expires int64
	hasEpochs   bool // the request's version has leader epochs
	// sureOfIDs: no topic id can be that of an earlier topic of the same name, with which the
	// offset would be deleted.
	sureOfIDs bool
}

// offset is what is kept of one partition of the request.
func (t commitTerms) offset(topic [16]byte, offset int64, leaderEpoch int32, metadata *string) committed {
	o := committed{offset: offset, leaderEpoch: -1, at: t.at, expires: t.expires}
	if t.hasEpochs {
		o.leaderEpoch = leaderEpoch
	}
	if t.sureOfIDs {
		o.topicID = topic
	}
	if metadata != nil {
		o.metadata = *metadata
	}
	return o
}

// commit takes the offsets that may be committed. A partition that is named
// several times is committed once, as it is named last. Nothing changes unless
// there is room for all.
func (c *offsets) commit(now int64, call *Call, r *kmsg.OffsetCommitRequest, check commitCheck) {
	terms := commitTerms{at: c.calendar.Stamp(now), expires: -1, hasEpochs: r.Version >= 6}
	if r.Version >= 2 && r.Version <= 4 && r.RetentionTimeMillis >= 0 {
		terms.expires = terms.at + min(r.RetentionTimeMillis, retentionMax)
	}
	// Up to version 9 the client named the topic, and the broker added the id.
	terms.sureOfIDs = r.Version >= 10 || c.topics.Current()
	resp := kmsg.NewPtrOffsetCommitResponse()
	var taken []newOffset
	for _, t := range r.Topics {
		out := kmsg.NewOffsetCommitResponseTopic()
		out.Topic, out.TopicID = t.Topic, t.TopicID
		out.Partitions = make([]kmsg.OffsetCommitResponseTopicPartition, len(t.Partitions))
		id := c.topicID(t.Topic, t.TopicID)
		for i, p := range t.Partitions {
			part := &out.Partitions[i]
			part.Partition = p.Partition
			o := terms.offset(t.TopicID, p.Offset, p.LeaderEpoch, p.Metadata)
			if err := c.checkOffset(t.Topic, id, p.Partition, o.metadata, check); err != nil {
				part.ErrorCode = err.Code
			} else {
				taken = append(taken, newOffset{t.Topic, p.Partition, o, &part.ErrorCode})
			}
		}
		resp.Topics = append(resp.Topics, out)
	}
	had := func(s spot) (committed, bool) { return committed{}, false }
	if g := c.group(r.Group); g != nil {
		had = func(s spot) (committed, bool) { o, ok := g.offsets[s.topic][s.partition]; return o, ok }
	}
	if all := lastOfEach(taken); c.roomFor(r.Group, all, 0, had) {
		c.take(now, r.Group, all)
	} else {
		for i := range taken {
			*taken[i].answer = kerr.InvalidCommitOffsetSize.Code
		}
	}
	c.reply(call, resp)
}

// newOffset is an offset that is about to be committed, and its answer's error.
type newOffset struct {
	topic     string
	partition int32
	committed
	answer *int16
}

// bytes is what an offset's record takes, with what it takes beside key and value.
func (o *committed) bytes(group, topic string) int {
	return recordOverhead + 7 + len(group) + len(topic) + 49 + len(o.metadata)
}

// lastOfEach leaves out what is named again later.
func lastOfEach(list []newOffset) []newOffset {
	if len(list) < 2 {
		return list
	}
	last := make(map[spot]int, len(list))
	for i := range list {
		last[spot{list[i].topic, list[i].partition}] = i
	}
	if len(last) == len(list) {
		return list
	}
	out := make([]newOffset, 0, len(last))
	for i := range list {
		if last[spot{list[i].topic, list[i].partition}] == i {
			out = append(out, list[i])
		}
	}
	return out
}

// roomFor takes the room for offsets, if there is: for what had does not know, with so
// many bytes beside an offset's own, and for what others of the same place have less.
func (c *offsets) roomFor(group string, list []newOffset, beside int, had func(spot) (committed, bool)) bool {
	all, fresh, more := 0, 0, 0
	for i := range list {
		size := list[i].bytes(group, list[i].topic)
		all += size + beside
		if old, ok := had(spot{list[i].topic, list[i].partition}); ok {
			more += size - old.bytes(group, list[i].topic)
		} else {
			fresh += size + beside
		}
	}
	return all <= c.o.MaxCommitBytes && c.room.grow(fresh, c.group(group).isKnown()) && c.room.goOn(more)
}

// take commits offsets.
func (c *offsets) take(now int64, group string, list []newOffset) {
	if len(list) == 0 {
		return
	}
	g := c.ensure(now, group)
	for i := range list {
		n := &list[i]
		c.setOffset(g, n.topic, n.partition, n.committed)
		if older := c.overtake(g, spot{n.topic, n.partition}, g.pending.last+1); len(older) > 0 {
			c.write(append(older, Record{Key: offsetKey(group, n.topic, n.partition), Value: offsetValue(n.committed)})...)
			continue
		}
		c.write(Record{Key: offsetKey(group, n.topic, n.partition), Value: offsetValue(n.committed)})
	}
}

// topicID is a topic's id, if the request or the cluster tells it. What is
// stored is what the request says: with it the offset goes when the topic does.
func (c *offsets) topicID(name string, id [16]byte) [16]byte {
	if id == ([16]byte{}) {
		if t, ok := c.topics.Topic(name); ok {
			return t.ID
		}
	}
	return id
}

// metadataBytesMax keeps an offset's record within the replicated map's bound of 4 MiB, whatever
// offset.metadata.max.bytes says: a write that the shard refuses ends the coordinator for all groups.
const metadataBytesMax = 4<<20 - 128

// checkOffset tells whether one offset can be committed.
func (c *offsets) checkOffset(topic string, id [16]byte, partition int32, metadata string, check commitCheck) *kerr.Error {
	switch {
	case topic == "" || len(topic) > topicNameMax:
		return kerr.InvalidTopicException
	case partition < 0:
		return kerr.UnknownTopicOrPartition
	case tooLong(metadata, c.o.OffsetMetadataMax), len(metadata) > metadataBytesMax:
		return kerr.OffsetMetadataTooLarge
	case check != nil:
		return check(topic, id, partition)
	}
	return nil
}

// tooLong counts as Kafka does, in UTF-16.
func tooLong(s string, most int) bool {
	if len(s) <= most {
		return false
	}
	n := 0
	for _, r := range s {
		n += max(1, utf16.RuneLen(r))
	}
	return n > most
}

// checkCommit is checkCommitter, but also refuses a fenced member.
func (c *offsets) checkCommit(now int64, r *kmsg.OffsetCommitRequest) (commitCheck, *kerr.Error) {
	check, err := c.checkCommitter(now, r)
	if err == nil && r.Generation < 0 && c.fenced.has(now, r.Group, r.MemberID) {
		return nil, kerr.UnknownMemberID
	}
	return check, err
}

// checkCommitter tells whether who commits may: a member in its generation, or
// anybody while the group has no members.
func (c *offsets) checkCommitter(now int64, r *kmsg.OffsetCommitRequest) (commitCheck, *kerr.Error) {
	g := c.group(r.Group)
	switch {
	case g == nil && r.Generation < 0:
		return nil, nil
	case g == nil && r.Version >= 9 && r.MemberID != "": // as in afterBeat
		return nil, kerr.UnknownMemberID
	case g == nil && r.Version >= 9:
		return nil, kerr.GroupIDNotFound
	case g == nil:
		return nil, kerr.IllegalGeneration
	case g.is(shareKind):
		return nil, kerr.GroupIDNotFound
	case g.consumer != nil:
		return g.consumer.checkCommit(r.MemberID, r.InstanceID, r.Generation, r.Version)
	case g.classic == nil:
		return nil, checkSimpleCommit(r.Generation)
	}
	cg := g.classic
	if r.Generation < 0 && cg.state == stateEmpty {
		return nil, nil
	}
	if r.Generation < 0 && r.MemberID == "" && r.InstanceID == nil {
		return nil, kerr.UnknownMemberID
	}
	m, err := cg.check(r.MemberID, r.InstanceID)
	switch {
	case err != nil:
		return nil, err
	case r.Generation != cg.generation:
		return nil, kerr.IllegalGeneration
	case cg.state == stateCompleting:
		// It knows the generation, so it waits for its assignment.
		return nil, kerr.RebalanceInProgress
	}
	c.classics.touch(now, g, m)
	return nil, nil
}

// checkSimpleCommit is for a group that never had members.
func checkSimpleCommit(generation int32) *kerr.Error {
	if generation < 0 {
		return nil
	}
	return kerr.UnknownMemberID
}

// setOffset changes an offset, and counts it to its topic.
func (c *offsets) setOffset(g *groupState, topic string, partition int32, o committed) {
	if g.offsets == nil {
		g.offsets = make(map[string]map[int32]committed)
	}
	parts := g.offsets[topic]
	if parts == nil {
		parts = make(map[int32]committed)
		g.offsets[topic] = parts
	}
	if old, ok := parts[partition]; ok {
		c.count(g, old.topicID, -1)
	}
	parts[partition] = o
	c.count(g, o.topicID, 1)
}

// unsetOffset deletes an offset, and returns the record that says so.
func (c *offsets) unsetOffset(g *groupState, topic string, partition int32) Record {
	parts := g.offsets[topic]
	c.count(g, parts[partition].topicID, -1)
	delete(parts, partition)
	if len(parts) == 0 {
		delete(g.offsets, topic)
	}
	return Record{Key: offsetKey(g.name, topic, partition)}
}

// count counts a group's offsets of a topic.
func (c *offsets) count(g *groupState, id [16]byte, by int) {
	if id == ([16]byte{}) {
		return
	}
	groups := c.byTopic[id]
	if groups == nil {
		groups = make(map[*groupState]int)
		c.byTopic[id] = groups
	}
	if groups[g] += by; groups[g] == 0 {
		delete(groups, g)
	}
	if len(groups) == 0 {
		delete(c.byTopic, id)
	}
}

func (c *offsets) loadOffset(g *groupState, k recordKey, value []byte) error {
	topic, partition, err := k.offset()
	if err != nil {
		return err
	}
	o, err := parseOffset(value)
	if err != nil {
		return err
	}
	c.setOffset(g, topic, partition, o)
	c.calendar.Saw(o.at)
	return nil
}

// offsetFetch handles OffsetFetch of one group, which is in Groups whatever
// the version. Nil topics ask for all. No offset is no error: it is -1. Each
// partition is answered once, and no more than MaxFetchBytes: who asks for more
// is refused, and may ask for some topics at a time.
//
//	v9: KIP-848's members   v10: topic ids
//
// RequireStable refuses what open transactions may change (KIP-447): who asks will ask
// again. Of a partition for which nothing is committed yet, only who names it hears that.
func (c *offsets) offsetFetch(call *Call, r *kmsg.OffsetFetchRequest) {
	resp := kmsg.NewPtrOffsetFetchResponse()
	for i := range r.Groups {
		resp.Groups = append(resp.Groups, c.fetchGroup(&r.Groups[i], r.Version, r.RequireStable))
	}
	c.reply(call, resp)
}

func (c *offsets) fetchGroup(r *kmsg.OffsetFetchRequestGroup, version int16, stable bool) kmsg.OffsetFetchResponseGroup {
	out := kmsg.NewOffsetFetchResponseGroup()
	out.Group = r.Group
	g := c.group(r.Group)
	if g.is(consumerKind) || g.is(streamsKind) { // a share group has no offsets, which is no error
		if err := g.consumer.checkFetch(r.MemberID, r.MemberEpoch); err != nil {
			out.ErrorCode = err.Code
			return out
		}
	}
	size := 0
	add := func(topic *kmsg.OffsetFetchResponseGroupTopic, p int32) bool {
		f := c.fetched(g, topic.Topic, p)
		if stable && g != nil && g.pending.has(topic.Topic, p) {
			f = unstable(p)
		}
		topic.Partitions = append(topic.Partitions, f)
		size += fetchedOverhead + len(*f.Metadata)
		return size <= c.o.MaxFetchBytes
	}
	tooLarge := func() kmsg.OffsetFetchResponseGroup {
		out.Topics, out.ErrorCode = nil, kerr.InvalidRequest.Code
		return out
	}
	if r.Topics != nil {
		seen := make(map[string]map[int32]bool, len(r.Topics))
		for _, t := range r.Topics {
			topic := kmsg.NewOffsetFetchResponseGroupTopic()
			topic.Topic, topic.TopicID = t.Topic, t.TopicID
			again := seen[t.Topic]
			if again == nil {
				again = make(map[int32]bool, min(len(t.Partitions), 1000))
				seen[t.Topic] = again
			} else if len(again) > 0 && !slices.ContainsFunc(t.Partitions, func(p int32) bool { return !again[p] }) {
				continue
			}
			for _, p := range t.Partitions {
				if again[p] {
					continue
				}
				again[p] = true
				if !add(&topic, p) {
					return tooLarge()
				}
			}
			out.Topics = append(out.Topics, topic)
		}
		return out
	}
	if g == nil {
		return out
	}
	for _, name := range slices.Sorted(maps.Keys(g.offsets)) {
		topic := kmsg.NewOffsetFetchResponseGroupTopic()
		topic.Topic = name
		if t, ok := c.topics.Topic(name); ok {
			topic.TopicID = t.ID
		} else if version >= 10 {
			continue // nothing to name it by
		}
		for _, p := range slices.Sorted(maps.Keys(g.offsets[name])) {
			if !add(&topic, p) {
				return tooLarge()
			}
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

// fetchedOverhead is about what an offset takes in an answer, in memory.
const fetchedOverhead = 64

// fetched is one partition's committed offset.
func (c *offsets) fetched(g *groupState, topic string, partition int32) kmsg.OffsetFetchResponseGroupTopicPartition {
	out := kmsg.NewOffsetFetchResponseGroupTopicPartition()
	out.Partition, out.Offset, out.LeaderEpoch = partition, -1, -1
	metadata := ""
	if g != nil {
		if o, ok := g.offsets[topic][partition]; ok && !c.isDeleted(o.topicID) && !c.replaced(topic, o) {
			out.Offset, out.LeaderEpoch, metadata = o.offset, o.leaderEpoch, o.metadata
		}
	}
	out.Metadata = &metadata
	return out
}

// unstable is the answer for a partition whose offset a transaction may change.
func unstable(partition int32) kmsg.OffsetFetchResponseGroupTopicPartition {
	out := kmsg.NewOffsetFetchResponseGroupTopicPartition()
	out.Partition, out.Offset, out.LeaderEpoch = partition, -1, -1
	out.Metadata, out.ErrorCode = new(string), kerr.UnstableOffsetCommit.Code
	return out
}

// isDeleted tells whether a topic is known to be deleted.
func (c *offsets) isDeleted(id [16]byte) bool {
	return id != [16]byte{} && c.topics.Deleted(id)
}

// offsetDelete handles OffsetDelete.
func (c *offsets) offsetDelete(call *Call, r *kmsg.OffsetDeleteRequest) {
	if err := checkName(r.Group); err != nil {
		c.fail(call, err)
		return
	}
	g := c.group(r.Group)
	if g == nil || g.is(shareKind) {
		c.fail(call, kerr.GroupIDNotFound)
		return
	}
	if cg := g.classic; cg != nil && cg.state != stateEmpty && cg.protocolType != consumerProtocolType {
		// Whether it uses the topics is not known.
		c.fail(call, kerr.NonEmptyGroup)
		return
	}
	resp := kmsg.NewPtrOffsetDeleteResponse()
	var records []Record
	deleted := make(map[spot]bool)
	for _, t := range r.Topics {
		out := kmsg.NewOffsetDeleteResponseTopic()
		out.Topic = t.Topic
		subscribed := g.isSubscribed(t.Topic)
		for _, p := range t.Partitions {
			part := kmsg.NewOffsetDeleteResponseTopicPartition()
			part.Partition = p.Partition
			if subscribed {
				part.ErrorCode = kerr.GroupSubscribedToTopic.Code
				out.Partitions = append(out.Partitions, part)
				continue
			}
			deleted[spot{t.Topic, p.Partition}] = true
			if _, ok := g.offsets[t.Topic][p.Partition]; ok {
				records = append(records, c.unsetOffset(g, t.Topic, p.Partition))
			}
			out.Partitions = append(out.Partitions, part)
		}
		resp.Topics = append(resp.Topics, out)
	}
	records = append(records, c.dropPending(g, func(s spot, _ *pendingOffset) bool { return deleted[s] })...)
	c.writeEach(records)
	c.reply(call, resp)
	c.linger(g)
}

// isSubscribed tells whether members of the group use a topic.
func (g *groupState) isSubscribed(topic string) bool {
	switch {
	case g.consumer != nil:
		return g.consumer.isSubscribed(topic)
	case g.classic != nil:
		return g.classic.isSubscribed(topic)
	}
	return false
}
