package settings

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"thermocline/wal/batch"
)

// Topic holds what the brokers act on of a topic's config: what the topic sets
// itself and, where it sets nothing, what its brokers have. Times are
// milliseconds. It can be compared with ==.
type Topic struct {
	MaxMessageBytes int
	MinInsync       int
	LogAppendTime   bool
	// AcksFromMemory: acks=all does not wait for the disks while all replicas are in sync.
	AcksFromMemory bool
	// TimestampBeforeMax and TimestampAfterMax are -1 for no bound.
	TimestampBeforeMax, TimestampAfterMax int64
	// Codec is batch.CodecProducer to keep the producer's.
	Codec batch.Codec
	// Level of Codec; 0 for the codec's default.
	Level int

	// Deletes: records go by age, size and request. A topic that is compacted
	// alone keeps them. With neither Deletes nor Compacted everything stays.
	Deletes bool
	// RetentionMs is the age, RetentionBytes the size of a partition from which
	// its oldest records go; -1: never.
	RetentionMs, RetentionBytes int64
	// MirrorEndedMs is when the topic was cut over, or 0.
	MirrorEndedMs int64
	// Compacted: of the records of a key only the newest is kept in the end.
	Compacted bool
	// HasTable tells that thermocline.table is not off.
	HasTable bool
	// TableNeedsAll tells that a key's last record is not enough for that table. In the mode append each
	// record is a row, and in the mode debezium an update can depend on the one before it.
	TableNeedsAll bool
	// MinDirtyRatio is the share of uncompacted data from which a partition is
	// compacted, from 0 to 1.
	MinDirtyRatio float64
	// MinCompactionLagMs is how long a record stays uncompacted at least,
	// MaxCompactionLagMs at most (math.MaxInt64: for ever).
	MinCompactionLagMs, MaxCompactionLagMs int64
	// SegmentMs and SegmentBytes bound the newest records, which compaction spares.
	SegmentMs, SegmentBytes int64
	// DeleteRetentionMs is how long a tombstone stays after it was compacted.
	DeleteRetentionMs int64
	// FileDeleteDelayMs is how long objects stay at least that nobody refers to.
	FileDeleteDelayMs int64
}

// AcksFromMemory is Topic.AcksFromMemory, which no setting of the brokers changes.
func AcksFromMemory(config map[string]string) bool { return config[ackFrom] == "memory" }

// Topic returns what is in force for a topic with this config. Values that do
// not parse (they were checked when they were set) give the default.
func (v *Values) Topic(config map[string]string) Topic {
	c := topicConfig{own: config, brokers: v}
	policy := Members(c.text("cleanup.policy"))
	if config[MirrorOf] != "" {
		policy = nil // what goes is for the source to say
	}
	t := Topic{
		MaxMessageBytes:    int(c.whole("max.message.bytes")),
		MinInsync:          int(c.whole("min.insync.replicas")),
		AcksFromMemory:     AcksFromMemory(config),
		LogAppendTime:      c.text("message.timestamp.type") == "LogAppendTime",
		TimestampBeforeMax: unbounded(c.whole("message.timestamp.before.max.ms")),
		TimestampAfterMax:  unbounded(c.whole("message.timestamp.after.max.ms")),
		Deletes:            slices.Contains(policy, "delete"),
		RetentionMs:        c.whole("retention.ms"),
		RetentionBytes:     c.whole("retention.bytes"),
		MirrorEndedMs:      c.whole(MirrorEnded),
		Compacted:          slices.Contains(policy, "compact"),
		HasTable:           !strings.EqualFold(c.text("thermocline.table"), "off"),
		MinCompactionLagMs: c.whole("min.compaction.lag.ms"),
		MaxCompactionLagMs: c.whole("max.compaction.lag.ms"),
		SegmentMs:          c.whole("segment.ms"),
		SegmentBytes:       c.whole("segment.bytes"),
		DeleteRetentionMs:  c.whole("delete.retention.ms"),
		FileDeleteDelayMs:  c.whole("file.delete.delay.ms"),
	}
	if _, set := config[internalSegmentBytes]; set {
		t.SegmentBytes = c.whole(internalSegmentBytes)
	}
	t.TableNeedsAll = t.HasTable && c.text(TableMode) != ModeUpsert
	t.MinDirtyRatio, _ = strconv.ParseFloat(c.text("min.cleanable.dirty.ratio"), 64)
	t.Codec, _ = batch.ParseCodec(c.text("compression.type"))
	if level, ok := OfTopics.Lookup("compression." + t.Codec.String() + ".level"); ok {
		t.Level = int(c.whole(level.Name))
	}
	return t
}

// KeepingAll is the config of a topic from before retention existed: no default of the brokers' deletes its
// records, until it has a retention.ms of its own.
func (v *Values) KeepingAll(config map[string]string) map[string]string {
	if _, set := config["retention.ms"]; set {
		return config
	}
	out := map[string]string{"retention.ms": "-1"}
	if v.Topic(nil).RetentionBytes >= 0 {
		out["retention.bytes"] = "-1"
	}
	maps.Copy(out, config)
	return out
}

// unbounded makes -1 of the number by which Kafka writes that there is no bound.
func unbounded(n int64) int64 {
	if n == math.MaxInt64 {
		return -1
	}
	return n
}

// topicConfig finds what holds for a topic.
type topicConfig struct {
	own     map[string]string
	brokers *Values
}

// text returns what holds of a config that is in the table.
func (c topicConfig) text(name string) string {
	s, _ := OfTopics.Lookup(name)
	if v, set := c.own[name]; set && s.parse(strings.TrimSpace(v)) == nil {
		return strings.TrimSpace(v)
	}
	if v := strings.TrimSpace(c.brokers.TopicDefault(s)); s.parse(v) == nil {
		return v
	}
	return s.Default
}

func (c topicConfig) whole(name string) int64 { return number(c.text(name)) }

// MaxDrift is how far a topic's cold partitions may be ahead of the slowest one in a fetch. It is 0 for any distance.
func MaxDrift(config map[string]string) time.Duration {
	text, set := config[ReplayMaxDrift]
	if !set {
		return 0
	}

	ms := number(text)
	if ms < 0 {
		return 0
	}
	return time.Duration(max(ms, 1)) * time.Millisecond
}
