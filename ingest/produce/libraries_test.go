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
		"kgo":                kerr.NotEnoughReplicas,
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
