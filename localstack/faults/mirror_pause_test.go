package faults_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/wal/batch"
)

// TestMirrorAfterAPause changes the source while no mirror runs. Each group must get what it would have got there.
func TestMirrorAfterAPause(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	ctx := m.ctx

	m.create("orders", 1)
	m.create("repartition", 1)
	must(t, m.send(m.client(m.from), "orders", 100))
	m.commit(m.source, "billing", 80)
	streams := m.client(m.from, kgo.TransactionalID("streams"), kgo.TransactionTimeout(10*time.Minute))
	must(t, errors.Join(streams.BeginTransaction(), m.send(streams, "repartition", 3)))
	m.mustMirror("--once")

	// The group is set back, and the topic is purged beyond the end of the transaction in which its copy ends.
	m.commit(m.source, "billing", 10)
	must(t, errors.Join(streams.EndTransaction(ctx, kgo.TryCommit), streams.BeginTransaction()))
	must(t, errors.Join(m.send(streams, "repartition", 5), streams.EndTransaction(ctx, kgo.TryCommit)))
	var starts kadm.Offsets
	starts.AddOffset("repartition", 0, 6, -1)
	deleted, err := m.source.DeleteRecords(ctx, starts)
	must(t, errors.Join(err, deleted.Error()))

	m.fails("--verify", `offset 10 of group "billing"`)
	m.mustMirror("--cut-over", "--quiet-for=0")
	m.same("orders", "repartition")

	if found, err := m.target.FetchOffsets(ctx, "billing"); err != nil || found["orders"][0].At != 10 {
		t.Errorf("expected the group at offset 10, found %v, %v", found, err)
	}
	groups, err := m.target.ListGroups(ctx)
	if err != nil || !slices.Equal(groups.Groups(), []string{"billing"}) {
		t.Errorf("expected no group but billing, found %v, %v", groups.Groups(), err)
	}
}

// The source looks at its retention so seldom that it keeps expired records, as Kafka does for the rest of their segment.
func TestCutOverNamesUnreadRecordsThatExpire(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	ctx := m.ctx

	m.create("orders", 1, "retention.ms=3600000")
	cl := m.client(m.from)
	for _, age := range []time.Duration{3 * time.Hour, 2 * time.Hour, 0} {
		must(t, cl.ProduceSync(ctx, &kgo.Record{Topic: "orders", Timestamp: time.Now().Add(-age)}).FirstErr())
	}

	m.commit(m.source, "nightly", 1)
	m.commit(m.source, "current", 2)
	m.commit(m.source, "deleted", 2)

	// A transaction's record has expired. Its marker goes with it here, and the group before that marker would be out of range.
	m.create("paid", 1, "retention.ms=3600000")
	payer := m.client(m.from, kgo.TransactionalID("payer"))
	must(t, payer.BeginTransaction())
	must(t, payer.ProduceSync(ctx, &kgo.Record{Topic: "paid", Timestamp: time.Now().Add(-2 * time.Hour)}).FirstErr())
	must(t, payer.EndTransaction(ctx, kgo.TryCommit))
	must(t, faults.Until(ctx, "the source has the marker", func() error {
		ends, err := m.source.ListCommittedOffsets(ctx, "paid")
		if end, _ := ends.Lookup("paid", 0); end.Offset < 2 {
			return errors.Join(err, errors.New("the transaction is open"))
		}
		return nil
	}))
	for group, offset := range map[string]int64{"idle": 1, "current": 2} {
		var paid kadm.Offsets
		paid.AddOffset("paid", 0, offset, -1)
		must(t, m.source.CommitAllOffsets(ctx, group, paid))
	}

	m.mustMirror("--once")
	_, err := m.source.DeleteGroup(ctx, "deleted")
	must(t, err)
	m.fails("--verify", `group "deleted" in orders/0: its offset is gone in the source`)

	for _, flag := range []string{"--verify", "--cut-over"} {
		out, err := m.mirror(ctx, flag)
		if err == nil || !strings.Contains(out, `group "nightly" in orders/0: it has yet to read the offsets 1 to 1`) || strings.Contains(out, "current") {
			t.Errorf("%s: expected a refusal for the group nightly, and none for current, found %v: %s", flag, err, out)
		}
		if !strings.Contains(out, `group "idle" in paid/0: retention can delete its offset 1`) {
			t.Errorf("%s: expected a refusal for the group before the marker, found %s", flag, out)
		}
	}
	m.mustMirror("--cut-over", "--quiet-for=0", "--accept-loss")
}

// The copy ends inside a transaction that the source aborts and compacts away, with its marker. The same producer then commits another.
func TestMirrorAbortsWhatTheSourceHasForgotten(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, map[string]string{"log.cleaner.backoff.ms": "100"})
	m.create("table", 1, "cleanup.policy=compact", "delete.retention.ms=0", "max.compaction.lag.ms=1")
	producer := m.runningProducer("table")
	m.mustMirror("--once")

	const marker = 1
	must(t, producer.EndTransaction(m.ctx, kgo.TryAbort))
	plain := m.client(m.from)
	must(t, faults.Until(m.ctx, "the source has dropped the marker", func() error {
		must(t, plain.ProduceSync(m.ctx, &kgo.Record{Topic: "table", Key: []byte("tick")}).FirstErr())
		records, _, err := faults.Fetch(m.ctx, plain, "table", 0, 0, 1, time.Second)
		if len(records) == 0 || batch.Batch(records).BaseOffset() <= marker {
			return errors.Join(err, errors.New("it is still there"))
		}
		return nil
	}))

	committed := &kgo.Record{Topic: "table", Key: []byte("committed"), Value: []byte{}}
	must(t, errors.Join(producer.BeginTransaction(), producer.ProduceSync(m.ctx, committed).FirstErr(), producer.EndTransaction(m.ctx, kgo.TryCommit)))
	m.mustMirror("--once")

	fetches := m.client(m.to, kgo.ConsumeTopics("table"), kgo.FetchIsolationLevel(kgo.ReadCommitted())).PollFetches(m.ctx)
	must(t, fetches.Err())
	if first := fetches.Records()[0]; first.Offset <= marker {
		t.Errorf("a consumer of committed records gets the aborted one at offset %d", first.Offset)
	}
	m.mustMirror("--cut-over", "--quiet-for=0")
}

// The source's log begins inside the batch that follows the copy. It sends all of that batch, so nothing is missing.
func TestMirrorGoesOnInATransactionThatIsPartlyPurged(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("repartition", 1)
	streams := m.client(m.from, kgo.TransactionalID("streams"), kgo.TransactionTimeout(10*time.Minute), kgo.ManualFlushing())
	sendThree := func() {
		for range 3 {
			streams.Produce(m.ctx, &kgo.Record{Topic: "repartition"}, nil)
		}
		must(t, streams.Flush(m.ctx))
	}

	must(t, streams.BeginTransaction())
	sendThree()
	m.mustMirror("--once")
	sendThree()
	must(t, streams.EndTransaction(m.ctx, kgo.TryCommit))

	var starts kadm.Offsets
	starts.AddOffset("repartition", 0, 4, -1)
	deleted, err := m.source.DeleteRecords(m.ctx, starts)
	must(t, errors.Join(err, deleted.Error()))

	m.mustMirror("--cut-over", "--quiet-for=0")
	m.same("repartition")
}
