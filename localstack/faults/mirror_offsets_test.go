package faults_test

import (
	"bufio"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestMirrorLeavesAGroupThatIsSetBackHere(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)
	must(t, m.send(m.client(m.from), "orders", 100))
	m.commit(m.source, "replays", 80)
	m.commit(m.source, "goes-on", 80)
	m.mustMirror("--once")

	m.commit(m.target, "replays", 10)
	m.commit(m.target, "goes-on", 10)
	m.commit(m.source, "goes-on", 90)
	m.mustMirror("--cut-over", "--quiet-for=0")
	m.hasOffsets(map[string]int64{"replays": 10, "goes-on": 90})
}

func TestCutOverChecksAGroupWhoseMembersHereReadAnotherTopic(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	for _, topic := range []string{"first", "orders"} {
		m.create(topic, 1)
		must(t, m.send(m.client(m.from), topic, 100))
		m.commitIn(m.source, "both", topic, 50)
	}
	m.mustMirror("--once")
	m.mustMirror("--cut-over", "--quiet-for=0", "--topics=first")

	member := m.client(m.to, kgo.ConsumerGroup("both"), kgo.ConsumeTopics("first"), kgo.DisableAutoCommit())
	must(t, member.PollFetches(m.ctx).Err())
	must(t, member.CommitUncommittedOffsets(m.ctx))
	m.succeeds("--verify", "equal")

	deleted, err := m.source.DeleteOffsets(m.ctx, "both", kadm.TopicsSet{"orders": {0: {}}})
	must(t, errors.Join(err, deleted.Error()))
	m.refuses("where it would begin anew: delete it in the target too (thermocline group delete-offsets 'both' --topic orders:0 --bootstrap-server='" + strings.Join(m.to, ",") + "')")

	m.commit(m.source, "both", 10)
	m.refuses(`group "both" in orders/0: it was set back from offset 50 to 10 in the source`)

	member.Close()
	m.mustMirror("--cut-over", "--quiet-for=0")
	m.hasOffsets(map[string]int64{"both": 10})
}

func TestMirrorCopiesNewMetadataOfTheSameOffset(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)
	must(t, m.send(m.client(m.from), "orders", 100))

	for _, metadata := range []string{"done up to 20", "done up to 99"} {
		var offsets kadm.Offsets
		offsets.Add(kadm.Offset{Topic: "orders", At: 10, LeaderEpoch: -1, Metadata: metadata})
		must(t, m.source.CommitAllOffsets(m.ctx, "billing", offsets))
		m.mustMirror("--once")

		if found, err := m.target.FetchOffsets(m.ctx, "billing"); err != nil || found["orders"][0].Metadata != metadata {
			t.Errorf("expected the metadata %q, found %v, %v", metadata, found, err)
		}
	}
}

// The cut-over's commit shows in the leader epoch, which no round compares.
func TestCutOverCommitsTheCopiedOffsetsAgain(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)
	must(t, m.send(m.client(m.from), "orders", 100))
	m.commit(m.source, "idle", 100)
	m.mustMirror("--once")

	var again kadm.Offsets
	again.AddOffset("orders", 0, 100, 0)
	must(t, m.source.CommitAllOffsets(m.ctx, "idle", again))
	m.mustMirror("--cut-over", "--quiet-for=0")

	if found, err := m.target.FetchOffsets(m.ctx, "idle"); err != nil || found["orders"][0].LeaderEpoch != 0 {
		t.Errorf("expected a new commit, found %v, %v", found, err)
	}
}

func TestCutOverChecksRetentionForAGroupThatOnlyTheTargetHas(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1, "retention.ms=3600000")
	cl := m.client(m.from)
	for _, age := range []time.Duration{3 * time.Hour, 2 * time.Hour, 0} {
		must(t, cl.ProduceSync(m.ctx, &kgo.Record{Topic: "orders", Timestamp: time.Now().Add(-age)}).FirstErr())
	}
	m.mustMirror("--once")

	m.readsHere("new", 1)
	m.refuses(`group "new" in orders/0: it has yet to read the offsets 1 to 1`)
}

func TestCutOverWaitsForItsConfirmation(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)
	m.refuses("expected a line on the standard input", "--ask")

	cmd := exec.CommandContext(m.ctx, binary, "mirror", "--from", m.from[0], "-b", m.to[0], "--cut-over", "--quiet-for=0", "--ask")
	in, errIn := cmd.StdinPipe()
	out, errOut := cmd.StdoutPipe()
	must(t, errors.Join(errIn, errOut, cmd.Start()))

	for lines := bufio.NewScanner(out); lines.Scan(); {
		if !strings.Contains(lines.Text(), "press Enter") {
			continue
		}

		// A producer that had long been quiet writes once more, and that is still copied.
		must(t, m.send(m.client(m.from), "orders", 1))
		must(t, m.client(m.to, kgo.ConsumeTopics("orders")).PollFetches(m.ctx).Err())
		_, err := fmt.Fprintln(in)
		must(t, err)
	}

	must(t, cmd.Wait())
	must(t, m.send(m.client(m.to), "orders", 1))
}
