package settings

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Reasons that several rows share.
const (
	whyJitter   = "partitions have no segment files that could roll at the same time"
	whySynced   = "every ack waits for an fsync anyway"
	whyIndex    = "offset and time indexes have a fixed layout in the segment"
	whyLocal    = "a record leaves the brokers' disks as soon as it is in the object store, as with 0 in Kafka"
	whyThrottle = "replication is per shard and paced by the log itself"
)

// Configs of topics that `thermocline mirror` makes.
const (
	// MirrorOf names the topic of another cluster that a topic follows, until it is cut over.
	MirrorOf = "thermocline.mirror"
	ackFrom  = "thermocline.ack.from"
	// EpochBase is where a topic's own leader epochs begin.
	EpochBase = "thermocline.epoch.base"
	// MirrorEnded is when a topic was cut over, in Unix milliseconds.
	MirrorEnded = "thermocline.mirror.ended"
)

// Roll is the topic config whose change has the topic sealed and uploaded at once.
const Roll = "thermocline.roll"

// ReplayMaxDrift names the setting that keeps cold partitions in step.
const ReplayMaxDrift = "thermocline.replay.max.drift.ms"

const internalSegmentBytes = "internal.segment.bytes"

// OfTopics are the configs of topics. Those of Kafka have its names, types and
// defaults.
var OfTopics = atRunTime(
	list("cleanup.policy", "delete", "How old records are removed: delete, compact, or both.").oneOf("compact", "delete").inherits("log.cleanup.policy"),
	integer("compression.gzip.level", "-1", -1, "Level used when compression.type is gzip and a batch has to be compressed again.").upTo(9).inherits("compression.gzip.level"),
	integer("compression.lz4.level", "9", 1, "Level used when compression.type is lz4 and a batch has to be compressed again.").upTo(17).inherits("compression.lz4.level"),
	text("compression.type", "producer", "Codec of stored batches; producer keeps what the producer chose.").oneOf("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer").inherits("compression.type"),
	integer("compression.zstd.level", "3", -131072, "Level used when compression.type is zstd and a batch has to be compressed again.").upTo(22).inherits("compression.zstd.level"),
	long("delete.retention.ms", "86400000", 0, "How long tombstones of a compacted topic are kept.").inherits("log.cleaner.delete.retention.ms"),
	long("file.delete.delay.ms", "60000", 0, "Time before a deleted file is removed.").inherits("log.segment.delete.delay.ms").stored("objects are deleted after a grace of the brokers' own"),
	long("flush.messages", "9223372036854775807", 1, "Number of messages between two fsyncs.").inherits("log.flush.interval.messages").stored(whySynced),
	long("flush.ms", "9223372036854775807", 0, "Time between two fsyncs.").inherits("log.flush.interval.ms").stored(whySynced),
	list("follower.replication.throttled.replicas", "", "Replicas whose replication is throttled on the follower's side.").stored(whyThrottle),
	integer("index.interval.bytes", "4096", 0, "Bytes between two index entries.").inherits("log.index.interval.bytes").stored(whyIndex),
	integer(internalSegmentBytes, "", math.MinInt32, "Takes the place of segment.bytes; Kafka has it for tests.").unlisted(),
	list("leader.replication.throttled.replicas", "", "Replicas whose replication is throttled on the leader's side.").stored(whyThrottle),
	long("local.retention.bytes", "-2", -2, "Bytes kept locally of what is in the object store.").inherits("log.local.retention.bytes").stored(whyLocal),
	long("local.retention.ms", "-2", -2, "Time that records are kept locally once they are in the object store.").inherits("log.local.retention.ms").stored(whyLocal),
	long("max.compaction.lag.ms", "9223372036854775807", 1, "Longest time that a record stays uncompacted.").inherits("log.cleaner.max.compaction.lag.ms"),
	integer("max.message.bytes", "1048588", 0, "Largest record batch accepted. One above socket.request.max.bytes or 64 MiB is refused whatever it says.").inherits("message.max.bytes"),
	truth("message.downconversion.enable", "false", "Whether batches are converted for old consumers.").inherits("log.message.downconversion.enable").stored("message formats before v2 are neither stored nor served").foreign(),
	text("message.format.version", "3.0-IV1", "Old setting of the message format.").inherits("log.message.format.version").stored("the format is always v2").foreign(),
	long("message.timestamp.after.max.ms", "3600000", 0, "How far a record's timestamp may lie after the broker's time.").inherits("log.message.timestamp.after.max.ms"),
	long("message.timestamp.before.max.ms", "9223372036854775807", 0, "How far a record's timestamp may lie before the broker's time.").inherits("log.message.timestamp.before.max.ms"),
	long("message.timestamp.difference.max.ms", "9223372036854775807", 0, "Old setting of the allowed timestamp difference.").stored("replaced by message.timestamp.before.max.ms and message.timestamp.after.max.ms").foreign(),
	text("message.timestamp.type", "CreateTime", "Whether records keep the producer's timestamp or get the broker's.").oneOf("CreateTime", "LogAppendTime").inherits("log.message.timestamp.type"),
	share("min.cleanable.dirty.ratio", "0.5", "Share of uncompacted data from which compaction begins.").inherits("log.cleaner.min.cleanable.ratio"),
	long("min.compaction.lag.ms", "0", 0, "Shortest time that a record stays uncompacted.").inherits("log.cleaner.min.compaction.lag.ms"),
	integer("min.insync.replicas", "1", 1, "With fewer in-sync replicas acks=all is refused. A majority of the replicas (2 of 3) is needed whatever it says, and more than all means all.").inherits("min.insync.replicas"),
	truth("preallocate", "false", "Whether files are preallocated.").inherits("log.preallocate").stored("log files are recycled, never preallocated per topic"),
	truth("remote.log.copy.disable", "false", "Whether copying to the object store is off.").stored("sealed data always goes to the object store"),
	truth("remote.log.delete.on.disable", "false", "Whether disabling tiering deletes what is in the object store.").stored("tiering cannot be disabled"),
	truth("remote.storage.enable", "true", "Whether the topic is tiered to the object store.").stored("every topic is tiered").foreign(),
	long("retention.bytes", "-1", -1, "Bytes of a partition from which its oldest data is deleted.").inherits("log.retention.bytes"),
	long("retention.ms", "604800000", -1, "Age from which data is deleted.").inherits("log.retention.ms"),
	integer("segment.bytes", "1073741824", 14, "Compaction spares the newest records of a partition, up to this size and segment.ms, as it does Kafka's active segment.").inherits("log.segment.bytes"),
	integer("segment.index.bytes", "10485760", 4, "Size of index files.").inherits("log.index.size.max.bytes").stored(whyIndex),
	long("segment.jitter.ms", "0", 0, "Jitter of segment.ms.").inherits("log.roll.jitter.ms").stored(whyJitter),
	long("segment.ms", "604800000", 1, "Compaction spares the records that lie within this time of a partition's newest one, up to segment.bytes, as it does Kafka's active segment.").inherits("log.roll.ms"),
	text(ackFrom, "disk", "memory: acks=all is acknowledged once all of three in-sync replicas hold a record, before they have synced it. It is lost if two brokers crash within the time of a sync. Transactions wait for the disk. Specific to Thermocline.").oneOf("disk", "memory").foreign(),
	integer(EpochBase, "0", 0, "Leader epochs below this are those of the cluster that the topic was mirrored from. It is given when the topic is made, and stays. Specific to Thermocline.").upTo(1<<30).state(),
	text(MirrorOf, "", "The topic of another cluster that thermocline mirror copies into this one. Until it is deleted, which is the cut-over, producers are refused, and retention and compaction rest. Specific to Thermocline.").state(),
	long(MirrorEnded, "0", 0, "When the topic was cut over, in Unix milliseconds. Copied records without a usable timestamp age from then. The brokers set it. Specific to Thermocline.").state(),
	long(ReplayMaxDrift, "-1", -1, "How far a partition that is read from the object store may be ahead of the slowest one in the same fetch, by the timestamps of their records. Only topics with this setting count. -1: any distance. Not one of Kafka's.").upTo(100*366*86_400_000).foreign(),
	long(Roll, "0", 0, "A change of this number makes the brokers seal, upload and trim the topic at once (thermocline topic roll). Specific to Thermocline.").state(),
	text("thermocline.table", "off", "Keeps a copy of the topic as an Iceberg table in the bucket. bytes: values stay as they are; text: they are strings; schema: they are decoded into columns by the schema registry. off removes the table. Not one of Kafka's.").oneOf("off", "bytes", "text", "schema").foreign(),
	long(TableAccepted, "-1", NoTime, "A Unix time in milliseconds. The topic's table no longer warns of differences from Debezium's source that concern only rows before it. -1: it warns of all. Not one of Kafka's.").upTo(lastTime).foreign(),
	text(TableDeleted, "", "The offsets up to which DeleteRecords has deleted, for a table that outlives its topic's records. The brokers set it. Specific to Thermocline.").state(),
	text(TableErase, "auto", "Whether the topic's table gives up the rows that compaction has removed behind a tombstone. true: they leave within tiering.erasure.deadline.ms; false: they stay; auto: as true, but a table that version 0.2.0 created keeps them, and status says so. Not one of Kafka's.").oneOf("auto", "true", "false").foreign(),
	text(TableKeySubject, "", "A subject of the schema registry whose latest version decodes the keys that do not begin with the id of one of its schemas. It needs thermocline.table=schema. Not one of Kafka's.").foreign(),
	text(TableMode, ModeAppend, "Which rows the topic's table has. append: one for each record; upsert: the latest of each key, and a tombstone deletes it; debezium: as upsert, with the columns of the source's table in the place of Debezium's envelope. Not one of Kafka's.").oneOf(ModeAppend, ModeUpsert, ModeDebezium).foreign(),
	text(TableOwner, "", "The user whose ACLs say which schemas the topic's table decodes: the last one to change thermocline.table, the table's mode or a subject. The brokers set it. Deleting it makes you the owner. Specific to Thermocline.").state(),
	long(TableRetention, "-2", FollowsTopic, "Age from which rows leave the topic's table, whatever the topic keeps. -1: never; -2: in the mode append they leave with their records, and in the others never. Not one of Kafka's.").foreign(),
	long(TableSnapshots, "3600000", 60_000, "How long a snapshot of the topic's table stays after the next one, for time travel and readers of changes. Erasure may end it sooner. Not one of Kafka's.").upTo(366*86_400_000).foreign(),
	long(TableStart, "-1", NoTime, "A Unix time in milliseconds, not in the future. Rows whose kafka_timestamp is before it leave the topic's table at its next commit, for good. It needs a table that outlives its topic. -1: no row does. Not one of Kafka's.").upTo(lastTime).foreign(),
	text(TableValueSubject, "", "A subject of the schema registry whose latest version decodes the values that do not begin with the id of one of its schemas. It needs thermocline.table=schema. Not one of Kafka's.").foreign(),
	truth("unclean.leader.election.enable", "false", "Whether a replica that misses acked records may become leader.").inherits("unclean.leader.election.enable").stored("leaders are elected by Raft, never uncleanly"),
)

// Limits are the bounds that the cluster sets to topic configs.
type Limits struct {
	// MaxMessageBytes bounds max.message.bytes, 0: not at all.
	MaxMessageBytes int64
	// MinInsyncMax bounds min.insync.replicas: what the ack policy can wait for.
	MinInsyncMax int64
}

// CheckTopic says whether a topic's whole config may stand.
func CheckTopic(config map[string]string, l Limits) error {
	if err := OfTopics.check("topic", config); err != nil {
		return err
	}
	if v, ok := config["max.message.bytes"]; ok && l.MaxMessageBytes > 0 && number(v) > l.MaxMessageBytes {
		return fmt.Errorf("%w: max.message.bytes is %s: write at most %d, the largest request the brokers accept", ErrInvalid, v, l.MaxMessageBytes)
	}
	if v, ok := config["min.insync.replicas"]; ok && l.MinInsyncMax > 0 && number(v) > l.MinInsyncMax {
		return fmt.Errorf("%w: min.insync.replicas is %s: by shard.replicas and ack.policy an ack waits for no more than %d replicas; write at most that", ErrInvalid, v, l.MinInsyncMax)
	}
	return checkTableStart(config, time.Now())
}

// Normalize writes -1 for each negative retention, which Kafka takes for none. Older brokers would
// put a default in the place of any other, and delete by it.
func Normalize(config map[string]string) {
	for _, name := range []string{"retention.bytes", "log.retention.bytes", "log.retention.ms"} {
		if n, err := strconv.ParseInt(strings.TrimSpace(config[name]), 10, 64); err == nil && n < -1 {
			config[name] = "-1"
		}
	}
}

// CheckTopicChange is CheckTopic for the changed values of a topic that exists.
func CheckTopicChange(changed map[string]string, l Limits) error {
	for _, name := range []string{EpochBase, MirrorOf} {
		if changed[name] != "" {
			return fmt.Errorf("%w: %s is given when a topic is made, by thermocline mirror", ErrInvalid, name)
		}
	}
	return CheckTopic(changed, l)
}
