package faults_test

import (
	"fmt"
	"testing"

	"thermocline/localstack/faults"
)

func TestCompactionInTheSourceIsNotTakenForANewTopic(t *testing.T) {
	t.Parallel()
	m := smallMigration(t, map[string]string{"log.cleaner.backoff.ms": "100"})
	m.create("orders", 1)
	m.create("first", 1, "cleanup.policy=compact")
	m.kilobytes("first", "kept", "replaced")
	m.mustMirror("--once")
	m.mustMirror("--cut-over", "--quiet-for=0", "--topics=first")

	// A late record replaces the last one that was copied.
	m.kilobytes("first", "replaced")
	m.set(m.source, "first", "max.compaction.lag.ms", "1")
	must(t, faults.Until(m.ctx, "the source has compacted", func() error {
		if n := len(m.committed(m.from, "first", 3)); n != 2 {
			return fmt.Errorf("%d records", n)
		}
		return nil
	}))

	m.refuses("only the source has the offsets 2 to 2")
}
