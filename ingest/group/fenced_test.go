package group

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// dismiss has the coordinator begin as it does after a loss.
func (r *rig) dismiss() {
	apply(r.store, Write{Records: DismissConsumers(func(yield func(string, []byte) bool) {
		for _, key := range slices.Sorted(maps.Keys(r.store)) {
			if !yield(key, r.store[key]) {
				return
			}
		}
	})})
	r.reload()
}

// beatOf sends a heartbeat of KIP-848 to the group g, and returns the member's epoch.
func (r *rig) beatOf(member string, epoch int32, want *kerr.Error) int32 {
	r.t.Helper()
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, "g", member, epoch
	if epoch == epochJoin {
		joins("a")(req)
	}

	resp := get[*kmsg.ConsumerGroupHeartbeatResponse](r, r.send(req))
	r.code("heartbeat of "+member, resp.ErrorCode, want)
	return resp.MemberEpoch
}

func TestAFencedMemberCommitsNothingUntilItHasJoinedAgain(t *testing.T) {
	for name, lose := range map[string]func(*rig){
		"its group is older than the checkpoint":   (*rig).dismiss,
		"its group is younger than the checkpoint": func(r *rig) { clear(r.store); r.reload() },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			epoch := r.beatOf("m", epochJoin, nil)
			lose(r)

			r.beatOf("m", epoch, kerr.UnknownMemberID)
			r.commit("g", "m", -1, "a", 9, kerr.UnknownMemberID)
			r.commit("g", "", -1, "a", 1, nil) // as a tool does

			r.commit("g", "m", r.beatOf("m", epochJoin, nil), "a", 2, nil)
			r.beatOf("m", epochLeave, nil)
			r.commit("g", "m", -1, "a", 3, nil) // it assigns its own partitions now
		})
	}
}

func TestFencedMembersAreForgotten(t *testing.T) {
	r := newRig(t)
	const members = 3*fencedMax + 1
	for i := range members {
		r.c.afterBeat(r.now, "g", fmt.Sprint(i), 1, unknownMember("m", "g"))
	}
	if kept := len(r.c.fenced.newer) + len(r.c.fenced.older); kept > 2*fencedMax {
		t.Fatalf("expected at most %d fenced members, found %d", 2*fencedMax, kept)
	}

	oldest := fmt.Sprint(members - fencedMax)
	r.commit("g", oldest, -1, "a", 1, kerr.UnknownMemberID)
	r.beatOf(oldest, epochJoin, nil)
	r.beatOf(oldest, epochLeave, nil)
	r.commit("g", oldest, -1, "a", 1, nil)

	r.beatOf("m", 1, kerr.UnknownMemberID)
	r.pass(fencedFor)
	r.commit("g", "m", -1, "a", 1, nil)
}

func TestStreamsMembersJoinAgainAfterALoss(t *testing.T) {
	r := newStreamsRig(t)
	epoch := r.streams(streamsReq("g", "m", epochJoin), nil).MemberEpoch
	shared := r.share(shareReq("s", "m", epochJoin, "a"), nil).MemberEpoch

	stop := streamsReq("g", "m", epoch)
	stop.ShutdownApplication = true
	r.streams(stop, nil, statusShutdown)
	r.dismiss()

	r.share(shareReq("s", "m", shared), nil)
	r.streams(streamsReq("g", "m", epoch), kerr.UnknownMemberID)
	if resp := r.streams(streamsReq("g", "m", epochJoin), nil); len(taskNames(resp.ActiveTasks)) != 16 {
		t.Fatalf("expected all 16 tasks, found %+v", resp)
	}
}
