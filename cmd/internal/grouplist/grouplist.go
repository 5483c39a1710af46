// Package grouplist lists a cluster's groups, and tells whether some may be missing.
//
// Each broker lists the groups that it coordinates when it is asked. So nobody lists those of a coordinator
// slot that has no leader, or that moves between two brokers' responses, and nobody reports an error.
package grouplist

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata"
)

// List is what the brokers have listed together.
type List struct {
	Groups kadm.ListedGroups
	// SlotsMissing counts the coordinator slots that no broker has listed. It is 0 if a broker does not say
	// which it has listed, as in Apache Kafka and before 0.4.0.
	SlotsMissing int
}

// Ask asks every broker. The error is a *kadm.ShardErrors, and the list then has the other brokers' groups.
func Ask(ctx context.Context, cl *kgo.Client) (List, error) {
	req := kmsg.NewPtrListGroupsRequest()
	req.UnknownTags.Set(metadata.ListedSlotsTag, nil)
	shards := cl.RequestSharded(ctx, req)

	list := List{Groups: kadm.ListedGroups{}}
	var responses []*kmsg.ListGroupsResponse
	var failed []kadm.ShardError

	for _, s := range shards {
		resp, _ := s.Resp.(*kmsg.ListGroupsResponse)
		err := s.Err
		if resp != nil {
			err = cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode))
		}
		if err != nil {
			failed = append(failed, kadm.ShardError{Req: s.Req, Err: err, Broker: s.Meta})
			continue
		}

		responses = append(responses, resp)
		for _, g := range resp.Groups {
			list.Groups[g.Group] = kadm.ListedGroup{
				Coordinator: s.Meta.NodeID, Group: g.Group, GroupType: g.GroupType, ProtocolType: g.ProtocolType, State: g.GroupState,
			}
		}
	}

	list.SlotsMissing = slotsMissing(responses)
	if len(failed) > 0 {
		return list, &kadm.ShardErrors{Name: kmsg.ListGroups.Name(), AllFailed: len(responses) == 0, Errs: failed}
	}
	return list, nil
}

func slotsMissing(responses []*kmsg.ListGroupsResponse) int {
	slots, listed := 0, map[int]bool{}

	for _, resp := range responses {
		told := false
		resp.UnknownTags.Each(func(tag uint32, marks []byte) {
			if tag != metadata.ListedSlotsTag {
				return
			}

			told, slots = true, max(slots, len(marks))
			for slot, mark := range marks {
				if mark != 0 {
					listed[slot] = true
				}
			}
		})
		if !told {
			return 0
		}
	}
	return slots - len(listed)
}
