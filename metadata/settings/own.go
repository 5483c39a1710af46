package settings

// Own are the settings of brokers that Kafka does not have, in an order in which
// they can be read. They are in the broker's file only. Defaults are written with
// units, as people write them.
var Own = Table{
	text("role", "broker", "broker: takes part with a log and shards. reader: has neither; it serves what is in the object store to consumers whose client.rack is its broker.rack, and can be started and ended at any time.").oneOf("broker", "reader"),
	text("data.dir", "./data", "Directory of the write-ahead log, snapshots and the embedded etcd. On a local disk that honours fsync."),
	text("peer.listener", "0.0.0.0:9095", "Where the other brokers connect for replication."),
	text("peer.advertised", "", "host:port the other brokers use. Empty: the peer listener, with this machine's host name in place of 0.0.0.0."),
	text("cluster.secret.file", "", "File with the secret by which brokers prove themselves to each other, the same for all: 16 characters or more. Empty: a random one that the first broker puts into etcd. To change it without a stop, restart the brokers with both in the file, a line each and the new one first, then with the new one alone; a line etcd stands for the one in etcd."),
	text("http.listener", "127.0.0.1:9644", "Metrics (/metrics), health (/healthz, /readyz) and profiles (/debug/pprof). Has no password: open it to trusted networks only."),
	integer("cluster.brokers", "3", 0, "How many brokers must be there before shards are placed the first time: 1, 3 or more."),
	integer("shards.per.broker", "2", 1, "Shards created for each broker. More shards use more cores, fewer make larger writes.").upTo(64),
	integer("shard.replicas", "3", 0, "Replicas of each shard: 1, 3 or 5, at most cluster.brokers."),
	text("ack.policy", "insync", "When acks=all is answered. insync: fsynced on every in-sync replica, so that one survivor of three has all; when a replica is lost while the object store is away, it waits for either. quorum: fsynced on a majority of replicas.").oneOf("insync", "quorum"),
	list("etcd.endpoints", "", "An etcd cluster of your own, comma-separated (http://e1:2379,…). Empty: etcd is embedded in the brokers of etcd.initial.cluster."),
	text("etcd.initial.cluster", "", "Embedded etcd: node.id=peer URL of each of the first brokers, comma-separated (1=http://b1:2380,2=http://b2:2380,3=http://b3:2380)."),
	text("etcd.listen.client", "http://0.0.0.0:2379", "Embedded etcd: where its clients connect."),
	text("etcd.listen.peer", "http://0.0.0.0:2380", "Embedded etcd: where its peers connect."),
	text("store.url", "", "Where segments live: s3://bucket/prefix?region=…&endpoint=…, minio://host:port/bucket/prefix, or file:///directory (one machine only). Required. Credentials come from the environment (AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY; MINIO_ACCESS_KEY, MINIO_SECRET_KEY)."),
	truth("store.create.bucket", "false", "Make the bucket of store.url if it does not exist."),
	long("wal.max.bytes", "0", 0, "Budget of the write-ahead log. 0: a tenth of the volume, within 1 GiB and 32 GiB. Size it as ingest rate × the store outage to be survived."),
	long("wal.file.bytes", "0", 0, "Size of one log file. Files are recycled. 0: 64 MiB, or less where the budget is small."),
	long("tiering.segment.bytes", "64MiB", 64<<10, "A shard's log is sealed into a segment at this size …").upTo(1 << 30),
	long("tiering.segment.ms", "30s", 100, "… or when its oldest record has waited this long."),
	long("tiering.delete.delay.ms", "1h", 0, "How long an object stays in the store once nothing refers to it: longer than any read takes, and than a replica may lag."),
	long("tiering.scrub.interval.ms", "24h", 0, "How often what is in the store is compared with what should be there: orphans are deleted, damage is told. 0: only by thermocline scrub."),
	long("restore.age.ms", "2m", 1000, "How old at most is what the store has of topics, committed offsets and producers, should all brokers be lost (records: tiering.segment.ms). A shard whose state is larger than 7 MiB is stored less often, every 10 minutes at the latest."),
	long("restore.window.ms", "0", 0, "How far back thermocline restore --to can go. What is deleted, merged or compacted takes its room in the store for so much longer. 0: as far as tiering.delete.delay.ms."),
	long("tail.cache.bytes", "256MiB", 0, "Memory for the newest records of all shards; older hot records are read from the log's files."),
	long("cold.cache.bytes", "256MiB", 0, "Memory for blocks read from the store. Only cold reads use it."),
	long("cold.read.ahead.max.bytes", "32MiB", 0, "Largest read-ahead of one sequential cold reader."),
	integer("cold.connections", "32", 1, "Connections to the store for cold reads. Uploads have their own.").upTo(1024),
	integer("gc.percent", "0", -1, "Go's GOGC. 0: leave it as the environment says."),
	long("memory.limit.bytes", "0", 0, "Memory that the process tries to stay within (GOMEMLIMIT). 0: tail.cache.bytes + cold.cache.bytes + queued.max.request.bytes + 100 MiB, or more where more must be kept."),
	text("log.level", "info", "debug, info, warn or error.").oneOf("debug", "info", "warn", "error"),
	text("log.format", "text", "text or json.").oneOf("text", "json"),
}
