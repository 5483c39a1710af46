package group

import (
	"hash/fnv"

	"github.com/twmb/franz-go/pkg/kerr"
)

// fencedMembers are consumers that think they are members, and were told that they are not. Each has until when it counts.
//
// A Java consumer forgets its epoch when it hears that. Until it has joined again, it commits its position with epoch -1,
// which an empty group takes from anybody. After a loss that position is beyond work whose results are gone.
// The member id alone does not give it away: a consumer that has left and then assigns its own partitions sends one too.
//
// No record has them, since they join again within moments.
type fencedMembers struct {
	// Once newer is full, it takes the place of older. So the last fencedMax are always known.
	newer, older map[uint64]int64
}

const (
	// fencedFor is how long in ms a fenced member may take to join again: twice the default of max.poll.interval.ms.
	fencedFor = 600_000
	fencedMax = 10_000
)

// fencedKey is a hash, since clients choose the names, and these can be long.
func fencedKey(group, member string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(key(group, kindConsumerMember, member))) // never fails
	return h.Sum64()
}

func (s *fencedMembers) has(now int64, group, member string) bool {
	if s.newer == nil {
		return false
	}

	k := fencedKey(group, member)
	return now < max(s.newer[k], s.older[k])
}

func (s *fencedMembers) add(now int64, group, member string) {
	if s.newer == nil || len(s.newer) >= fencedMax {
		s.older = s.newer
		s.newer = map[uint64]int64{}
	}
	s.newer[fencedKey(group, member)] = now + fencedFor
}

func (s *fencedMembers) remove(group, member string) {
	k := fencedKey(group, member)
	delete(s.newer, k)
	delete(s.older, k)
}

// afterBeat follows a heartbeat that joins or stays, and returns what it is refused with.
//
// A group that is missing may be younger than what a restore has brought back. GROUP_ID_NOT_FOUND would end its clients for good.
func (c *core) afterBeat(now int64, group, member string, epoch int32, refused *refusal) *refusal {
	if refused == nil {
		if epoch == epochJoin {
			c.fenced.remove(group, member)
		}
		return nil
	}

	if refused.err == kerr.GroupIDNotFound && c.group(group) == nil {
		refused = unknownMember(member, group)
	}
	if refused.err == kerr.UnknownMemberID {
		c.fenced.add(now, group, member)
	}
	return refused
}
