package topology

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Subtopology is a part of a topology whose tasks each read one partition of all its sources.
type Subtopology = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology

type copartitionGroup = kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup

// Bounds of a topology.
const (
	// MaxBytes keeps its record within what a slot takes.
	MaxBytes = 2 << 20
	// MaxSubtopologies and MaxTopics bound the work of planning. A topic counts each time it is named.
	MaxSubtopologies = 1000
	MaxTopics        = 10_000
	// MaxTasks keeps the records of a member within what a slot takes, even if it has all tasks.
	MaxTasks = 100_000
	// maxID bounds a subtopology's id, which responses repeat for each member.
	maxID = 255
	// maxConfigs bounds the configs of an internal topic, which are sorted. Kafka has about forty.
	maxConfigs = 200
)

// Topology is a valid topology. It never changes. The zero value has no subtopologies.
type Topology struct {
	Epoch int32
	// Subtopologies are sorted by id, numerically where ids are numbers.
	Subtopologies []Subtopology

	encoded []byte
	byID    map[string]int32
	readers map[string]int32 // by topic, the subtopology that reads it
}

// New checks the topology of a request, and copies it. Regular expressions are left out.
func New(from *kmsg.StreamsGroupHeartbeatRequestTopology) (*Topology, error) {
	if err := checkSize(from.Subtopologies); err != nil {
		return nil, err
	}
	sorted := slices.SortedFunc(slices.Values(from.Subtopologies), compareIDs)
	return Decode(encode(from.Epoch, sorted))
}

func compareIDs(a, b Subtopology) int {
	return cmp.Or(cmp.Compare(len(a.SubtopologyID), len(b.SubtopologyID)), cmp.Compare(a.SubtopologyID, b.SubtopologyID))
}

// Bytes is what Decode reads. It is equal for equal topologies only.
func (t *Topology) Bytes() []byte { return t.encoded }

// Index finds a subtopology by its id.
func (t *Topology) Index(id string) (int32, bool) {
	i, ok := t.byID[id]
	return i, ok
}

// Reader finds the subtopology that reads a topic.
func (t *Topology) Reader(topic string) (int32, bool) {
	i, ok := t.readers[topic]
	return i, ok
}

// Sources lists the topics that a subtopology reads, repartition topics among them.
func Sources(s *Subtopology) []string {
	names := slices.Clone(s.SourceTopics)
	for _, t := range s.RepartitionSourceTopics {
		names = append(names, t.Topic)
	}
	return names
}

// Topics lists the topics that subtopologies name, some of them more than once.
func Topics(all []Subtopology) (names []string) {
	for i := range all {
		names = append(append(names, Sources(&all[i])...), all[i].RepartitionSinkTopics...)
		for _, t := range all[i].StateChangelogTopics {
			names = append(names, t.Topic)
		}
	}
	return names
}

// checkSize only counts, so that a huge topology does not hold up the coordinator's other groups.
func checkSize(all []Subtopology) error {
	if len(all) > MaxSubtopologies {
		return fmt.Errorf("expected at most %d subtopologies, found %d", MaxSubtopologies, len(all))
	}

	named := 0
	for i := range all {
		s := &all[i]
		named += len(s.SourceTopics) + len(s.RepartitionSinkTopics)
		for _, topics := range [][]kmsg.TopicInfo{s.RepartitionSourceTopics, s.StateChangelogTopics} {
			named += len(topics)
			for _, t := range topics {
				if len(t.Configs) > maxConfigs {
					return fmt.Errorf("topic %.250q: expected at most %d configs, found %d", t.Topic, maxConfigs, len(t.Configs))
				}
			}
		}
		for _, g := range s.CopartitionGroups {
			named += len(g.SourceTopics) + len(g.RepartitionSourceTopics)
		}
	}

	if named > MaxTopics {
		return fmt.Errorf("expected topics to be named at most %d times, found %d", MaxTopics, named)
	}
	return nil
}

// check refuses what no plan could be made of, whatever topics exist, and fills the indexes.
func (t *Topology) check() error {
	if err := checkSize(t.Subtopologies); err != nil {
		return err
	}

	t.byID = map[string]int32{}
	t.readers = map[string]int32{}
	for i := range t.Subtopologies {
		s := &t.Subtopologies[i]
		if i > 0 && compareIDs(t.Subtopologies[i-1], *s) >= 0 {
			return fmt.Errorf("subtopology %.100q is there twice, or out of order", s.SubtopologyID)
		}
		if err := checkSubtopology(s); err != nil {
			return fmt.Errorf("subtopology %.100q: %w", s.SubtopologyID, err)
		}

		t.byID[s.SubtopologyID] = int32(i)
		for _, name := range Sources(s) {
			if _, twice := t.readers[name]; twice {
				return fmt.Errorf("topic %.250q is a source twice, so that two tasks would read each of its partitions", name)
			}
			t.readers[name] = int32(i)
		}
	}

	sizes := t.repartitionSizes(func(string) int32 { return 1 })
	for i := range t.Subtopologies {
		for _, topic := range t.Subtopologies[i].RepartitionSourceTopics {
			if sizes[topic.Topic] == 0 {
				return fmt.Errorf("the size of repartition topic %.250q cannot be computed: nothing writes it, or only a loop does", topic.Topic)
			}
		}
	}
	return nil
}

func checkSubtopology(s *Subtopology) error {
	switch {
	case len(s.SubtopologyID) > maxID:
		return fmt.Errorf("expected an id of at most %d bytes, found %d", maxID, len(s.SubtopologyID))
	case len(s.SourceTopics)+len(s.RepartitionSourceTopics) == 0:
		return errors.New("it has no source topic")
	}

	for _, t := range s.StateChangelogTopics {
		if t.NumPartitions != 0 {
			return fmt.Errorf("changelog topic %.250q must leave its number of partitions open, and has %d", t.Topic, t.NumPartitions)
		}
	}
	for _, t := range s.RepartitionSourceTopics {
		if t.NumPartitions < 0 {
			return fmt.Errorf("repartition topic %.250q has %d partitions", t.Topic, t.NumPartitions)
		}
	}

	beyond := func(indexes []int16, n int) bool {
		return slices.ContainsFunc(indexes, func(i int16) bool { return i < 0 || int(i) >= n })
	}
	for i, g := range s.CopartitionGroups {
		if beyond(g.SourceTopics, len(s.SourceTopics)) || beyond(g.RepartitionSourceTopics, len(s.RepartitionSourceTopics)) {
			return fmt.Errorf("copartition group %d refers to a source topic that is not there", i)
		}
	}
	return nil
}
