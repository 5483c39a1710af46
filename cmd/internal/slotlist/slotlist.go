// Package slotlist lists a cluster's groups and transactional ids, and tells whether some may be missing.
//
// Each broker lists those that it coordinates when it is asked. So nobody lists those of a coordinator
// slot that has no leader, or that moves between two brokers' responses, and nobody reports an error.
package slotlist

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata"
)

// Missing counts the coordinator slots that no broker has listed.
type Missing int

// Unknown means that a broker does not say which slots it has listed, as in Apache Kafka and before 0.4.0.
const Unknown Missing = -1

// Err returns a retriable error if slots are missing. what names the things that were listed.
func (m Missing) Err(what string) error {
	if m <= 0 {
		return nil
	}
	return fmt.Errorf("%s may be missing, since no broker has listed those of %d of the coordinator slots. `thermocline status` says why: %w",
		what, m, kerr.CoordinatorNotAvailable)
}

// Groups asks every broker. The error is a *kadm.ShardErrors, and the list then has the other brokers' groups.
func Groups(ctx context.Context, cl *kgo.Client) (kadm.ListedGroups, Missing, error) {
	req := kmsg.NewPtrListGroupsRequest()
	req.UnknownTags.Set(metadata.ListedSlotsTag, nil)

	list := kadm.ListedGroups{}
	missing, err := ask(ctx, cl, req, func(broker int32, resp *kmsg.ListGroupsResponse) (kmsg.Tags, error) {
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return kmsg.Tags{}, err
		}

		for _, g := range resp.Groups {
			list[g.Group] = kadm.ListedGroup{
				Coordinator: broker, Group: g.Group, GroupType: g.GroupType, ProtocolType: g.ProtocolType, State: g.GroupState,
			}
		}
		return resp.UnknownTags, nil
	})
	return list, missing, err
}

// Transactions is Groups for the transactional ids of some producers, or of all.
func Transactions(ctx context.Context, cl *kgo.Client, producers []int64) (kadm.ListedTransactions, Missing, error) {
	req := kmsg.NewPtrListTransactionsRequest()
	req.ProducerIDFilters = producers
	req.UnknownTags.Set(metadata.ListedSlotsTag, nil)

	list := kadm.ListedTransactions{}
	missing, err := ask(ctx, cl, req, func(broker int32, resp *kmsg.ListTransactionsResponse) (kmsg.Tags, error) {
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return kmsg.Tags{}, err
		}

		for _, t := range resp.TransactionStates {
			list[t.TransactionalID] = kadm.ListedTransaction{
				Coordinator: broker, TxnID: t.TransactionalID, ProducerID: t.ProducerID, State: t.TransactionState,
			}
		}
		return resp.UnknownTags, nil
	})
	return list, missing, err
}

// ask sends a request to every broker. take is given each response, and returns its tagged fields.
func ask[R kmsg.Response](ctx context.Context, cl *kgo.Client, req kmsg.Request, take func(broker int32, resp R) (kmsg.Tags, error)) (Missing, error) {
	var taken []kmsg.Tags
	var failed []kadm.ShardError

	for _, s := range cl.RequestSharded(ctx, req) {
		var tags kmsg.Tags
		err := s.Err
		if err == nil {
			tags, err = take(s.Meta.NodeID, s.Resp.(R))
		}

		if err != nil {
			failed = append(failed, kadm.ShardError{Req: s.Req, Err: err, Broker: s.Meta})
		} else {
			taken = append(taken, tags)
		}
	}

	if len(failed) > 0 {
		return missingFrom(taken), &kadm.ShardErrors{Name: kmsg.NameForKey(req.Key()), AllFailed: len(taken) == 0, Errs: failed}
	}
	return missingFrom(taken), nil
}

func missingFrom(responses []kmsg.Tags) Missing {
	slots, listed := 0, map[int]bool{}

	for _, tags := range responses {
		told := false
		tags.Each(func(tag uint32, marks []byte) {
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
			return Unknown
		}
	}
	return Missing(slots - len(listed))
}
