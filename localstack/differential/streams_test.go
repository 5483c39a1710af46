//go:build differential

package differential

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// streamsRules are the differences that may be, in the form of shareRules.
var streamsRules = map[string]map[string]string{
	"a member whose group is missing, as after a restore, is told to join again, not to give up": {"epochs: staying in no group": "error 25"},
	"Kafka fails inside, with UNKNOWN_SERVER_ERROR": {
		"topologies: a join of nothing":     "error 130",
		"topologies: an id twice":           "error 130",
		"sources: joining with an endpoint": "new epoch true, status [1], 0 active, 0 standby",
	},
	"Kafka's filter does not match the state that it lists":                          {"joins: listed as NotReady": "true"},
	"two tasks would read each partition, and Kafka Streams builds no such topology": {"topologies: a source twice": "error 130"},
	"a member may still have tasks of a topic that was deleted; Kafka's INVALID_REQUEST ends the application": {
		"requests: staying with an unknown task":  "new epoch false, status [], 3 active, 0 standby",
		"stateless: created again and smaller, a": "new epoch false, status [], 2 active, 0 standby",
	},
	"joined repartition topics get the size of the largest; Kafka takes a fixed size from elsewhere in the topology": {
		"fixed-size: joined, a": "new epoch false, status [], 7 active, 0 standby",
	},
}

// TestDifferentialStreams runs written cases of Streams groups on both sides, and compares what the responses mean.
func TestDifferentialStreams(t *testing.T) {
	compareCases(t, map[string]func(*script){
		"requests": invalidHeartbeats, "topologies": invalidTopologies, "sources": changingSources, "stateless": statelessSources,
		"joins": copartitioning, "sizes": internalSizes, "fixed-size": fixedSize, "foreign-key": foreignKeyJoin, "uncreatable": uncreatable, "rebalance": rebalancing, "standbys": standbys,
		"epochs": fencing, "shutdown": shutdown, "delay": initialDelay, "offsets": streamsOffsets, "kinds": streamsAndOtherKinds,
	}, streamsRules)
}

func (s *script) stateless() []subtopology {
	return []subtopology{{SubtopologyID: "0", SourceTopics: []string{s.name}}}
}

// counting repartitions the case's topic, and keeps a store.
func (s *script) counting() []subtopology {
	return []subtopology{
		{SubtopologyID: "0", SourceTopics: []string{s.name}, RepartitionSinkTopics: []string{s.name + "-r"}},
		{SubtopologyID: "1",
			RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: s.name + "-r", ReplicationFactor: -1, Configs: []kmsg.TopicInfoConfig{{Key: "retention.ms", Value: "-1"}, {Key: "segment.bytes", Value: "52428800"}}}},
			StateChangelogTopics:    []kmsg.TopicInfo{{Topic: s.name + "-c", ReplicationFactor: 1, Configs: []kmsg.TopicInfoConfig{{Key: "cleanup.policy", Value: "compact"}}}}},
	}
}

func invalidHeartbeats(s *script) {
	a, task := s.streams(s.stateless()), []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: []int32{0}}}
	for label, change := range sorted(map[string]func(*streamsRequest){
		"no group": func(r *streamsRequest) { r.Group = "" }, "no member id": func(r *streamsRequest) { r.MemberID = "" },
		"an empty rack": func(r *streamsRequest) { r.RackID = ptr("") }, "an instance id": func(r *streamsRequest) { r.InstanceID = ptr("i") },
		"no timeout": func(r *streamsRequest) { r.RebalanceTimeoutMillis = -1 }, "no topology": func(r *streamsRequest) { r.Topology = nil },
		"active tasks": func(r *streamsRequest) { r.ActiveTasks = task }, "standby tasks": func(r *streamsRequest) { r.StandbyTasks = task },
		"warm-up tasks": func(r *streamsRequest) { r.WarmupTasks = task }, "null tasks": func(r *streamsRequest) { r.StandbyTasks = nil },
		"task offsets": func(r *streamsRequest) { r.TaskOffsets = []kmsg.TaskOffset{} }, "epoch -2": inEpoch(-2), "epoch -3": inEpoch(-3),
		"a pattern": func(r *streamsRequest) { r.Topology.Subtopologies[0].SourceTopicRegex = []string{".*"} },
	}) {
		a.another("x", "x").beat("joining with "+label, change)
	}
	s.describeStreams("after refusals")
	settle("joined", a)
	for label, change := range sorted(map[string]func(*streamsRequest){
		"a topology": func(r *streamsRequest) {
			r.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: s.stateless()}
		},
		"some lists of tasks":    func(r *streamsRequest) { r.WarmupTasks = nil },
		"no lists of tasks":      func(r *streamsRequest) { r.ActiveTasks, r.StandbyTasks, r.WarmupTasks = nil, nil, nil },
		"an unknown subtopology": func(r *streamsRequest) { r.ActiveTasks = []kmsg.TaskIDs{{SubtopologyID: "9", Partitions: []int32{0}}} },
		"an unknown task":        func(r *streamsRequest) { r.ActiveTasks = []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: []int32{9}}} },
		"a negative task":        func(r *streamsRequest) { r.ActiveTasks = []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: []int32{-1}}} },
	}) {
		a.beat("staying with "+label, change)
	}
	b := a.another("b", "b")
	b.beat("joining with a later topology epoch", func(r *streamsRequest) { r.Topology.Epoch = 1 })
	b.topology = s.counting()
	b.beat("joining with another topology")
	a.beat("leaving", inEpoch(-1))
	b.beat("joining the empty group with another topology")
}

func invalidTopologies(s *script) {
	a := s.streams(nil)
	for label, change := range sorted(map[string]func(t []subtopology){
		"a changelog with a size":    func(t []subtopology) { t[1].StateChangelogTopics[0].NumPartitions = 3 },
		"an illegal topic name":      func(t []subtopology) { t[1].StateChangelogTopics[0].Topic = "a b" },
		"Kafka's own topic":          func(t []subtopology) { t[0].SourceTopics = []string{"__consumer_offsets"} },
		"Kafka's own topic as store": func(t []subtopology) { t[1].StateChangelogTopics[0].Topic = "__transaction_state" },
		"a topic without a writer":   func(t []subtopology) { t[0].RepartitionSinkTopics = nil },
		"no source":                  func(t []subtopology) { t[0].SourceTopics = nil },
		"a source twice":             func(t []subtopology) { t[1].SourceTopics = t[0].SourceTopics },
		"an id twice":                func(t []subtopology) { t[1].SubtopologyID = "0" },
		"a join of nothing":          func(t []subtopology) { t[0].CopartitionGroups = copartitions{{SourceTopics: []int16{5}}} },
	}) {
		m := a.another("a", "a")
		m.topology = s.counting()
		change(m.topology)
		s.note(label, "error %d", m.heartbeat(func(r *streamsRequest) { r.Group += label }).ErrorCode)
	}
	settle("no subtopologies", a)
}

func changingSources(s *script) {
	a := s.streams(s.counting())
	s.resize(s.name, 0)
	a.beat("without its source")
	s.describeStreams("without its source")
	s.describeTopology("without its source")
	b := a.another("b", "b")
	b.serves = true
	b.beat("joining with an endpoint")
	b.heartbeat(inEpoch(-1))
	s.resize(s.name, 2)
	a.beat("without internal topics")
	settle("with all topics", a)
	s.describeStreams("with all topics")
	s.describeTopology("with all topics")
	s.resize(s.name+"-c", 0)
	settle("after the changelog was deleted", a)
	s.resize(s.name, 4)
	settle("after the source has grown", a)
	s.describeStreams("after the source has grown")
	s.resize(s.name+"-r", 4)
	s.resize(s.name+"-c", 4)
	settle("after all have grown", a)
	s.resize(s.name, 0)
	settle("after the source was deleted", a)
	s.describeStreams("after the source was deleted")
}

func statelessSources(s *script) {
	a := s.streams(s.stateless())
	settle("at first", a)
	s.resize(s.name, 5)
	settle("grown", a)
	s.resize(s.name, 0)
	s.resize(s.name, 2)
	settle("created again and smaller", a)
}

func copartitioning(s *script) {
	t := s.counting()
	t[1].SourceTopics = []string{s.name + "-x", s.name + "-y"}
	t[1].CopartitionGroups = copartitions{{SourceTopics: []int16{0, 1}, RepartitionSourceTopics: []int16{0}}}
	s.resize(s.name+"-x", 2)
	s.resize(s.name+"-y", 4)
	a := s.streams(t)
	settle("unequal", a)
	s.describeStreams("unequal")
	listed := ask[*kmsg.ListGroupsResponse](s, s.side, &kmsg.ListGroupsRequest{Version: 5, StatesFilter: []string{"NotReady"}}).Groups
	s.note("listed as NotReady", "%t", slices.ContainsFunc(listed, func(g kmsg.ListGroupsResponseGroup) bool { return g.Group == s.name }))
	s.resize(s.name+"-x", 4)
	settle("equal", a)
	s.describeTopology("equal")
}

// internalSizes has a merge of unequal sources, a chain, a fixed size, a join of repartition topics, and a table whose changelog is its source.
func internalSizes(s *script) {
	n := func(suffix string) string { return s.name + "-" + suffix }
	s.resize(n("large"), 5)
	s.resize(n("table"), 2)
	a := s.streams([]subtopology{
		{SubtopologyID: "0", SourceTopics: []string{s.name, n("large")}, RepartitionSinkTopics: []string{n("r1"), n("fixed")}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: n("c0")}}},
		{SubtopologyID: "1", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: n("r1")}}, RepartitionSinkTopics: []string{n("r2")}},
		{SubtopologyID: "2", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: n("fixed"), NumPartitions: 6}}, RepartitionSinkTopics: []string{n("r3")}},
		{SubtopologyID: "3", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: n("r2")}, {Topic: n("r3")}}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: n("c3")}},
			CopartitionGroups: copartitions{{RepartitionSourceTopics: []int16{0, 1}}}},
		{SubtopologyID: "4", SourceTopics: []string{n("table")}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: n("table")}}},
	})
	settle("joined", a)
	s.describeTopology("at the end")
}

// fixedSize joins two repartition topics beside a smaller one of a fixed size.
func fixedSize(s *script) {
	r1, r2, fixed := s.name+"-r1", s.name+"-r2", s.name+"-fixed"
	settle("joined", s.streams([]subtopology{
		{SubtopologyID: "0", SourceTopics: []string{s.name}, RepartitionSinkTopics: []string{r1, r2, fixed}},
		{SubtopologyID: "1", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: r1}, {Topic: r2}}, CopartitionGroups: copartitions{{RepartitionSourceTopics: []int16{0, 1}}}},
		{SubtopologyID: "2", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: fixed, NumPartitions: 1}}},
	}))
}

// foreignKeyJoin has two subtopologies of different sizes that write to each other.
func foreignKeyJoin(s *script) {
	n, both := func(suffix string) string { return s.name + "-" + suffix }, copartitions{{SourceTopics: []int16{0}, RepartitionSourceTopics: []int16{0}}}
	s.resize(n("right"), 5)
	settle("joined", s.streams([]subtopology{
		{SubtopologyID: "0", SourceTopics: []string{s.name}, RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: n("response")}}, RepartitionSinkTopics: []string{n("registration")},
			StateChangelogTopics: []kmsg.TopicInfo{{Topic: n("c0")}}, CopartitionGroups: both},
		{SubtopologyID: "1", SourceTopics: []string{n("right")}, RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: n("registration")}}, RepartitionSinkTopics: []string{n("response")},
			StateChangelogTopics: []kmsg.TopicInfo{{Topic: n("c1")}}, CopartitionGroups: both},
	}))
	s.describeTopology("at the end")
}

func uncreatable(s *script) {
	t := s.counting()
	t[1].StateChangelogTopics[0].Configs[0].Value = "neither"
	a := s.streams(t)
	settle("with an invalid config", a)
	s.describeStreams("with an invalid config")
	s.describeTopology("with an invalid config")
	s.resize(s.name+"-c", 3)
	settle("created by hand", a)
}

func rebalancing(s *script) {
	a := s.streams(s.counting())
	a.serves = true
	b := a.another("b", "b")
	settle("alone", a)
	b.beat("the second joins")
	s.describeStreams("before the revocation")
	old := a.epoch
	a.beat("the first is to revoke")
	s.commit("while revoking", 9, a.id, a.epoch)
	b.beat("the second waits")
	s.describeStreams("during the revocation")
	a.beat("the first has revoked")
	b.beat("the second takes over")
	s.describeStreams("after the revocation")
	a.beat("the first has missed a response", inEpoch(old))
	settle("two", a, b)
	a.serving("of two")
	b.beat("the second leaves", inEpoch(-1))
	s.describeStreams("after one has left")
	settle("alone again", a)
	a.serving("of one")
	a.beat("the first leaves", inEpoch(-1))
	s.describeStreams("without members")
}

func standbys(s *script) {
	s.resize(s.name, 4)
	t := s.stateless()
	t[0].StateChangelogTopics = []kmsg.TopicInfo{{Topic: s.name + "-c"}}
	a := s.streams(t, "num.standby.replicas=1")
	a.serves = true
	a2, b, b2 := a.another("a2", "a"), a.another("b", "b"), a.another("b2", "b")
	settle("one instance", a, a2)
	settle("two instances", a, a2, b, b2)
	b.serving("of two instances")
	s.describeStreams("with standbys")
	s.note("too many standbys", "error %d", s.configure("streams.", "num.standby.replicas=3"))
	s.configure("streams.", "num.standby.replicas=0")
	settle("without standbys", a, a2, b, b2)
}

func fencing(s *script) {
	a := s.streams(s.stateless())
	stranger := &thread{script: s, id: "x", epoch: 1}
	stranger.beat("staying in no group")
	stranger.beat("leaving no group", inEpoch(-1))
	settle("joined", a)
	stranger.beat("staying as a stranger")
	stranger.beat("leaving as a stranger", inEpoch(-1))
	a.beat("a later epoch", inEpoch(a.epoch+1))
	first := a.epoch
	s.resize(s.name, 4)
	a.beat("grown")
	a.beat("the previous epoch with a task of no target", inEpoch(first), func(r *streamsRequest) { r.StandbyTasks = r.ActiveTasks })
	s.resize(s.name, 5)
	settle("grown again", a)
	a.beat("an old epoch", inEpoch(first))
	s.commit("in an old epoch", 9, a.id, first)
	s.commit("in an epoch before it had the tasks", 9, a.id, first-1)
	for label, epoch := range sorted(map[string]int32{"current": a.epoch, "old": first, "before it had the tasks": first - 1, "later": a.epoch + 1}) {
		s.commitInTransaction("in an epoch: "+label, a.id, epoch)
	}
	s.commitInTransaction("as a stranger", "x", a.epoch)
	s.commitInTransaction("as nobody", "", -1)
	a.epoch, a.active = 0, nil
	a.beat("joining again")
	s.describeStreams("at the end")
}

func shutdown(s *script) {
	stop := func(r *streamsRequest) { r.ShutdownApplication = true }
	a := s.streams(s.stateless())
	b := a.another("b", "b")
	a.beat("the first joins")
	a.beat("the first asks", stop)
	b.beat("the second joins")
	a.beat("the first leaves", inEpoch(-1))
	b.beat("the second stays")
	b.beat("the second leaves", inEpoch(-1))
	a.beat("after all have left")
	b.beat("the second joins again")
	a.beat("the first asks as it leaves", inEpoch(-1), stop)
	b.beat("the second hears of it")
}

func initialDelay(s *script) {
	a := s.streams(s.stateless())
	s.configure("streams.", "initial.rebalance.delay.ms=60000")
	a.beat("joining")
	a.beat("waiting")
	s.describeStreams("during the delay")
}

func streamsOffsets(s *script) {
	a := s.streams(s.counting())
	s.create(s.name + "-other")
	settle("joined", a)
	s.commit("as a member", 9, a.id, a.epoch)
	s.commit("in version 8", 8, a.id, a.epoch)
	s.commit("in a later epoch", 9, a.id, a.epoch+1)
	s.commit("as a stranger", 9, "x", a.epoch)
	s.commit("as a tool", 9, "", -1)
	s.committed("for a member", &a.id, a.epoch)
	s.committed("in a later epoch", &a.id, a.epoch+1)
	s.committed("in an earlier epoch", &a.id, a.epoch-1)
	s.committed("for a stranger", ptr("x"), a.epoch)
	s.committed("for a tool", nil, -1)
	s.uncommit("of a source", s.name)
	s.uncommit("of a repartition topic", s.name+"-r")
	s.uncommit("of a changelog", s.name+"-c")
	s.uncommit("of another topic", s.name+"-other")
	s.deleteGroup("with a member")
	a.beat("leaving", inEpoch(-1))
	s.commit("as a tool, without members", 8, "", -1)
	s.uncommit("without members", s.name)
	s.committed("without members", nil, -1)
	s.deleteGroup("without members")
	s.committed("after that", nil, -1)
	s.describeStreams("after that")
}

func streamsAndOtherKinds(s *script) {
	consumer := func(label string, epoch int32) {
		req := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: s.name, MemberID: "c", MemberEpoch: epoch, RebalanceTimeoutMillis: 9000,
			SubscribedTopicNames: []string{s.name}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
		s.note("a consumer "+label, "error %d", ask[*kmsg.ConsumerGroupHeartbeatResponse](s, s.side, req).ErrorCode)
	}
	others := func(label string) {
		s.note("a share consumer joins "+label, "error %d", s.worker("w").heartbeat(0, []string{s.name}).ErrorCode)
		consumer("joins "+label, 0)
		s.note("DescribeGroups "+label, "error %d", ask[*kmsg.DescribeGroupsResponse](s, s.side, &kmsg.DescribeGroupsRequest{Version: 6, Groups: []string{s.name}}).Groups[0].ErrorCode)
		s.note("ConsumerGroupDescribe "+label, "error %d", ask[*kmsg.ConsumerGroupDescribeResponse](s, s.side, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{s.name}}).Groups[0].ErrorCode)
		classic := &kmsg.JoinGroupRequest{Version: 3, Group: s.name, SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 9000, ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "stream"}}}
		s.note("a classic member joins "+label, "error %d", ask[*kmsg.JoinGroupResponse](s, s.side, classic).ErrorCode)
	}
	a := s.streams(s.stateless())
	consumer("joins", 0)
	a.beat("joining a consumer group")
	consumer("leaves", -1)
	a.beat("joining an empty consumer group")
	s.deleteGroup("of consumers")
	s.commit("which makes a classic group", 8, "", -1)
	s.describeStreams("a classic group")
	a.beat("joining an empty classic group")
	others("with a member")
	a.beat("leaving", inEpoch(-1))
	others("without members")
	s.committed("after both changes", nil, -1)
	a.beat("joining a classic group with a member")
}
