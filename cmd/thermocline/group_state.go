package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/cmd/cli"
	"thermocline/cmd/cli/groups"
)

// groupState is one group as its coordinator tells it, in one form for groups
// of all types.
type groupState struct {
	Group string `json:"group"`
	// Type is classic, consumer, share or streams.
	Type  string `json:"type"`
	State string `json:"state"`
	// Protocol is "consumer", "connect" or empty, as in the list.
	Protocol string `json:"protocol"`
	// Assignor divides the partitions: cooperative-sticky, range, uniform.
	Assignor string `json:"assignor"`
	// Epoch counts a group's changes; -1 for a classic one.
	Epoch           int32  `json:"epoch"`
	Coordinator     int32  `json:"coordinator"`
	CoordinatorAddr string `json:"coordinator_address"`
	// Lag is the sum over the partitions whose lag is known.
	Lag int64 `json:"lag"`
	// Unknown counts the partitions whose offsets or ends could not be read.
	Unknown int `json:"unknown_partitions,omitempty"`
	// Uncommitted counts the partitions of the group's topics of which it has
	// no committed offset; UncommittedRecords is what is in them.
	Uncommitted        int   `json:"uncommitted_partitions"`
	UncommittedRecords int64 `json:"uncommitted_records"`

	Members []groupMember `json:"members"`
	Offsets []groupOffset `json:"offsets"`
	// Topology is a Streams group's.
	Topology *groups.Topology `json:"topology,omitempty"`

	missing bool // it does not exist yet
}

// groupMember is one member and what it reads.
type groupMember struct {
	ID       string `json:"id"`
	Instance string `json:"instance,omitempty"`
	Client   string `json:"client"`
	Host     string `json:"host"`
	// Topics is what it has subscribed to, Assigned what it has now.
	Topics   []string           `json:"topics"`
	Assigned map[string][]int32 `json:"assigned"`
	// Target is what it is to have, where that differs (type consumer).
	Target map[string][]int32 `json:"target,omitempty"`
	// Tasks is what a member of a Streams group has, TargetTasks what it is to have, where that differs.
	Tasks       *groups.Tasks `json:"tasks,omitempty"`
	TargetTasks *groups.Tasks `json:"target_tasks,omitempty"`
}

// name tells the member from the others.
func (m groupMember) name() string { return cmp.Or(m.Instance, m.ID) }

// groupOffset is how far the group has read one partition. A number that is
// not there is nil.
type groupOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Committed is the start offset in a share group.
	Committed *int64 `json:"committed"`
	Start     *int64 `json:"start"`
	End       *int64 `json:"end"`
	// Stable is where an open transaction begins, if that is ahead of the group.
	Stable *int64 `json:"stable,omitempty"`
	// Lag is what is in the log from the committed offset on, less what a share group has finished.
	Lag      *int64 `json:"lag"`
	Member   string `json:"member,omitempty"`
	Metadata string `json:"metadata,omitempty"`
	Problem  string `json:"problem,omitempty"`
	// Members stands for Member in a share group, where several read a partition.
	Members []string `json:"members,omitempty"`
}

// loadGroup asks for everything about one group, again until a time if its
// coordinator cannot be asked.
func loadGroup(ctx context.Context, adm groupClient, name string, until time.Time) (*groupState, error) {
	g, err := askGroup(ctx, adm, name, until)
	if err != nil {
		return nil, fmt.Errorf("group %s: %w", cli.Shown(name), err)
	}
	var committed groups.Offsets
	err = patiently(ctx, until, func() (err error) {
		committed, err = groups.FetchOffsets(ctx, adm.Client, name, g.Type)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("group %s: fetching its offsets: %w", cli.Shown(name), cli.Refused(err, ""))
	}
	g.addOffsets(committed.OffsetResponses)
	var topics []string
	for _, o := range g.Offsets {
		topics = append(topics, o.Topic)
	}
	topics = slices.Compact(topics) // the offsets are sorted
	if len(topics) == 0 {
		return g, nil
	}
	starts, ends, err := logBounds(ctx, adm.Client, topics)
	if err != nil {
		return nil, fmt.Errorf("group %s: fetching its partitions' end offsets: %w", cli.Shown(name), err)
	}
	g.measure(committed, starts, ends)
	stable, _ := adm.ListCommittedOffsets(ctx, topics...) // the lag holds without them
	g.findTransactions(stable)
	return g, nil
}

// loadGroupAs is loadGroup for a group that is about to be made if it does not exist. One that
// does must be of the type, unless that is empty.
func loadGroupAs(ctx context.Context, adm groupClient, name, groupType string) (*groupState, error) {
	until := time.Now().Add(coordinatorWithin)
	g, err := loadGroup(ctx, adm, name, until)
	switch {
	case err == nil && groupType != "" && g.Type != groupType:
		return nil, fmt.Errorf("group %s is of type %s, not %s: choose another name, or delete it first", cli.Shown(name), g.Type, groupType)
	case !errors.Is(err, kerr.GroupIDNotFound):
		return g, err
	case groupType == groups.Share:
		if err := patiently(ctx, until, func() error { return groups.CheckShareGroups(ctx, adm.kafka, name) }); err != nil {
			return nil, fmt.Errorf("group %s: %w", cli.Shown(name), err)
		}
	}
	return &groupState{Group: name, Type: groupType, missing: true}, nil
}

// findTransactions notes where readers of committed records wait. stable is asked for after the
// ends, so that it lies before one only by a transaction.
func (g *groupState) findTransactions(stable kadm.ListedOffsets) {
	for i := range g.Offsets {
		o := &g.Offsets[i]
		s, ok := stable.Lookup(o.Topic, o.Partition)
		if ok && s.Err == nil && o.End != nil && s.Offset < *o.End && (o.Committed == nil || *o.Committed <= s.Offset) {
			o.Stable = &s.Offset
		}
	}
}

// note is what is wrong with a partition, or what its reader may be waiting for.
func (o *groupOffset) note() string {
	if o.Problem != "" || o.Stable == nil {
		return o.Problem
	}
	return fmt.Sprintf("read_committed waits at %d for a transaction: thermocline txn list --state ongoing", *o.Stable)
}

// logBounds asks for the first and the next offset of every partition. What
// cannot be told is an error of that partition alone.
func logBounds(ctx context.Context, adm *kadm.Client, topics []string) (starts, ends kadm.ListedOffsets, err error) {
	var partly *kadm.ShardErrors
	starts, err = adm.ListStartOffsets(ctx, topics...)
	if err != nil && !errors.As(err, &partly) {
		return nil, nil, err
	}
	ends, err = adm.ListEndOffsets(ctx, topics...)
	if err != nil && !errors.As(err, &partly) {
		return nil, nil, err
	}
	return starts, ends, nil
}

func fromConsumerGroup(d kadm.DescribedConsumerGroup) *groupState {
	g := &groupState{
		Group: d.Group, Type: "consumer", State: d.State, Protocol: "consumer", Assignor: d.AssignorName, Epoch: d.Epoch,
		Coordinator: d.Coordinator.NodeID, CoordinatorAddr: brokerAddr(d.Coordinator), Members: []groupMember{}, Offsets: []groupOffset{},
	}
	for _, m := range d.Members {
		member := groupMember{ID: m.MemberID, Client: m.ClientID, Host: m.ClientHost, Topics: m.SubscribedTopics, Assigned: sortedSet(m.Assignment)}
		if m.InstanceID != nil {
			member.Instance = *m.InstanceID
		}
		if m.SubscribedTopicRegex != nil && *m.SubscribedTopicRegex != "" {
			member.Topics = append(member.Topics, "/"+*m.SubscribedTopicRegex+"/")
		}
		if target := sortedSet(m.TargetAssignment); !maps.EqualFunc(target, member.Assigned, slices.Equal) {
			member.Target = target
		}
		g.Members = append(g.Members, member)
	}
	return g
}

func fromClassicGroup(d kadm.DescribedGroup) *groupState {
	g := &groupState{
		Group: d.Group, Type: "classic", State: d.State, Protocol: d.ProtocolType, Assignor: d.Protocol, Epoch: -1,
		Coordinator: d.Coordinator.NodeID, CoordinatorAddr: brokerAddr(d.Coordinator), Members: []groupMember{}, Offsets: []groupOffset{},
	}
	for _, m := range d.Members {
		member := groupMember{ID: m.MemberID, Client: m.ClientID, Host: m.ClientHost, Assigned: map[string][]int32{}}
		if m.InstanceID != nil {
			member.Instance = *m.InstanceID
		}
		if join, ok := m.Join.AsConsumer(); ok {
			member.Topics = slices.Sorted(slices.Values(join.Topics))
		}
		if has, ok := m.Assigned.AsConsumer(); ok {
			for _, t := range has.Topics {
				member.Assigned[t.Topic] = slices.Sorted(slices.Values(t.Partitions))
			}
		}
		g.Members = append(g.Members, member)
	}
	return g
}

func fromShareOrStreamsGroup(name string, d *groups.Group) *groupState {
	g := &groupState{
		Group: name, Type: d.Type, State: d.State, Protocol: d.Type, Assignor: d.Assignor, Epoch: d.Epoch, Topology: d.Topology,
		Coordinator: d.Coordinator.NodeID, CoordinatorAddr: brokerAddr(d.Coordinator), Members: []groupMember{}, Offsets: []groupOffset{},
	}
	for _, m := range d.Members {
		g.Members = append(g.Members, groupMember{
			ID: m.ID, Instance: m.Instance, Client: m.Client, Host: m.Host,
			Topics: append([]string{}, m.Topics...), Assigned: sortedSet(m.Assigned), Tasks: m.Tasks, TargetTasks: m.Target,
		})
	}
	return g
}

func brokerAddr(b kadm.BrokerDetail) string { return fmt.Sprintf("%s:%d", b.Host, b.Port) }

func sortedSet(s kadm.TopicsSet) map[string][]int32 {
	out := map[string][]int32{}
	for t, ps := range s {
		out[t] = slices.Sorted(maps.Keys(ps))
	}
	return out
}

// addOffsets lists every partition that has a committed offset or a reader.
func (g *groupState) addOffsets(committed kadm.OffsetResponses) {
	type place struct {
		topic     string
		partition int32
	}
	rows := map[place]*groupOffset{}
	row := func(topic string, partition int32) *groupOffset {
		at := place{topic, partition}
		if rows[at] == nil {
			rows[at] = &groupOffset{Topic: topic, Partition: partition}
		}
		return rows[at]
	}
	committed.Each(func(r kadm.OffsetResponse) {
		if r.Err != nil {
			row(r.Topic, r.Partition).Problem = cli.Refused(r.Err, "").Error()
		} else if r.At >= 0 {
			o := row(r.Topic, r.Partition)
			o.Committed, o.Metadata = &r.At, r.Metadata
		}
	})
	for _, m := range g.Members {
		for topic, partitions := range m.Assigned {
			for _, p := range partitions {
				if o := row(topic, p); g.Type == groups.Share {
					o.Members = append(o.Members, m.name())
				} else {
					o.Member = m.name()
				}
			}
		}
	}
	for _, o := range rows {
		g.Offsets = append(g.Offsets, *o)
	}
	slices.SortFunc(g.Offsets, func(a, b groupOffset) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// measure compares the committed offsets with the logs.
func (g *groupState) measure(committed groups.Offsets, starts, ends kadm.ListedOffsets) {
	g.countUncommitted(starts, ends)
	g.Lag, g.Unknown = 0, 0
	for i := range g.Offsets {
		o := &g.Offsets[i]
		start, end, problem := bounds(o.Topic, o.Partition, starts, ends)
		o.Problem = cmp.Or(o.Problem, problem)
		if o.Problem != "" {
			g.Unknown++
		}
		if problem != "" {
			continue
		}

		o.Start, o.End = &start, &end
		if o.Committed == nil {
			continue
		}
		lag := committed.Lag(o.Topic, o.Partition, start, end)
		o.Lag = &lag
		g.Lag += lag
		switch {
		case *o.Committed < start && g.Type == groups.Share:
			o.Problem = fmt.Sprintf("the start offset is below the log's start: up to %d unfinished records are gone", start-*o.Committed)
		case *o.Committed < start:
			o.Problem = fmt.Sprintf("committed below the log's start: %d records are gone", start-*o.Committed)
		case *o.Committed > end:
			o.Problem = "committed beyond the log's end"
		}
	}
}

// countUncommitted counts what no lag tells of, in the topics of the group's
// offsets. A partition whose committed offset could not be told is not among it.
func (g *groupState) countUncommitted(starts, ends kadm.ListedOffsets) {
	known := map[partitionOf]bool{}
	for _, o := range g.Offsets {
		known[partitionOf{o.Topic, o.Partition}] = o.Committed != nil || o.Problem != ""
	}
	g.Uncommitted, g.UncommittedRecords = 0, 0
	ends.Each(func(e kadm.ListedOffset) {
		start, end, problem := bounds(e.Topic, e.Partition, starts, ends)
		if problem == "" && !known[partitionOf{e.Topic, e.Partition}] {
			g.Uncommitted++
			g.UncommittedRecords += end - start
		}
	})
}

// measured counts the partitions whose lag is known.
func (g *groupState) measured() (partitions int) {
	for _, o := range g.Offsets {
		if o.Lag != nil {
			partitions++
		}
	}
	return partitions
}

// lagText is the total lag, and what it leaves out.
func (g *groupState) lagText() string {
	measured, leftOut := g.measured(), g.leftOutText()
	if leftOut == "" {
		return fmt.Sprintf("lag %d", g.Lag)
	}
	return fmt.Sprintf("lag %d in %d %s; %s", g.Lag, measured, cli.Plural(measured, "partition", "partitions"), leftOut)
}

// inVisibleTopics qualifies the lack of offsets, since brokers leave out the other topics without a word.
const inVisibleTopics = "in any topic that this user may describe"

// leftOutText is empty when the total lag has every partition.
func (g *groupState) leftOutText() string {
	if len(g.Offsets) == 0 {
		return fmt.Sprintf("no %s %s", g.offsetName(), inVisibleTopics)
	}

	var parts []string
	if g.Unknown > 0 {
		parts = append(parts, fmt.Sprintf("the lag of %d %s could not be read", g.Unknown, cli.Plural(g.Unknown, "partition", "partitions")))
	}
	if g.Uncommitted > 0 {
		parts = append(parts, fmt.Sprintf("%d %s no %s (%d %s)", g.Uncommitted, cli.Plural(g.Uncommitted, "partition has", "partitions have"), g.offsetName(),
			g.UncommittedRecords, cli.Plural(int(min(g.UncommittedRecords, 2)), "record", "records")))
	}
	return strings.Join(parts, "; ")
}

// offsetName is what the group's type calls its position in a partition.
func (g *groupState) offsetName() string {
	if g.Type == groups.Share {
		return "start offset"
	}
	return "committed offset"
}

// bounds finds a partition's first and next offset, or says why not.
func bounds(topic string, partition int32, starts, ends kadm.ListedOffsets) (start, end int64, problem string) {
	s, ok := starts.Lookup(topic, partition)
	e, also := ends.Lookup(topic, partition)
	if !ok || !also {
		if missing, ok := ends.Lookup(topic, -1); ok && missing.Err != nil {
			return 0, 0, cli.Refused(missing.Err, "").Error()
		}
		return 0, 0, "no broker reported the log end offset"
	}
	if err := cmp.Or(s.Err, e.Err); err != nil {
		return 0, 0, cli.Refused(err, "").Error()
	}
	return s.Offset, e.Offset, ""
}
