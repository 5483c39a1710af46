package group

import (
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// LastAttempt is a Call's request by a partition's leader that is about to give a member a record
// for its last allowed delivery. The response is a *Verdict, which is no while the member has
// another such record. A member fetches from many brokers at once, so only the coordinator can
// keep a record that crashes it apart from those that have failed beside that record.
type LastAttempt struct {
	kmsg.ShareGroupHeartbeatRequest // Only GroupID and MemberID count.
	Topic                           [16]byte
	Partition                       int32
	Offset                          int64
	// LockMillis is how long the member may keep the record. 0 says that it has it no longer.
	LockMillis int64
}

// lastAttemptsMax bounds the last attempts that a group remembers.
const lastAttemptsMax = 10_000

// lastAttempt is the record that a member has for its last delivery. It is not stored: the next
// coordinator begins without any. It outlasts the member, whose fetches may still wait at brokers.
type lastAttempt struct {
	partition
	offset int64
	until  int64
}

func (c shares) lastAttempt(now int64, call *Call, r *LastAttempt) {
	g, no := c.groupOfKind(shareKind, r.GroupID)
	if no != nil {
		c.fail(call, no.err)
		return
	}

	cg := g.consumer
	maps.DeleteFunc(cg.lastAttempts, func(_ string, a lastAttempt) bool { return a.until <= now })

	asked := lastAttempt{partition{r.Topic, r.Partition}, r.Offset, now + r.LockMillis}
	granted := len(cg.lastAttempts) < lastAttemptsMax
	if has, busy := cg.lastAttempts[r.MemberID]; busy {
		granted = has.partition == asked.partition && has.offset == asked.offset
	}

	if granted {
		if cg.lastAttempts == nil {
			cg.lastAttempts = map[string]lastAttempt{}
		}
		cg.lastAttempts[r.MemberID] = asked
	}
	c.reply(call, &Verdict{Yes: granted})
}
