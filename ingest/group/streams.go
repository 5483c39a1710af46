package group

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group/assign"
	"thermocline/ingest/group/topology"
)

// streamsGroup is what a Streams group (KIP-1071) has beyond a consumer group.
//
// Its members are assigned tasks, which stand where partitions stand in a consumer group (see
// taskPartition) and are revoked and handed on in the same steps. An active task has one owner.
// A standby has none, but no two members of one process hold the same task, since they would
// share its state directory.
type streamsGroup struct {
	topology *topology.Topology
	// standbys is the setting that the group epoch rests on.
	standbys int32
	// shutdownBy is the member that has asked all others to stop, until the last has left.
	shutdownBy string

	// The rest is not stored.

	// topics are those that the topology names, as one of the group's subscriptions.
	topics *interest
	// plan follows from the topics whose hash is planHash.
	plan     *topology.Plan
	planHash uint64
	// assignedTopics are the topics that the target was computed from, as far as that is known.
	assignedTopics []assign.TopicID
	// delayedUntil is when the first target of a group that was empty may be computed.
	delayedUntil int64
	// endpoints is nil when it has to be made anew.
	endpoints *endpoints
}

// streamsProfile is what a member of a Streams group says of itself beyond profile. It is
// replaced, never changed.
type streamsProfile struct {
	process       string
	topologyEpoch int32
	endpoint      *endpoint // for interactive queries; nil: none
	tags          []tag
}

type endpoint struct {
	host string
	port uint16
}

type tag struct{ key, value string }

func (p *streamsProfile) equal(o *streamsProfile) bool {
	if p == nil || o == nil {
		return p == o
	}
	sameEndpoint := p.endpoint == o.endpoint || p.endpoint != nil && o.endpoint != nil && *p.endpoint == *o.endpoint
	return p.process == o.process && p.topologyEpoch == o.topologyEpoch && sameEndpoint && slices.Equal(p.tags, o.tags)
}

// setTopology gives a Streams group its topology.
func (g *consumerGroup) setTopology(t *topology.Topology) {
	if g.streams.topics != nil {
		g.unsubscribe(g.streams.topics)
	}
	g.streams.topology = t
	g.streams.plan = nil
	g.streams.topics = g.subscribe(sortedNames(topology.Topics(t.Subtopologies)), "")
}

// role is what a member does with a task.
type role byte

const (
	roleActive  role = 1
	roleStandby role = 2
)

// taskPartition writes a task as a partition, whose topic id has the role in its first byte and
// the subtopology's index in its last four.
func taskPartition(r role, t assign.Task) partition {
	p := partition{topic: assign.TopicID{byte(r)}, index: t.Partition}
	binary.BigEndian.PutUint32(p.topic[12:], uint32(t.Subtopology))
	return p
}

// task is the reverse of taskPartition.
func (p partition) task() (role, assign.Task) {
	return role(p.topic[0]), assign.Task{Subtopology: int32(binary.BigEndian.Uint32(p.topic[12:])), Partition: p.index}
}

// subtopology finds the subtopology of some tasks. It is nil only after damage to the records.
func (s *streamsGroup) subtopology(of assign.TopicID) (role, *topology.Subtopology) {
	r, t := partition{topic: of}.task()
	if t.Subtopology < 0 || int(t.Subtopology) >= len(s.topology.Subtopologies) {
		return r, nil
	}
	return r, &s.topology.Subtopologies[t.Subtopology]
}

// taskIDs lists the tasks of one role as the protocol does. It is never nil.
func (s *streamsGroup) taskIDs(a assign.Assignment, wanted role) []kmsg.TaskIDs {
	out := []kmsg.TaskIDs{}
	for _, p := range a {
		if r, sub := s.subtopology(p.Topic); r == wanted && sub != nil {
			out = append(out, kmsg.TaskIDs{SubtopologyID: sub.SubtopologyID, Partitions: p.Indexes})
		}
	}
	return out
}

// reader is the active task that reads a partition, or else nothing that a member can have.
func (s *streamsGroup) reader(topic string, index int32) partition {
	i, ok := s.topology.Reader(topic)
	if !ok {
		return partition{}
	}
	return taskPartition(roleActive, assign.Task{Subtopology: i, Partition: index})
}

// heldInProcess has the tasks that other members of m's process hold, each under both roles.
func (g *consumerGroup) heldInProcess(m *consumerMember) map[partition]bool {
	if g.streams == nil {
		return nil
	}

	held := map[partition]bool{}
	for _, other := range g.members {
		if other == m || other.streams.process != m.streams.process {
			continue
		}
		for _, h := range slices.Concat(other.assigned, other.revoking) {
			_, t := h.task()
			held[taskPartition(roleActive, t)] = true
			held[taskPartition(roleStandby, t)] = true
		}
	}
	return held
}

// membersLeft follows the removal of members.
func (s *streamsGroup) membersLeft(remaining int) {
	s.endpoints = nil
	if remaining == 0 {
		s.shutdownBy = ""
	}
}

// replan brings a Streams group's plan up to date with the topics.
func (v view) replan(cg *consumerGroup) {
	s := cg.streams
	if s == nil {
		return
	}

	if hash := v.hashTopics(cg); s.plan == nil || hash != s.planHash {
		s.planHash = hash
		s.endpoints = nil
		s.plan = s.topology.Plan(func(name string) int32 {
			t, _ := v.Topic(name)
			return t.Partitions
		})
	}
	if s.assignedTopics == nil {
		s.assignedTopics = s.topics.topics
	}
}

// tasksMiss is targetMisses for a Streams group: the view lacks topics or partitions that the
// target's tasks read, and has seen none of them deleted.
func (v view) tasksMiss(cg *consumerGroup) bool {
	s := cg.streams
	if len(cg.target) == 0 || slices.ContainsFunc(s.assignedTopics, func(id assign.TopicID) bool { return v.Deleted(id) }) {
		return false
	}
	if s.plan.Problem != topology.None {
		return s.plan.Problem != topology.IncorrectlyPartitioned
	}

	for _, a := range cg.target {
		for _, p := range a {
			last := partition{topic: p.Topic, index: p.Indexes[len(p.Indexes)-1]}
			if _, t := last.task(); !s.planHas(t) {
				return true
			}
		}
	}
	return false
}

func (s *streamsGroup) planHas(t assign.Task) bool {
	return t.Subtopology >= 0 && int(t.Subtopology) < len(s.plan.Tasks) && t.Partition >= 0 && t.Partition < s.plan.Tasks[t.Subtopology]
}

// assignTasks computes the targets of these members, which are all. While the plan has a problem,
// nobody has a task.
func (g *consumerGroup) assignTasks(ids []string) []assign.Assignment {
	s := g.streams
	s.assignedTopics = s.topics.topics
	s.endpoints = nil

	subtopologies := make([]assign.Subtopology, len(s.plan.Tasks))
	for i, n := range s.plan.Tasks {
		subtopologies[i] = assign.Subtopology{Tasks: n, Stateful: len(s.topology.Subtopologies[i].StateChangelogTopics) > 0}
	}

	threads := make([]assign.Thread, len(ids))
	for i, id := range ids {
		threads[i].Process = g.members[id].streams.process
		for _, p := range g.target[id] {
			for _, index := range p.Indexes {
				r, t := partition{topic: p.Topic, index: index}.task()
				if r == roleActive {
					threads[i].Active = append(threads[i].Active, t)
				} else {
					threads[i].Standby = append(threads[i].Standby, t)
				}
			}
		}
	}

	out := make([]assign.Assignment, len(ids))
	for i, thread := range assign.Tasks(threads, subtopologies, int(s.standbys)) {
		var list []holding
		for _, t := range thread.Active {
			list = append(list, holding{partition: taskPartition(roleActive, t)})
		}
		for _, t := range thread.Standby {
			list = append(list, holding{partition: taskPartition(roleStandby, t)})
		}
		out[i] = assignmentOf(list)
	}
	return out
}
