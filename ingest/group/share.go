package group

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shares is the part for share groups (KIP-932). It knows who is a member and which partitions
// each fetches; what was delivered is kept with the partitions.
//
// Partitions have no owner here, so a member takes its whole target at its next heartbeat. It
// keeps what it had until somebody else has that, so that a rebalance interrupts no partition.
type shares struct{ *consumers }

// shareAssignor is the name of Kafka's only assignor for share groups.
const shareAssignor = "simple"

// ownsNothing is what a member of a share group has to give up before others can have it.
var ownsNothing = ownedSet{said: true}

// heartbeat handles ShareGroupHeartbeat.
func (c shares) heartbeat(now int64, call *Call, r *kmsg.ShareGroupHeartbeatRequest) {
	resp := kmsg.NewPtrShareGroupHeartbeatResponse()
	refused := checkShareHeartbeat(r)
	switch {
	case refused != nil:
	case r.MemberEpoch == epochLeave:
		refused = c.leave(now, r, resp)
	default:
		refused = c.afterBeat(now, r.GroupID, r.MemberID, r.MemberEpoch, c.beat(now, call, r, resp))
	}

	if refused != nil {
		resp.ErrorCode = refused.err.Code
		resp.ErrorMessage = &refused.text
	}
	c.reply(call, resp)
}

func checkShareHeartbeat(r *kmsg.ShareGroupHeartbeatRequest) *refusal {
	if refused := checkSender(r.GroupID, r.MemberID, r.RackID); refused != nil {
		return refused
	}

	switch size := namesSize(r.SubscribedTopicNames); {
	case r.MemberEpoch < epochLeave:
		return refuse(kerr.InvalidRequest, "The member epoch is below -1.")
	case r.MemberEpoch == epochJoin && len(r.SubscribedTopicNames) == 0:
		return refuse(kerr.InvalidRequest, "A member that joins has to subscribe to a topic.")
	case size > profileMax:
		return refuse(kerr.InvalidRequest, "the names of %d subscribed topics have %d bytes, at most %d are kept", len(r.SubscribedTopicNames), size, profileMax)
	}
	return nil
}

func (c shares) leave(now int64, r *kmsg.ShareGroupHeartbeatRequest, resp *kmsg.ShareGroupHeartbeatResponse) *refusal {
	g, m, refused := c.leavingMember(shareKind, r.GroupID, r.MemberID)
	if refused != nil {
		return refused
	}

	c.removeMembers(now, g, []*consumerMember{m})
	resp.MemberID = new(m.id)
	resp.MemberEpoch = epochLeave
	return nil
}

// beat handles a heartbeat that joins or stays.
func (c shares) beat(now int64, call *Call, r *kmsg.ShareGroupHeartbeatRequest, resp *kmsg.ShareGroupHeartbeatResponse) *refusal {
	ch, refused := c.open(r.GroupID, r.MemberEpoch == epochJoin)
	if refused != nil {
		return refused
	}
	if refused = c.checkSize(r.GroupID, ch.cg, r.MemberID, namesSize(r.SubscribedTopicNames)); refused != nil {
		return refused
	}

	m, refused := ch.dynamicMember(r.MemberID, r.MemberEpoch, ownsNothing)
	if refused != nil {
		return refused
	}

	c.commitOpen(now, ch)
	before := m.profile
	had := m.assigned
	if r.RackID != nil {
		m.rack = *r.RackID
	}
	m.clientID = call.ClientID
	m.clientHost = call.ClientHost

	// A member that names another epoch than its own has missed the last response.
	missed := r.MemberEpoch != m.epoch
	c.updateMember(now, ch, m, &before, ch.resubscribe(m, r.SubscribedTopicNames, nil), ownsNothing)
	c.topics.resolve(m.sub)
	c.beginTopics(ch, m.sub.topics)
	c.extendSession(now, r.GroupID, m)
	ch.write(c.core)

	resp.MemberID = new(m.id)
	resp.MemberEpoch = m.epoch
	resp.HeartbeatIntervalMillis = c.o.nextHeartbeat(now, r.GroupID, ch.cg, m)
	if missed || r.SubscribedTopicNames != nil || !samePartitions(had, m.assigned) {
		resp.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{}
		for _, t := range assignmentOf(m.assigned) {
			resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions,
				kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: t.Topic, Partitions: t.Indexes})
		}
	}
	return nil
}

// keepUncovered gives a member of a share group back what it had and nobody else has yet.
func (v view) keepUncovered(cg *consumerGroup, m *consumerMember, had []holding) {
	subscribed := v.subscribedTo(m.sub)
	uncovered := map[partition]bool{}
	for _, h := range had {
		if _, kept := find(m.assigned, h.partition); !kept && subscribed(h.topic) && !v.missing(h.topic) {
			uncovered[h.partition] = true
		}
	}

	if len(uncovered) == 0 || len(m.assigned)+len(uncovered) > partitionsMax {
		return
	}

	for _, other := range cg.members {
		for _, h := range other.assigned {
			delete(uncovered, h.partition)
		}
	}
	if len(uncovered) > 0 {
		keep := slices.DeleteFunc(slices.Clone(had), func(h holding) bool { return !uncovered[h.partition] })
		m.state = memberUnreleased
		m.assigned = union(m.assigned, keep)
	}
}

// open finds a share group, or prepares one if the name is free. Nothing changes before commitOpen.
func (c shares) open(name string, create bool) (*change, *refusal) {
	if create && c.group(name) == nil {
		return &change{g: &groupState{name: name}, cg: newGroupOf(shareKind)}, nil
	}

	g, refused := c.groupOfKind(shareKind, name)
	if refused != nil {
		return nil, refused
	}
	return &change{g: g, cg: g.consumer}, nil
}

// alterOffsets handles the coordinator's part of AlterShareGroupOffsets.
func (c shares) alterOffsets(now int64, call *Call, r *kmsg.AlterShareGroupOffsetsRequest) {
	if ch := c.checkEmpty(now, call, r.GroupID, true); ch != nil {
		c.alterTopics(ch, r.Topics)
		ch.write(c.core)
	}
}

// deleteOffsets handles the coordinator's part of DeleteShareGroupOffsets.
func (c shares) deleteOffsets(now int64, call *Call, r *kmsg.DeleteShareGroupOffsetsRequest) {
	if ch := c.checkEmpty(now, call, r.GroupID, false); ch != nil {
		c.forgetTopics(ch, r.Topics)
		ch.write(c.core)
	}
}

// checkEmpty responds to a call that needs a share group without members. It returns nil if it has
// refused the call.
func (c shares) checkEmpty(now int64, call *Call, name string, create bool) *change {
	if err := checkName(name); err != nil {
		c.fail(call, err)
		return nil
	}

	ch, refused := c.open(name, create)
	switch {
	case refused != nil:
	case !ch.cg.isEmpty():
		refused = refuse(kerr.NonEmptyGroup, "Share group %s has members: stop them first.", name)
	case ch.g.consumer != nil:
	case !c.room.grow(memberOverhead+len(name), false):
		refused = refuse(kerr.GroupMaxSizeReached, "%s", noRoom)
	default:
		c.commitOpen(now, ch)
		ch.add(ch.cg.groupRecord(name))
	}
	if refused != nil {
		c.reply(call, shareOffsetsError(call.Request, refused.err, &refused.text))
		return nil
	}

	c.reply(call, call.Request.ResponseKind())
	return ch
}

// shareOffsetsError refuses AlterShareGroupOffsets or DeleteShareGroupOffsets as a whole.
func shareOffsetsError(req kmsg.Request, err *kerr.Error, message *string) kmsg.Response {
	if _, alters := req.(*kmsg.AlterShareGroupOffsetsRequest); alters {
		return &kmsg.AlterShareGroupOffsetsResponse{ErrorCode: err.Code, ErrorMessage: message}
	}
	return &kmsg.DeleteShareGroupOffsetsResponse{ErrorCode: err.Code, ErrorMessage: message}
}

// describe handles ShareGroupDescribe.
func (c shares) describe(call *Call, r *kmsg.ShareGroupDescribeRequest) {
	resp := kmsg.NewPtrShareGroupDescribeResponse()
	for _, name := range r.GroupIDs {
		out := kmsg.NewShareGroupDescribeResponseGroup()
		out.GroupID = name

		var cg *consumerGroup
		cg, out.ErrorCode, out.ErrorMessage = c.describedGroup(shareKind, name)
		if cg != nil {
			out.GroupState = cg.stateName()
			out.GroupEpoch = cg.epoch
			out.AssignmentEpoch = cg.targetEpoch
			out.Assignor = shareAssignor
			for _, id := range cg.ids() {
				out.Members = append(out.Members, c.topics.describeShareMember(cg.members[id]))
			}
		}
		resp.Groups = append(resp.Groups, out)
	}
	c.reply(call, resp)
}

func (v view) describeShareMember(m *consumerMember) kmsg.ShareGroupDescribeResponseGroupMember {
	out := kmsg.ShareGroupDescribeResponseGroupMember{
		MemberID:             m.id,
		RackID:               nilIfEmpty(m.rack),
		MemberEpoch:          m.epoch,
		ClientID:             m.clientID,
		ClientHost:           m.clientHost,
		SubscribedTopicNames: m.sub.names,
	}

	for _, p := range assignmentOf(m.assigned) {
		if t, ok := v.TopicByID(p.Topic); ok {
			out.Assignment.TopicPartitions = append(out.Assignment.TopicPartitions,
				kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: t.ID, Topic: t.Name, Partitions: p.Indexes})
		}
	}
	return out
}
