package topology

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Problem is why a topology cannot run. The values are the status codes of StreamsGroupHeartbeat.
type Problem int8

// What may be wrong with the topics.
const (
	None                   Problem = 0
	MissingSourceTopics    Problem = 1
	IncorrectlyPartitioned Problem = 2
	MissingInternalTopics  Problem = 3
)

// Plan is what a topology comes to with the topics that exist. It never changes.
type Plan struct {
	Problem Problem
	// Detail describes the problem for people.
	Detail string
	// Tasks has the number of each subtopology's tasks; nil if there is a problem.
	Tasks []int32
	// Missing has the internal topics that are to be created, with their numbers of partitions.
	Missing []kmsg.TopicInfo
}

// Plan works out the tasks. existing tells a topic's number of partitions, or 0 if it is missing.
func (t *Topology) Plan(existing func(topic string) int32) *Plan {
	var absent []string
	for i := range t.Subtopologies {
		for _, name := range t.Subtopologies[i].SourceTopics {
			if existing(name) == 0 {
				absent = append(absent, name)
			}
		}
	}
	if len(absent) > 0 {
		return &Plan{Problem: MissingSourceTopics, Detail: "These source topics do not exist: " + some(absent)}
	}

	p := planner{existing: existing, wanted: t.repartitionSizes(existing)}
	p.keepSizes(t)
	plan, err := p.plan(t)
	if err != nil {
		return &Plan{Problem: IncorrectlyPartitioned, Detail: err.Error()}
	}
	return plan
}

// some names the first few of a list.
func some(names []string) string {
	const shown = 3
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
}

// repartitionSizes gives each repartition topic its fixed size, or else that of the largest source
// of a subtopology that writes it. Topics that nothing gives a size are left out.
func (t *Topology) repartitionSizes(existing func(string) int32) map[string]int32 {
	sizes := map[string]int32{}
	var open []*Subtopology
	for i := range t.Subtopologies {
		open = append(open, &t.Subtopologies[i])
		for _, topic := range t.Subtopologies[i].RepartitionSourceTopics {
			sizes[topic.Topic] = topic.NumPartitions
		}
	}

	// A size passes from one subtopology to the next, so this is repeated until no more are found.
	for before := -1; len(open) != before; {
		before = len(open)
		open = slices.DeleteFunc(open, func(s *Subtopology) bool {
			largest := int32(0)
			for _, name := range s.SourceTopics {
				largest = max(largest, existing(name))
			}
			for _, topic := range s.RepartitionSourceTopics {
				largest = max(largest, sizes[topic.Topic])
			}

			for _, name := range s.RepartitionSinkTopics {
				sizes[name] = cmp.Or(sizes[name], largest)
			}
			return largest > 0
		})
	}
	return sizes
}

type planner struct {
	existing func(string) int32
	wanted   map[string]int32 // partitions of internal topics
}

// size is how many partitions a topic has, or will have.
func (p *planner) size(topic string) int32 { return cmp.Or(p.existing(topic), p.wanted[topic]) }

// keepSizes lets a repartition topic keep a size that one of the topology's sources has. Where
// sources differ, the classic protocol picks one of their sizes by the order of a hash table, and
// an application that changes its protocol brings those topics along.
func (p *planner) keepSizes(t *Topology) {
	given := map[int32]bool{}
	for i := range t.Subtopologies {
		for _, name := range t.Subtopologies[i].SourceTopics {
			given[p.existing(name)] = true
		}
		for _, topic := range t.Subtopologies[i].RepartitionSourceTopics {
			given[topic.NumPartitions] = true
		}
	}

	for i := range t.Subtopologies {
		for _, topic := range t.Subtopologies[i].RepartitionSourceTopics {
			if found := p.existing(topic.Topic); topic.NumPartitions == 0 && found > 0 && given[found] {
				p.wanted[topic.Topic] = found
			}
		}
	}
}

func (p *planner) plan(t *Topology) (*Plan, error) {
	plan := &Plan{Tasks: make([]int32, len(t.Subtopologies))}
	total := int64(0)
	var internal []kmsg.TopicInfo
	for i := range t.Subtopologies {
		s := &t.Subtopologies[i]
		for _, g := range s.CopartitionGroups {
			if err := p.copartition(s, g); err != nil {
				return nil, err
			}
		}

		for _, name := range Sources(s) {
			plan.Tasks[i] = max(plan.Tasks[i], p.size(name))
		}
		total += int64(plan.Tasks[i])

		internal = append(internal, s.RepartitionSourceTopics...)
		for _, topic := range s.StateChangelogTopics {
			if _, read := t.readers[topic.Topic]; !read { // a table may have its source as its changelog
				p.wanted[topic.Topic] = plan.Tasks[i]
				internal = append(internal, topic)
			}
		}
	}

	if total > MaxTasks {
		return nil, fmt.Errorf("the topics have partitions for %d tasks, and a group has %d at most", total, MaxTasks)
	}

	var names []string
	for _, topic := range internal {
		topic.NumPartitions = p.wanted[topic.Topic]
		if found := p.existing(topic.Topic); found == 0 {
			plan.Missing = append(plan.Missing, topic)
			names = append(names, topic.Topic)
		} else if found != topic.NumPartitions {
			return nil, fmt.Errorf("internal topic %s: expected %d partitions, found %d; reset the application with kafka-streams-application-reset", topic.Topic, topic.NumPartitions, found)
		}
	}

	if len(names) > 0 {
		plan.Problem = MissingInternalTopics
		plan.Detail = "These internal topics do not exist yet: " + some(names)
		plan.Tasks = nil
	}
	return plan, nil
}

// copartition gives the topics of a group one size: that of its source topics and of the
// repartition topics whose size is fixed, which must agree, or else that of its largest topic.
func (p *planner) copartition(s *Subtopology, g copartitionGroup) error {
	var first string
	size, largest := int32(0), int32(0)
	agree := func(topic string, n int32) error {
		if size == 0 {
			first, size = topic, n
		} else if n != size {
			return fmt.Errorf("topics that are joined must have equally many partitions: %s has %d, and %s has %d", first, size, topic, n)
		}
		return nil
	}

	for _, i := range g.SourceTopics {
		if err := agree(s.SourceTopics[i], p.existing(s.SourceTopics[i])); err != nil {
			return err
		}
	}
	for _, i := range g.RepartitionSourceTopics {
		topic := &s.RepartitionSourceTopics[i]
		if topic.NumPartitions == 0 {
			largest = max(largest, p.size(topic.Topic))
		} else if err := agree(topic.Topic, topic.NumPartitions); err != nil {
			return err
		}
	}

	for _, i := range g.RepartitionSourceTopics {
		p.wanted[s.RepartitionSourceTopics[i].Topic] = cmp.Or(size, largest)
	}
	return nil
}
