package group

import (
	"hash/fnv"

	"github.com/twmb/franz-go/pkg/kerr"
)

// strays are consumers that think they are members, and were told that they are not. Each has until when it counts.
//
// A Java consumer forgets its epoch when it hears that. Until it has joined again, it commits its position with epoch -1,
// which an empty group takes from anybody. After a loss that position is beyond work whose results are gone.
// The member id alone does not give it away: a consumer that has left and then assigns its own partitions sends one too.
//
// No record has them, since they join again within moments.
type strays map[uint64]int64

const (
	// strayFor is how long in ms a stray may take to join again: twice the default of max.poll.interval.ms.
	strayFor  = 600_000
	straysMax = 10_000
)

// strayKey is a hash, since clients choose the names, and these can be long.
func strayKey(group, member string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(key(group, kindConsumerMember, member))) // never fails
	return h.Sum64()
}

func (s strays) has(now int64, group, member string) bool {
	return len(s) > 0 && now < s[strayKey(group, member)]
}

// afterBeat follows a heartbeat that joins or stays, and returns what it is refused with.
//
// A group that is missing may be younger than what a restore has brought back. GROUP_ID_NOT_FOUND would end its clients for good.
func (c *core) afterBeat(now int64, group, member string, epoch int32, refused *refusal) *refusal {
	if refused == nil {
		if epoch == epochJoin {
			delete(c.strays, strayKey(group, member))
		}
		return nil
	}

	if refused.err == kerr.GroupIDNotFound && c.group(group) == nil {
		refused = unknownMember(member, group)
	}
	if refused.err == kerr.UnknownMemberID {
		if len(c.strays) >= straysMax {
			clear(c.strays)
		}
		c.strays[strayKey(group, member)] = now + strayFor
	}
	return refused
}
