package topology

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/journal"
)

func putList[T any](e *journal.Encoder, list []T, put func(T)) {
	e.U32(uint32(len(list)))
	for _, v := range list {
		put(v)
	}
}

// takeList takes a list whose elements have at least size bytes each.
func takeList[T any](d *journal.Decoder, size int, take func() T) (list []T) {
	for range d.Count(size) {
		list = append(list, take())
	}
	return list
}

func encode(epoch int32, sorted []Subtopology) []byte {
	e := new(journal.Encoder)
	index := func(i int16) { e.U16(uint16(i)) }
	topic := func(t kmsg.TopicInfo) {
		e.String(t.Topic)
		e.I32(t.NumPartitions)
		e.U16(uint16(t.ReplicationFactor))

		configs := slices.SortedStableFunc(slices.Values(t.Configs), func(a, b kmsg.TopicInfoConfig) int { return cmp.Compare(a.Key, b.Key) })
		putList(e, configs, func(c kmsg.TopicInfoConfig) {
			e.String(c.Key)
			e.String(c.Value)
		})
	}

	e.I32(epoch)
	putList(e, sorted, func(s Subtopology) {
		e.String(s.SubtopologyID)
		putList(e, s.SourceTopics, e.String)
		putList(e, s.RepartitionSinkTopics, e.String)
		putList(e, s.RepartitionSourceTopics, topic)
		putList(e, s.StateChangelogTopics, topic)
		putList(e, s.CopartitionGroups, func(g copartitionGroup) {
			putList(e, g.SourceTopics, index)
			putList(e, g.RepartitionSourceTopics, index)
		})
	})
	return *e
}

// The fewest bytes that an element of each kind of list takes, which bounds the lists that damage can claim.
const (
	indexBytes       = 2
	stringBytes      = 4
	listBytes        = 4
	configBytes      = 2 * stringBytes
	copartitionBytes = 2 * listBytes
	topicBytes       = stringBytes + 4 + 2 + listBytes
	subtopologyBytes = stringBytes + 5*listBytes
)

// Decode reads and checks what Bytes returns.
func Decode(b []byte) (*Topology, error) {
	if len(b) > MaxBytes {
		return nil, fmt.Errorf("expected at most %d bytes, found %d", MaxBytes, len(b))
	}

	d := journal.Decode(b)
	index := func() int16 { return int16(d.U16()) }
	config := func() kmsg.TopicInfoConfig { return kmsg.TopicInfoConfig{Key: d.String(), Value: d.String()} }
	topic := func() kmsg.TopicInfo {
		return kmsg.TopicInfo{Topic: d.String(), NumPartitions: d.I32(), ReplicationFactor: index(), Configs: takeList(d, configBytes, config)}
	}

	copartition := func() copartitionGroup {
		return copartitionGroup{SourceTopics: takeList(d, indexBytes, index), RepartitionSourceTopics: takeList(d, indexBytes, index)}
	}

	t := &Topology{Epoch: d.I32(), encoded: slices.Clone(b)}
	t.Subtopologies = takeList(d, subtopologyBytes, func() Subtopology {
		return Subtopology{
			SubtopologyID:           d.String(),
			SourceTopics:            takeList(d, stringBytes, d.String),
			RepartitionSinkTopics:   takeList(d, stringBytes, d.String),
			RepartitionSourceTopics: takeList(d, topicBytes, topic),
			StateChangelogTopics:    takeList(d, topicBytes, topic),
			CopartitionGroups:       takeList(d, copartitionBytes, copartition),
		}
	})

	if err := d.Done(); err != nil {
		return nil, err
	}
	if err := t.check(); err != nil {
		return nil, err
	}
	return t, nil
}
