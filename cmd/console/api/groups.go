package api

import (
	"cmp"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/cmd/admin/gate"
	"thermocline/cmd/cli/groups"
	"thermocline/cmd/console/lag"
	"thermocline/cmd/console/survey"
	"thermocline/cmd/internal/slotlist"
	"thermocline/metadata"
)

// topicsCharted bounds the topics of a group whose lag is told: those with the largest.
const topicsCharted = 6

// Groups are a page of those that the caller may describe, the largest lag first.
type Groups struct {
	Total  int                `json:"total"`
	Groups survey.List[Group] `json:"groups"`
	// Partial: a coordinator has not answered, and its groups are missing.
	Partial bool `json:"partial"`
}

// Group is a consumer group, a share group or a Streams group.
type Group struct {
	Name string `json:"name"`
	// State is Kafka's: Stable, Empty and so on.
	State string `json:"state"`
	// Type is its protocol: classic, consumer, share or streams.
	Type string `json:"type"`
	// Records is its lag in all topics together.
	Records int64 `json:"records"`
	// Lags are of the topics in which it is behind most.
	Lags survey.List[*Lag] `json:"lags"`
	// Incomplete is set if Records and Lags may leave out a topic, since a part of its lag is unknown.
	Incomplete bool `json:"incomplete,omitempty"`
}

// behind takes lags with the largest first.
func (g *Group) behind(lags []*Lag, most int) {
	for _, l := range lags {
		g.Records += l.Records
	}
	g.Lags = lags[:min(len(lags), most)]
}

func listGroups(c *call, in search) (Groups, error) {
	listed, missing, err := slotlist.Groups(c.ctx, c.kafka())
	if failedEverywhere(err) {
		return Groups{}, err
	}
	var all []Group
	lags := c.lags(byGroup)
	for name, l := range listed {
		if in.finds(name) {
			g := Group{Name: name, State: l.State, Type: l.GroupType}
			g.behind(lags.known[name], readersListed)

			// One coordinator reports all of a group's lags, but each partition's leader a part of a share group's.
			mayLackSome := g.Type == groups.Share || len(g.Lags) == 0
			g.Incomplete = lags.unknown[name] || lags.partial && mayLackSome
			all = append(all, g)
		}
	}
	slices.SortFunc(all, func(a, b Group) int { return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(a.Name, b.Name)) })
	partial := err != nil || missing > 0 || lacksCoordinator(c.station.View().Cluster())
	out := Groups{Total: len(all), Groups: page(all, in.paging), Partial: partial}
	var shown []*Lag
	for _, g := range out.Groups {
		shown = append(shown, g.Lags...)
	}
	c.age(shown)
	return out, nil
}

// lacksCoordinator tells that a slot's leader is down and has no successor. Brokers before 0.4.0 give no other sign of that.
func lacksCoordinator(cluster *metadata.Cluster) bool {
	return slices.ContainsFunc(cluster.Coordinators, func(id metadata.ShardID) bool {
		leader, known := cluster.Leader(id)
		return known && !cluster.Alive(leader.Broker)
	})
}

// GroupDetail is a group as it is now, and was.
type GroupDetail struct {
	Group
	// Members are the first 500 of TotalMembers.
	Members      survey.List[Member] `json:"members"`
	TotalMembers int                 `json:"total_members"`
	// Offsets are a page of TotalOffsets.
	Offsets      survey.List[Offset] `json:"offsets"`
	TotalOffsets int                 `json:"total_offsets"`
	// History has a series for each of Lags: a point every 10 seconds, and beyond half an
	// hour the highest of every 5 minutes.
	History survey.List[survey.List[lag.Point]] `json:"history"`
	// Subtopologies are a Streams group's.
	Subtopologies survey.List[Subtopology] `json:"subtopologies,omitempty"`
	// Share is absent unless it is a share group.
	Share *ShareRecords `json:"share,omitempty"`
}

// Subtopology is a part of a Streams application, with a task for each partition that it reads.
type Subtopology struct {
	ID                 string   `json:"id"`
	Sources            []string `json:"source_topics"`
	RepartitionSources []string `json:"repartition_source_topics"`
	RepartitionSinks   []string `json:"repartition_sink_topics"`
	Changelogs         []string `json:"changelog_topics"`
}

// Tasks are those of a member of a Streams group: 0_3 is partition 3 of the subtopology 0.
type Tasks struct {
	Active  []string `json:"active"`
	Standby []string `json:"standby"`
	Warmup  []string `json:"warmup"`
}

// Member is a consumer in a group.
type Member struct {
	ID       string `json:"id"`
	ClientID string `json:"client_id"`
	Host     string `json:"host"`
	// Partitions counts those that it is assigned.
	Partitions int `json:"partitions"`
	// Tasks is absent unless it is of a Streams group.
	Tasks *Tasks `json:"tasks,omitempty"`

	assigned *kadm.TopicsSet // a pointer, so that callers can compare members
}

// Offset is one that a group has committed, or a share group's start offset.
type Offset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed int64  `json:"committed"`
	// Bounds and Lag are absent while no leader answers, or it cannot read which offsets a failover has skipped.
	Bounds *survey.Bounds `json:"bounds,omitempty"`
	Lag    *Lag           `json:"lag,omitempty"`
	// Unskipped counts the offsets within Bounds, less those that a failover has skipped. It is absent if Lag has no records.
	Unskipped int64 `json:"unskipped,omitempty"`
	// Member is the one that the partition is assigned to, if any.
	Member *Member `json:"member,omitempty"`
	// Sharers stands for Member in a share group, and counts those that the partition is assigned to.
	Sharers int `json:"sharers,omitempty"`
	// Deliveries are absent unless it is a share group.
	Deliveries *survey.Deliveries `json:"deliveries,omitempty"`
}

type ofGroup struct {
	Group string `path:"group" json:"-"`
}

type groupPage struct {
	ofGroup
	paging
}

func getGroup(c *call, in groupPage) (out GroupDetail, err error) {
	if out, err = c.describeAny(in.Group); err != nil {
		return out, err
	}
	members := out.Members
	offsets, unknown, err := c.committed(out.Group)
	if err != nil {
		return out, err
	}
	if out.Type == groups.Share {
		out.Share = c.addDeliveries(in.Group, offsets)
	}
	out.Members, out.TotalMembers = page(members, paging{Limit: maxPageSize}), len(members)
	out.Offsets, out.TotalOffsets = page(offsets, in.paging), len(offsets)
	out.behind(sumByTopic(offsets, unknown), topicsCharted)
	out.Incomplete = len(unknown) > 0
	shown := slices.Clone(out.Lags)
	for i, o := range out.Offsets {
		if o.Lag != nil {
			shown = append(shown, o.Lag)
		}
		for at, m := range members {
			switch {
			case !m.assigned.Lookup(o.Topic, o.Partition):
			case out.Type == groups.Share:
				out.Offsets[i].Sharers++
			case out.Offsets[i].Member == nil:
				out.Offsets[i].Member = &members[at]
			}
		}
	}
	c.age(shown)
	c.ageByOldest(out.Lags, offsets)
	var keys []lag.Key
	for _, l := range out.Lags {
		keys = append(keys, lag.Key{Group: l.Group, Topic: l.Topic})
	}
	for _, series := range c.station.History(c.ctx, keys) {
		out.History = append(out.History, series)
	}
	return out, nil
}

// ageByOldest gives the lags of topics the age of their oldest partition, which need not have the most records waiting.
func (c *call) ageByOldest(sums []*Lag, offsets []Offset) {
	sumOf := map[string]*Lag{}
	for _, sum := range sums {
		sumOf[sum.Topic] = sum
	}

	var unread []survey.Place
	for _, o := range offsets {
		switch sum := sumOf[o.Topic]; {
		case sum == nil || o.Lag.Records == 0:
		case o.Lag.Seconds != nil:
			sum.atLeast(*o.Lag.Seconds)
		default:
			unread = append(unread, survey.Place{Topic: o.Topic, Partition: o.Partition, Offset: o.Committed, End: o.Bounds.HW})
		}
	}

	for i, backlog := range c.station.Backlogs(c.ctx, unread) {
		if backlog.Seconds > 0 {
			sumOf[unread[i].Topic].atLeast(backlog.Seconds)
		}
	}
}

var errNoGroup = gate.Refuse(http.StatusNotFound, "there is no such group")

// describeAny finds a group of any type, with all its members.
func (c *call) describeAny(name string) (out GroupDetail, err error) {
	if out.Group, out.Members, err = c.describe(name); !errors.Is(err, errNoGroup) {
		return out, err
	}
	g, err := groups.Describe(c.ctx, c.kafka(), name)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return out, errNoGroup
	} else if err != nil {
		return out, err
	}
	out = GroupDetail{Group: Group{Name: name, State: g.State, Type: g.Type}}
	for _, m := range g.Members {
		one := Member{ID: m.ID, ClientID: m.Client, Host: m.Host, Tasks: (*Tasks)(m.Tasks), assigned: &m.Assigned}
		m.Assigned.Each(func(string, int32) { one.Partitions++ })
		out.Members = append(out.Members, one)
	}
	if g.Topology != nil {
		for _, s := range g.Topology.Subtopologies {
			out.Subtopologies = append(out.Subtopologies, Subtopology(s))
		}
	}
	return out, nil
}

// describe asks in both protocols, since each knows only its own groups.
func (c *call) describe(name string) (_ Group, members []Member, _ error) {
	consumers, err := c.admin().DescribeConsumerGroups(c.ctx, name)
	g := consumers[name]
	if err = cmp.Or(err, g.Err); !errors.Is(err, kerr.GroupIDNotFound) {
		for _, m := range g.Members {
			one := Member{ID: m.MemberID, ClientID: m.ClientID, Host: m.ClientHost, assigned: &m.Assignment}
			m.Assignment.Each(func(string, int32) { one.Partitions++ })
			members = append(members, one)
		}
		return Group{Name: name, State: g.State, Type: "consumer"}, members, err
	}
	classics, err := c.admin().DescribeGroups(c.ctx, name)
	classic := classics[name]
	if err = cmp.Or(err, classic.Err); errors.Is(err, kerr.GroupIDNotFound) {
		err = errNoGroup
	}
	for _, m := range classic.Members {
		one := Member{ID: m.MemberID, ClientID: m.ClientID, Host: m.ClientHost, assigned: new(kadm.TopicsSet)}
		if assigned, ok := m.Assigned.AsConsumer(); ok {
			for _, t := range assigned.Topics {
				one.Partitions += len(t.Partitions)
				one.assigned.Add(t.Topic, t.Partitions...)
			}
		}
		members = append(members, one)
	}
	return Group{Name: name, State: classic.State, Type: "classic"}, members, err
}

// committed also returns the topics of whose lag a part is unknown.
func (c *call) committed(g Group) (offsets []Offset, unknown map[string]bool, _ error) {
	fetched, err := groups.FetchOffsets(c.ctx, c.admin(), g.Name, g.Type)
	var places []survey.Place
	unknown = map[string]bool{}
	for _, o := range fetched.Sorted() {
		if o.Err != nil {
			unknown[o.Topic] = true
		} else if o.At >= 0 {
			offsets = append(offsets, Offset{Topic: o.Topic, Partition: o.Partition, Committed: o.At})
			places = append(places, survey.Place{Topic: o.Topic, Partition: o.Partition, Offset: o.At})
		}
	}

	// Only a partition's leader knows whether a share group has finished the skipped offsets.
	shareLags := sync.OnceValue(func() map[survey.Place]int64 { return c.station.ShareLagsByPartition(c.ctx, g.Name) })

	for i, r := range c.station.Readable(c.ctx, places) {
		o := &offsets[i]
		skipped, known := r.Skipped(o.Committed)
		records := fetched.Lag(o.Topic, o.Partition, r.LogStart, r.HW-skipped)
		if known && skipped > 0 && g.Type == groups.Share {
			records, known = shareLags()[survey.Place{Topic: o.Topic, Partition: o.Partition}]
		}

		if known {
			o.Bounds, o.Lag = &r.Bounds, &Lag{Group: g.Name, Topic: o.Topic, Records: records, next: places[i]}
		}
		if known && records > 0 {
			o.Unskipped = r.Unskipped(r.LogStart, r.HW)
		}
	}

	for _, o := range offsets {
		if o.Lag == nil {
			unknown[o.Topic] = true
		}
	}
	return offsets, unknown, err
}

// sumByTopic returns the largest first. It leaves out a topic of which a part is unknown: the rest would look like progress.
func sumByTopic(offsets []Offset, unknown map[string]bool) []*Lag {
	sums, most := map[string]*Lag{}, map[string]int64{}
	for _, o := range offsets {
		if unknown[o.Topic] {
			continue
		}
		sum := cmp.Or(sums[o.Topic], &Lag{Group: o.Lag.Group, Topic: o.Topic})
		if sum.Records += o.Lag.Records; o.Lag.Records > most[o.Topic] {
			most[o.Topic], sum.next = o.Lag.Records, o.Lag.next
		}
		sums[o.Topic] = sum
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b *Lag) int { return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(a.Topic, b.Topic)) })
}

func deleteGroup(c *call, in ofGroup) (Nothing, error) {
	_, err := c.admin().DeleteGroup(c.ctx, in.Group)
	return Nothing{}, err
}

type resetWish struct {
	ofGroup
	Topic string `query:"topic" json:"-" required:"true"`
	// To is start, end, offset:N, or a time: 2001-02-15, RFC 3339, milliseconds, or 2h (ago).
	To string `query:"to" json:"-" required:"true"`
}

// Reset is a change of a group's offsets in one topic.
type Reset struct {
	// Members must have left before it can be made.
	Members int `json:"members"`
	// Again counts the records that will be read once more, Skipped those that never will.
	Again   int64 `json:"again"`
	Skipped int64 `json:"skipped"`
	// Lag is what there will be to read.
	Lag int64 `json:"lag"`
	// Changes are those of the first 500 partitions.
	Changes survey.List[OffsetChange] `json:"changes"`

	offsets kadm.Offsets
	share   bool // the offsets are start offsets
}

// OffsetChange is that of one partition.
type OffsetChange struct {
	Partition int32 `json:"partition"`
	// Before is absent if the group has committed nothing.
	Before *int64 `json:"before,omitempty"`
	After  int64  `json:"after"`
}

func previewReset(c *call, in resetWish) (out Reset, _ error) {
	if in.Topic == "" || in.To == "" {
		return out, invalid("name a topic, and the position to reset to")
	}
	g, err := c.describeAny(in.Group)
	if err != nil && err != errNoGroup { // a reset makes a group that is not there
		return out, err
	}
	out.share = g.Type == groups.Share
	before, err := groups.FetchOffsets(c.ctx, c.admin(), in.Group, g.Type)
	if err != nil {
		return out, err
	}

	// An offset that is unknown would pass for none, and the reset for one that skips nothing.
	for _, o := range before.OffsetResponses[in.Topic] {
		if o.Err != nil {
			return out, o.Err
		}
	}

	ahead, err := c.between(in.Topic, in.To, "end")
	if err != nil {
		return out, err
	}

	// A place without an offset asks for all the skips of its partition.
	var partitions []survey.Place
	for _, p := range ahead {
		partitions = append(partitions, survey.Place{Topic: p.Topic, Partition: p.Partition})
	}
	readable := c.station.Readable(c.ctx, partitions)

	for i, p := range ahead {
		r := readable[i]
		change := OffsetChange{Partition: p.Partition, After: p.Offset}
		if was, ok := before.Lookup(p.Topic, p.Partition); ok && was.At >= 0 {
			change.Before = &was.At
			out.Again += r.Unskipped(p.Offset, min(was.At, p.End))
			out.Skipped += r.Unskipped(max(was.At, r.LogStart), p.Offset)
		}
		out.Lag += r.Unskipped(p.Offset, p.End)
		out.Changes = append(out.Changes, change)
		out.offsets.AddOffset(p.Topic, p.Partition, p.Offset, -1)
	}
	out.Members, out.Changes = len(g.Members), page(out.Changes, paging{Limit: maxPageSize})
	return out, nil
}

func reset(c *call, in resetWish) (Reset, error) {
	out, err := previewReset(c, in)
	if err != nil {
		return out, err
	}
	if out.share {
		altered, err := c.admin().AlterShareGroupOffsets(c.ctx, in.Group, out.offsets)
		return out, cmp.Or(err, altered.Error())
	}
	return out, c.admin().CommitAllOffsets(c.ctx, in.Group, out.offsets)
}
