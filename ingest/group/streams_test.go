package group

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group/topology"
)

type streamsRequest = kmsg.StreamsGroupHeartbeatRequest

// counting reads the topic a, repartitions into b, and keeps a store whose changelog is c.
func counting() *kmsg.StreamsGroupHeartbeatRequestTopology {
	return &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []topology.Subtopology{
		{SubtopologyID: "0", SourceTopics: []string{"a"}, RepartitionSinkTopics: []string{"b"}},
		{
			SubtopologyID: "1", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: "b"}},
			StateChangelogTopics: []kmsg.TopicInfo{{Topic: "c", Configs: []kmsg.TopicInfoConfig{{Key: "cleanup.policy", Value: "compact"}}}},
		},
	}}
}

// streamsReq is a heartbeat that says nothing new, or with epoch 0 one that joins.
func streamsReq(group, member string, epoch int32) *streamsRequest {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch = group, member, epoch
	if epoch == epochJoin {
		req.RebalanceTimeoutMillis, req.Topology, req.ProcessID = 30_000, counting(), new("process of "+member)
		withTasks(req, nil, nil)
	}
	return req
}

func withTasks(req *streamsRequest, active, standby []kmsg.TaskIDs) *streamsRequest {
	req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = append([]kmsg.TaskIDs{}, active...), append([]kmsg.TaskIDs{}, standby...), []kmsg.TaskIDs{}
	return req
}

// newStreamsRig assigns without delays.
func newStreamsRig(t testing.TB) *rig {
	r := newRig(t)
	r.o.Streams.InitialRebalanceDelay, r.o.Streams.AssignmentInterval = 0, 0
	r.reload()
	return r
}

// streams sends a heartbeat, and checks its error and its status codes.
func (r *rig) streams(req *streamsRequest, want *kerr.Error, status ...int8) *kmsg.StreamsGroupHeartbeatResponse {
	r.t.Helper()
	a := r.send(req)
	if missing, ok := a.resp.(*MissingTopics); ok {
		a.resp = missing.StreamsGroupHeartbeatResponse
	}
	resp := get[*kmsg.StreamsGroupHeartbeatResponse](r, a)
	r.code("Streams heartbeat of "+req.MemberID, resp.ErrorCode, want)
	if !slices.EqualFunc(resp.Status, status, func(s kmsg.StreamsGroupHeartbeatResponseStatus, code int8) bool { return s.StatusCode == code }) {
		r.t.Fatalf("%s: expected the status %v, found %+v", req.MemberID, status, resp.Status)
	}
	return resp
}

func (r *rig) streamsState(group, want string) kmsg.StreamsGroupDescribeResponseGroup {
	r.t.Helper()
	g := get[*kmsg.StreamsGroupDescribeResponse](r, r.send(&kmsg.StreamsGroupDescribeRequest{Groups: []string{group}})).Groups[0]
	if g.State != want {
		r.t.Fatalf("expected the group to be %s, found %+v", want, g)
	}
	return g
}

func (r *rig) setTopics(topics *fakeTopics) {
	r.topics = topics
	r.c.SetTopics(r.now, topics)
	r.gather()
}

func taskNames(list []kmsg.TaskIDs) (names []string) {
	for _, ids := range list {
		for _, p := range ids.Partitions {
			names = append(names, fmt.Sprint(ids.SubtopologyID, "_", p))
		}
	}
	return names
}

func TestAStreamsGroupsLife(t *testing.T) {
	r := newRig(t)
	r.setTopics(topicsOf())
	r.streams(streamsReq("g", "m1", 1), kerr.UnknownMemberID)
	epoch := r.streams(streamsReq("g", "m1", 0), nil, statusAssignmentDelayed, int8(topology.MissingSourceTopics)).MemberEpoch
	r.streamsState("g", "NotReady")

	r.setTopics(topicsOf("a"))
	missing := get[*MissingTopics](r, r.send(streamsReq("g", "m1", epoch))).Topics
	if len(missing) != 2 || missing[1].Topic != "c" || missing[1].NumPartitions != 8 || missing[1].Configs[0].Value != "compact" {
		t.Fatalf("to be created: %+v", missing)
	}
	r.setTopics(topicsOf("a", "b", "c"))
	r.streamsState("g", "Assigning")
	r.pass(r.o.Streams.InitialRebalanceDelay)
	resp := r.streams(streamsReq("g", "m1", epoch), nil)
	if len(taskNames(resp.ActiveTasks)) != 16 || resp.StandbyTasks == nil || resp.WarmupTasks == nil {
		t.Fatalf("the only member is told %+v", resp)
	}
	r.reload()
	if g := r.streamsState("g", "Stable"); g.Topology.Subtopologies[1].StateChangelogTopics[0].NumPartitions != 8 || len(taskNames(g.Members[0].Assignment.ActiveTasks)) != 16 {
		t.Fatalf("described as %+v", g)
	}
	if again := r.streams(streamsReq("g", "m1", resp.MemberEpoch), nil); again.ActiveTasks != nil || again.MemberEpoch != resp.MemberEpoch {
		t.Fatalf("nothing has changed, and the member is told %+v", again)
	}
	if found := r.listed("streams"); !slices.Equal(found, []string{"g streams streams Stable"}) {
		t.Errorf("listed: %v", found)
	}

	r.commit("g", "m1", resp.MemberEpoch, "a", 7, nil)
	r.deleteOne("g", kerr.NonEmptyGroup)
	for end := r.now + 2*r.o.OffsetsRetention; r.now < end; r.now += r.o.OffsetsRetention / 4 {
		r.streams(streamsReq("g", "m1", resp.MemberEpoch), nil)
		r.pass(0)
	}
	r.streams(streamsReq("g", "m1", -1), nil)
	if offset := r.fetch("g", "a"); offset != 7 {
		t.Fatalf("the offset of a topic in use has expired: found %d", offset)
	}
	r.pass(r.o.OffsetsRetention + r.o.RetentionCheck)
	if len(r.store) > 0 {
		t.Errorf("the group has expired, and records are left: %q", slices.Sorted(maps.Keys(r.store)))
	}
}

func TestWaitingMembersComeBackSoon(t *testing.T) {
	r := newRig(t)
	r.share(shareReq("s", "m1", 0, "a"), nil)
	first := r.streams(streamsReq("g", "m1", 0), nil, statusAssignmentDelayed)
	r.pass(300)
	second := r.share(shareReq("s", "m2", 0, "a"), nil)
	r.pass(int64(second.HeartbeatIntervalMillis))
	if resp := r.share(shareReq("s", "m2", second.MemberEpoch), nil); second.HeartbeatIntervalMillis != 700 || resp.Assignment == nil || resp.HeartbeatIntervalMillis != 5000 {
		t.Errorf("within the assignment interval %+v, after it %+v", second, resp)
	}
	r.pass(2000)
	if resp := r.streams(streamsReq("g", "m1", first.MemberEpoch), nil); first.HeartbeatIntervalMillis != 3000 || len(resp.ActiveTasks) == 0 || resp.HeartbeatIntervalMillis != 5000 {
		t.Errorf("within the initial delay %+v, after it %+v", first, resp)
	}
	r.pass(1000)
	if resp := r.streams(streamsReq("g", "m2", 0), nil); resp.HeartbeatIntervalMillis != handOverPoll {
		t.Errorf("while another member has its tasks: %+v", resp)
	}
}

func TestStreamsRefusals(t *testing.T) {
	r := newStreamsRig(t)
	r.o.StreamsMaxSize = 1
	r.reload()
	epoch := r.streams(streamsReq("g", "m1", 0), nil).MemberEpoch
	stored := maps.Clone(r.store)
	for name, c := range map[string]struct {
		epoch  int32
		change func(*streamsRequest)
		want   *kerr.Error
	}{
		"static":           {0, func(q *streamsRequest) { q.InstanceID = new("i") }, kerr.InvalidRequest},
		"no topology":      {0, func(q *streamsRequest) { q.Topology = nil }, kerr.InvalidRequest},
		"late topology":    {epoch, func(q *streamsRequest) { q.Topology = counting() }, kerr.InvalidRequest},
		"another topology": {0, func(q *streamsRequest) { q.Topology.Subtopologies[0].SourceTopics[0] = "z" }, kerr.InvalidRequest},
		"a newer topology": {0, func(q *streamsRequest) { q.Topology.Epoch++ }, kerr.InvalidRequest},
		"a broken one":     {0, func(q *streamsRequest) { q.Topology.Subtopologies[0].SourceTopics = nil }, kerr.StreamsInvalidTopology},
		"a regex":          {0, func(q *streamsRequest) { q.Topology.Subtopologies[0].SourceTopicRegex = []string{".*"} }, kerr.InvalidRequest},
		"no timeout":       {0, func(q *streamsRequest) { q.RebalanceTimeoutMillis = -1 }, kerr.InvalidRequest},
		"joins with tasks": {0, func(q *streamsRequest) { q.ActiveTasks = make([]kmsg.TaskIDs, 1) }, kerr.InvalidRequest},
		"only some tasks":  {epoch, func(q *streamsRequest) { q.ActiveTasks = []kmsg.TaskIDs{} }, kerr.InvalidRequest},
		"unknown tasks":    {epoch, func(q *streamsRequest) { withTasks(q, []kmsg.TaskIDs{{SubtopologyID: "7"}}, nil) }, kerr.InvalidRequest},
		"too many tasks": {epoch, func(q *streamsRequest) {
			withTasks(q, []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: make([]int32, ownedMax+1)}}, nil)
		}, kerr.InvalidRequest},
		"a long process": {epoch, func(q *streamsRequest) { q.ProcessID = new(strings.Repeat("p", streamsProfileMax)) }, kerr.InvalidRequest},
		"a long name":    {0, func(q *streamsRequest) { q.Group = strings.Repeat("g", groupNameMax+1) }, kerr.InvalidGroupID},
		"one too many":   {0, func(q *streamsRequest) { q.MemberID = "m2" }, kerr.GroupMaxSizeReached},
		"a future epoch": {epoch + 1, func(*streamsRequest) {}, kerr.FencedMemberEpoch},
		"a stranger":     {-1, func(q *streamsRequest) { q.MemberID, q.ShutdownApplication = "m2", true }, kerr.UnknownMemberID},
	} {
		req := streamsReq("g", "m1", c.epoch)
		c.change(req)
		r.code(name, get[*kmsg.StreamsGroupHeartbeatResponse](r, r.send(req)).ErrorCode, c.want)
		if !maps.EqualFunc(stored, r.store, slices.Equal) {
			t.Fatalf("%s: the refusal has changed the records", name)
		}
	}
	tagged := streamsReq("g", "m1", epoch)
	tagged.ClientTags = make([]kmsg.StreamsGroupHeartbeatRequestClientTag, streamsProfileMax+1)
	if why := *r.streams(tagged, kerr.InvalidRequest).ErrorMessage; !strings.Contains(why, "16385 ClientTags") {
		t.Errorf("expected tags to be refused by their number, before they are sorted, found %q", why)
	}
	stale := streamsReq("g", "m1", 0)
	stale.Topology.Epoch--
	r.streams(stale, nil, statusStaleTopology)
}

func TestShutdownLastsUntilAllHaveLeft(t *testing.T) {
	r := newStreamsRig(t)
	epoch := r.streams(streamsReq("g", "m1", 0), nil).MemberEpoch
	r.streams(streamsReq("g", "m2", 0), nil)
	leave := streamsReq("g", "m2", -1)
	leave.ShutdownApplication = true
	r.streams(leave, nil)
	r.reload()
	r.streams(streamsReq("g", "m1", epoch), nil, statusShutdown)
	r.pass(r.o.Streams.SessionTimeout)
	r.reload()
	req := streamsReq("g", "m3", 0)
	r.streams(req, nil)
	req.ShutdownApplication = true
	r.streams(req, nil, statusShutdown)
	r.reload()
	r.streams(streamsReq("g", "m4", 0), nil, statusShutdown)
}

// A coordinator whose view is behind must not end the application; one that saw a deletion must.
func TestStreamsAndMissingTopics(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		r := newStreamsRig(t)
		epoch := r.streams(streamsReq("g", "m1", 0), nil).MemberEpoch
		if deleted {
			r.setTopics(r.topics.without("a"))
		} else {
			r.topics = topicsOf()
			r.reload()
			for range 4 {
				if resp := r.streams(streamsReq("g", "m1", epoch), nil); resp.ActiveTasks != nil {
					t.Fatalf("the view is behind, and the member is told %+v", resp)
				}
				r.pass(blindMax / 4)
			}
		}
		if resp := r.streams(streamsReq("g", "m1", epoch), nil, int8(topology.MissingSourceTopics)); resp.ActiveTasks == nil || len(resp.ActiveTasks) > 0 {
			t.Fatalf("deleted %v: the member is told %+v", deleted, resp)
		}
	}
}

func TestStreamsCommitsOfAnEarlierEpoch(t *testing.T) {
	r := newStreamsRig(t)
	r.commit("g", "", -1, "a", 5, nil)
	first := r.streams(streamsReq("g", "m1", 0), nil).MemberEpoch
	if offset := r.fetch("g", "a"); offset != 5 {
		t.Fatalf("the offset from before it was a Streams group: found %d", offset)
	}
	r.streams(streamsReq("g", "m2", 0), nil)
	kept := r.streams(streamsReq("g", "m1", first), nil).ActiveTasks
	second := r.streams(withTasks(streamsReq("g", "m1", first), kept, nil), nil).MemberEpoch
	for p := range int32(8) {
		stale, illegal := kerr.StaleMemberEpoch, kerr.IllegalGeneration
		if slices.Contains(taskNames(kept), fmt.Sprint("1_", p)) {
			stale, illegal = nil, nil
		}
		r.code("commit", get[*kmsg.OffsetCommitResponse](r, r.send(commitReq("g", "m1", first, "b", p, 1))).Topics[0].Partitions[0].ErrorCode, stale)
		req := txnReq("g", 7, "b", p, 1)
		req.MemberID, req.Generation = "m1", first
		r.txnCommit(1, req, illegal)
	}
	r.commit("g", "m1", first, "c", 1, kerr.StaleMemberEpoch)
	r.commit("g", "m1", second+1, "a", 1, kerr.StaleMemberEpoch)
	r.commit("g", "", -1, "a", 1, kerr.UnknownMemberID)
}

func TestStreamsEndpoints(t *testing.T) {
	r := newStreamsRig(t)
	r.o.Streams.StandbyReplicas = 1
	r.reload()
	last := map[string]*kmsg.StreamsGroupHeartbeatResponse{}
	var known []kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint
	// round has each member report all that it was told, and returns what the first knows then.
	round := func(members ...string) string {
		for range 4 {
			for _, id := range members {
				req := streamsReq("g", id, 0)
				req.ProcessID, req.UserEndpoint = new(id[:1]), &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: id[:1], Port: 80}
				if was := last[id]; was != nil {
					req = withTasks(streamsReq("g", id, was.MemberEpoch), was.ActiveTasks, was.StandbyTasks)
					req.EndpointInformationEpoch = was.EndpointInformationEpoch
				}
				resp := r.streams(req, nil)
				if resp.ActiveTasks == nil {
					resp.ActiveTasks, resp.StandbyTasks = req.ActiveTasks, req.StandbyTasks
				}
				if last[id] = resp; id == members[0] && resp.PartitionsByUserEndpoint != nil {
					known = resp.PartitionsByUserEndpoint
				}
				checkEachPartitionIsListedOnce(t, resp.PartitionsByUserEndpoint)
			}
		}
		text := ""
		for _, e := range known {
			text += fmt.Sprint(e.UserEndpoint.Host, " ", len(e.ActivePartitions[1].Partitions), " ", len(e.StandbyPartitions), "; ")
		}
		return text
	}
	if found := round("x1", "x2", "y1", "y2"); found != "x 4 1; y 4 1; " {
		t.Errorf("two instances: %s %+v", found, known)
	}
	r.reload()
	if known = nil; round("x1", "x2", "y1", "y2") != "" {
		t.Errorf("nothing has changed but the coordinator, and the endpoints are sent again: %+v", known)
	}
	r.o.Streams.AssignmentInterval = 1000 // For so long the tasks of the second to leave have no new owner.
	r.reload()
	r.streams(streamsReq("g", "y1", -1), nil)
	round("x1", "x2")
	r.streams(streamsReq("g", "y2", -1), nil)
	between := r.streams(streamsReq("g", "x1", last["x1"].MemberEpoch), nil, statusAssignmentDelayed).PartitionsByUserEndpoint
	if len(between) != 1 {
		t.Errorf("expected the endpoint that is left, found %+v", between)
	}
	checkEachPartitionIsListedOnce(t, between)
	r.pass(1000)
	if found := round("x1", "x2"); found != "x 8 0; " {
		t.Errorf("one has left: %s %+v", found, known)
	}
}

// Clients hash keys by the number of listed partitions, also in the middle of a rebalance.
func checkEachPartitionIsListedOnce(t *testing.T, list []kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint) {
	t.Helper()
	byTopic := map[string][]int32{}
	for _, e := range list {
		for _, active := range e.ActivePartitions {
			byTopic[active.Topic] = append(byTopic[active.Topic], active.Partitions...)
		}
	}

	for topic, partitions := range byTopic {
		slices.Sort(partitions)
		if !slices.Equal(partitions, []int32{0, 1, 2, 3, 4, 5, 6, 7}) {
			t.Errorf("the endpoints have the partitions %v of %s", partitions, topic)
		}
	}
}

// TestKindsOfGroupsKeepApart has each protocol try to join each kind of group, with a member and empty.
func TestKindsOfGroupsKeepApart(t *testing.T) {
	joins := map[string]func(r *rig, member string) int16{
		"classic": func(r *rig, _ string) int16 {
			a := r.send(atVersion(joinReq("g", ""), 3))
			r.pass(r.o.InitialRebalanceDelay)
			return get[*kmsg.JoinGroupResponse](r, a).ErrorCode
		},
		"consumer": func(r *rig, member string) int16 {
			return get[*kmsg.ConsumerGroupHeartbeatResponse](r, r.send(&kmsg.ConsumerGroupHeartbeatRequest{
				Group: "g", MemberID: member, SubscribedTopicNames: []string{"a"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
			})).ErrorCode
		},
		"share": func(r *rig, member string) int16 {
			return get[*kmsg.ShareGroupHeartbeatResponse](r, r.send(shareReq("g", member, 0, "a"))).ErrorCode
		},
		"streams": func(r *rig, member string) int16 {
			return get[*kmsg.StreamsGroupHeartbeatResponse](r, r.send(streamsReq("g", member, 0))).ErrorCode
		},
	}
	for _, empty := range []bool{false, true} {
		for kind, first := range joins {
			for other, second := range joins {
				if both := kind + other; kind == other || !strings.Contains(both, "share") && !strings.Contains(both, "streams") {
					continue
				}
				r := newRig(t)
				r.o.RetentionCheck = 1 << 40
				r.reload()
				r.code(kind, first(r, "m1"), nil)
				want, becomes := kerr.GroupIDNotFound, kind
				if empty {
					r.pass(100_000)
				}
				if both := kind + other; empty && (both == "classicstreams" || both == "streamsclassic") {
					want, becomes = nil, other
				} else if other == "classic" {
					want = kerr.InconsistentGroupProtocol
				}
				r.code(fmt.Sprintf("%s joins a %s group, empty: %v", other, kind, empty), second(r, "m2"), want)
				if r.reload(); len(r.listed(becomes)) != 1 {
					t.Errorf("%s has joined a %s group, empty: %v; found %v", other, kind, empty, r.listed())
				}
			}
		}
	}
}

func TestOtherRequestsToShareAndStreamsGroups(t *testing.T) {
	r := newStreamsRig(t)
	r.share(shareReq("share", "m", 0, "a"), nil)
	r.streams(streamsReq("streams", "m", 0), nil)
	for name, other := range map[string]string{"share": "streams", "streams": "share"} {
		r.heartbeat(name, "m", firstEpoch, kerr.UnknownMemberID)
		r.code("sync", get[*kmsg.SyncGroupResponse](r, r.send(syncReq(name, "m", firstEpoch))).ErrorCode, kerr.UnknownMemberID)
		r.code("leave", get[*kmsg.LeaveGroupResponse](r, r.send(leaveReq(name, "m"))).Members[0].ErrorCode, kerr.UnknownMemberID)
		r.code("describe", r.describe(name).ErrorCode, kerr.GroupIDNotFound)
		r.code("describe", get[*kmsg.ConsumerGroupDescribeResponse](r, r.send(&kmsg.ConsumerGroupDescribeRequest{Groups: []string{other}})).Groups[0].ErrorCode, kerr.GroupIDNotFound)
		leave := &kmsg.ConsumerGroupHeartbeatRequest{Group: name, MemberID: "m", MemberEpoch: epochLeave}
		r.code("leave", get[*kmsg.ConsumerGroupHeartbeatResponse](r, r.send(leave)).ErrorCode, kerr.GroupIDNotFound)
	}
	r.code("describe", r.describeShare("streams").ErrorCode, kerr.GroupIDNotFound)
	r.code("describe", r.streamsState("share", "").ErrorCode, kerr.GroupIDNotFound)
	r.commit("share", "m", firstEpoch, "a", 1, kerr.GroupIDNotFound)
	r.txnCommit(1, txnReq("share", 7, "a", 0, 1), kerr.GroupIDNotFound)
	if offset := r.fetch("share", "a"); offset != -1 {
		t.Errorf("a share group has the offset %d", offset)
	}
	deletes := func(group string) *kmsg.OffsetDeleteResponse {
		topics := []kmsg.OffsetDeleteRequestTopic{{Topic: "b", Partitions: make([]kmsg.OffsetDeleteRequestTopicPartition, 1)}}
		return get[*kmsg.OffsetDeleteResponse](r, r.send(&kmsg.OffsetDeleteRequest{Group: group, Topics: topics}))
	}
	r.code("delete offsets", deletes("share").ErrorCode, kerr.GroupIDNotFound)
	r.code("delete offsets", deletes("streams").Topics[0].Partitions[0].ErrorCode, kerr.GroupSubscribedToTopic)
	r.streams(streamsReq("streams", "m", -1), nil)
	r.code("delete offsets", deletes("streams").Topics[0].Partitions[0].ErrorCode, nil)
}

// streamsStore has each record of a Streams group, with all fields in use.
func streamsStore(t testing.TB) map[string][]byte {
	r := newStreamsRig(t)
	r.o.Streams.StandbyReplicas = 1
	r.reload()
	req := streamsReq("g", "m1", 0)
	req.RackID, req.UserEndpoint = new("rack"), &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "host", Port: 8080}
	req.ClientTags = []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: "zone", Value: "b"}}
	epoch := r.streams(req, nil).MemberEpoch
	r.streams(streamsReq("g", "m2", 0), nil)
	req = streamsReq("g", "m1", epoch)
	req.ShutdownApplication = true
	r.streams(req, nil, statusShutdown)
	return r.store
}

func TestStreamsRecordsOfVersion1(t *testing.T) {
	cg := golden(t, "testdata/streams-v1.txt", streamsStore(t)).group("g").consumer
	m := cg.members["m1"]
	if s := cg.streams; len(s.topology.Subtopologies) != 2 || s.standbys != 1 || s.shutdownBy != "m1" || len(m.revoking) != 8 || m.streams.endpoint.port != 8080 || m.streams.tags[0].value != "b" {
		t.Errorf("loaded: %+v with %+v", s, m)
	}
}

// FuzzLoadStreams loads records of any content, of share groups too. A Coordinator that has taken
// them must work, and write what the next can load.
func FuzzLoadStreams(f *testing.F) {
	store := streamsStore(f)
	f.Add(pack(store))
	for k := range store {
		fewer := maps.Clone(store)
		delete(fewer, k)
		f.Add(pack(fewer))
	}
	shared := newRig(f)
	shared.share(shareReq("g", "m1", 0, "a"), nil)
	f.Add(pack(shared.store))
	f.Fuzz(func(t *testing.T, data []byte) {
		r := newStreamsRig(t)
		for _, rec := range unpack(data) {
			r.store[rec.Key] = append([]byte{}, rec.Value...)
		}
		probe := New(r.o, r.topics)
		for _, k := range slices.Sorted(maps.Keys(r.store)) {
			if parsed, _ := parseKey(k); parsed.kind < kindConsumerFirst+byte(shareKind) || probe.Load(k, r.store[k]) != nil {
				return
			}
		}
		r.reload()
		for _, name := range r.c.names() {
			cg := r.c.group(name).consumer
			for _, id := range cg.ids() {
				r.send(withTasks(streamsReq(name, id, cg.members[id].epoch), nil, nil))
			}
			for _, id := range cg.ids() {
				r.send(shareReq(name, id, cg.members[id].epoch))
			}
			r.send(streamsReq(name, "new", 0))
			r.send(shareReq(name, "new", 0, "a", "b"))
			r.send(&kmsg.StreamsGroupDescribeRequest{Groups: []string{name}})
			r.describeShare(name)
		}
		r.pass(100_000)
	})
}
