//go:build kafkatools

package faults_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
)

const (
	// Records are new, or twice as old as this. So none expires while a seed runs.
	storyRetention = time.Hour
	// storyBytes is a retention.bytes that some batches fill.
	storyBytes = 1500
	// shortSegment is a segment.ms that lets Kafka compact and delete at once.
	shortSegment = 50 * time.Millisecond
)

// story is what happens to one seed's topics and groups in Kafka.
type story struct {
	*migration
	rng    *rand.Rand
	prefix string
	topics []*storyTopic
	groups []string
	// witness is a topic with an expired record that Kafka keeps. When it goes in the target, retention has run.
	witness string

	// fetchers has a client for the source, and one for the target.
	fetchers map[*kadm.Client]*kgo.Client
	// writers are a plain producer, and transactional ones.
	writers []*storyWriter
	// aborted tells of each record whether it was; the record's header has the index.
	aborted []bool

	// cleanerCheckpoint is the file in which Kafka notes how far it has compacted.
	cleanerCheckpoint string
	lastTick          time.Time
}

type storyTopic struct {
	name       string
	partitions int32
	compacted  bool
	deletes    bool
	// old tells that its producers still send old timestamps.
	old            bool
	byTime, bySize bool
}

type storyWriter struct {
	*kgo.Client
	// open are the indexes of the records of its open transaction.
	open []int
}

func newStory(m *migration, seed uint64) *story {
	s := &story{migration: m, rng: rand.New(rand.NewPCG(seed, 0)), prefix: fmt.Sprintf("s%d-", seed)}
	s.fetchers = map[*kadm.Client]*kgo.Client{s.source: s.client(s.from), s.target: s.client(s.to)}
	s.groups = []string{s.prefix + "billing", s.prefix + "search"}
	for _, name := range []string{"a", "b", "c"} {
		s.topics = append(s.topics, s.newTopic(s.prefix+name))
	}
	s.connect()

	s.witness = s.prefix + "witness"
	s.create(s.witness, 1)
	for _, age := range []time.Duration{2 * storyRetention, 0} {
		must(s.t, s.writers[0].ProduceSync(s.ctx, &kgo.Record{Topic: s.witness, Timestamp: time.Now().Add(-age)}).FirstErr())
	}
	s.set(s.source, s.witness, "retention.ms", fmt.Sprint(storyRetention.Milliseconds()))
	return s
}

func (s *story) newTopic(name string) *storyTopic {
	policy := pick(s.rng, "delete", "delete", "compact", "compact", "compact,delete")
	topic := &storyTopic{name: name, partitions: pick[int32](s.rng, 1, 1, 2), compacted: policy != "delete", deletes: policy != "compact"}
	topic.old = topic.deletes && s.rng.IntN(3) > 0

	config := []string{"cleanup.policy=" + policy, "retention.ms=-1", "min.cleanable.dirty.ratio=0", "delete.retention.ms=" + pick(s.rng, "0", "0", "0", "3600000")}
	if s.rng.IntN(2) == 0 || topic.compacted {
		config = append(config, fmt.Sprint("segment.ms=", shortSegment.Milliseconds()))
	}

	s.t.Logf("create %s with %d partitions, %v", name, topic.partitions, config)
	s.create(name, topic.partitions, config...)
	s.awaitPartitions(topic)
	return topic
}

func (s *story) awaitPartitions(topic *storyTopic) {
	for p := range topic.partitions {
		s.bounds(s.source, topic.name, p)
	}
}

func (s *story) topicNames() (names []string) {
	for _, topic := range s.topics {
		names = append(names, topic.name)
	}
	return append(names, s.witness)
}

// connect starts the producers anew, so that they know the topics as they are now.
func (s *story) connect() {
	s.endAll()
	manual := kgo.RecordPartitioner(kgo.ManualPartitioner())

	s.writers = []*storyWriter{{Client: s.client(s.from, manual)}}
	for _, id := range []string{"one", "two"} {
		cl := s.client(s.from, manual, kgo.TransactionalID(s.prefix+id), kgo.TransactionTimeout(10*time.Minute))
		s.writers = append(s.writers, &storyWriter{Client: cl})
	}
}

// tell alternates between times with a mirror and pauses.
func (s *story) tell() {
	for range 2 + s.rng.IntN(3) {
		s.steps(10)
		if s.rng.IntN(2) == 0 {
			out, err := s.mirror(s.ctx, s.choice("--once")...)
			s.t.Logf("mirror --once succeeds: %t\n%s", err == nil, out) // What it cannot do, the cut-over meets again.
		} else {
			s.mirrorBeside()
		}

		s.steps(s.rng.IntN(8))
		if s.rng.IntN(3) > 0 {
			s.endAll()
			s.steps(s.rng.IntN(4)) // The cleaner drops a marker altogether only if its producer has written since.
			s.clean()
		}
	}
	s.endAll()
}

// mirrorBeside runs a mirror beside some steps, and ends it wherever it is.
func (s *story) mirrorBeside() {
	s.t.Log("a mirror starts")
	cmd := exec.CommandContext(s.ctx, binary, s.choice("mirror", "--from", s.from[0], "-b", s.to[0])...)
	must(s.t, cmd.Start())

	for range 3 {
		s.steps(3)
		s.awaitMirror()
	}

	if err := cmd.Process.Signal(pick(s.rng, os.Interrupt, os.Kill)); !errors.Is(err, os.ErrProcessDone) {
		must(s.t, err)
	}
	s.t.Logf("the mirror has ended: %v", cmd.Wait())
}

// awaitMirror lets the mirror get as far as copying records, or as committing offsets, or does not wait at all.
func (s *story) awaitMirror() {
	chance := s.rng.IntN(4)
	if chance == 0 {
		return
	}

	sign, err := s.writers[0].ProduceSync(s.ctx, &kgo.Record{Topic: s.witness}).First()
	must(s.t, err)
	first := s.prefix + "ahead" // Groups are copied in the order of their names.
	s.place(first, s.witness, 0, sign.Offset)

	must(s.t, faults.Until(s.ctx, "the mirror has got further", func() error {
		ends, _ := s.target.ListEndOffsets(s.ctx, s.witness) // It may not have made the topic yet.
		if ends[s.witness][0].Offset <= sign.Offset || chance == 1 && s.offset(s.target, first, s.witness, 0) != sign.Offset {
			return errors.New("the witness has not been copied")
		}
		return nil
	}))
}

func (s *story) steps(n int) {
	for range n {
		topic := pick(s.rng, s.topics...)
		p := s.rng.Int32N(topic.partitions)
		group := pick(s.rng, s.groups...)

		switch chance := s.rng.IntN(100); {
		case chance < 54:
			s.write(pick(s.rng, s.writers...), topic, p)
		case chance < 62:
			s.end(pick(s.rng, s.writers[1:]...))
		case chance < 80:
			s.place(group, topic.name, p, s.somewhere(topic.name, p))
		case chance < 81:
			_, end := s.bounds(s.source, topic.name, p)
			s.place(group, topic.name, p, end+1000)
		case chance < 86:
			s.purge(topic, p)
		case chance < 93:
			s.limit(topic)
		case chance < 95:
			s.forget(group, topic.name, p)
		case chance < 96:
			s.t.Logf("delete group %s", group)
			s.deleteGroup(s.source, group)
		case chance < 98:
			s.addPartition(topic)
		default:
			s.replace(topic)
		}
	}
}

// write sends values and tombstones of a few keys.
func (s *story) write(w *storyWriter, topic *storyTopic, p int32) {
	transactional := w != s.writers[0]
	if transactional && w.open == nil {
		must(s.t, w.BeginTransaction())
	}

	var records []*kgo.Record
	for range 1 + s.rng.IntN(4) {
		index := len(s.aborted)
		s.aborted = append(s.aborted, false)
		if transactional {
			w.open = append(w.open, index)
		}

		r := &kgo.Record{Topic: topic.name, Partition: p, Key: fmt.Append(nil, "k", s.rng.IntN(5)), Timestamp: time.Now()}
		r.Headers = []kgo.RecordHeader{{Key: strconv.Itoa(index)}}
		if s.rng.IntN(4) > 0 {
			r.Value = fmt.Appendf(nil, "%08d", index)
			for range s.rng.IntN(20) {
				r.Value = fmt.Append(r.Value, s.rng.Uint64())
			}
		}

		if topic.old = topic.old && s.rng.IntN(10) > 0; topic.old {
			r.Timestamp = r.Timestamp.Add(-2 * storyRetention)
		}
		records = append(records, r)
	}

	must(s.t, w.ProduceSync(s.ctx, records...).FirstErr())
	var written []string
	for _, r := range records {
		written = append(written, describeRecord(r))
	}
	s.t.Logf("producer %d writes to %s/%d: %v", slices.Index(s.writers, w), topic.name, p, written)
}

func (s *story) wasAborted(r *kgo.Record) bool {
	if len(r.Headers) == 0 {
		return false
	}
	index, err := strconv.Atoi(r.Headers[0].Key)
	must(s.t, err)
	return s.aborted[index]
}

func (s *story) end(w *storyWriter) {
	if w.open == nil {
		return
	}

	commit := s.rng.IntN(2) == 0
	s.t.Logf("producer %d commits: %t", slices.Index(s.writers, w), commit)
	must(s.t, w.EndTransaction(s.ctx, kgo.TransactionEndTry(commit)))
	for _, index := range w.open {
		s.aborted[index] = !commit
	}
	w.open = nil

	id := w.OptValue(kgo.TransactionalID).(string)
	must(s.t, faults.Until(s.ctx, "Kafka has written the markers", func() error {
		described, err := s.source.DescribeTransactions(s.ctx, id)
		if state := described[id].State; state != "CompleteCommit" && state != "CompleteAbort" {
			return errors.Join(err, fmt.Errorf("the state is %q", state))
		}
		return nil
	}))
}

func (s *story) endAll() {
	for _, w := range s.writers {
		s.end(w)
	}
}

// clean has Kafka's cleaner pass over the compacted topics. It takes one pass to drop a transaction's
// records, and further ones to drop markers and tombstones.
func (s *story) clean() {
	s.endAll() // The cleaner stops at an open transaction.

	passes := pick(s.rng, 1, 2, 4, 4)
	s.t.Logf("Kafka compacts %d times", passes)

	for range passes {
		// A record this much later than all others begins a new segment.
		s.lastTick = time.UnixMilli(max(s.lastTick.UnixMilli(), time.Now().UnixMilli())).Add(2 * shortSegment)
		var ticks []*kgo.Record
		for _, topic := range s.topics {
			for p := range topic.partitions {
				if topic.compacted {
					ticks = append(ticks, &kgo.Record{Topic: topic.name, Partition: p, Key: []byte("tick"), Value: []byte{}, Timestamp: s.lastTick})
				}
			}
		}

		must(s.t, s.writers[0].ProduceSync(s.ctx, ticks...).FirstErr())
		for _, tick := range ticks {
			s.awaitCleaner(tick)
		}
	}
}

// awaitCleaner waits until all before a record is compacted or deleted.
func (s *story) awaitCleaner(r *kgo.Record) {
	done := fmt.Sprintf("\n%s %d %d\n", r.Topic, r.Partition, r.Offset)
	must(s.t, faults.Until(s.ctx, "Kafka has compacted", func() error {
		checkpoint, _ := os.ReadFile(s.cleanerCheckpoint) // There is none before the first pass.
		if start, _ := s.bounds(s.source, r.Topic, r.Partition); start < r.Offset && !strings.Contains(string(checkpoint), done) {
			return fmt.Errorf("%s/%d is not clean up to %d", r.Topic, r.Partition, r.Offset)
		}
		return nil
	}))
}

func (s *story) somewhere(topic string, p int32) int64 {
	start, end := s.bounds(s.source, topic, p)
	return start + int64(s.rng.Float64()*float64(end-start+1))
}

// place commits for a group in Kafka, ahead of its last offset or before it.
func (s *story) place(group, topic string, p int32, at int64) {
	s.t.Logf("%s commits %d in %s/%d", group, at, topic, p)
	var offsets kadm.Offsets
	offsets.AddOffset(topic, p, at, -1)
	must(s.t, s.source.CommitAllOffsets(s.ctx, group, offsets))
}

func (s *story) rewindAll() {
	for _, topic := range s.topics {
		start, _ := s.bounds(s.source, topic.name, 0)
		s.place(s.groups[0], topic.name, 0, start)
	}
}

func (s *story) forget(group, topic string, p int32) {
	if s.offset(s.source, group, topic, p) < 0 {
		return
	}
	s.t.Logf("delete the offset of %s in %s/%d", group, topic, p)
	s.deleteOffset(s.source, group, topic, p)
}

func (s *story) deleteOffset(in *kadm.Client, group, topic string, p int32) {
	deleted, err := in.DeleteOffsets(s.ctx, group, kadm.TopicsSet{topic: {p: {}}})
	must(s.t, errors.Join(err, deleted.Error()))
}

func (s *story) deleteGroup(in *kadm.Client, group string) {
	if _, err := in.DeleteGroup(s.ctx, group); !errors.Is(err, kerr.GroupIDNotFound) {
		must(s.t, err)
	}
}

// purge deletes records, as Kafka Streams does in its repartition topics.
func (s *story) purge(topic *storyTopic, p int32) {
	if !topic.deletes {
		return
	}

	var starts kadm.Offsets
	starts.AddOffset(topic.name, p, s.somewhere(topic.name, p), -1)
	s.t.Logf("purge %s/%d up to %d", topic.name, p, starts[topic.name][p].At)
	deleted, err := s.source.DeleteRecords(s.ctx, starts)
	must(s.t, errors.Join(err, deleted.Error()))
}

func (s *story) limit(topic *storyTopic) {
	switch {
	case !topic.deletes:
	case s.rng.IntN(2) == 0:
		topic.byTime = true
		s.set(s.source, topic.name, "retention.ms", fmt.Sprint(storyRetention.Milliseconds()))
	default:
		topic.bySize = true
		s.set(s.source, topic.name, "retention.bytes", fmt.Sprint(storyBytes))
	}
}

func (s *story) addPartition(topic *storyTopic) {
	s.t.Logf("add a partition to %s", topic.name)
	topic.partitions++
	updated, err := s.source.UpdatePartitions(s.ctx, int(topic.partitions), topic.name)
	must(s.t, errors.Join(err, updated.Error()))
	s.awaitPartitions(topic)
	s.connect()
}

// replace deletes a topic, and makes another: mostly with the same name.
func (s *story) replace(topic *storyTopic) {
	s.endAll()
	s.t.Logf("delete %s", topic.name)
	s.deleteTopic(s.source, topic.name)
	*topic = *s.newTopic(topic.name + pick(s.rng, "", "", "2"))
	s.connect()
}

func (s *story) deleteTopic(in *kadm.Client, topic string) {
	_, err := in.DeleteTopic(s.ctx, topic)
	must(s.t, err)
	must(s.t, faults.Until(s.ctx, "the topic is gone", func() error {
		listed, err := in.ListTopics(kadm.WithAuthorizedOps(s.ctx)) // not from the client's cache
		if listed.Has(topic) {
			return errors.New("it is listed")
		}
		return err
	}))
}
