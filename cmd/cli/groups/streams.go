package groups

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Topology is what a Streams application reads and writes internally.
type Topology struct {
	Epoch         int32         `json:"epoch"`
	Subtopologies []Subtopology `json:"subtopologies"`
}

// Subtopology is a part of a topology, which has a task for each partition of its sources.
type Subtopology struct {
	ID                 string   `json:"id"`
	Sources            []string `json:"source_topics"`
	RepartitionSources []string `json:"repartition_source_topics"`
	RepartitionSinks   []string `json:"repartition_sink_topics"`
	Changelogs         []string `json:"changelog_topics"`
}

// Tasks are named as Streams names them: 0_3 is partition 3 of the subtopology 0.
type Tasks struct {
	Active  []string `json:"active"`
	Standby []string `json:"standby"`
	Warmup  []string `json:"warmup"`
}

func (c *coordinator) describeStreams(ctx context.Context, adm *kadm.Client, name string) (*Group, error) {
	req := kmsg.NewPtrStreamsGroupDescribeRequest()
	req.Groups = []string{name}
	resp, err := req.RequestWith(ctx, c)
	if err != nil || len(resp.Groups) != 1 {
		return nil, cmp.Or(err, errOmitted)
	}

	d := resp.Groups[0]
	if err := kerr.ErrorForCode(d.ErrorCode); err != nil {
		return nil, err
	}

	g := &Group{Type: Streams, State: d.State, Epoch: d.Epoch, Coordinator: c.detail, Topology: topologyOf(d.Topology)}
	inputs, err := g.Topology.inputs(ctx, adm)
	if err != nil {
		return nil, err
	}

	for _, m := range d.Members {
		member := Member{
			ID:       m.MemberID,
			Instance: *cmp.Or(m.InstanceID, new("")),
			Client:   m.ClientID,
			Host:     m.ClientHost,
			Tasks:    tasksOf(m.Assignment),
		}
		if target := tasksOf(m.TargetAssignment); !reflect.DeepEqual(target, member.Tasks) {
			member.Target = target
		}

		for _, tasks := range m.Assignment.ActiveTasks {
			for _, p := range tasks.Partitions {
				for _, t := range inputs[tasks.SubtopologyID] {
					if _, ok := t.Partitions[p]; ok { // sources may differ in their number of partitions
						member.Assigned.Add(t.Topic, p)
					}
				}
			}
		}

		member.Topics = slices.Sorted(maps.Keys(member.Assigned))
		g.Members = append(g.Members, member)
	}

	slices.SortFunc(g.Members, byID)
	return g, nil
}

// inputs returns the topics that each subtopology reads.
func (t *Topology) inputs(ctx context.Context, adm *kadm.Client) (map[string][]kadm.TopicDetail, error) {
	if t == nil {
		return nil, nil
	}

	var names []string
	for _, s := range t.Subtopologies {
		names = slices.Concat(names, s.Sources, s.RepartitionSources)
	}
	if len(names) == 0 { // which would list all topics
		return nil, nil
	}

	topics, err := adm.ListTopics(ctx, names...)
	inputs := map[string][]kadm.TopicDetail{}
	for _, s := range t.Subtopologies {
		for _, name := range slices.Concat(s.Sources, s.RepartitionSources) {
			inputs[s.ID] = append(inputs[s.ID], topics[name])
		}
	}
	return inputs, err
}

func topologyOf(t *kmsg.StreamsGroupDescribeResponseGroupTopology) *Topology {
	if t == nil {
		return nil
	}

	out := &Topology{Epoch: t.Epoch, Subtopologies: []Subtopology{}}
	for _, s := range t.Subtopologies {
		out.Subtopologies = append(out.Subtopologies, Subtopology{
			ID:                 s.SubtopologyID,
			Sources:            sorted(s.SourceTopics),
			RepartitionSinks:   sorted(s.RepartitionSinkTopics),
			RepartitionSources: topicNames(s.RepartitionSourceTopics),
			Changelogs:         topicNames(s.StateChangelogTopics),
		})
	}

	slices.SortFunc(out.Subtopologies, func(a, b Subtopology) int { return compareIDs(a.ID, b.ID) })
	return out
}

// compareIDs puts the subtopology 2 before 10.
func compareIDs(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) }

// sorted never returns nil, which would be null in JSON.
func sorted(names []string) []string {
	out := append([]string{}, names...)
	slices.Sort(out)
	return out
}

func topicNames(topics []kmsg.TopicInfo) []string {
	var names []string
	for _, t := range topics {
		names = append(names, t.Topic)
	}
	return sorted(names)
}

func tasksOf(a kmsg.StreamsAssignment) *Tasks {
	return &Tasks{Active: taskNames(a.ActiveTasks), Standby: taskNames(a.StandbyTasks), Warmup: taskNames(a.WarmupTasks)}
}

func taskNames(ids []kmsg.TaskIDs) []string {
	slices.SortFunc(ids, func(a, b kmsg.TaskIDs) int { return compareIDs(a.SubtopologyID, b.SubtopologyID) })
	names := []string{}
	for _, id := range ids {
		for _, p := range slices.Sorted(slices.Values(id.Partitions)) {
			names = append(names, fmt.Sprintf("%s_%d", id.SubtopologyID, p))
		}
	}
	return names
}
