package produce

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/wire/wiretest"
)

// dialAs connects as a client library. One without a name does not introduce itself.
func dialAs(t *testing.T, addr, software string) *wiretest.Client {
	w := dial(t, addr)
	if software != "" {
		req := &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: software, ClientSoftwareVersion: "1"}
		w.Send(req)
		w.Receive(req, w.Correlation)
	}
	return w
}

func TestOnlyLibrariesThatRetryInOrderHaveAGapRefused(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))

	for software, expected := range map[string]*kerr.Error{
		"apache-kafka-java":  kerr.NotEnoughReplicas,
		"librdkafka":         kerr.NotEnoughReplicas,
		"confluent-kafka-go": kerr.NotEnoughReplicas,
		"kgo-thermocline":    kerr.NotEnoughReplicas,
		"kgo":                nil,
		"sarama":             nil,
		"kafka-python":       nil,
		"":                   nil,
	} {
		row, w := s.Cluster.AddTopic("of-"+software, 1, nil), dialAs(t, s.Addr, software)
		if _, err := writeSequence(w, row, 0, 100, 60_000); err != expected {
			t.Errorf("%q: expected %v, found %v", software, expected, err)
		}
		if offset, err := writeSequence(w, row, 0, 100, 60_000); err != nil || offset != 0 {
			t.Errorf("%q: expected offset 0 for the retry, found %d, %v", software, offset, err)
		}
	}
}

func TestAProducerGoesOnWhenItHasGivenUpARefusedGap(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))

	// All but the last of each must be refused.
	for name, sequences := range map[string][]int32{
		"one-given-up":         {8, 9, 10, 9},
		"two-given-up":         {8, 9, 10, 10},
		"an-earlier-one-comes": {8, 9, 7, 8, 9, 7},
	} {
		row, w := s.Cluster.AddTopic(name, 1, nil), dialAs(t, s.Addr, "apache-kafka-java")
		for i, sequence := range sequences {
			_, err := writeSequence(w, row, 0, sequence, 60_000)
			if written := i == len(sequences)-1; written != (err == nil) {
				t.Fatalf("%s, step %d: expected to be written: %v, found the error %v", name, i, written, err)
			}
		}
	}
}

// If the partition has been away meanwhile, librdkafka's batch 8 may be failing at that other broker.
func TestARetryOfLibrdkafkaDoesNotShowThatItHasGivenUp(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))
	row, w := s.Cluster.AddTopic("t", 1, nil), dialAs(t, s.Addr, "librdkafka")

	for i, sequence := range []int32{8, 9, 9} {
		if _, err := writeSequence(w, row, 0, sequence, 60_000); err != kerr.NotEnoughReplicas {
			t.Fatalf("step %d: expected NOT_ENOUGH_REPLICAS, found %v", i, err)
		}
	}
}
