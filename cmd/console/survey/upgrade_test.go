package survey

import (
	"errors"
	"strings"
	"testing"

	"thermocline/metadata"
)

// The feature levels of 6b7a22b and f4d1283.
const firstLevel, secondLevel = 1, 5

func TestOnlyTheFirstReleaseIsExcusedFromResponding(t *testing.T) {
	for level, state := range map[int]string{firstLevel: Older, secondLevel: Silent, secondLevel + 1: Silent} {
		rows := &metadata.Cluster{Brokers: []*metadata.Broker{{ID: 1, StateVersion: level}}}
		c := assemble(rows, &metadata.Cuts{}, nil, map[metadata.BrokerID]error{1: errors.New("timeout")})
		if found := c.Brokers[0].State; found != state {
			t.Errorf("feature level %d: expected the state %q, found %q", level, state, found)
		}
	}
}

// A survivor that was upgraded gives its shards to no broker of the release before.
func TestABrokerThatIsTooOldForAReplicaIsNamed(t *testing.T) {
	for level, named := range map[int]bool{secondLevel: true, secondLevel + 1: false} {
		rows := &metadata.Cluster{
			Brokers: []*metadata.Broker{{ID: 1, Alive: true, StateVersion: secondLevel + 1}, {ID: 2, Alive: true, StateVersion: level}},
			Shards:  []*metadata.Shard{{ID: 1, Replicas: []metadata.Replica{{Broker: 1}}}},
		}
		c := assemble(rows, &metadata.Cuts{}, map[metadata.BrokerID]vitals{1: {}, 2: {}}, nil)
		c.judgeCopies(3)
		if len(c.Findings) != 1 || strings.Contains(c.Findings[0].Do, "Upgrade broker 2") != named {
			t.Errorf("feature level %d: expected broker 2 to be named: %v, found %+v", level, named, c.Findings)
		}
	}
}
