package survey

import (
	"strings"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/membership"
)

// withTwoMoreReplicas adds one that is in sync and one that is not, and a topic.
func withTwoMoreReplicas(minInsync int) func(*Cluster) {
	return func(c *Cluster) {
		c.Shards[0].Replicas = append(c.Shards[0].Replicas, Replica{Broker: 4, Follows: true}, Replica{Broker: 5})
		topics := []*metadata.Topic{{Shards: []metadata.ShardID{7}}}
		noteMinInsync(c.Shards, topics, func(*metadata.Topic) int { return minInsync }, 5)
	}
}

func TestMayStop(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Cluster)
		broker metadata.BrokerID
		reason string
	}{
		"all is well":                  {func(*Cluster) {}, 1, ""},
		"another is out of sync":       {func(c *Cluster) { c.Shards[0].Replicas[1].Follows = false }, 1, "in sync without it in shard 7"},
		"it is out of sync itself":     {func(c *Cluster) { c.Shards[0].Replicas[1].Follows, c.Brokers[1].State = false, NotReady }, 2, ""},
		"one without replicas is down": {func(c *Cluster) { c.Brokers = append(c.Brokers, Broker{ID: 4, State: Away}) }, 1, ""},
		"one without replicas starts":  {func(c *Cluster) { c.Brokers = append(c.Brokers, Broker{ID: 4, State: NotReady}) }, 1, "broker 4 is not ready"},
		"one with a vote in etcd is down": {func(c *Cluster) {
			c.Brokers, c.etcdMembers = append(c.Brokers, Broker{ID: 4, State: Away}), []membership.Member{{Broker: 4}}
		}, 1, "broker 4 is down"},
		"a link to it has stalled":                               {func(c *Cluster) { c.Brokers[1].stalledLinks = []metadata.BrokerID{1} }, 1, ""},
		"one of the others knows of a stalled link between them": {func(c *Cluster) { c.Brokers[1].stalledLinks = []metadata.BrokerID{3} }, 1, "check the MTU"},
		"both others have stalled links": {func(c *Cluster) {
			c.Brokers[1].stalledLinks, c.Brokers[2].stalledLinks = []metadata.BrokerID{3}, []metadata.BrokerID{2}
		}, 1, "check the MTU"},
		"one with replicas is down":     {func(c *Cluster) { c.Brokers[2].State = Away }, 1, "broker 3 is down"},
		"it has the only replica":       {func(c *Cluster) { c.Shards[0].Replicas = c.Shards[0].Replicas[:1] }, 1, "only replica of shard 7"},
		"a topic demands three of five": {withTwoMoreReplicas(3), 1, ""},
		"a topic demands four of five":  {withTwoMoreReplicas(4), 1, "min.insync.replicas"},
		"a topic demands all five":      {withTwoMoreReplicas(5), 1, ""},
		"the bucket is full":            {func(c *Cluster) { c.Brokers[2].Remarks = []string{bucketFull} }, 1, "bucket is full"},
		"etcd is full":                  {func(c *Cluster) { c.metadataStale, c.leaseErr = true, metadata.ErrFull }, 1, "is full"},
		"etcd is away":                  {func(c *Cluster) { c.metadataStale = true }, 1, "etcd does not respond"},
		"the store fails":               {func(c *Cluster) { c.Store.FailsFor = []metadata.BrokerID{3} }, 1, "object store"},
		"it has refused a certificate":  {func(c *Cluster) { c.Brokers[0].Remarks = []string{"the previous certificates (broker) stay in use"} }, 1, "would not come back"},
		"a reader":                      {func(c *Cluster) { c.Brokers[0].Reader, c.Brokers[1].State = true, Away }, 1, ""},
	} {
		cluster := Cluster{Shards: []Shard{{ID: 7}}}
		for id := metadata.BrokerID(1); id <= 3; id++ {
			cluster.Brokers = append(cluster.Brokers, Broker{ID: id, State: Ready})
			cluster.Shards[0].Replicas = append(cluster.Shards[0].Replicas, Replica{Broker: id, Follows: true})
		}
		c.change(&cluster)

		verdict, known := cluster.MayStop(c.broker)
		if !known || verdict.OK != (c.reason == "") || !strings.Contains(strings.Join(verdict.Reasons, "; "), c.reason) {
			t.Errorf("%s: expected the reason %q, found %+v", name, c.reason, verdict)
		}
		if verdict.Lasting != strings.Contains(c.reason, "only replica") {
			t.Errorf("%s: expected only a shard's sole replica to make the verdict last, found %+v", name, verdict)
		}
	}
}

func TestAFreshAnswerIsNotAnEarlierOne(t *testing.T) {
	var surveys recent[int]
	made := 0
	survey := func() int {
		made++
		return made
	}

	first := surveys.get(time.Hour, survey)
	fresh := surveys.fresh(survey)
	shared := surveys.get(time.Hour, survey)
	if first != 1 || fresh != 2 || shared != 2 {
		t.Errorf("expected the surveys 1, 2 and 2, found %d, %d and %d", first, fresh, shared)
	}
}

func TestAReplicaThatMovesAwayIsBehindUntilItIsReplaced(t *testing.T) {
	for arrived, want := range map[bool]int{false: 1, true: 0} {
		replicas := []Replica{{Broker: 1}, {Broker: 4, Follows: arrived}}
		c := Cluster{Shards: []Shard{{ID: 7, Term: 1, Replicas: replicas, Move: &Move{From: 1, To: 4}}}}

		if c.judgeBroker(&Broker{ID: 1, Log: &Log{}}); len(c.Findings) != want {
			t.Errorf("its successor has arrived: %v; expected %d findings, found %+v", arrived, want, c.Findings)
		}
	}
}

func TestAStopCountsOnlyOnReplicasThatHaveCaughtUp(t *testing.T) {
	survey := func(match, behind uint64) *Cluster {
		replicas := []Replica{{Broker: 1, Follows: true}, {Broker: 2, Follows: true}, {Broker: 3, Follows: true, Match: match, Behind: behind}}
		return &Cluster{Brokers: []Broker{{ID: 1}}, Shards: []Shard{{ID: 7, Replicas: replicas}}}
	}

	for name, c := range map[string]struct {
		earlier, now *Cluster
		ok           bool
	}{
		"it lacks nothing":          {survey(10, 0), survey(10, 0), true},
		"it follows a busy leader":  {survey(10, 5), survey(15, 90), true},
		"it has just fallen behind": {survey(10, 5), survey(14, 1), false},
		"its leader is older":       {survey(0, 5), survey(0, 5), true},
	} {
		verdict, _ := caughtUpSince(c.earlier, c.now).MayStop(1)
		if verdict.OK != c.ok || !c.now.Shards[0].Replicas[2].Follows {
			t.Errorf("%s: expected a yes: %v, and an unchanged survey, found %+v and %+v", name, c.ok, verdict, c.now.Shards)
		}
	}
}

func TestAnUnmetMinimumIsCritical(t *testing.T) {
	for name, x := range map[string]struct{ copies, most, minInsync, findings int }{
		"it is met":                 {2, 3, 2, 0},
		"one is missing":            {2, 3, 3, 1},
		"after a recovery":          {1, 3, 2, 1},
		"more than all":             {3, 3, 7, 0},
		"its leader wants a quorum": {2, 2, 3, 0},
		"an older leader meets it":  {0, 0, 2, 0},
		"an older leader does not":  {0, 0, 3, 1},
	} {
		c := Cluster{Shards: []Shard{{ID: 7, Copies: x.copies, MostCopies: x.most}}}
		withTwoMoreReplicas(x.minInsync)(&c)

		if judgeMinInsync(&c); len(c.Findings) != x.findings {
			t.Errorf("%s: expected %d findings, found %+v", name, x.findings, c.Findings)
		}
	}
}

func TestOnlyADrainEndsTheNeedForAnOnlyReplica(t *testing.T) {
	for _, drained := range []bool{false, true} {
		c := &Cluster{Brokers: []Broker{{ID: 1, Drained: drained}}, Shards: []Shard{{ID: 7, Replicas: []Replica{{Broker: 1}}}}}
		if verdict, _ := c.MayStop(1); verdict.OK || verdict.Lasting == drained {
			t.Errorf("expected a no that lasts: %v, found %+v", !drained, verdict)
		}
	}
}

func TestAFullFollowerOfAnOlderLeaderIsNotInSync(t *testing.T) {
	full := []string{"the volume " + VolumeFull}
	c := &Cluster{Brokers: []Broker{{ID: 1, State: Ready, Remarks: full}, {ID: 2, State: Ready, Remarks: full}}}
	s := &Shard{Leader: 1, Replicas: []Replica{{Broker: 1, Follows: true}, {Broker: 2, Follows: true}}}

	if correctFollowers(c, s); !s.Replicas[0].Follows || s.Replicas[1].Follows {
		t.Errorf("expected the leader alone, found %+v", s.Replicas)
	}
}

func TestATransferThatIsDoneIsNoNotice(t *testing.T) {
	for left, want := range map[int]int{0: 0, 3: 1} {
		c := Cluster{Transfers: []Transfer{{Partitions: left}}}
		if c.judgeMoves(); len(c.Findings) != want {
			t.Errorf("%d partitions are left: expected %d findings, found %+v", left, want, c.Findings)
		}
	}
}
