package config

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"thermocline/cmd/tracing"
	"thermocline/tiering/object/storeurl"
)

// What the log needs; each error names it.
const (
	walFiles        = 8 // the log needs that many files: reserves, and room to recycle
	minWALBytes     = walFiles * minWALFileBytes
	minWALFileBytes = 1 << 20
)

// Validate checks the bounds of each setting, which are in its row, and the rules
// that no row can say. It returns every problem, each with what to write instead.
func (c *Config) Validate() []error {
	var p problems
	if c.NodeID < 0 {
		p.add("node.id is missing: give each broker a number of its own, such as 1")
	}
	c.validateListeners(&p)
	for _, a := range []struct{ key, value string }{{"peer.listener", c.PeerListener}, {"http.listener", c.HTTPListener}, {"peer.advertised", c.PeerAdvertised}, {"schema.registry.listener", c.RegistryListener()}} {
		if a.value == "" && a.key != "peer.listener" {
			continue
		}
		if host, _, err := net.SplitHostPort(a.value); err != nil {
			p.add("%s: write host:port, not %q", a.key, a.value)
		} else if a.key == "peer.advertised" && nobody(host) {
			p.add("peer.advertised is %s: nobody can connect to %s; write the host name or address that the other brokers reach this one by", a.value, host)
		}
	}
	if c.Role == Reader && c.Rack == "" {
		p.add("broker.rack is empty: a reader gets the consumers whose client.rack is its broker.rack; write their rack or zone")
	}
	if c.DataDir == "" && c.Role != Reader {
		p.add("data.dir is empty: name a directory on a local disk")
	}
	if c.ColdDiskBytes() > 0 && c.ColdDiskDir() == "" {
		p.add("cold.disk.dir is empty: cold.disk.bytes needs a directory on a local disk")
	}
	if err := tracing.CheckEndpoint(c.Get("tracing.endpoint")); err != nil {
		p.add("%v", err)
	}
	c.validateCluster(&p)
	c.validateSizes(&p)
	c.validateBounds(&p)
	return p
}

type problems []error

func (p *problems) add(format string, args ...any) { *p = append(*p, fmt.Errorf(format, args...)) }

func (c *Config) validateCluster(p *problems) {
	switch c.ShardReplicas {
	case 1, 3, 5:
	default:
		p.add("shard.replicas is %d: write 3 (or 5; 1 keeps no second copy)", c.ShardReplicas)
	}
	if c.ClusterBrokers < 1 {
		p.add("cluster.brokers is %d: write how many brokers the cluster starts with, such as 3", c.ClusterBrokers)
	}
	if c.ShardReplicas > c.ClusterBrokers {
		p.add("shard.replicas is %d with cluster.brokers %d: each replica needs a broker of its own; raise cluster.brokers or write shard.replicas: 1", c.ShardReplicas, c.ClusterBrokers)
	}
	if c.ReplicationFactor > c.ShardReplicas {
		p.add("default.replication.factor is %d, above shard.replicas %d: write at most that", c.ReplicationFactor, c.ShardReplicas)
	}
	if len(c.EtcdEndpoints) == 0 && c.EtcdInitialCluster == "" {
		p.add("no etcd: write etcd.endpoints for one of your own, or etcd.initial.cluster (%d=http://thishost:2380,…) to embed it", max(c.NodeID, 1))
	}
	if c.EtcdInitialCluster != "" && len(c.EtcdEndpoints) == 0 {
		if _, err := c.InitialCluster(); err != nil {
			p.add("etcd.initial.cluster: %v", err)
		}
	}
	if err := c.checkEtcdAccess(); err != nil {
		p.add("%v", err)
	}
	if c.StoreURL == "" {
		p.add("store.url is missing: write s3://bucket/prefix?region=…, minio://host:port/bucket/prefix or file:///directory")
	} else if _, err := storeurl.Parse(c.Store()); err != nil { // whose text holds nothing secret
		p.add("store.url: %s", strings.TrimPrefix(err.Error(), "store URL: "))
	}
	if err := c.checkNextStore(); err != nil {
		p.add("store.next.url: %s", strings.TrimPrefix(err.Error(), "store URL: "))
	}
	if copyURL := c.Get("store.copy.url"); copyURL != "" {
		if _, err := storeurl.Parse(copyURL); err != nil {
			p.add("store.copy.url: %s", strings.TrimPrefix(err.Error(), "store URL: "))
		} else if copyURL == c.StoreURL {
			p.add("store.copy.url is the same as store.url: name the destination of `thermocline store copy`")
		}
	}
}

// nobody tells addresses that say where to listen, and that nobody can connect to.
func nobody(host string) bool {
	ip := net.ParseIP(host)
	return ip != nil && ip.IsUnspecified()
}

func (c *Config) validateSizes(p *problems) {
	if c.WALFileBytes != 0 && c.WALFileBytes < minWALFileBytes {
		p.add("wal.file.bytes is %v: write at least %v", c.WALFileBytes, Bytes(minWALFileBytes))
	}
	if least := max(Bytes(minWALBytes), walFiles*c.WALFileBytes); c.WALMaxBytes != 0 && c.WALMaxBytes < least {
		p.add("wal.max.bytes is %v: write at least %v (eight files of wal.file.bytes), or 0 for a tenth of the volume", c.WALMaxBytes, least)
	}
	if c.MessageMaxBytes < 1<<10 || c.MessageMaxBytes > c.RequestMaxBytes {
		p.add("message.max.bytes is %v: write a size from 1KiB to socket.request.max.bytes (%v)", c.MessageMaxBytes, c.RequestMaxBytes)
	}
	if c.WALMaxBytes != 0 && c.MessageMaxBytes > c.WALMaxBytes/4 {
		p.add("message.max.bytes is %v: write at most a quarter of wal.max.bytes (%v), or raise that: the log holds batches until they are in the store", c.MessageMaxBytes, c.WALMaxBytes)
	}
	if c.QueuedMaxBytes < c.RequestMaxBytes {
		p.add("queued.max.request.bytes is %v, below socket.request.max.bytes %v: one request must fit", c.QueuedMaxBytes, c.RequestMaxBytes)
	}
	if c.MaxConnections < 1 {
		p.add("max.connections is %d: write at least 1", c.MaxConnections)
	}
}

// validateBounds holds the fields against their rows.
func (c *Config) validateBounds(p *problems) {
	for _, s := range Settings() {
		if s.field < 0 {
			continue
		}
		switch v := reflect.ValueOf(c).Elem().Field(s.field).Interface().(type) {
		case string:
			if words := s.row.Values; words != nil && !slices.Contains(words, v) {
				last := len(words) - 1
				p.add("%s is %q: write %s or %s", s.Key, v, strings.Join(words[:last], ", "), words[last])
			}
		case int:
			bounded(p, &s, v, 1, "number")
		case Bytes:
			bounded(p, &s, v, 1, "size")
		case time.Duration:
			bounded(p, &s, v, time.Millisecond, "time")
		}
	}
}

// bounded checks a number whose row counts in units.
func bounded[T int | Bytes | time.Duration](p *problems, s *Setting, v, unit T, what string) {
	least := T(s.row.Min) * unit
	switch n := float64(v / unit); {
	case n >= s.row.Min && n <= s.row.Max:
	case s.row.Max < math.MaxInt32:
		p.add("%s is %v: write a %s from %v to %v", s.Key, v, what, least, T(s.row.Max)*unit)
	default:
		p.add("%s is %v: write at least %v", s.Key, v, least)
	}
}

// Member is one member of the embedded etcd.
type Member struct {
	Node    int32
	PeerURL string
}

// InitialCluster reads etcd.initial.cluster.
func (c *Config) InitialCluster() ([]Member, error) {
	var members []Member
	for part := range strings.SplitSeq(c.EtcdInitialCluster, ",") {
		id, peer, ok := strings.Cut(strings.TrimSpace(part), "=")
		n, err := strconv.ParseInt(id, 10, 32)
		if !ok || err != nil || n < 0 {
			return nil, fmt.Errorf("write node.id=http://host:2380 for each member, not %q", part)
		}
		if u, err := url.Parse(peer); err != nil || u.Host == "" {
			return nil, fmt.Errorf("member %d: write a URL such as http://host:2380, not %q", n, peer)
		}
		for _, m := range members {
			if m.Node == int32(n) {
				return nil, fmt.Errorf("member %d is named twice", n)
			}
		}
		members = append(members, Member{Node: int32(n), PeerURL: peer})
	}
	if len(members) == 0 {
		return nil, errors.New("name at least one member")
	}
	return members, nil
}

// CheckNewcomer refuses a broker that etcd.initial.cluster does not list, on the host and port
// that it gives to another number: as an added broker it would leave etcd a member short.
// Loopback proves nothing, since all brokers of such a cluster share it.
func (c *Config) CheckNewcomer(hostname string) error {
	members, _ := c.InitialCluster() // which is valid
	host, _, _ := net.SplitHostPort(c.PeerAddr(hostname))
	port := c.EtcdPeerURL[strings.LastIndex(c.EtcdPeerURL, ":")+1:]
	for _, m := range members {
		if u, _ := url.Parse(m.PeerURL); strings.EqualFold(u.Hostname(), host) && u.Port() == port && onNetwork(m.PeerURL) {
			return fmt.Errorf("node.id is %d, but etcd.initial.cluster has this host as %d=%s: write node.id: %[2]d, and empty data.dir, which holds no records yet. "+
				"If this is an additional broker on that host, write another port in etcd.listen.peer",
				c.NodeID, m.Node, m.PeerURL)
		}
	}
	return nil
}

// PeerAddr is the host:port that other brokers are told.
func (c *Config) PeerAddr(hostname string) string {
	if c.PeerAdvertised != "" {
		return c.PeerAdvertised
	}
	host, port, _ := net.SplitHostPort(c.PeerListener)
	return net.JoinHostPort(orHostname(host, hostname), port)
}

func orHostname(host, hostname string) string {
	switch host {
	case "", "0.0.0.0", "::":
		return hostname
	}
	return host
}
