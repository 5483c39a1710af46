package faults_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/mirrored"
	"thermocline/localstack/faults"
	"thermocline/metadata/settings"
	"thermocline/wal/batch"
)

func TestCutOverNamesAGroupThatWentOnInTheSourceAfterAStoppedOne(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)
	m.create("first", 1)
	must(t, m.send(m.client(m.from), "first", 100))

	for _, group := range []string{"back", "forth", "moved", "idle"} {
		m.commitIn(m.source, group, "first", 50)
	}
	m.mustMirror("--once")
	m.stopAfter("first")

	m.commitIn(m.source, "back", "first", 10)
	m.commitIn(m.source, "forth", "first", 90)
	m.commitIn(m.target, "moved", "first", 70)
	m.succeeds("--verify --groups=moved|idle", "equal")

	for group, at := range map[string]string{"back": "10", "forth": "90"} {
		printed := "group reset-offsets '" + group + "' --topic first:0 --to-offset " + at + " --bootstrap-server='" + strings.Join(m.to, ",") + "'"
		m.refuses("`thermocline " + printed + "`")

		_, err := faults.CLI(m.ctx, binary, strings.Fields(strings.ReplaceAll(printed, "'", ""))...)
		must(t, err)
	}
	m.succeeds("--verify --groups=", "--groups is empty")
	m.succeeds("--cut-over --quiet-for=0", "1 topic cut over")
}

func TestCutOverNamesAGroupThatBeganOrWasDeletedAfterAStoppedOne(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)
	m.create("first", 1)
	must(t, m.send(m.client(m.from), "first", 100))

	for _, group := range []string{"deleted", "moved", "anew-here"} {
		m.commitIn(m.source, group, "first", 0)
	}
	m.mustMirror("--once")
	m.stopAfter("first")

	m.commitIn(m.source, "begun", "first", 0)
	m.commitIn(m.target, "moved", "first", 1)
	deleted, err := m.source.DeleteGroups(m.ctx, "deleted", "moved")
	must(t, errors.Join(err, deleted.Error()))
	_, err = m.target.DeleteGroup(m.ctx, "anew-here")
	must(t, err)

	m.succeeds("--verify --groups=moved|anew-here", "equal")

	for _, remedy := range []string{"reset-offsets 'begun' --topic first:0 --to-offset 0", "delete-offsets 'deleted' --topic first:0"} {
		m.refuses("`thermocline group " + remedy + " --bootstrap-server=")

		words := strings.Fields("group " + strings.ReplaceAll(remedy, "'", ""))
		_, err := faults.CLI(m.ctx, binary, append(words, "-b", m.to[0])...)
		must(t, err)
	}
	m.succeeds("--cut-over --quiet-for=0", "1 topic cut over")

	// After a cut-over that has ended, such a group is one that was left out.
	m.commitIn(m.source, "stays", "first", 0)
	m.succeeds("--cut-over --quiet-for=0", `warning: first was cut over before, and group "stays" has offsets`)
}

// stopAfter does all that a cut-over has done if it is stopped after its first topic.
func (m *migration) stopAfter(topic string) {
	altered, err := m.target.AlterTopicConfigs(m.ctx, []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: settings.MirrorOf}}, topic)
	must(m.t, err)
	must(m.t, altered[0].Err)
}

// abortFirstBatch writes what a cut-over does before it opens a topic whose only batch is of an open transaction.
func (m *migration) abortFirstBatch(topic string) {
	there, err := m.source.Metadata(m.ctx, topic)
	must(m.t, err)
	here, err := m.target.Metadata(m.ctx, topic)
	must(m.t, err)
	described, err := m.target.DescribeProducers(m.ctx, here.Topics.TopicsSet())
	must(m.t, err)

	const epochRoom = 100_000
	producer := described.SortedProducers()[0]
	marker := batch.NewBuilder(batch.BuilderOptions{
		BaseOffset: 1, LeaderEpoch: there.Topics[topic].Partitions[0].LeaderEpoch + epochRoom - 1, Transactional: true, Control: true,
		Producer: &batch.Producer{ID: producer.ProducerID, Epoch: producer.ProducerEpoch, Sequence: -1},
	}).Add(time.Now().UnixMilli(), make([]byte, 4), make([]byte, 6)).Build()

	req := kmsg.NewPtrProduceRequest()
	req.Acks = -1
	mirrored.Mark(req)
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, TopicID: here.Topics[topic].ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: marker}}}}

	resp, err := req.RequestWith(m.ctx, m.client(m.to))
	must(m.t, err)
	must(m.t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
}

func TestMirrorNamesACutOverThatWasStoppedAfterItsAborts(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	for _, topic := range []string{"orders", "idle"} {
		m.create(topic, 1)
		m.runningProducer(topic)
		m.mustMirror("--once", "--topics", topic)
		m.abortFirstBatch(topic)
	}

	const says = "a cut-over has aborted a transaction in the copy, and was stopped"
	m.refuses(says, "--topics=idle")
	m.succeeds("--cut-over --force --topics idle", "1 topic cut over")

	must(t, m.send(m.client(m.from), "orders", 3))
	m.refuses(says)
}
