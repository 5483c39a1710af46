package group

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/group/topology"
	"thermocline/metadata/settings"
)

// groupKind tells apart the groups whose assignment the coordinator makes. All three are a
// consumerGroup, with the same epochs, sessions and records. They differ in their requests, in
// what is assigned, and in who may have it at the same time.
//
// A kind's value is added to the kinds of a consumer group's records.
type groupKind byte

const (
	consumerKind groupKind = 0  // KIP-848
	shareKind    groupKind = 16 // KIP-932
	streamsKind  groupKind = 32 // KIP-1071
)

// String is the group's type, and its protocol type, as ListGroups spells them.
func (k groupKind) String() string {
	switch k {
	case shareKind:
		return "share"
	case streamsKind:
		return "streams"
	}
	return typeConsumer
}

// key builds the key of a record, which is named by its kind in a consumer group.
func (k groupKind) key(group string, record byte, rest string) string {
	return key(group, record+byte(k), rest)
}

// splitKind is the reverse of what key does to a record's kind.
func splitKind(record byte) (groupKind, byte) {
	for _, k := range [...]groupKind{streamsKind, shareKind} {
		if record >= kindConsumerFirst+byte(k) {
			return k, record - byte(k)
		}
	}
	return consumerKind, record
}

// is tells whether the group exists, and is of this kind.
func (g *groupState) is(k groupKind) bool {
	return g != nil && g.consumer != nil && g.consumer.kind == k
}

// timing returns the settings that groups of all kinds have.
func (o *Options) timing(k groupKind, group string) settings.Group {
	switch k {
	case consumerKind:
		return o.of(group)
	case streamsKind:
		return o.streams(group).Group
	}
	if own, ok := o.ShareGroups[group]; ok {
		return own
	}
	return o.Share
}

func (o *Options) streams(group string) settings.Streams {
	if own, ok := o.StreamsGroups[group]; ok {
		return own
	}
	return o.Streams
}

func (o *Options) maxSize(k groupKind) int {
	switch k {
	case shareKind:
		return o.ShareMaxSize
	case streamsKind:
		return o.StreamsMaxSize
	}
	return o.ConsumerMaxSize
}

// groupNotFound keeps Kafka's phrase, and no other message of GROUP_ID_NOT_FOUND may have it.
// `thermocline group` looks for "not found" to tell a missing group from one of another type.
const groupNotFound = "Group %s not found."

// groupOfKind finds a group that must be of a kind.
func (c *core) groupOfKind(k groupKind, name string) (*groupState, *refusal) {
	g := c.group(name)
	switch {
	case g == nil:
		return nil, refuse(kerr.GroupIDNotFound, groupNotFound, name)
	case !g.is(k):
		return nil, refuse(kerr.GroupIDNotFound, "Group %s exists, but its type is not %s.", name, k)
	}
	return g, nil
}

// describedGroup is groupOfKind for a request that describes the group.
func (c *core) describedGroup(k groupKind, name string) (_ *consumerGroup, code int16, message *string) {
	if err := checkName(name); err != nil {
		return nil, err.Code, nil
	}

	g, refused := c.groupOfKind(k, name)
	if refused != nil {
		return nil, refused.err.Code, &refused.text
	}
	return g.consumer, 0, nil
}

// newGroupOf makes a share or Streams group. Its epochs begin at 1, so that a member which joins
// before the first target has an epoch that is not epochJoin.
func newGroupOf(k groupKind) *consumerGroup {
	cg := newConsumerGroup()
	cg.kind = k
	cg.epoch = firstEpoch - 1
	cg.targetEpoch = firstEpoch - 1
	if k == streamsKind {
		cg.streams = &streamsGroup{delayedUntil: never}
		cg.setTopology(&topology.Topology{})
	}
	return cg
}

// handOverPoll is how often in ms a member of a Streams group asks whether the tasks that it waits for are free.
const handOverPoll = 1000

// nextHeartbeat is the interval that a member of a share or Streams group is told. While it waits for
// an assignment, it is to come back as soon as there can be one.
func (o *Options) nextHeartbeat(now int64, group string, cg *consumerGroup, m *consumerMember) int32 {
	timing := o.timing(cg.kind, group)
	due := cg.assignedAt + timing.AssignmentInterval
	if s := cg.streams; s != nil {
		if s.plan.Problem == topology.MissingSourceTopics {
			return int32(timing.HeartbeatInterval) // clients count in intervals how long they wait for those
		}
		due = max(due, s.delayedUntil)
	}

	switch {
	case cg.targetEpoch != cg.epoch && due > now:
		return int32(min(timing.HeartbeatInterval, due-now))
	case cg.streams != nil && m.state == memberUnreleased:
		return int32(min(timing.HeartbeatInterval, handOverPoll))
	}
	return int32(timing.HeartbeatInterval)
}

// checkSender checks the fields that the heartbeats of share and Streams groups have in common.
func checkSender(group, member string, rack *string) *refusal {
	switch {
	case member == "":
		return refuse(kerr.InvalidRequest, "The heartbeat has no member id.")
	case group == "":
		return refuse(kerr.InvalidRequest, "The heartbeat names no group: set group.id.")
	case rack != nil && *rack == "":
		return refuse(kerr.InvalidRequest, "The rack is an empty string: give client.rack a value, or leave it out.")
	case len(group) > groupNameMax:
		return refuse(kerr.InvalidGroupID, "a group's name has at most %d bytes, this one has %d", groupNameMax, len(group))
	case len(member) > memberIDMax || rack != nil && len(*rack) > instanceMax:
		return refuse(kerr.InvalidRequest, "member ids have at most %d bytes, racks %d", memberIDMax, instanceMax)
	}
	return nil
}

// dynamicMember finds or makes a member without an instance id. It changes nothing if it refuses.
func (ch *change) dynamicMember(id string, epoch int32, owned ownedSet) (*consumerMember, *refusal) {
	switch m := ch.cg.members[id]; {
	case m != nil:
		return m, checkEpoch(m, epoch, owned)
	case epoch != epochJoin:
		return nil, unknownMember(id, ch.g.name)
	}
	return ch.newMember(id, ""), nil
}

func unknownMember(id, group string) *refusal {
	return refuse(kerr.UnknownMemberID, "Group %s has no member %s.", group, id)
}

// leavingMember finds the member of a share or Streams group that wants to leave.
func (c *core) leavingMember(k groupKind, group, id string) (*groupState, *consumerMember, *refusal) {
	g, refused := c.groupOfKind(k, group)
	if refused != nil {
		return nil, nil, refused
	}

	m := g.consumer.members[id]
	if m == nil {
		return nil, nil, unknownMember(id, group)
	}
	return g, m, nil
}
