package api

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/cmd/console/survey"
	"thermocline/ingest/acl"
	"thermocline/metadata"
)

// readersListed bounds the groups that are named for each topic of a list.
const readersListed = 2

// Topic is one, with what it holds.
type Topic struct {
	Name       string `json:"name"`
	Partitions int    `json:"partitions"`
	survey.Size
	// Groups counts those with committed offsets or start offsets.
	Groups int `json:"groups"`
	// Lags are of those that are behind most, measured some seconds ago.
	Lags survey.List[*Lag] `json:"lags"`
	// LagsIncomplete is set if Groups and Lags may leave out a group, since its lag is unknown.
	LagsIncomplete bool `json:"lags_incomplete,omitempty"`
	// Policy is absent unless the caller may describe the topic's settings.
	Policy      *Policy      `json:"policy,omitempty"`
	Replication *Replication `json:"replication,omitempty"`
}

// Lag is how far a group is behind in a topic.
type Lag struct {
	Group   string `json:"group"`
	Topic   string `json:"topic"`
	Records int64  `json:"records"`
	// Seconds is the age, by its timestamp, of the next record to be read, in the partition where
	// that is oldest. It may be too low, as the metric may. Absent if it was not found in time.
	Seconds *float64 `json:"seconds,omitempty"`

	next     survey.Place
	measured int64 // when the group was there, in milliseconds since 1970; 0: now
}

// atLeast takes the age of a partition's next record into account.
func (l *Lag) atLeast(seconds float64) {
	if l.Seconds == nil || *l.Seconds < seconds {
		l.Seconds = &seconds
	}
}

// visibleLags are those that the caller may know of, by their group or topic.
type visibleLags struct {
	// known begin with the largest.
	known map[string][]*Lag
	// unknown is set for a name that also has a lag which is unknown.
	unknown map[string]bool
	// partial is set if others may be missing altogether.
	partial bool
}

func (c *call) lags(by func(*Lag) string) visibleLags {
	report := c.station.LagReport()
	all := visibleLags{known: map[string][]*Lag{}, unknown: map[string]bool{}, partial: report.Partial}

	for _, l := range report.Lags {
		if !c.May(acl.Describe, acl.Group(l.Group)) || !c.May(acl.Describe, acl.Topic(l.Worst.Topic)) {
			continue
		}

		one := &Lag{Group: l.Group, Topic: l.Worst.Topic, Records: l.Records, next: l.Worst, measured: l.Measured}
		if l.Unknown {
			all.unknown[by(one)] = true
			continue
		}

		if l.Seconds > 0 {
			one.atLeast(l.Seconds)
		}
		all.known[by(one)] = append(all.known[by(one)], one)
	}
	return all
}

func byTopic(l *Lag) string { return l.Topic }
func byGroup(l *Lag) string { return l.Group }

// age reads each lag's next record where the most are waiting. The other partitions only have estimates.
func (c *call) age(lags []*Lag) {
	var behind []*Lag
	var places []survey.Place
	for _, l := range lags {
		if l.Records == 0 {
			l.Seconds = new(0.0)
		} else {
			behind, places = append(behind, l), append(places, l.next)
		}
	}
	for i, at := range c.station.Times(c.ctx, places) {
		if at != nil {
			behind[i].atLeast(max(0, float64(cmp.Or(behind[i].measured, time.Now().UnixMilli())-*at)/1000))
		}
	}
}

// search chooses from a list.
type search struct {
	// Find is a part of the name, in any case.
	Find string `query:"find" json:"-"`
	paging
}

func (s *search) finds(name string) bool {
	return s.Find == "" || strings.Contains(strings.ToLower(name), strings.ToLower(s.Find))
}

type topicSearch struct {
	search
	// Sort is name (the default), or with the largest first: partitions, size, rate, lag.
	Sort string `query:"sort" json:"-"`
}

var topicOrders = map[string]func(*Topic) float64{
	"name":       func(*Topic) float64 { return 0 },
	"partitions": func(t *Topic) float64 { return float64(t.Partitions) },
	"size":       func(t *Topic) float64 { return float64(t.Hot + t.Cold) },
	"rate":       func(t *Topic) float64 { return *cmp.Or(t.Rate, new(0.0)) },
	"lag": func(t *Topic) float64 {
		if len(t.Lags) == 0 {
			return -1
		}
		return float64(t.Lags[0].Records)
	},
}

// Topics are a page of those that the caller may describe. __consumer_offsets, which holds no
// records here, is left out.
type Topics struct {
	// Total counts all that were found, and Sum is their size.
	Total  int                 `json:"total"`
	Sum    survey.Size         `json:"sum"`
	Topics survey.List[*Topic] `json:"topics"`
}

func topicOf(row *metadata.Topic, size survey.Size, all visibleLags, most int) *Topic {
	lags := all.known[row.Name]
	return &Topic{
		Name: row.Name, Partitions: len(row.Shards), Size: size,
		Groups: len(lags), Lags: lags[:min(len(lags), most)], LagsIncomplete: all.partial || all.unknown[row.Name],
	}
}

func listTopics(c *call, in topicSearch) (out Topics, _ error) {
	order := topicOrders[cmp.Or(in.Sort, "name")]
	if order == nil {
		return out, invalid("sort is name, partitions, size, rate or lag")
	}
	var all []*Topic
	sizes, lags := c.station.Sizes(), c.lags(byTopic)
	for _, row := range c.station.View().Topics() {
		if row.Name != metadata.OffsetsTopic && in.finds(row.Name) && c.May(acl.Describe, acl.Topic(row.Name)) {
			all = append(all, topicOf(row, sizes[row.Name], lags, readersListed))
			out.Sum.Add(sizes[row.Name])
		}
	}
	slices.SortFunc(all, func(a, b *Topic) int { return cmp.Or(cmp.Compare(order(b), order(a)), cmp.Compare(a.Name, b.Name)) })
	out.Total, out.Topics = len(all), page(all, in.paging)
	var shown []*Lag
	for _, t := range out.Topics {
		shown = append(shown, t.Lags...)
	}
	c.age(shown)
	c.addPolicies(out.Topics)
	c.addReplication(out.Topics)
	return out, nil
}

type ofTopic struct {
	Topic string `path:"topic" json:"-"`
}

// TopicDetail is a topic and a page of its partitions.
type TopicDetail struct {
	Topic
	Page survey.List[Partition] `json:"page"`
}

// Partition is one of a topic.
type Partition struct {
	Partition int32            `json:"partition"`
	Shard     metadata.ShardID `json:"shard"`
	// Waterline is absent while no leader answers.
	Waterline *survey.Waterline `json:"waterline,omitempty"`
}

type topicPage struct {
	ofTopic
	paging
}

func getTopic(c *call, in topicPage) (out TopicDetail, _ error) {
	row, err := c.topic(in.Topic)
	if err != nil {
		return out, err
	}
	out.Topic = *topicOf(row, c.station.Sizes()[row.Name], c.lags(byTopic), pageSize)
	c.age(out.Lags)
	c.addPolicies([]*Topic{&out.Topic})
	c.addReplication([]*Topic{&out.Topic})
	places := page(partitionsOf(row), in.paging)
	lines := c.station.Waterlines(c.ctx, places)
	for i, p := range places {
		out.Page = append(out.Page, Partition{p.Partition, row.Shards[p.Partition], lines[i]})
	}
	return out, nil
}

func partitionsOf(row *metadata.Topic) []survey.Place {
	places := make([]survey.Place, len(row.Shards))
	for p := range places {
		places[p] = survey.Place{Topic: row.Name, Partition: int32(p)}
	}
	return places
}

type newTopic struct {
	Name string `json:"name"`
	// Partitions is num.partitions unless given.
	Partitions int32              `json:"partitions,omitempty"`
	Configs    map[string]*string `json:"configs,omitempty"`
}

func createTopic(c *call, in newTopic) (Nothing, error) {
	made, err := c.admin().CreateTopic(c.ctx, cmp.Or(in.Partitions, -1), -1, in.Configs, in.Name)
	if err == nil {
		c.await(in.Name, func(row *metadata.Topic) bool { return row != nil })
	}
	return Nothing{}, explained(err, made.ErrMessage)
}

// await lets this broker hear of a change that another one has made, so that the caller's
// next look shows it.
func (c *call) await(topic string, changed func(*metadata.Topic) bool) {
	ctx, cancel := context.WithTimeout(c.ctx, retryFor)
	defer cancel()
	view := c.station.View()
	_ = view.WaitFor(ctx, func() bool { return changed(view.Topic(topic)) }) // it is made all the same
}

type growth struct {
	ofTopic
	// Partitions is how many there are to be.
	Partitions int32 `json:"partitions"`
}

func growTopic(c *call, in growth) (Nothing, error) {
	grown, err := c.admin().UpdatePartitions(c.ctx, int(in.Partitions), in.Topic)
	if err = cmp.Or(err, grown[in.Topic].Err); err == nil {
		c.await(in.Topic, func(row *metadata.Topic) bool { return row == nil || len(row.Shards) >= int(in.Partitions) })
	}
	return Nothing{}, explained(err, grown[in.Topic].ErrMessage)
}

func emptyTopic(c *call, in ofTopic) (Nothing, error) {
	places, err := c.between(in.Topic, "start", "end")
	if err != nil {
		return Nothing{}, err
	}
	var ends kadm.Offsets
	for _, p := range places {
		ends.AddOffset(p.Topic, p.Partition, p.End, -1)
	}
	return Nothing{}, c.deleteRecords(ends)
}

func deleteTopic(c *call, in ofTopic) (Nothing, error) {
	gone, err := c.admin().DeleteTopic(c.ctx, in.Topic)
	if err == nil {
		c.await(in.Topic, func(row *metadata.Topic) bool { return row == nil })
	}
	return Nothing{}, explained(err, gone.ErrMessage)
}
