package faults_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
)

// The copy must follow at once, or a forced cut-over would compact records that the source keeps.
func TestVerifyNamesATopicThatIsNoLongerCompacted(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, map[string]string{"log.cleaner.backoff.ms": "100"})
	m.create("orders", 1, "cleanup.policy=compact", "min.compaction.lag.ms=86400000")
	m.kilobytes("orders", "once", "often", "often", "often")
	m.mustMirror("--once")

	m.set(m.source, "orders", "min.compaction.lag.ms", "0")
	m.set(m.source, "orders", "max.compaction.lag.ms", "1")
	must(t, faults.Until(m.ctx, "the source has compacted", func() error {
		if n := len(m.committed(m.from, "orders", 4)); n != 2 {
			return fmt.Errorf("%d records", n)
		}
		return nil
	}))

	m.set(m.source, "orders", "cleanup.policy", "delete")
	m.mustMirror("--once")
	m.fails("--verify", "only the target has records at offset 1: delete the topic in the target")

	_, err := m.target.DeleteTopic(m.ctx, "orders")
	must(t, err)
	m.mustMirror("--cut-over", "--quiet-for=0")
}

func TestMirrorCopiesAGroupWithTheLongestName(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, nil)
	m.create("orders", 1)
	must(t, m.send(m.client(m.from), "orders", 10))

	name := strings.Repeat("g", 2000)
	m.commit(m.source, name, 5)
	m.mustMirror("--cut-over", "--quiet-for=0")
	m.hasOffsets(map[string]int64{name: 5})
}

func TestVerifyNamesAnACLThatWasRevoked(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, map[string]string{"super.users": "User:ANONYMOUS"})
	m.create("orders", 1)

	right := kadm.NewACLs().Topics("orders").ResourcePatternType(kadm.ACLPatternLiteral).
		Allow("User:leaver").AllowHosts("*").Operations(kadm.OpRead)
	_, err := m.source.CreateACLs(m.ctx, right)
	must(t, err)
	m.mustMirror("--once")

	_, err = m.source.DeleteACLs(m.ctx, right)
	must(t, err)
	out, err := m.mirror(m.ctx, "--verify")
	must(t, err)
	if !strings.Contains(out, `only the target has the ACL ALLOW READ for "User:leaver"`) {
		t.Errorf("expected the revoked ACL to be named, found: %s", out)
	}
}

// The tombstone is overdue when it is copied. A reader who gets its value here must get it too.
func TestACopiedTombstoneOutlastsItsValue(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, map[string]string{"log.cleaner.backoff.ms": "100"})
	m.create("orders", 1, "cleanup.policy=compact", "delete.retention.ms=0")
	m.kilobytes("orders", "erased")
	m.mustMirror("--once")

	must(t, m.client(m.from).ProduceSync(m.ctx, &kgo.Record{Topic: "orders", Key: []byte("erased")}).FirstErr())
	m.kilobytes("orders", "last")
	m.set(m.source, "orders", "max.compaction.lag.ms", "1")

	losesOnlyTheValue := func(at []string) {
		var left int
		must(t, faults.Until(m.ctx, "the value has gone", func() error {
			if left = len(m.committed(at, "orders", 3)); left == 3 {
				return fmt.Errorf("%d records", left)
			}
			return nil
		}))
		if left != 2 {
			t.Fatalf("expected the tombstone and the last record, found %d records", left)
		}
	}
	losesOnlyTheValue(m.from)

	m.set(m.source, "orders", "delete.retention.ms", "3600000")
	m.mustMirror("--cut-over", "--quiet-for=0")
	losesOnlyTheValue(m.to)
}
