//go:build kafkatools

package faults_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/localstack/faults"
	"thermocline/wal/batch"
)

// refusal is what a line of a refused cut-over is about.
type refusal struct {
	line, group, name string
	partition         int32
	// topic is nil if Kafka has none of that name.
	topic *storyTopic
}

// refusals are those that a story can lead to, by their words. Each must name its remedy.
var refusals = []struct {
	cause, names string
	isTrue       func(*story, refusal) bool
	remedy       func(*story, refusal)
}{
	{"the target mirrors another one", "delete the topic in the target", (*story).isAnotherTopic, (*story).copyAnew},
	{"it is gone in the source", "delete it in the target", func(_ *story, r refusal) bool { return r.topic == nil }, (*story).copyAnew},
	{"would come back", "delete the topic in the target", (*story).hasDeletedKeys, (*story).copyAnew},
	{"how they ended", "delete the topic in the target", (*story).hasLostTransactions, (*story).copyAnew},
	{"older than retention.ms", "raise retention.ms", (*story).losesByTime, (*story).keepUnread},
	{"beyond retention.bytes", "raise retention.bytes", (*story).losesBySize, (*story).keepUnread},
	{"retention.bytes would delete keys", "raise retention.bytes", (*story).isLargerHere, (*story).liftLimits},
	{"its offset is gone in the source", "group delete-offsets", (*story).hasStaleOffset, (*story).deleteStaleOffset},
}

// refusalSubject matches `topic T: `, `T/0: ` and `group "G" in T/0: `.
var refusalSubject = regexp.MustCompile(`^(?:\S+: )?(?:topic |group "(\S+)" in )?(s\d+-\w+)(?:/(\d+))?(?: in the source)?: `)

// followRemedies checks every cause that a cut-over has named, and then does what it says.
func (s *story) followRemedies(out string) {
	var remedies []func()
	for line := range strings.Lines(out) {
		subject := refusalSubject.FindStringSubmatch(line)
		if subject == nil || strings.Contains(line, "not copied, since it does not apply here") {
			continue
		}

		r := refusal{line: line, group: subject[1], name: subject[2]}
		p, _ := strconv.Atoi(subject[3]) // 0 if it is about the topic
		r.partition = int32(p)
		if i := slices.IndexFunc(s.topics, func(t *storyTopic) bool { return t.name == r.name }); i >= 0 {
			r.topic = s.topics[i]
		}

		known := len(remedies)
		for _, kind := range refusals {
			if !strings.Contains(line, kind.cause) {
				continue
			}
			if !strings.Contains(line, kind.names) || !kind.isTrue(s, r) {
				s.t.Fatalf("this refusal is not true, or lacks its remedy: %s", line)
			}
			s.t.Logf("a true refusal: %s", kind.cause)
			remedies = append(remedies, func() { kind.remedy(s, r) })
		}
		if len(remedies) == known {
			s.t.Fatalf("nothing in this story explains the refusal: %s", line)
		}
	}

	if len(remedies) == 0 {
		s.t.Fatal("the cut-over has failed without naming a topic or a group")
	}
	for _, remedy := range remedies {
		remedy()
	}
}

func (s *story) isAnotherTopic(r refusal) bool {
	listed, err := s.source.ListTopics(s.ctx, r.name)
	must(s.t, errors.Join(err, listed.Error()))
	described, err := s.target.DescribeTopicConfigs(s.ctx, r.name)
	must(s.t, err)

	return !slices.ContainsFunc(described[0].Configs, func(c kadm.Config) bool { return strings.HasSuffix(c.MaybeValue(), listed[r.name].ID.String()) })
}

func (s *story) hasDeletedKeys(r refusal) bool {
	theirs := s.outcome(r.topic, s.consume(s.source, r.name, r.partition, -1, kgo.ReadCommitted()), true)
	ours := s.outcome(r.topic, s.consume(s.target, r.name, r.partition, -1, kgo.ReadCommitted()), true)
	return slices.ContainsFunc(ours, func(key string) bool { return !slices.Contains(theirs, key) })
}

// hasLostTransactions tells that several transactions are open here of which Kafka has no record. One can always be mended.
func (s *story) hasLostTransactions(r refusal) bool {
	described, err := s.target.DescribeProducers(s.ctx, kadm.TopicsSet{r.name: {r.partition: {}}})
	must(s.t, err)
	_, copied := s.bounds(s.target, r.name, r.partition)
	theirs := s.consume(s.source, r.name, r.partition, -1, kgo.ReadUncommitted())

	lost := 0
	for _, p := range described.SortedProducers() {
		inKafka := slices.ContainsFunc(theirs, func(x *kgo.Record) bool {
			return x.ProducerID == p.ProducerID && x.Offset >= p.CurrentTxnStartOffset && x.Offset < copied
		})
		if p.CurrentTxnStartOffset >= 0 && !inKafka {
			lost++
		}
	}
	return lost > 1
}

// nextUnread returns the batches of the target, from the one with the record that a group would get next from Kafka.
func (s *story) nextUnread(group, topic string, p int32) []batch.Batch {
	unread := s.consume(s.source, topic, p, s.offset(s.source, group, topic, p), kgo.ReadUncommitted())
	if len(unread) == 0 {
		return nil
	}
	return slices.DeleteFunc(s.batches(s.target, topic, p), func(b batch.Batch) bool { return b.LastOffset() < unread[0].Offset })
}

func (s *story) losesByTime(r refusal) bool {
	if r.topic.byTime && r.topic.compacted { // Compaction may remove all younger records around an expired one.
		records := s.consume(s.source, r.name, r.partition, s.offset(s.source, r.group, r.name, r.partition), kgo.ReadUncommitted())
		return slices.ContainsFunc(records, func(x *kgo.Record) bool { return time.Since(x.Timestamp) > storyRetention })
	}

	unread := s.nextUnread(r.group, r.name, r.partition)
	return r.topic.byTime && len(unread) > 0 && hasExpired(unread[0])
}

func (s *story) losesBySize(r refusal) bool {
	return r.topic.bySize && sizeHere(s.nextUnread(r.group, r.name, r.partition)) >= storyBytes
}

func (s *story) isLargerHere(r refusal) bool {
	ours := s.batches(s.target, r.name, r.partition)
	return r.topic.bySize && sizeHere(ours) >= storyBytes && sizeHere(ours) > len(slices.Concat(s.batches(s.source, r.name, r.partition)[1:]...))
}

func hasExpired(b batch.Batch) bool {
	return time.Since(time.UnixMilli(b.MaxTimestamp())) > storyRetention
}

// sizeHere is what follows the first batch, with the empty batch that covers each gap.
func sizeHere(log []batch.Batch) (bytes int) {
	for i := 1; i < len(log); i++ {
		bytes += len(log[i])
		if log[i].BaseOffset() > log[i-1].LastOffset()+1 {
			bytes += batch.HeaderLen
		}
	}
	return bytes
}

func (s *story) hasStaleOffset(r refusal) bool {
	return s.offset(s.source, r.group, r.name, r.partition) < 0 && s.offset(s.target, r.group, r.name, r.partition) >= 0
}

func (s *story) copyAnew(r refusal) {
	listed, err := s.target.ListTopics(kadm.WithAuthorizedOps(s.ctx))
	must(s.t, err)
	if listed.Has(r.name) { // Another partition may have had the same remedy.
		s.deleteTopic(s.target, r.name)
	}
}

func (s *story) deleteStaleOffset(r refusal) {
	if s.offset(s.target, r.group, r.name, r.partition) >= 0 { // It may have gone with its topic.
		s.deleteOffset(s.target, r.group, r.name, r.partition)
	}
}

// keepUnread takes any of the remedies for unread records.
func (s *story) keepUnread(r refusal) {
	switch s.rng.IntN(4) {
	case 0:
		s.liftLimits(r)
	case 1:
		s.deleteGroup(s.source, r.group)
	default:
		_, end := s.bounds(s.source, r.name, r.partition)
		s.place(r.group, r.name, r.partition, end)
	}
}

// liftLimits raises the limit that a refusal names.
func (s *story) liftLimits(r refusal) {
	if strings.Contains(r.line, "raise retention.ms") {
		r.topic.byTime = false
		s.set(s.source, r.name, "retention.ms", "-1")
		return
	}
	r.topic.bySize = false
	s.set(s.source, r.name, "retention.bytes", "-1")
}

// firstOwed returns where the records begin that are within a topic's limits in Kafka.
func (s *story) firstOwed(topic *storyTopic, p int32) int64 {
	start, end := s.bounds(s.source, topic.name, p)
	log := s.batches(s.source, topic.name, p)

	for i, b := range log {
		tooOld := topic.byTime && hasExpired(b)
		tooMuch := topic.bySize && len(slices.Concat(log[i+1:]...)) >= storyBytes
		if !b.IsControl() && b.Count() > 0 && !tooOld && !tooMuch {
			return max(start, b.BaseOffset())
		}
	}
	return end
}

func (s *story) bounds(in *kadm.Client, topic string, p int32) (start, end int64) {
	must(s.t, faults.Until(s.ctx, "the partition is served", func() error {
		starts, startsErr := in.ListStartOffsets(s.ctx, topic)
		ends, endsErr := in.ListEndOffsets(s.ctx, topic)
		first, hasStart := starts.Lookup(topic, p)
		last, hasEnd := ends.Lookup(topic, p)
		if !hasStart || !hasEnd {
			return fmt.Errorf("%s/%d is not listed", topic, p)
		}

		start, end = first.Offset, last.Offset
		return errors.Join(startsErr, endsErr, first.Err, last.Err)
	}))
	return start, end
}

// offset is what a group has committed, or -1.
func (s *story) offset(in *kadm.Client, group, topic string, p int32) int64 {
	offsets, err := in.FetchOffsets(s.ctx, group)
	if !errors.Is(err, kerr.GroupIDNotFound) {
		must(s.t, err)
	}
	if o, ok := offsets.Lookup(topic, p); ok {
		return o.At
	}
	return -1
}

// consume returns what a consumer with auto.offset.reset=earliest gets from an offset on.
func (s *story) consume(in *kadm.Client, topic string, p int32, from int64, level kgo.IsolationLevel) []*kgo.Record {
	records, _ := s.read(in, topic, p, from, level)
	return records
}

func (s *story) batches(in *kadm.Client, topic string, p int32) (log []batch.Batch) {
	_, rest := s.read(in, topic, p, -1, kgo.ReadUncommitted())
	for len(rest) > 0 {
		b, after, err := batch.Next(rest)
		must(s.t, err)
		log, rest = append(log, b), after
	}
	return log
}

// read fetches by itself, since a polling consumer cannot tell that only empty batches are left. franz-go decodes the answers.
func (s *story) read(in *kadm.Client, topic string, p int32, from int64, level kgo.IsolationLevel) (records []*kgo.Record, raw []byte) {
	listed, err := in.ListTopics(s.ctx, topic)
	must(s.t, errors.Join(err, listed.Error()))
	leader := s.fetchers[in].Broker(int(listed[topic].Partitions[p].Leader))

	for next := from; ; {
		asked := kmsg.NewFetchRequestTopicPartition()
		asked.Partition, asked.FetchOffset, asked.PartitionMaxBytes = p, max(next, 0), 1<<20
		req := kmsg.NewPtrFetchRequest()
		req.MinBytes, req.MaxWaitMillis = 1, 5
		req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: listed[topic].ID, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
		if level == kgo.ReadCommitted() {
			req.IsolationLevel = 1
		}

		resp, err := req.RequestWith(s.ctx, leader)
		must(s.t, err)
		answer := &resp.Topics[0].Partitions[0]
		if answer.ErrorCode == kerr.OffsetOutOfRange.Code {
			next, _ = s.bounds(in, topic, p)
			continue
		}

		options := kgo.ProcessFetchPartitionOpts{Offset: asked.FetchOffset, IsolationLevel: level, Topic: topic, Partition: p}
		fetched, after := kgo.ProcessFetchPartition(options, answer, kgo.DefaultDecompressor(), nil)
		must(s.t, fetched.Err)
		records, raw, next = append(records, fetched.Records...), append(raw, answer.RecordBatches...), after

		if next >= answer.HighWatermark || level == kgo.ReadCommitted() && next >= answer.LastStableOffset {
			return records, raw
		}
	}
}
