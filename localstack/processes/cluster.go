// Package processes runs a cluster of real processes on this machine for
// tests, benchmarks and the demo: brokers, an object store and, if asked, an
// etcd of its own, all on loopback, each ended by the id that started it.
package processes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/localstack/ports"
)

// Options shape a cluster.
type Options struct {
	// Binary is the thermocline executable.
	Binary string
	// Dir holds data directories and logs.
	Dir string
	// StoreDir holds the bucket (default: below Dir).
	StoreDir string
	// Brokers is how many to start (default 3).
	Brokers int
	// OwnEtcd runs etcd as a process of its own instead of inside the brokers.
	OwnEtcd bool
	// Listeners names further ones beside PLAINTEXT.
	Listeners []string
	// Settings are broker settings for all brokers, by name.
	Settings map[string]string
	// Listener, as in SSL://127.0.0.1:9093, is one more that the first broker has.
	Listener string
	// Of are settings of single brokers, by name, from the first broker on: what
	// they have beyond Settings or instead.
	Of []map[string]string
	// StoreURL replaces the local S3 process by a store elsewhere.
	StoreURL string
	// StoreServer runs in the place of the local S3 process.
	StoreServer StoreServer
	// Env is added to every process's environment.
	Env []string
	// Machine tells where a process runs, by its name: broker1, s3, etcd. Nil: here.
	Machine func(name string) Machine
	// Domain, if set, makes brokers reach each other by names, as in broker1.DOMAIN, which must resolve.
	Domain string
	// HTTPHost is the address that brokers serve HTTP at (default: their machine's).
	HTTPHost string
	// Early has StartReady return once all brokers respond to clients, which is before they are ready.
	Early bool
}

// Credentials of the local S3 process.
const (
	accessKey = "thermocline"
	secretKey = "thermocline-local"
	bucket    = "thermocline"
)

// Cluster is a running cluster.
type Cluster struct {
	ports.Listeners
	options Options
	Brokers []*Process
	Store   *Process
	Etcd    *Process
	kafka   []int
	http    []int
	peers   []int
	etcd    []int // client port, peer port per member
	s3      int
}

// Start starts everything and returns once every broker answers and has
// registered, or ctx ends; then it stops what it started.
func Start(ctx context.Context, o Options) (*Cluster, error) {
	if o.Brokers == 0 {
		o.Brokers = 3
	}
	if u := o.Settings["store.url"]; u != "" {
		o.StoreURL = u
	}
	if o.StoreDir == "" {
		o.StoreDir = filepath.Join(o.Dir, "bucket")
	}
	c := &Cluster{options: o}
	if err := c.choosePorts(); err != nil {
		return nil, err
	}
	if err := c.startAll(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Cluster) startAll(ctx context.Context) error {
	if c.options.StoreURL == "" {
		if err := c.startStore(ctx); err != nil {
			return err
		}
	}
	if c.options.OwnEtcd {
		if err := c.startEtcd(ctx); err != nil {
			return err
		}
	}
	for i := range c.options.Brokers {
		p, err := c.newBroker(i)
		if err != nil {
			return err
		}
		c.Brokers = append(c.Brokers, p)
	}
	return c.WaitReady(ctx)
}

// choosePorts picks free ports; they stay the same over restarts.
func (c *Cluster) choosePorts() error {
	n := c.options.Brokers*5 + 3
	first, err := ports.Take(n)
	if err != nil {
		return err
	}
	var all []int
	for i := range n {
		all = append(all, first+i)
	}
	b := c.options.Brokers
	c.kafka, c.http, c.peers = all[:b], all[b:2*b], all[2*b:3*b]
	c.etcd, c.s3 = all[3*b:5*b+2], all[5*b+2]
	c.Listeners, err = ports.TakeListeners(c.options.Listeners, b)
	return err
}

func (c *Cluster) startStore(ctx context.Context) (err error) {
	if o := c.options; o.StoreServer != nil {
		c.Store, err = startServer(ctx, c.machine("s3"), o.StoreServer, o.Dir, o.StoreDir, c.addr("s3", c.s3))
		return err
	}
	p, err := start(c.machine("s3"), "s3", c.options.Binary, c.options.Dir, c.options.Env,
		"s3", "--dir", c.options.StoreDir, "--listen", c.addr("s3", c.s3), "--access-key", accessKey, "--secret-key", secretKey, "--bucket", bucket)
	if err != nil {
		return err
	}
	c.Store = p
	return waitTCP(ctx, p, c.addr("s3", c.s3))
}

// RestartStore starts the store process again after Kill.
func (c *Cluster) RestartStore(ctx context.Context) error { return c.startStore(ctx) }

func (c *Cluster) startEtcd(ctx context.Context) error {
	port := c.etcd[len(c.etcd)-2]
	p, err := start(c.machine("etcd"), "etcd", c.options.Binary, c.options.Dir, c.options.Env,
		"etcd", "--dir", filepath.Join(c.options.Dir, "etcd"), "--client", "http://"+c.addr("etcd", port), "--peer", "http://"+c.addr("etcd", c.etcd[len(c.etcd)-1]))
	if err != nil {
		return err
	}
	c.Etcd = p
	return waitTCP(ctx, p, c.addr("etcd", port))
}

// RestartEtcd starts the etcd process again after Kill.
func (c *Cluster) RestartEtcd(ctx context.Context) error { return c.startEtcd(ctx) }

func (c *Cluster) newBroker(i int) (*Process, error) {
	return c.Mistaken(BrokerName(i), i, nil)
}

// Mistaken starts a process with the settings of broker i, but for those in change:
// what an operator may do by mistake. Stop it before the cluster is closed.
func (c *Cluster) Mistaken(name string, i int, change map[string]string) (*Process, error) {
	args, env := c.commandLine(i, change, "broker")
	return start(c.machine(name), name, c.options.Binary, c.options.Dir, env, args...)
}

// AsBroker runs another command on the machine of broker i, with its settings, and returns all
// that it prints.
func (c *Cluster) AsBroker(ctx context.Context, i int, command ...string) (string, error) {
	args, env := c.commandLine(i, nil, command...)
	cmd := exec.CommandContext(ctx, c.options.Binary, args...)
	cmd.Env = append(cmd.Environ(), env...)
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	err := c.machine(BrokerName(i)).Start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	return out.String(), err
}

func (c *Cluster) commandLine(i int, change map[string]string, command ...string) (args, env []string) {
	settings := c.settings(i)
	maps.Copy(settings, change)
	args = append(args, command...)
	for k, v := range settings {
		args = append(args, "--"+k+"="+v)
	}
	return args, append([]string{"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey}, c.options.Env...)
}

func (c *Cluster) settings(i int) map[string]string {
	s := map[string]string{
		"node.id":         strconv.Itoa(i + 1),
		"listeners":       "PLAINTEXT://" + c.brokerAddr(i, c.kafka[i]) + c.Further(i),
		"peer.listener":   c.brokerAddr(i, c.peers[i]),
		"http.listener":   c.brokerAddr(i, c.http[i]),
		"data.dir":        c.DataDir(i),
		"cluster.brokers": strconv.Itoa(c.options.Brokers),
		"store.url":       c.StoreURL(),
		"shard.replicas":  strconv.Itoa(min(3, c.options.Brokers)),
		"wal.max.bytes":   "512MiB",
	}
	if c.options.OwnEtcd {
		s["etcd.endpoints"] = "http://" + c.addr("etcd", c.etcd[len(c.etcd)-2])
	} else if i >= c.options.Brokers {
		s["etcd.endpoints"] = c.embeddedEndpoints()
	} else {
		var members []string
		for m := range c.options.Brokers {
			members = append(members, fmt.Sprintf("%d=http://%s", m+1, c.calledAt(m, c.etcd[2*m+1])))
		}
		s["etcd.initial.cluster"] = strings.Join(members, ",")
		s["etcd.listen.client"] = "http://" + c.brokerAddr(i, c.etcd[2*i])
		s["etcd.listen.peer"] = "http://" + c.brokerAddr(i, c.etcd[2*i+1])
	}
	if c.options.Domain != "" {
		s["peer.advertised"] = c.calledAt(i, c.peers[i])
	}
	if c.options.HTTPHost != "" {
		s["http.listener"] = net.JoinHostPort(c.options.HTTPHost, strconv.Itoa(c.http[i]))
	}
	if i == 0 && c.options.Listener != "" {
		s["listeners"] += "," + c.options.Listener
	}
	if c.options.StoreServer != nil {
		s["store.create.bucket"] = "true"
	}
	maps.Copy(s, c.options.Settings)
	if i < len(c.options.Of) {
		maps.Copy(s, c.options.Of[i])
	}
	return s
}

// StoreURL is the brokers' store.url.
func (c *Cluster) StoreURL() string {
	if c.options.StoreURL != "" {
		return c.options.StoreURL
	}
	return fmt.Sprintf("s3://%s/cluster?region=us-east-1&endpoint=http://%s", bucket, c.addr("s3", c.s3))
}

// SetStoreURL changes store.url for the brokers that are started from now on.
func (c *Cluster) SetStoreURL(url string) { c.options.StoreURL = url }

// DataDir is broker i's data directory.
func (c *Cluster) DataDir(i int) string {
	return filepath.Join(c.options.Dir, BrokerName(i), "data")
}

// Bootstrap lists the Kafka addresses of all brokers.
func (c *Cluster) Bootstrap() []string {
	out := make([]string, len(c.kafka))
	for i, p := range c.kafka {
		out[i] = c.brokerAddr(i, p)
	}
	return out
}

// HTTP is broker i's HTTP address.
func (c *Cluster) HTTP(i int) string { return "http://" + c.brokerAddr(i, c.http[i]) }

// Peer is where a broker listens for the others, from 0 on.
func (c *Cluster) Peer(i int) string { return c.brokerAddr(i, c.peers[i]) }

// EtcdAddrs are where a broker's embedded etcd listens: for clients, and for its peers.
func (c *Cluster) EtcdAddrs(i int) []string {
	return []string{c.brokerAddr(i, c.etcd[2*i]), c.brokerAddr(i, c.etcd[2*i+1])}
}

// RestartBroker starts broker i again on its data directory after Kill.
func (c *Cluster) RestartBroker(i int) error {
	p, err := c.newBroker(i)
	if err != nil {
		return err
	}
	c.Brokers[i] = p
	return nil
}

// WaitReady waits until every broker is registered with every other one.
func (c *Cluster) WaitReady(ctx context.Context) error {
	for i := range c.Brokers {
		if err := c.waitBroker(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) waitBroker(ctx context.Context, i int) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.brokerAddr(i, c.kafka[i])), kgo.RequestRetries(0))
	if err != nil {
		return err
	}
	defer cl.Close()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{}
		resp, err := req.RequestWith(ctx, cl)
		if err == nil && len(resp.Brokers) == len(c.Brokers) {
			return nil
		}
		if err := c.ended(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("processes: %s is not ready (see %s): %w", c.Brokers[i].Name, c.Brokers[i].LogFile, ctx.Err())
		case <-tick.C:
		}
	}
}

// ended tells which broker is not running; it is never ready without.
func (c *Cluster) ended() error {
	for _, b := range c.Brokers {
		select {
		case <-b.Done():
			return fmt.Errorf("processes: %s ended early: %w", b.Name, b.failure())
		default:
		}
	}
	return nil
}

// Close ends every process: gracefully, then, after a while, for good.
func (c *Cluster) Close() error {
	var errs []error
	for _, p := range c.Brokers {
		p.terminate()
	}
	for _, p := range c.Brokers {
		errs = append(errs, p.Stop())
	}
	for _, p := range []*Process{c.Etcd, c.Store} {
		if p != nil {
			errs = append(errs, p.Stop())
		}
	}
	return errors.Join(errs...)
}

func local(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// Reader is a broker without shards.
type Reader struct {
	*Process
	// HTTP is its HTTP address, Kafka where clients connect.
	HTTP, Kafka string
}

// StartReader starts a broker with role: reader and this node.id in a rack, and returns
// once clients can connect. Beyond settings (name, value, …) it has the first broker's. Stop it
// before the cluster is closed.
func (c *Cluster) StartReader(ctx context.Context, node int, rack string, settings ...string) (*Reader, error) {
	first, err := ports.Take(2)
	if err != nil {
		return nil, err
	}
	change := map[string]string{
		"role": "reader", "node.id": strconv.Itoa(node), "broker.rack": rack, "data.dir": "",
		"listeners": "PLAINTEXT://" + local(first), "http.listener": local(first + 1),
	}
	for pair := range slices.Chunk(settings, 2) {
		change[pair[0]] = pair[1]
	}
	p, err := c.Mistaken(fmt.Sprintf("reader%d", node), 0, change)
	if err != nil {
		return nil, err
	}
	if err := waitTCP(ctx, p, local(first)); err != nil {
		return nil, errors.Join(err, p.Kill())
	}
	return &Reader{p, "http://" + local(first+1), local(first)}, nil
}
