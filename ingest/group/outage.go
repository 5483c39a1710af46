package group

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// outage is why a group is out of service: a record of its own cannot be read,
// or it was about to write one that could not be. The slot's other groups do not
// notice. Its records stay as they are. DeleteGroups is the way out of the first
// kind, the next leader that of the second.
type outage struct {
	why  error
	keys []string // of its records, if it was not loaded
}

// loading knows the keys of the group whose records are being loaded: they are
// neighbours.
type loading struct {
	group string
	keys  []string
}

func (l *loading) add(group, key string) {
	if l.group != group {
		l.group, l.keys = group, nil
	}
	l.keys = append(l.keys, key)
}

// giveUp takes a group out of service that cannot be loaded.
func (c *Coordinator) giveUp(g *groupState, why error) {
	c.offsets.dropPending(g, func(spot, *pendingOffset) bool { return true })
	for topic, parts := range g.offsets {
		for p := range parts {
			c.offsets.unsetOffset(g, topic, p)
		}
	}
	g.classic, g.consumer = nil, nil
	g.out = &outage{why: why, keys: c.loading.keys}
}

// recordMax bounds a record's value, as the shard does, in bytes.
const recordMax = 4 << 20

// sound takes out of the write under way what no coordinator could load, with
// all that the same groups write: these are out of service from here on.
func (c *core) sound(records []Record) []Record {
	broken := c.broken
	for _, r := range records {
		if err := readable(r); err != nil {
			k, _ := parseKey(r.Key)
			if g := c.group(k.group); g != nil && g.out == nil {
				g.out = &outage{why: fmt.Errorf("it was about to write a record that cannot be read, key %x: %w", r.Key, err)}
				broken++
				if g.classic != nil {
					g.classic.abandon(kerr.CoordinatorNotAvailable)
				}
			}
		}
	}
	if c.broken = broken; broken == 0 {
		return records
	}
	var out []Record
	for _, r := range records {
		if k, _ := parseKey(r.Key); !c.group(k.group).isBroken() {
			out = append(out, r)
		}
	}
	return out
}

// isBroken: the group was put out of service after it was loaded.
func (g *groupState) isBroken() bool { return g != nil && g.out != nil && g.out.keys == nil }

func (c *core) isBroken(req kmsg.Request) bool {
	name, one := groupOf(req)
	return one && c.group(name).isBroken()
}

// readable reads a record as a coordinator does that takes over. Only what
// rests on what clients say can be wrong.
func readable(r Record) error {
	if len(r.Value) > recordMax {
		return fmt.Errorf("a value of %d bytes, expected %d at most", len(r.Value), recordMax)
	}
	k, err := parseKey(r.Key)
	if err != nil || r.Value == nil {
		return err
	}
	twice := false
	switch _, record := splitKind(k.kind); record {
	case kindConsumerTarget:
		_, twice, err = parseTarget(r.Value)
	case kindConsumerHas:
		_, twice, err = parseStanding(r.Value)
	}
	if err == nil && twice {
		err = errors.New("a partition is listed twice")
	}
	return err
}

// outOf answers a call to a group that is out of service, and tells whether it is.
func (c *Coordinator) outOf(call *Call) bool {
	name, one := groupOf(call.Request)
	if !one {
		return false
	}
	g := c.group(name)
	if g == nil || g.out == nil {
		return false
	}
	if _, ok := call.Request.(*kmsg.DeleteGroupsRequest); ok && !g.isBroken() {
		return false
	}
	c.fail(call, kerr.CoordinatorNotAvailable)
	return true
}

// groupOf is the group that a request is for, if it is for one.
func groupOf(req kmsg.Request) (string, bool) {
	switch r := req.(type) {
	case *kmsg.JoinGroupRequest:
		return r.Group, true
	case *kmsg.SyncGroupRequest:
		return r.Group, true
	case *kmsg.HeartbeatRequest:
		return r.Group, true
	case *kmsg.LeaveGroupRequest:
		return r.Group, true
	case *kmsg.OffsetCommitRequest:
		return r.Group, true
	case *kmsg.TxnOffsetCommitRequest:
		return r.Group, true
	case *EndTransaction:
		return r.Group, true
	case *kmsg.OffsetDeleteRequest:
		return r.Group, true
	case *kmsg.ConsumerGroupHeartbeatRequest:
		return r.Group, true
	case *kmsg.OffsetFetchRequest:
		if len(r.Groups) == 1 {
			return r.Groups[0].Group, true
		}
	case *kmsg.DescribeGroupsRequest:
		return only(r.Groups)
	case *kmsg.DeleteGroupsRequest:
		return only(r.Groups)
	case *kmsg.ConsumerGroupDescribeRequest:
		return only(r.Groups)
	case *kmsg.ShareGroupHeartbeatRequest:
		return r.GroupID, true
	case *IsAddedPartition:
		return r.GroupID, true
	case *LastAttempt:
		return r.GroupID, true
	case *kmsg.ShareGroupDescribeRequest:
		return only(r.GroupIDs)
	case *kmsg.StreamsGroupHeartbeatRequest:
		return r.Group, true
	case *kmsg.StreamsGroupDescribeRequest:
		return only(r.Groups)
	case *kmsg.AlterShareGroupOffsetsRequest:
		return r.GroupID, true
	case *kmsg.DeleteShareGroupOffsetsRequest:
		return r.GroupID, true
	}
	return "", false
}

func only(groups []string) (string, bool) {
	if len(groups) != 1 {
		return "", false
	}
	return groups[0], true
}
