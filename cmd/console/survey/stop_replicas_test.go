package survey

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
)

func TestAStopGivesReplicasAMomentToCatchUp(t *testing.T) {
	for takes, ok := range map[time.Duration]bool{catchUpWithin / 2: true, 2 * catchUpWithin: false} {
		synctest.Test(t, func(t *testing.T) {
			station := new(trio).start(t)
			began := time.Now()

			station.o.Report = func() Report {
				third := Replica{Broker: 3, Follows: true, Match: 10, Behind: 5}
				if time.Since(began) >= takes {
					third.Match = 15 // The leader has gone on too.
				}
				replicas := []Replica{{Broker: 1, Follows: true}, {Broker: 2, Follows: true}, third}
				return Report{Led: []Shard{{ID: 7, Leader: 1, Term: 2, Replicas: replicas}}}
			}

			if verdict, _ := station.MayStop(1); verdict.OK != ok {
				t.Errorf("a replica catches up in %v: expected a yes: %v, found %+v", takes, ok, verdict)
			}
		})
	}
}

func TestAStopGoesByTheStrictestTopicOfAShard(t *testing.T) {
	demands := map[string]int{"a": 1, "b": 4, "c": 2}
	on := []metadata.ShardID{7}
	topics := []*metadata.Topic{{Name: "a", Shards: on}, {Name: "b", Shards: on}, {Name: "c", Shards: on}}
	shards := []Shard{{ID: 7, Replicas: make([]Replica, 5)}}

	noteMinInsync(shards, topics, func(topic *metadata.Topic) int { return demands[topic.Name] }, 5)
	if found := shards[0].minInsync; found != 4 {
		t.Errorf("expected a demand of 4 replicas, found %d", found)
	}
}
