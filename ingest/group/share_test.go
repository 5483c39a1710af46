package group

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func shareReq(group, member string, epoch int32, topics ...string) *kmsg.ShareGroupHeartbeatRequest {
	return &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: group, MemberID: member, MemberEpoch: epoch, SubscribedTopicNames: topics}
}

func (r *rig) share(req *kmsg.ShareGroupHeartbeatRequest, want *kerr.Error) *kmsg.ShareGroupHeartbeatResponse {
	r.t.Helper()
	resp := get[*kmsg.ShareGroupHeartbeatResponse](r, r.send(req))
	r.code("share heartbeat of "+req.MemberID, resp.ErrorCode, want)
	return resp
}

func (r *rig) describeShare(group string) kmsg.ShareGroupDescribeResponseGroup {
	return get[*kmsg.ShareGroupDescribeResponse](r, r.send(&kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: []string{group}})).Groups[0]
}

func (r *rig) deleteOne(group string, want *kerr.Error) {
	r.t.Helper()
	r.code("deleting "+group, get[*kmsg.DeleteGroupsResponse](r, r.send(&kmsg.DeleteGroupsRequest{Groups: []string{group}})).Groups[0].ErrorCode, want)
}

func (r *rig) listed(types ...string) (out []string) {
	for _, g := range get[*kmsg.ListGroupsResponse](r, r.send(&kmsg.ListGroupsRequest{Version: 5, TypesFilter: types})).Groups {
		out = append(out, fmt.Sprint(g.Group, " ", g.GroupType, " ", g.ProtocolType, " ", g.GroupState))
	}
	return out
}

func TestAShareGroupsLife(t *testing.T) {
	r := newRig(t)
	r.o.ShareMaxSize = 2
	r.reload()
	offsets := func(name string, alter, del *kerr.Error) {
		t.Helper()
		r.code("delete offsets", get[*kmsg.DeleteShareGroupOffsetsResponse](r, r.send(&kmsg.DeleteShareGroupOffsetsRequest{GroupID: name})).ErrorCode, del)
		r.code("alter offsets", get[*kmsg.AlterShareGroupOffsetsResponse](r, r.send(&kmsg.AlterShareGroupOffsetsRequest{GroupID: name})).ErrorCode, alter)
	}
	r.share(shareReq("s", "m1", 1), kerr.UnknownMemberID)
	r.share(shareReq("s", "m1", 0), kerr.InvalidRequest)
	offsets("s", nil, kerr.GroupIDNotFound)
	r.reload()
	offsets("s", nil, nil)

	first := r.share(shareReq("s", "m1", 0, "a"), nil)
	if first.MemberEpoch != firstEpoch || len(first.Assignment.TopicPartitions[0].Partitions) != 8 || first.HeartbeatIntervalMillis != 5000 {
		t.Fatalf("the first member is told %+v", first)
	}
	r.share(shareReq("s", "m2", 0, "a"), nil)
	r.share(shareReq("s", "m3", 0, "a"), kerr.GroupMaxSizeReached)
	r.share(shareReq("s", "m1", 99), kerr.FencedMemberEpoch)
	offsets("s", kerr.NonEmptyGroup, kerr.NonEmptyGroup)
	r.deleteOne("s", kerr.NonEmptyGroup)
	if found := r.listed("Share"); !slices.Equal(found, []string{"s share share Stable"}) {
		t.Errorf("listed: %v", found)
	}
	r.share(shareReq("s", "m1", -1), nil)
	r.share(shareReq("s", "m1", first.MemberEpoch), kerr.UnknownMemberID)
	r.pass(r.o.Share.SessionTimeout + 3*r.o.RetentionCheck)
	if g := r.describeShare("s"); g.GroupState != "Empty" {
		t.Fatalf("after the last session has ended: %+v", g)
	}
	r.deleteOne("s", nil)
	if len(r.store) > 0 {
		t.Errorf("records are left: %q", slices.Sorted(maps.Keys(r.store)))
	}
}

func TestAShareMemberLosesTheTopicsThatItUnsubscribes(t *testing.T) {
	r := newRig(t)
	epoch := r.share(shareReq("s", "m1", 0, "a"), nil).MemberEpoch
	r.pass(5000)
	r.share(shareReq("s", "m1", epoch, "b"), nil)
	if found := r.describeShare("s").Members[0].Assignment.TopicPartitions; len(found) != 1 || found[0].Topic != "b" {
		t.Errorf("expected partitions of b alone, found %+v", found)
	}
}

func TestShareRecordsOfVersion1(t *testing.T) {
	r := newRig(t)
	r.o.FeatureLevel = nil
	r.reload()
	r.share(shareReq("s", "m1", 0, "a", "no such topic"), nil)
	c := golden(t, "testdata/share-v1.txt", r.store)
	if g := c.group("s"); !g.is(shareKind) || len(g.consumer.members["m1"].assigned) != 8 {
		t.Errorf("loaded: %+v", g.consumer)
	}
	for k, v := range r.store {
		if out := NewExport().Put(k, v); len(out) > 0 {
			t.Errorf("record %q is exported as that of a consumer group", k)
		}
	}
}

// sharedPartitions counts the partitions that some member has been told to fetch.
func (r *rig) sharedPartitions(group string) int {
	all := map[partition]bool{}
	if g := r.c.group(group); g != nil {
		for _, m := range g.consumer.members {
			for _, h := range m.assigned {
				all[h.partition] = true
			}
		}
	}
	return len(all)
}

// sharer is a share consumer as far as its heartbeats go.
type sharer struct {
	epoch int32
	has   []kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition
}

// TestRandomShareGroups loses members, responses and coordinators. Once all is quiet, each
// member must know of partitions, and each partition must have a member that knows of it.
func TestRandomShareGroups(t *testing.T) {
	for seed := range uint64(8) {
		rnd, r, clients := rand.New(rand.NewPCG(seed, 932)), newRig(t), map[string]*sharer{}
		beat := func(id string, lost bool) {
			c, req := clients[id], shareReq("s", id, clients[id].epoch)
			if c.epoch == 0 {
				req.SubscribedTopicNames = []string{"a"}
			}
			before := r.sharedPartitions("s")
			resp := get[*kmsg.ShareGroupHeartbeatResponse](r, r.send(req))
			if after := r.sharedPartitions("s"); after < before {
				t.Fatalf("seed %d: %d partitions had a member, and after a heartbeat of %s %d have", seed, before, id, after)
			}
			switch {
			case lost:
			case resp.ErrorCode != 0:
				*c = sharer{}
			case resp.Assignment != nil:
				c.has = resp.Assignment.TopicPartitions
				fallthrough
			default:
				c.epoch = resp.MemberEpoch
			}
		}
		for range 150 {
			id := fmt.Sprint("m", rnd.IntN(3+4*int(seed)))
			switch n := rnd.IntN(20); {
			case n == 0:
				r.reload()
			case n == 1:
				delete(clients, id)
			case clients[id] == nil:
				clients[id] = &sharer{}
			default:
				beat(id, n < 6)
			}
			r.pass(rnd.Int64N(1500))
		}
		for range 14 {
			r.pass(5000)
			for _, id := range slices.Sorted(maps.Keys(clients)) {
				beat(id, false)
			}
		}
		holders := make([]int, 8)
		for id, c := range clients {
			if len(c.has) == 0 {
				t.Fatalf("seed %d: %s has nothing", seed, id)
			}
			for _, p := range c.has[0].Partitions {
				holders[p]++
			}
		}
		if want := (len(clients) + 7) / 8; slices.Min(holders) != want || slices.Max(holders) != want || len(r.describeShare("s").Members) != len(clients) {
			t.Fatalf("seed %d: %d members, and the partitions have %v", seed, len(clients), holders)
		}
	}
}
