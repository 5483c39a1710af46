package group

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group/assign"
	"thermocline/ingest/group/topology"
	"thermocline/ingest/journal"
)

// streams is the part that handles the requests of Streams groups.
type streams struct{ *consumers }

// MissingTopics is the response to a StreamsGroupHeartbeat whose group needs internal topics. A
// coordinator creates none: whoever made the call does, with the client's rights, and then sends
// the embedded response. Its last status is the one that names them.
type MissingTopics struct {
	*kmsg.StreamsGroupHeartbeatResponse
	// Topics are shared, and must not be changed.
	Topics []kmsg.TopicInfo
}

// The status codes of StreamsGroupHeartbeat, beside those of topology.Problem.
const (
	statusStaleTopology     = 0
	statusShutdown          = 4
	statusAssignmentDelayed = 5
)

// streamsProfileMax bounds a member's process id, endpoint and tags together, in bytes.
const streamsProfileMax = 16 << 10

// heartbeat handles StreamsGroupHeartbeat.
func (c streams) heartbeat(now int64, call *Call, r *kmsg.StreamsGroupHeartbeatRequest) {
	var resp kmsg.Response
	refused := checkStreamsHeartbeat(r)
	switch {
	case refused != nil:
	case r.MemberEpoch == epochLeave:
		resp, refused = c.leave(now, r)
	default:
		resp, refused = c.beat(now, call, r)
		refused = c.afterBeat(now, r.Group, r.MemberID, r.MemberEpoch, refused)
	}

	if refused != nil {
		resp = streamsError(refused.err, &refused.text)
	}
	c.reply(call, resp)
}

func streamsError(err *kerr.Error, message *string) kmsg.Response {
	resp := kmsg.NewPtrStreamsGroupHeartbeatResponse()
	resp.ErrorCode = err.Code
	resp.ErrorMessage = message
	return resp
}

// checkStreamsHeartbeat checks what needs no state. It refuses what Kafka 4.3 lacks, as that does.
func checkStreamsHeartbeat(r *kmsg.StreamsGroupHeartbeatRequest) *refusal {
	if refused := checkSender(r.Group, r.MemberID, r.RackID); refused != nil {
		return refused
	}

	joins := r.MemberEpoch == epochJoin
	hasRegex := func(s topology.Subtopology) bool { return len(s.SourceTopicRegex) > 0 }
	var why string
	switch {
	case r.InstanceID != nil:
		why = "Streams groups have no static members: leave out group.instance.id, or set group.protocol=classic."
	case r.MemberEpoch < epochLeave:
		why = "The member epoch is below -1."
	case joins && r.RebalanceTimeoutMillis == -1:
		why = "A member that joins has to state its rebalance timeout."
	case joins && (r.ActiveTasks == nil || len(r.ActiveTasks)+len(r.StandbyTasks) > 0):
		why = "A member that joins can have no active or standby tasks yet."
	case joins != (r.Topology != nil):
		why = "A heartbeat carries the topology if it joins, and only then."
	case (r.ActiveTasks == nil) != (r.StandbyTasks == nil) || (r.ActiveTasks == nil) != (r.WarmupTasks == nil):
		why = "A heartbeat lists active, standby and warm-up tasks all together, or none of them."
	case len(r.WarmupTasks) > 0 || r.TaskOffsets != nil || r.TaskEndOffsets != nil:
		why = "Streams groups have no warm-up tasks and take no offsets of tasks."
	case len(r.ClientTags) > streamsProfileMax: // They cannot fit, and sorting them would take long.
		why = fmt.Sprintf("There are %d ClientTags, and at most %d bytes of them are kept.", len(r.ClientTags), streamsProfileMax)
	case joins && slices.ContainsFunc(r.Topology.Subtopologies, hasRegex):
		why = "Streams groups take no regular expressions for source topics: name the topics, or set group.protocol=classic."
	default:
		return nil
	}
	return refuse(kerr.InvalidRequest, "%s", why)
}

func (c streams) leave(now int64, r *kmsg.StreamsGroupHeartbeatRequest) (kmsg.Response, *refusal) {
	g, m, refused := c.leavingMember(streamsKind, r.Group, r.MemberID)
	if refused != nil {
		return nil, refused
	}

	s := g.consumer.streams
	if r.ShutdownApplication {
		s.shutdownBy = cmp.Or(s.shutdownBy, m.id)
	}
	c.removeMembers(now, g, []*consumerMember{m})

	resp := kmsg.NewPtrStreamsGroupHeartbeatResponse()
	resp.MemberID = m.id
	resp.MemberEpoch = epochLeave
	resp.Status = []kmsg.StreamsGroupHeartbeatResponseStatus{}
	return resp, nil
}

// beat handles a heartbeat that joins or stays. Nothing changes before commitOpen.
func (c streams) beat(now int64, call *Call, r *kmsg.StreamsGroupHeartbeatRequest) (kmsg.Response, *refusal) {
	ch, refused := c.open(r)
	if refused != nil {
		return nil, refused
	}

	cg, s := ch.cg, ch.cg.streams
	owned, refused := s.ownedTasks(r)
	if refused != nil {
		return nil, refused
	}

	said, refused := c.admit(ch, r)
	if refused != nil {
		return nil, refused
	}

	wasEmpty := cg.isEmpty()
	m, refused := ch.dynamicMember(r.MemberID, r.MemberEpoch, owned)
	if refused != nil {
		return nil, refused
	}

	if ch.g.consumer != cg {
		ch.add(s.topologyRecord(r.Group))
	}
	c.commitOpen(now, ch)
	if wasEmpty {
		s.delayedUntil = now + c.o.streams(r.Group).InitialRebalanceDelay
	}

	had := m.assigned
	missed := r.MemberEpoch != m.epoch
	c.update(now, ch, m, call, r, said)
	c.targets.retarget(now, ch)
	c.reconcile(now, ch, m, false, owned)
	c.extendSession(now, r.Group, m)
	ch.write(c.core)

	resp := kmsg.NewPtrStreamsGroupHeartbeatResponse()
	resp.MemberID = m.id
	resp.MemberEpoch = m.epoch
	resp.HeartbeatIntervalMillis = c.o.nextHeartbeat(now, r.Group, cg, m)

	changed := !samePartitions(had, m.assigned)
	if changed {
		s.endpoints = nil
	}

	// A member that names another epoch or other tasks than its own may have missed a response.
	namesOtherTasks := owned.said && (len(owned.all) != len(m.assigned) || !owned.within(m.assigned))
	if changed || missed || r.MemberEpoch == epochJoin || namesOtherTasks {
		a := assignmentOf(m.assigned)
		resp.ActiveTasks = s.taskIDs(a, roleActive)
		resp.StandbyTasks = s.taskIDs(a, roleStandby)
		resp.WarmupTasks = []kmsg.TaskIDs{}
	}

	all := c.topics.endpointsOf(cg)
	resp.EndpointInformationEpoch = all.epoch
	if all.epoch != r.EndpointInformationEpoch {
		resp.PartitionsByUserEndpoint = all.list
	}
	return c.withStatus(now, ch.g, m, resp), nil
}

// open finds the group of a heartbeat, or prepares one: in place of none, or of a classic group
// without members, whose offsets it takes over.
func (c streams) open(r *kmsg.StreamsGroupHeartbeatRequest) (*change, *refusal) {
	var brought *topology.Topology
	if r.Topology != nil {
		var err error
		if brought, err = topology.New(r.Topology); err != nil {
			return nil, refuse(kerr.StreamsInvalidTopology, "The topology is invalid: %v.", err)
		}
		g := cmp.Or(c.group(r.Group), &groupState{name: r.Group})
		if g.consumer == nil && (g.classic == nil || len(g.classic.members) == 0) {
			cg := newGroupOf(streamsKind)
			cg.setTopology(brought)
			c.topics.replan(cg)
			return &change{g: g, cg: cg}, nil
		}
	}

	g, refused := c.groupOfKind(streamsKind, r.Group)
	if refused != nil {
		return nil, refused
	}
	if has := g.consumer.streams.topology; brought != nil && brought.Epoch >= has.Epoch && !bytes.Equal(brought.Bytes(), has.Bytes()) {
		return nil, refuse(kerr.InvalidRequest, "The topology differs from that of group %s, which cannot be changed: delete the group, or use another application.id.", r.Group)
	}
	return &change{g: g, cg: g.consumer}, nil
}

// ownedTasks is what a member says it has. Tasks beyond the plan are taken, since a member may
// still have some of a topic that has been deleted.
func (s *streamsGroup) ownedTasks(r *kmsg.StreamsGroupHeartbeatRequest) (ownedSet, *refusal) {
	if r.ActiveTasks == nil {
		return ownedSet{}, nil
	}

	owned := ownedSet{said: true, all: map[partition]bool{}}
	for i, list := range [2][]kmsg.TaskIDs{r.ActiveTasks, r.StandbyTasks} {
		for _, ids := range list {
			sub, ok := s.topology.Index(ids.SubtopologyID)
			if !ok {
				return ownedSet{}, refuse(kerr.InvalidRequest, "The group's topology has no subtopology %.100s.", ids.SubtopologyID)
			}
			if len(owned.all)+len(ids.Partitions) > ownedMax {
				return ownedSet{}, refuse(kerr.InvalidRequest, "The request names more than %d tasks.", ownedMax)
			}
			for _, p := range ids.Partitions {
				if p < 0 {
					return ownedSet{}, refuse(kerr.InvalidRequest, "There is no task %d in subtopology %s.", p, ids.SubtopologyID)
				}
				owned.all[taskPartition(roleActive+role(i), assign.Task{Subtopology: sub, Partition: p})] = true
			}
		}
	}
	return owned, nil
}

// admit returns a member's profile with what the request says of it, and takes the room for it.
func (c streams) admit(ch *change, r *kmsg.StreamsGroupHeartbeatRequest) (*streamsProfile, *refusal) {
	var p streamsProfile
	if m := ch.cg.members[r.MemberID]; m != nil {
		p = *m.streams
	}

	if r.ProcessID != nil {
		p.process = *r.ProcessID
	}
	if r.Topology != nil {
		p.topologyEpoch = r.Topology.Epoch
	}
	if e := r.UserEndpoint; e != nil {
		p.endpoint = &endpoint{host: e.Host, port: e.Port}
	}
	if r.ClientTags != nil {
		p.tags = nil
		for _, t := range r.ClientTags {
			p.tags = append(p.tags, tag{key: t.Key, value: t.Value})
		}
		slices.SortStableFunc(p.tags, func(a, b tag) int { return cmp.Compare(a.key, b.key) })
	}

	var encoded journal.Encoder
	p.encode(&encoded)
	size := len(encoded)
	if size > streamsProfileMax {
		return nil, refuse(kerr.InvalidRequest, "ProcessId, UserEndpoint and ClientTags have %d bytes, at most %d are kept.", size, streamsProfileMax)
	}
	if ch.g.consumer != ch.cg {
		size += len(ch.cg.streams.topology.Bytes())
	}
	return &p, c.checkSize(r.Group, ch.cg, r.MemberID, size)
}

// update stores what a heartbeat changes of its member and group. A changed profile, or another
// number of standbys, makes a new group epoch.
func (c streams) update(now int64, ch *change, m *consumerMember, call *Call, r *kmsg.StreamsGroupHeartbeatRequest, said *streamsProfile) {
	s, before := ch.cg.streams, m.profile
	if r.RackID != nil {
		m.rack = *r.RackID
	}
	if r.RebalanceTimeoutMillis != -1 {
		m.rebalanceTimeout = r.RebalanceTimeoutMillis
	}
	m.clientID = call.ClientID
	m.clientHost = call.ClientHost
	m.streams = said

	changed := !m.profile.equal(&before)
	if changed {
		ch.storeProfile(m)
		s.endpoints = nil
	}

	if r.ShutdownApplication && s.shutdownBy == "" {
		s.shutdownBy = m.id
		ch.add(ch.cg.groupRecord(r.Group))
	}

	standbys := int32(c.o.streams(r.Group).StandbyReplicas)
	if changed || standbys != s.standbys {
		s.standbys = standbys
		c.targets.bump(now, ch)
	}
}

// withStatus tells a member what keeps its group from running.
func (c streams) withStatus(now int64, g *groupState, m *consumerMember, resp *kmsg.StreamsGroupHeartbeatResponse) kmsg.Response {
	cg, s := g.consumer, g.consumer.streams
	resp.Status = []kmsg.StreamsGroupHeartbeatResponseStatus{}
	add := func(code int8, format string, args ...any) {
		resp.Status = append(resp.Status, kmsg.StreamsGroupHeartbeatResponseStatus{StatusCode: code, StatusDetail: fmt.Sprintf(format, args...)})
	}

	if m.streams.topologyEpoch < s.topology.Epoch {
		add(statusStaleTopology, "The member's topology has epoch %d, and the group's has %d.", m.streams.topologyEpoch, s.topology.Epoch)
	}
	if now < s.delayedUntil {
		add(statusAssignmentDelayed, "The first assignment waits for more members (streams.initial.rebalance.delay.ms).")
	} else if cg.targetEpoch != cg.epoch {
		add(statusAssignmentDelayed, "The next assignment waits for streams.assignment.interval.ms, or for the coordinator to learn of the topics.")
	}
	if s.shutdownBy != "" {
		add(statusShutdown, "Member %s has asked the whole application to shut down.", s.shutdownBy)
	}

	// Clients end when they hear of missing source topics, which this broker may just not know yet.
	if s.plan.Problem == topology.None || c.targets.blind(now, g) {
		return resp
	}
	add(int8(s.plan.Problem), "%s", s.plan.Detail)
	if len(s.plan.Missing) > 0 {
		return &MissingTopics{StreamsGroupHeartbeatResponse: resp, Topics: s.plan.Missing}
	}
	return resp
}
