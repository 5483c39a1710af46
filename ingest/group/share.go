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
	no := checkShareHeartbeat(r)
	switch {
	case no != nil:
	case r.MemberEpoch == epochLeave:
		no = c.leave(now, r, resp)
	default:
		no = c.beat(now, call, r, resp)
	}
	if no != nil {
		resp.ErrorCode, resp.ErrorMessage = no.err.Code, &no.text
	}
	c.reply(call, resp)
}

func checkShareHeartbeat(r *kmsg.ShareGroupHeartbeatRequest) *refusal {
	if no := checkSender(r.GroupID, r.MemberID, r.RackID); no != nil {
		return no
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
	g, m, no := c.leavingMember(shareKind, r.GroupID, r.MemberID)
	if no != nil {
		return no
	}
	c.removeMembers(now, g, []*consumerMember{m})
	resp.MemberID, resp.MemberEpoch = new(m.id), epochLeave
	return nil
}

// beat handles a heartbeat that joins or stays.
func (c shares) beat(now int64, call *Call, r *kmsg.ShareGroupHeartbeatRequest, resp *kmsg.ShareGroupHeartbeatResponse) *refusal {
	ch, no := c.open(r.GroupID, r.MemberEpoch == epochJoin)
	if no != nil {
		return no
	}
	if no = c.checkSize(r.GroupID, ch.cg, r.MemberID, namesSize(r.SubscribedTopicNames)); no != nil {
		return no
	}
	m, no := ch.dynamicMember(r.MemberID, r.MemberEpoch, ownsNothing)
	if no != nil {
		return no
	}
	c.commitOpen(now, ch)
	before, had := m.profile, m.assigned
	if r.RackID != nil {
		m.rack = *r.RackID
	}
	m.clientID, m.clientHost = call.ClientID, call.ClientHost
	// A member that names another epoch than its own has missed the last response.
	missed := r.MemberEpoch != m.epoch
	c.updateMember(now, ch, m, &before, ch.resubscribe(m, r.SubscribedTopicNames, nil), ownsNothing)
	c.topics.resolve(m.sub)
	c.beginTopics(ch, m.sub.topics)
	c.extendSession(now, r.GroupID, m)
	ch.write(c.core)

	resp.MemberID, resp.MemberEpoch = new(m.id), m.epoch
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
	subscribed, uncovered := v.subscribedTo(m.sub), map[partition]bool{}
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
		m.state, m.assigned = memberUnreleased, union(m.assigned, keep)
	}
}

// open finds a share group, or prepares one if the name is free. Nothing changes before commitOpen.
func (c shares) open(name string, create bool) (*change, *refusal) {
	if create && c.group(name) == nil {
		return &change{g: &groupState{name: name}, cg: newGroupOf(shareKind)}, nil
	}
	g, no := c.groupOfKind(shareKind, name)
	if no != nil {
		return nil, no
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

	ch, no := c.open(name, create)
	switch {
	case no != nil:
	case !ch.cg.isEmpty():
		no = refuse(kerr.NonEmptyGroup, "Share group %s has members: stop them first.", name)
	case ch.g.consumer != nil:
	case !c.room.grow(memberOverhead+len(name), false):
		no = refuse(kerr.GroupMaxSizeReached, "%s", noRoom)
	default:
		c.commitOpen(now, ch)
		ch.add(ch.cg.groupRecord(name))
	}
	if no != nil {
		c.reply(call, shareOffsetsError(call.Request, no.err, &no.text))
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
		if cg, out.ErrorCode, out.ErrorMessage = c.describedGroup(shareKind, name); cg != nil {
			out.GroupState, out.GroupEpoch, out.AssignmentEpoch, out.Assignor = cg.stateName(), cg.epoch, cg.targetEpoch, shareAssignor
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
		MemberID: m.id, RackID: nilIfEmpty(m.rack), MemberEpoch: m.epoch,
		ClientID: m.clientID, ClientHost: m.clientHost, SubscribedTopicNames: m.sub.names,
	}
	for _, p := range assignmentOf(m.assigned) {
		if t, ok := v.TopicByID(p.Topic); ok {
			out.Assignment.TopicPartitions = append(out.Assignment.TopicPartitions,
				kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: t.ID, Topic: t.Name, Partitions: p.Indexes})
		}
	}
	return out
}
