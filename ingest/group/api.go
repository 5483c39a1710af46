package group

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/journal"
	"thermocline/metadata/settings"
)

// Call is one request for one group. Requests that name several groups are
// split by the caller, one Call for each, and their answers joined.
type Call struct {
	// Request is one of: JoinGroup, SyncGroup, Heartbeat, LeaveGroup,
	// OffsetCommit, OffsetFetch (exactly one group in Groups, also for versions
	// that name it elsewhere), OffsetDelete, DescribeGroups (exactly one
	// group), DeleteGroups (exactly one), ListGroups, ConsumerGroupHeartbeat,
	// ConsumerGroupDescribe (exactly one), TxnOffsetCommit, *EndTransaction,
	// ShareGroupHeartbeat, ShareGroupDescribe (exactly one), AlterShareGroupOffsets and
	// DeleteShareGroupOffsets (for these two the coordinator only notes which topics the
	// group reads), *IsAddedPartition, *LastAttempt, StreamsGroupHeartbeat
	// (whose response may be a *MissingTopics), StreamsGroupDescribe (exactly one). Its
	// version decides what the answer may say; topics that were named by id come
	// with Topic and TopicID both set.
	Request kmsg.Request
	// Transaction is the number of the transaction that a TxnOffsetCommit is part
	// of, as the transaction's coordinator told it once it knew of the group.
	Transaction uint64
	// ClientID and ClientHost ("/10.0.0.1", as Kafka shows it) describe the caller.
	ClientID, ClientHost string
	// Sight is the caller's, where there is an authorizer (Options.Authorizes).
	Sight Sight
	// Reply is called exactly once, from within some later call of the
	// Coordinator, and must not block or call back. The response's version is
	// set to the request's.
	Reply func(kmsg.Response)
	// Taken, if set, is called before Reply, once a join or a sync is taken in. Its
	// answer may have to wait for other members for minutes; until then no more of the
	// request is kept than counts to its group.
	Taken func()
	// Done is closed when nobody waits for the answer any more; nil: somebody does.
	Done <-chan struct{}
}

// Sight is which topics a principal may know of.
type Sight struct {
	Of      string // the principal
	Version uint64 // rises whenever Sees may answer otherwise
	Sees    func(topic string) bool
}

// EndTransaction is a Call's request to end a transaction in one group: the offsets
// that are pending in it are committed, or dropped. It is asked for until it was
// answered without an error, and may be repeated for ever: what has ended is not
// changed. The answer is a kmsg.EndTxnResponse.
type EndTransaction struct {
	kmsg.EndTxnRequest // ProducerID and Commit count; the number says which transaction
	Group              string
	Number             uint64
}

// Record and Write are what a coordinator leaves to be replicated.
type (
	Record = journal.Record
	Write  = journal.Write
)

// Topics is an immutable view of the cluster's topics.
type Topics interface {
	// Topic finds a topic by name.
	Topic(name string) (Topic, bool)
	// TopicByID finds a topic by id.
	TopicByID(id [16]byte) (Topic, bool)
	// Names lists all topics, in no particular order; for regular expressions.
	Names() []string
	// Deleted tells whether the cluster deleted the topic of this id. A topic
	// that is merely missing from the view loses no offsets.
	Deleted(id [16]byte) bool
	// Current tells whether the view hears of changes now. If not, it may be of
	// any age, and a name in it may be another topic's by now.
	Current() bool
}

// Topic is what a group needs to know of a topic.
type Topic struct {
	Name       string
	ID         [16]byte
	Partitions int32
	// Created is when it was made, in ms since 1970; 0: not known.
	Created int64
	// Racks[i] lists the racks of partition i's replicas; nil when brokers have none.
	Racks [][]string
}

// Options are a Coordinator's limits and defaults: Kafka's settings, under
// Kafka's names. Times are in milliseconds.
type Options struct {
	// NewID returns an unused id for a member that brings none. Random in
	// brokers, counted in tests.
	NewID func() string
	// FeatureLevel returns the newest partition.Version that all brokers know. Without it, only
	// records that brokers of version 7 can load are written.
	FeatureLevel func() int
	// Authorizes: a regular expression finds only what is in a member's Sight.
	Authorizes bool

	MinSessionTimeout     int64 // group.min.session.timeout.ms
	MaxSessionTimeout     int64 // group.max.session.timeout.ms
	InitialRebalanceDelay int64 // group.initial.rebalance.delay.ms
	MaxSize               int   // group.max.size: members of a classic group

	OffsetsRetention     int64 // offsets.retention.minutes, in ms
	RetentionCheck       int64 // offsets.retention.check.interval.ms
	OffsetMetadataMax    int   // offset.metadata.max.bytes
	MaxGroupBytes        int   // bytes of one group's metadata record
	MaxOffsetsPerRequest int   // partitions of one OffsetCommit
	MaxCommitBytes       int   // what the records of one OffsetCommit take, with their keys
	MaxFetchBytes        int   // what the offsets of one group take in an answer to OffsetFetch

	Consumer          settings.Group // of groups that have none of their own
	ConsumerMaxSize   int            // group.consumer.max.size
	ConsumerAssignors []string       // group.consumer.assignors, the first is the default
	// ConsumerMigration is group.consumer.migration.policy: disabled, upgrade,
	// downgrade or bidirectional.
	ConsumerMigration string

	// Groups has, by name, the groups that have settings of their own, with all
	// of their settings. The map never changes.
	Groups map[string]settings.Group

	// Share, ShareMaxSize and ShareGroups are for share groups what Consumer,
	// ConsumerMaxSize and Groups are for consumer groups.
	Share        settings.Group
	ShareMaxSize int
	ShareGroups  map[string]settings.Group

	// The same for Streams groups.
	Streams        settings.Streams
	StreamsMaxSize int
	StreamsGroups  map[string]settings.Streams
}

// of returns a group's settings: its own, or those of all.
func (o *Options) of(group string) settings.Group {
	if own, ok := o.Groups[group]; ok {
		return own
	}
	return o.Consumer
}

// mostMembers reads a bound of a group's size. Kafka's default is none, and everything here is bounded.
func mostMembers(v *settings.Values, setting string) int {
	if n := v.Int(setting); n < math.MaxInt32 {
		return int(n)
	}
	return 10_000
}

// OptionsOf returns the options that the brokers' settings come to; nil gives the
// defaults.
func OptionsOf(v *settings.Values) Options {
	return Options{
		Authorizes:            v.Authorizes(),
		MinSessionTimeout:     v.Int("group.min.session.timeout.ms"),
		MaxSessionTimeout:     v.Int("group.max.session.timeout.ms"),
		InitialRebalanceDelay: v.Int("group.initial.rebalance.delay.ms"),
		MaxSize:               mostMembers(v, "group.max.size"),
		OffsetsRetention:      v.Int("offsets.retention.minutes") * 60_000,
		RetentionCheck:        v.Int("offsets.retention.check.interval.ms"),
		OffsetMetadataMax:     int(v.Int("offset.metadata.max.bytes")),
		MaxGroupBytes:         4 << 20,
		MaxOffsetsPerRequest:  100_000,
		MaxCommitBytes:        32 << 20,
		MaxFetchBytes:         32 << 20,
		Consumer:              v.Group(nil),
		ConsumerMaxSize:       mostMembers(v, "group.consumer.max.size"),
		ConsumerAssignors:     v.List("group.consumer.assignors"),
		ConsumerMigration:     v.String("group.consumer.migration.policy"),
		Share:                 v.Share(nil).Group,
		ShareMaxSize:          int(v.Int("group.share.max.size")),
		Streams:               v.Streams(nil),
		StreamsMaxSize:        mostMembers(v, "group.streams.max.size"),
	}
}
