package group

import (
	"cmp"
	"hash/fnv"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group/assign"
	"thermocline/ingest/group/topology"
)

// endpoints tell the members of a Streams group which instance serves interactive queries for
// which partitions. They never change, and responses share them.
type endpoints struct {
	list []kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint
	// epoch is 0 for an empty list, and else a hash of it. Members only send it back, and unlike
	// a counter it means the same to the next coordinator.
	epoch int32
}

func (v view) endpointsOf(cg *consumerGroup) *endpoints {
	s := cg.streams
	if s.endpoints != nil {
		return s.endpoints
	}
	tasks := v.tasksByEndpoint(cg)
	s.endpoints = &endpoints{list: []kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint{}}
	for _, e := range slices.SortedFunc(maps.Keys(tasks), byAddress) {
		s.endpoints.list = append(s.endpoints.list, v.partitionsAt(s, e, tasks[e]))
	}
	if len(tasks) > 0 {
		h := fnv.New32a()
		h.Write((&kmsg.StreamsGroupHeartbeatResponse{PartitionsByUserEndpoint: s.endpoints.list}).AppendTo(nil)) // never fails
		s.endpoints.epoch = max(1, int32(h.Sum32()>>1))
	}
	return s.endpoints
}

func byAddress(a, b endpoint) int {
	return cmp.Or(cmp.Compare(a.host, b.host), cmp.Compare(a.port, b.port))
}

// tasksByEndpoint says where each task is to be queried. The threads of an instance share its endpoint.
//
// Clients hash a key by the number of partitions at all endpoints together, so a task that is left
// out sends most keys to wrong partitions. One that is on its way is listed where it is going, and
// one that has no new owner yet at the first endpoint. There a query fails until the task runs.
func (v view) tasksByEndpoint(cg *consumerGroup) map[endpoint][]holding {
	tasks := map[endpoint][]holding{}
	placed := map[partition]bool{}
	place := func(e *endpoint, task partition) {
		placed[task] = true
		if e != nil {
			tasks[*e] = append(tasks[*e], holding{partition: task})
		}
	}

	for _, m := range cg.members {
		if e := m.streams.endpoint; e != nil && tasks[*e] == nil {
			tasks[*e] = []holding{}
		}
		for _, h := range m.assigned {
			place(m.streams.endpoint, h.partition)
		}
	}

	for _, m := range cg.members {
		for _, task := range v.targetOf(cg, m) {
			if r, _ := task.task(); r == roleActive && !placed[task] {
				place(m.streams.endpoint, task)
			}
		}
	}

	if len(tasks) == 0 || len(placed) == 0 {
		return tasks
	}
	first := slices.MinFunc(slices.Collect(maps.Keys(tasks)), byAddress)
	for subtopology, n := range cg.streams.plan.Tasks {
		for p := range n {
			if task := taskPartition(roleActive, assign.Task{Subtopology: int32(subtopology), Partition: p}); !placed[task] {
				place(&first, task)
			}
		}
	}
	return tasks
}

// partitionsAt lists the partitions that the tasks at an endpoint read.
func (v view) partitionsAt(s *streamsGroup, e endpoint, tasks []holding) kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint {
	out := kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint{UserEndpoint: kmsg.Endpoint{Host: e.host, Port: e.port}}
	for _, p := range assignmentOf(union(tasks, nil)) {
		r, sub := s.subtopology(p.Topic)
		if sub == nil {
			continue
		}
		all := slices.Compact(p.Indexes)
		for _, name := range topology.Sources(sub) {
			indexes := all
			if t, ok := v.Topic(name); ok { // it may have fewer partitions than there are tasks
				n, _ := slices.BinarySearch(all, t.Partitions)
				indexes = all[:n]
			}
			switch {
			case len(indexes) == 0:
			case r == roleActive:
				out.ActivePartitions = append(out.ActivePartitions, kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition{Topic: name, Partitions: indexes})
			default:
				out.StandbyPartitions = append(out.StandbyPartitions, kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointStandbyPartition{Topic: name, Partitions: indexes})
			}
		}
	}
	return out
}
