package faults_test

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
)

func (m *migration) trim(in *kadm.Client, topic string, before int64) {
	var starts kadm.Offsets
	starts.AddOffset(topic, 0, before, -1)
	deleted, err := in.DeleteRecords(m.ctx, starts)
	must(m.t, errors.Join(err, deleted.Error()))
}

func TestCutOverRefusesACopyThatWasAltered(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)
	must(t, m.send(m.client(m.from), "orders", 10))
	m.mustMirror("--once")

	m.trim(m.target, "orders", 5)
	m.refuses("starts at offset 0 in the source, at 5 in the target")

	m.trim(m.source, "orders", 7)
	m.succeeds("--verify", "orders still has records here that the source has deleted")

	grown, err := m.target.UpdatePartitions(m.ctx, 2, "orders")
	must(t, errors.Join(err, grown.Error()))
	m.refuses("it has more partitions in the target")
}

func TestCutOverNamesRecordsThatCameAfterAnEarlierOne(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)
	m.create("first", 1)
	must(t, m.send(m.client(m.from), "first", 10))
	m.mustMirror("--once")
	m.mustMirror("--cut-over", "--quiet-for=0", "--topics=first")

	must(t, m.send(m.client(m.to), "first", 20))
	m.mustMirror("--verify")

	must(t, m.send(m.client(m.from), "first", 3))
	m.refuses("only the source has the offsets 10 to 12")

	m.trim(m.source, "first", 13)
	m.mustMirror("--cut-over", "--quiet-for=0")
}

func TestAFollowingMirrorLeavesGroupsAloneAfterTheCutOver(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)
	must(t, m.send(m.client(m.from), "orders", 100))
	m.commit(m.source, "replays", 80)

	ended := make(chan error, 1)
	go func() {
		_, err := m.mirror(m.ctx)
		ended <- err
	}()
	must(t, faults.Until(m.ctx, "the mirror has caught up", func() error {
		_, err := m.mirror(m.ctx, "--verify")
		return err
	}))

	m.commit(m.target, "replays", 10)
	m.mustMirror("--cut-over", "--quiet-for=0")
	must(t, <-ended)
	m.hasOffsets(map[string]int64{"replays": 10})
}

func TestCutOverNamesAnOldRecordBehindOneFromTheFuture(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1, "retention.ms=3600000", "message.timestamp.after.max.ms=9223372036854775807")

	cl := m.client(m.from)
	for _, ahead := range []time.Duration{1000 * time.Hour, -2 * time.Hour} {
		must(t, cl.ProduceSync(m.ctx, &kgo.Record{Topic: "orders", Timestamp: time.Now().Add(ahead)}).FirstErr())
	}

	m.commit(m.source, "slow", 1)
	m.refuses("it has yet to read the offsets 1 to 1")
}
