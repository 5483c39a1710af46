package produce

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/internal/ingesttest"
)

// Batch 1 would pass for the producer's first, and batch 0 could never follow.
func TestARetryOfJavaEndsOnlyTheRefusalOfAGap(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))
	row := s.Cluster.AddTopic("strict", 1, map[string]string{"min.insync.replicas": "3"})
	w := dialAs(t, s.Addr, "apache-kafka-java")

	for i, step := range []struct {
		outOfSync int32
		sequence  int32
		expected  *kerr.Error
	}{
		{1, 0, kerr.NotEnoughReplicas},
		{0, 1, kerr.NotEnoughReplicas},
		{0, 1, kerr.NotEnoughReplicas},
		{0, 0, nil},
		{0, 1, nil},
	} {
		s.Cluster.Replicas[1].OutOfSync.Store(step.outOfSync)
		if _, err := writeSequence(w, row, 0, step.sequence, 60_000); err != step.expected {
			t.Fatalf("step %d, sequence %d: expected %v, found %v", i, step.sequence, step.expected, err)
		}
	}
}
