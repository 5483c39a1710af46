package ingest

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAReplacedSiteWithoutLeadersSendsLibrdkafkaToItsBootstrapName(t *testing.T) {
	const librdkafka = "confluent-kafka-python"

	for name, c := range map[string]struct {
		software                    string
		replaced, leaders, stopping bool
		want                        error
	}{
		"librdkafka":        {software: librdkafka, replaced: true, want: kerr.RebootstrapRequired},
		"another library":   {software: "kgo", replaced: true},
		"with leaders":      {software: librdkafka, replaced: true, leaders: true},
		"stopping":          {software: librdkafka, replaced: true, leaders: true, stopping: true, want: kerr.RebootstrapRequired},
		"a rolling restart": {software: librdkafka, leaders: true, stopping: true},
		"not replaced":      {software: librdkafka},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := newFakeCluster(1, "a")
			if c.replaced {
				cluster.whyClosed = func() error { return errors.New("another site was promoted") }
			}

			s := startServer(t, cluster, nil)
			if _, err := cluster.CreateTopic(t.Context(), NewTopic{Name: "t", Partitions: 1}); err != nil {
				t.Fatal(err)
			}
			if !c.leaders {
				cluster.Mu.Lock()
				clear(cluster.Leaders)
				cluster.Mu.Unlock()
			}

			if c.stopping {
				s.AnnounceStop(t.Context())
			}

			w := dial(t, s.addr)
			versions := kmsg.NewPtrApiVersionsRequest()
			versions.Version, versions.ClientSoftwareName, versions.ClientSoftwareVersion = 3, c.software, "1"
			ask[*kmsg.ApiVersionsResponse](w, versions)

			request := kmsg.NewPtrMetadataRequest()
			request.Version = 13
			found := kerr.ErrorForCode(ask[*kmsg.MetadataResponse](w, request).ErrorCode)
			if !errors.Is(found, c.want) {
				t.Errorf("expected %v, found %v", c.want, found)
			}
		})
	}
}
