package survey

import (
	"strings"
	"testing"
)

func TestAClusterThatHasGrownFromOneIsToldToRaiseItsReplicas(t *testing.T) {
	for _, tc := range []struct {
		brokers, copies int
		told            bool
	}{{1, 1, false}, {2, 1, false}, {3, 1, true}, {3, 3, false}} {
		c := Cluster{Brokers: []Broker{{State: Away}}}
		for range tc.brokers {
			c.Brokers = append(c.Brokers, Broker{State: Ready})
		}
		c.judgeCopies(tc.copies)
		if told := len(c.Findings) == 1 && strings.Contains(c.Findings[0].Do, "shard.replicas: 3"); told != tc.told {
			t.Errorf("%+v: found %+v", tc, c.Findings)
		}
	}
}
