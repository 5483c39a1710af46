package faults_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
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

func TestCutOverNamesATopicThatWasMadeAnewAfterAnEarlierOne(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)
	m.create("first", 1)
	must(t, m.send(m.client(m.from), "first", 10))
	m.mustMirror("--once")
	m.mustMirror("--cut-over", "--quiet-for=0", "--topics=first")
	m.trim(m.target, "first", 5)

	_, err := m.source.DeleteTopic(m.ctx, "first")
	must(t, err)
	m.create("first", 1)
	m.mustMirror("--verify")

	// The new log ends before the copy's start, inside the copy, at its end, and beyond it.
	written := 0
	for _, end := range []int{3, 7, 10, 12} {
		must(t, m.send(m.client(m.from), "first", end-written))
		written = end
		m.refuses(fmt.Sprintf("the source has another log now, with the offsets 0 to %d,", end-1))
	}

	m.trim(m.source, "first", 12)
	m.mustMirror("--cut-over", "--quiet-for=0")
}

func TestUpkeepAfterACutOverIsNotTakenForANewTopic(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, map[string]string{"log.cleaner.backoff.ms": "100"})
	m.create("orders", 1)
	m.create("first", 1, "cleanup.policy=compact,delete")
	must(t, m.send(m.client(m.from), "first", 10))
	m.mustMirror("--once")
	m.mustMirror("--cut-over", "--quiet-for=0", "--topics=first")

	for range 2 {
		must(t, m.send(m.client(m.to), "first", 10))
	}
	m.set(m.target, "first", "max.compaction.lag.ms", "1")
	must(t, faults.Until(m.ctx, "the target has compacted", func() error {
		if n := len(m.committed(m.to, "first", 30)); n != 10 {
			return fmt.Errorf("%d records", n)
		}
		return nil
	}))
	m.mustMirror("--verify")

	m.trim(m.target, "first", 25)
	m.succeeds("--verify", "no copied record is left to compare with")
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

func TestCutOverLooksBehindTheMarkerThatEndsACopy(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)

	fill := func(id string) {
		m.create("first", 1)
		job := m.client(m.from, kgo.TransactionalID(id))
		must(t, errors.Join(job.BeginTransaction(), m.send(job, "first", 10), job.EndTransaction(m.ctx, kgo.TryCommit)))
		m.committed(m.from, "first", 11)
	}

	fill("before")
	m.mustMirror("--cut-over", "--quiet-for=0", "--topics=first")

	_, err := m.source.DeleteTopic(m.ctx, "first")
	must(t, err)
	fill("after")
	m.refuses("the source has another log now")
}

func TestCutOverNamesWhatTheSourceHasInThePlaceOfAForcedAbort(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)

	forced := func(topic string) *kgo.Client {
		m.create(topic, 1)
		job := m.runningProducer(topic)
		m.mustMirror("--once")
		m.mustMirror("--cut-over", "--force", "--topics", topic)
		return job
	}

	must(t, forced("aborted").EndTransaction(m.ctx, kgo.TryAbort))
	m.committed(m.from, "aborted", 2)
	m.mustMirror("--verify")

	must(t, forced("committed").EndTransaction(m.ctx, kgo.TryCommit))
	m.committed(m.from, "committed", 2)
	m.refuses("committed/0: it was cut over before, and the source has a record or a commit at offset 1")
	m.trim(m.source, "committed", 2)

	forced("written")
	must(t, m.send(m.client(m.from), "written", 1))
	m.refuses("written/0: it was cut over before, and the source has a record or a commit at offset 1")
	m.mustMirror("--verify", "--exclude=written")

	// The copy ends with two markers, and only the first hides a commit.
	m.create("twice", 1)
	first, second := m.runningProducer("twice"), m.client(m.from, kgo.TransactionalID("second"))
	must(t, errors.Join(second.BeginTransaction(), m.send(second, "twice", 1)))
	m.mustMirror("--once")
	m.mustMirror("--cut-over", "--force", "--topics=twice")

	must(t, first.EndTransaction(m.ctx, kgo.TryCommit))
	m.committed(m.from, "twice", 1)
	must(t, second.EndTransaction(m.ctx, kgo.TryAbort))
	m.committed(m.from, "twice", 4)
	m.refuses("twice/0: it was cut over before, and the source has a record or a commit at offset 2", "--exclude=written")
}

func TestMirrorSaysThatItCopiesNoSchemasAfterTheCutOver(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)
	m.mustMirror("--cut-over", "--quiet-for=0")

	registry := httptest.NewServer(http.NotFoundHandler())
	defer registry.Close()

	out, err := m.mirror(m.ctx, "--once", "--from-registry", registry.URL, "--registry", registry.URL)
	if err != nil || !strings.Contains(out, "this run copies no schemas") {
		t.Fatalf("expected a warning, found %v: %s", err, out)
	}
}
