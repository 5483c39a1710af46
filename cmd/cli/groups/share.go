package groups

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

func (c *coordinator) describeShare(ctx context.Context, name string) (*Group, error) {
	req := kmsg.NewPtrShareGroupDescribeRequest()
	req.GroupIDs = []string{name}
	resp, err := req.RequestWith(ctx, c)
	if err != nil || len(resp.Groups) != 1 {
		return nil, cmp.Or(err, errOmitted)
	}

	d := resp.Groups[0]
	if err := kerr.ErrorForCode(d.ErrorCode); err != nil {
		return nil, err
	}

	g := &Group{Type: Share, State: d.GroupState, Assignor: d.Assignor, Epoch: d.GroupEpoch, Coordinator: c.detail}
	for _, m := range d.Members {
		member := Member{ID: m.MemberID, Client: m.ClientID, Host: m.ClientHost, Topics: slices.Sorted(slices.Values(m.SubscribedTopicNames))}
		for _, t := range m.Assignment.TopicPartitions {
			member.Assigned.Add(t.Topic, t.Partitions...)
		}
		g.Members = append(g.Members, member)
	}

	slices.SortFunc(g.Members, byID)
	return g, nil
}

func byID(a, b Member) int { return cmp.Compare(a.ID, b.ID) }

// Offsets are where a group goes on: its committed offsets, or a share group's start offsets.
type Offsets struct {
	kadm.OffsetResponses
	// shares have the lags, which leave out records beyond the start offset that are finished.
	shares kadm.ShareOffsets
}

// OffsetsByName is the option for a client that calls FetchOffsets. From version 10 on, OffsetFetch has topics' ids,
// and the client asks any broker for their names. If that one hangs, the offsets come back without a topic.
func OffsetsByName() kgo.Opt {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.OffsetFetch.Int16(), 9)
	return kgo.MaxVersions(versions)
}

// FetchOffsets returns those of a group of any type.
func FetchOffsets(ctx context.Context, adm *kadm.Client, name, groupType string) (Offsets, error) {
	if groupType != Share {
		committed, err := adm.FetchOffsets(ctx, name)
		return Offsets{OffsetResponses: committed}, err
	}

	all, err := adm.DescribeShareGroupOffsets(ctx, name)
	d, ok := all[name]
	if err != nil || !ok {
		return Offsets{}, cmp.Or(err, errOmitted)
	}
	return OfShareGroup(d.Offsets), d.Err
}

// OfShareGroup converts a response to DescribeShareGroupOffsets.
func OfShareGroup(shares kadm.ShareOffsets) Offsets {
	o := Offsets{kadm.OffsetResponses{}, shares}
	shares.Each(func(s kadm.ShareOffset) {
		o.Add(kadm.OffsetResponse{Offset: kadm.Offset{Topic: s.Topic, Partition: s.Partition, At: s.StartOffset}, Err: s.Err})
	})
	return o
}

// Lag counts what is left to read of a partition whose log has the offsets from start up to end.
// A broker that reports no lag for a share group leaves all from the start offset on to be counted.
func (o Offsets) Lag(topic string, partition int32, start, end int64) int64 {
	at, _ := o.Lookup(topic, partition)
	lag := max(end-max(at.At, start), 0)
	if s, ok := o.shares.Lookup(topic, partition); ok && s.Lag >= 0 {
		return min(s.Lag, lag)
	}
	return lag
}
