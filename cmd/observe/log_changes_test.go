package observe

import (
	"log/slog"
	"strings"
	"testing"

	"thermocline/metadata"
)

// The log names brokers that come and go, and what this one leads, once each.
func TestNewsOfBrokersAndLeaders(t *testing.T) {
	var log strings.Builder
	n := newChangeLog(1, slog.New(slog.NewTextHandler(&log, nil)))
	cluster := func(alive ...bool) *metadata.Cluster {
		var list []*metadata.Broker
		for i, a := range alive {
			list = append(list, &metadata.Broker{ID: metadata.BrokerID(i + 1), Alive: a})
		}
		return metadata.NewCluster(metadata.ClusterInfo{}, list, nil, nil)
	}
	n.tell(cluster(true, true, true), nil)
	n.tell(cluster(true, false, true), []string{"2", "3"})
	n.tell(cluster(true, false, true), []string{"2", "3"})
	n.tell(cluster(true, true, true), []string{"2"})
	for line, times := range map[string]int{
		`msg="a broker is down`: 1, "other=2": 3, "other=3": 1, "other=1": 0, "shards=2,3": 1, "shards=2\n": 1,
	} {
		if got := strings.Count(log.String(), line); got != times {
			t.Errorf("%q: expected %d times, found %d in\n%s", line, times, got, log.String())
		}
	}
}

func TestOnlyAGainOfShardsIsLoggedAsBecomingLeader(t *testing.T) {
	var out strings.Builder
	changes := newChangeLog(1, slog.New(slog.NewTextHandler(&out, nil)))
	cluster := metadata.NewCluster(metadata.ClusterInfo{}, nil, nil, nil)

	for _, step := range []struct {
		leads []string
		says  string
	}{{[]string{"1", "2"}, "has become"}, {[]string{"2"}, "fewer"}, {[]string{"3"}, "has become"}, {nil, "fewer"}} {
		out.Reset()
		if changes.tell(cluster, step.leads); !strings.Contains(out.String(), step.says) {
			t.Errorf("shards %v: expected %q, found %q", step.leads, step.says, out.String())
		}
	}
}
