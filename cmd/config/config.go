package config

import (
	"time"

	"thermocline/metadata/settings"
)

// Config is what one broker's file, environment and flags say. The fields' tags
// name rows of the settings' table, which has defaults, bounds and meanings; Load
// fills it and Validate checks it.
type Config struct {
	NodeID              int32  `setting:"node.id"`
	Listeners           string `setting:"listeners"`
	AdvertisedListeners string `setting:"advertised.listeners"`
	Rack                string `setting:"broker.rack"`
	Role                string `setting:"role"`
	DataDir             string `setting:"data.dir"`

	PeerListener   string `setting:"peer.listener"`
	PeerAdvertised string `setting:"peer.advertised"`
	SecretFile     string `setting:"cluster.secret.file"`
	HTTPListener   string `setting:"http.listener"`

	ClusterBrokers  int    `setting:"cluster.brokers"`
	ShardsPerBroker int    `setting:"shards.per.broker"`
	ShardReplicas   int    `setting:"shard.replicas"`
	AckPolicy       string `setting:"ack.policy"`

	EtcdEndpoints      []string `setting:"etcd.endpoints"`
	EtcdInitialCluster string   `setting:"etcd.initial.cluster"`
	EtcdClientURL      string   `setting:"etcd.listen.client"`
	EtcdPeerURL        string   `setting:"etcd.listen.peer"`

	StoreURL string `setting:"store.url"`

	CreateBucket bool `setting:"store.create.bucket"`

	WALMaxBytes  Bytes `setting:"wal.max.bytes"`
	WALFileBytes Bytes `setting:"wal.file.bytes"`

	SegmentBytes  Bytes         `setting:"tiering.segment.bytes"`
	SegmentMaxAge time.Duration `setting:"tiering.segment.ms"`
	DeleteDelay   time.Duration `setting:"tiering.delete.delay.ms"`
	ScrubInterval time.Duration `setting:"tiering.scrub.interval.ms"`

	TailCacheBytes Bytes `setting:"tail.cache.bytes"`
	ColdCacheBytes Bytes `setting:"cold.cache.bytes"`
	ColdReadAhead  Bytes `setting:"cold.read.ahead.max.bytes"`
	ColdConns      int   `setting:"cold.connections"`

	NumPartitions     int   `setting:"num.partitions"`
	AutoCreate        bool  `setting:"auto.create.topics.enable"`
	ReplicationFactor int   `setting:"default.replication.factor"`
	MessageMaxBytes   Bytes `setting:"message.max.bytes"`
	RequestMaxBytes   Bytes `setting:"socket.request.max.bytes"`
	QueuedMaxBytes    Bytes `setting:"queued.max.request.bytes"`
	MaxConnections    int   `setting:"max.connections"`

	GCPercent   int    `setting:"gc.percent"`
	MemoryLimit Bytes  `setting:"memory.limit.bytes"`
	LogLevel    string `setting:"log.level"`
	LogFormat   string `setting:"log.format"`

	// Others holds, as Kafka writes them, the values that were given to settings
	// without a field: read them from Values. It is replaced, never changed.
	Others map[string]string
}

// Reader is the role of a broker without log and shards.
const Reader = "reader"

// Bytes is a size.
type Bytes = settings.Bytes

// AcksInSync tells whether ack.policy is insync or strict.
func (c *Config) AcksInSync() bool { return c.AcksLeased() || c.AckPolicy == "strict" }

// AcksLeased tells whether ack.policy is insync.
func (c *Config) AcksLeased() bool { return c.AckPolicy == "insync" }
