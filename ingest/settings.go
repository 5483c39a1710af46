package ingest

import (
	"cmp"
	"log/slog"
	"strconv"
	"strings"
	"sync"

	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// brokerSettings are the settings in force, of the broker and of its topics: what its
// file says, and what was set at run time. Handlers embed it.
type brokerSettings struct {
	*partitions
	cfg        *Config
	inForce    *settings.InForce
	effectives effectiveCache
	warned     warned
}

func newBrokerSettings(p *partitions, cfg *Config) *brokerSettings {
	s := &brokerSettings{partitions: p, cfg: cfg}
	s.inForce = &settings.InForce{
		File: cfg.File, Self: s.selfName(), Version: p.cluster.ConfigVersion,
		Config: func(broker string) map[string]string {
			return p.cluster.DynamicConfig(metadata.BrokerConfig, broker).Config
		},
	}
	return s
}

// settings returns the broker settings in force.
func (s *brokerSettings) settings() *settings.Values { return s.inForce.Values() }

// selfName is this broker's id, as it names config resources.
func (s *brokerSettings) selfName() string { return strconv.Itoa(int(s.cluster.Self())) }

// connectionLimits are what is allowed to a connection from a host to a listener.
func (s *brokerSettings) connectionLimits(listener, host string) wire.Limits {
	v := s.settings()
	return wire.Limits{
		All: min(int(v.Int("max.connections")), cmp.Or(s.cfg.Sockets, wire.NoLimit)), OnListener: int(v.IntOn(listener, "max.connections")), FromHost: v.ConnectionsFrom(host),
		Rate: int(v.Int("max.connection.creation.rate")), RateOnListener: int(v.IntOn(listener, "max.connection.creation.rate")),
	}
}

// Kafka's names of log levels, and ours.
var logLevels = []struct {
	name  string
	level slog.Level
}{
	{"TRACE", slog.LevelDebug - 4}, {"DEBUG", slog.LevelDebug}, {"INFO", slog.LevelInfo},
	{"WARN", slog.LevelWarn}, {"ERROR", slog.LevelError}, {"FATAL", slog.LevelError + 4},
}

// logLevel names the level in force.
func (s *brokerSettings) logLevel() string {
	now := s.cfg.LogLevel.Level()
	name := logLevels[0].name
	for _, l := range logLevels {
		if l.level <= now {
			name = l.name
		}
	}
	return name
}

func parseLogLevel(name string) (slog.Level, bool) {
	for _, l := range logLevels {
		if strings.EqualFold(l.name, name) {
			return l.level, true
		}
	}
	return 0, false
}

// effectiveCache keeps parsed topic configs.
type effectiveCache struct {
	mu sync.RWMutex
	m  map[metadata.TopicID]effectiveEntry
}

type effectiveEntry struct {
	revision int64
	brokers  *settings.Values
	value    settings.Topic
}

// effective returns the values that a topic's config comes to.
func (s *brokerSettings) effective(row *metadata.Topic) settings.Topic {
	c, now := &s.effectives, s.settings()
	c.mu.RLock()
	e, ok := c.m[row.ID]
	c.mu.RUnlock()
	if ok && e.revision == row.Revision && e.brokers == now {
		return e.value
	}
	e = effectiveEntry{revision: row.Revision, brokers: now, value: now.Topic(row.Config)}
	e.value.MinInsync = min(e.value.MinInsync, s.mostCopies()) // as Kafka does (KIP-966)
	c.mu.Lock()
	if c.m == nil || len(c.m) >= maxEffective {
		c.m = map[metadata.TopicID]effectiveEntry{}
	}
	c.m[row.ID] = e
	c.mu.Unlock()
	return e.value
}

// configLimits are what the cluster can keep.
func (s *brokerSettings) configLimits() settings.Limits {
	if most := s.mostCopies(); most < int(s.cfg.ShardReplicas) {
		return settings.Limits{MinInsyncMax: int64(most)} // Kafka would wait for more replicas than we do
	}
	return settings.Limits{}
}

// mostCopies is how many replicas an acknowledgement waits for while all is well.
func (s *brokerSettings) mostCopies() int {
	if s.settings().String("ack.policy") == "quorum" {
		return int(s.cfg.ShardReplicas)/2 + 1
	}
	return int(s.cfg.ShardReplicas)
}

// MostCopies is how many replicas an acknowledgement waits for while all is well. No topic can demand more.
func (s *Server) MostCopies() int { return s.settings.mostCopies() }
