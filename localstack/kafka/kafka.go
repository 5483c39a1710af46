// Package kafka runs Apache Kafka on this machine, to measure and to compare
// with: brokers in KRaft mode, each its own controller. It needs Java and Maven.
package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/localstack/ports"
	"thermocline/wal/vfs/system"
)

// Version is the Apache Kafka that is run.
const Version = "4.3.1"

// quickStart leaves Java's optimizing compiler off.
const quickStart = "-XX:TieredStopAtLevel=1"

// lastingCompilers keeps Java from ending compiler threads, whose processor time could not be read afterwards.
const lastingCompilers = "-XX:-UseDynamicNumberOfCompilerThreads"

// clusterID is any fixed base64 UUID.
const clusterID = "dGhlcm1vY2xpbmUtYmVuYw"

// Jars fetches Apache Kafka, its brokers and its tools, Streams, Connect and MirrorMaker, from Maven
// Central into dir, once, and returns the folder of jars.
func Jars(ctx context.Context, dir string) (string, error) {
	artifacts := []string{"org.slf4j:slf4j-simple:1.7.36"}
	for _, name := range []string{"kafka_2.13", "kafka-tools", "kafka-streams", "connect-file", "connect-mirror"} {
		artifacts = append(artifacts, "org.apache.kafka:"+name+":"+Version)
	}
	return Fetch(ctx, filepath.Join(dir, "kafka-"+Version), artifacts...)
}

// Fetch gets Maven artifacts, written as group:name:version, and what they need into the folder libs, once.
func Fetch(ctx context.Context, libs string, artifacts ...string) (string, error) {
	pom := `<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<groupId>bench</groupId><artifactId>kafka</artifactId><version>1</version><dependencies>`
	for _, a := range artifacts {
		group, rest, _ := strings.Cut(a, ":")
		name, version, _ := strings.Cut(rest, ":")
		pom += fmt.Sprintf("\n<dependency><groupId>%s</groupId><artifactId>%s</artifactId><version>%s</version></dependency>", group, name, version)
	}
	pom += "\n</dependencies></project>"
	stamp := filepath.Join(libs, "complete")
	if have, err := os.ReadFile(stamp); err == nil && string(have) == pom {
		return libs, nil
	}
	for _, tool := range []string{"java", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			return "", fmt.Errorf("Apache Kafka needs %s: install Java 17 and Maven (Debian: apt-get install openjdk-17-jdk-headless maven)", tool)
		}
	}
	if err := os.MkdirAll(libs, 0o755); err != nil {
		return "", err
	}
	path := filepath.Join(libs, "pom.xml")
	if err := os.WriteFile(path, []byte(pom), 0o644); err != nil {
		return "", err
	}
	cmd := exec.CommandContext(ctx, "mvn", "-q", "-B", "-f", path, "dependency:copy-dependencies", "-DoutputDirectory="+libs)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("fetching %s with Maven: %w\n%s", filepath.Base(libs), err, out)
	}
	return libs, os.WriteFile(stamp, []byte(pom), 0o644)
}

// Options shape a cluster.
type Options struct {
	// Libs is the folder of jars (Jars); Dir gets data and logs.
	Libs, Dir string
	// Nodes is how many brokers there are.
	Nodes int
	// Listeners names further ones beside PLAINTEXT.
	Listeners []string
	// Heap is Java's, of each broker, as in 512m.
	Heap string
	// Quick makes Java start sooner, and run slower: for all but measurements.
	Quick bool
	// Settings are beyond what a cluster on loopback needs, or instead.
	Settings map[string]string
	// Listener, as in SSL://127.0.0.1:9093, is one more that the first broker has.
	Listener string
	// JavaFlags are for each broker's Java, as in -Djava.security.krb5.conf=FILE.
	JavaFlags []string
}

// Cluster is a running cluster.
type Cluster struct {
	ports.Listeners
	o     Options
	ports []int // client ports, then controller ports
	nodes []*exec.Cmd
}

// Start formats and starts the brokers, and returns once all of them answer.
func Start(ctx context.Context, o Options) (*Cluster, error) {
	c := &Cluster{o: o, nodes: make([]*exec.Cmd, o.Nodes)}
	first, err := ports.Take(2 * o.Nodes)
	if err != nil {
		return nil, err
	}
	if c.Listeners, err = ports.TakeListeners(o.Listeners, o.Nodes); err != nil {
		return nil, err
	}
	for i := range 2 * o.Nodes {
		c.ports = append(c.ports, first+i)
	}
	for i := range c.nodes {
		if err := c.format(ctx, i); err != nil {
			return nil, errors.Join(err, c.Close())
		}
		if err := c.launch(i); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if err := c.waitReady(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Cluster) home(i int) string { return filepath.Join(c.o.Dir, fmt.Sprintf("kafka%d", i+1)) }

// LogDir is where a broker has its partitions.
func (c *Cluster) LogDir(i int) string { return filepath.Join(c.home(i), "logs") }

func (c *Cluster) classpath() string { return filepath.Join(c.o.Libs, "*") }

func (c *Cluster) settings(i int) map[string]string {
	var voters []string
	for n := range c.nodes {
		voters = append(voters, fmt.Sprintf("%d@127.0.0.1:%d", n+1, c.ports[c.o.Nodes+n]))
	}
	replicas := fmt.Sprint(c.o.Nodes)
	s := map[string]string{
		"process.roles":                            "broker,controller",
		"node.id":                                  fmt.Sprint(i + 1),
		"controller.quorum.voters":                 strings.Join(voters, ","),
		"controller.listener.names":                "CONTROLLER",
		"listeners":                                fmt.Sprintf("PLAINTEXT://127.0.0.1:%d,CONTROLLER://127.0.0.1:%d", c.ports[i], c.ports[c.o.Nodes+i]) + c.Further(i),
		"advertised.listeners":                     fmt.Sprintf("PLAINTEXT://127.0.0.1:%d", c.ports[i]) + c.Further(i),
		"listener.security.protocol.map":           "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
		"log.dirs":                                 c.LogDir(i),
		"default.replication.factor":               replicas,
		"min.insync.replicas":                      fmt.Sprint(c.o.Nodes/2 + 1),
		"offsets.topic.replication.factor":         replicas,
		"transaction.state.log.replication.factor": replicas,
		"transaction.state.log.min.isr":            "1",
		"group.initial.rebalance.delay.ms":         "0",

		"share.coordinator.state.topic.replication.factor": replicas,
		"share.coordinator.state.topic.min.isr":            fmt.Sprint(c.o.Nodes/2 + 1),
	}
	if i == 0 && c.o.Listener != "" {
		s["listeners"] += "," + c.o.Listener
		s["advertised.listeners"] += "," + c.o.Listener
	}
	maps.Copy(s, c.o.Settings)
	return s
}

func (c *Cluster) format(ctx context.Context, i int) error {
	if err := os.MkdirAll(c.home(i), 0o755); err != nil {
		return err
	}
	var text strings.Builder
	settings := c.settings(i)
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		fmt.Fprintf(&text, "%s=%s\n", name, settings[name])
	}
	path := filepath.Join(c.home(i), "server.properties")
	if err := os.WriteFile(path, []byte(text.String()), 0o644); err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, "java", quickStart, "-cp", c.classpath(), "kafka.tools.StorageTool", "format", "-t", clusterID, "-c", path).CombinedOutput()
	if err != nil {
		return fmt.Errorf("formatting Kafka's storage: %w\n%s", err, out)
	}
	return nil
}

func (c *Cluster) launch(i int) error {
	log, err := os.OpenFile(filepath.Join(c.home(i), "kafka.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	node := exec.Command("java", "-Xmx"+c.o.Heap, "-Xms"+c.o.Heap, lastingCompilers, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", c.classpath(),
		"kafka.Kafka", filepath.Join(c.home(i), "server.properties"))
	node.Args = slices.Insert(node.Args, 1, c.o.JavaFlags...)
	if c.o.Quick {
		node.Args = slices.Insert(node.Args, 1, quickStart, "-XX:+UseSerialGC")
	}
	node.Stdout, node.Stderr = log, log
	node.SysProcAttr = system.Child(false)
	if err := node.Start(); err != nil {
		return err
	}
	c.nodes[i] = node
	return nil
}

// Restart ends a broker, counted from 0, at once or in good order, and starts it again.
func (c *Cluster) Restart(ctx context.Context, i int, kill bool) error {
	if err := c.Stop(i, kill); err != nil {
		return err
	}
	return c.StartAgain(ctx, i)
}

// Freeze stops a broker's process, and leaves its connections open.
func (c *Cluster) Freeze(i int) error { return system.Pause(c.nodes[i].Process) }

// Stop ends a broker, at once or in good order.
func (c *Cluster) Stop(i int, kill bool) error {
	signal := syscall.SIGTERM
	if kill {
		signal = syscall.SIGKILL
	}
	if err := c.nodes[i].Process.Signal(signal); err != nil {
		return err
	}
	_ = c.nodes[i].Wait() // ended by a signal
	c.nodes[i] = nil
	return nil
}

// StartAgain starts a broker that was stopped, and returns once the cluster lists it.
func (c *Cluster) StartAgain(ctx context.Context, i int) error {
	if err := c.launch(i); err != nil {
		return err
	}
	return c.waitReady(ctx)
}

func (c *Cluster) waitReady(ctx context.Context) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...))
	if err != nil {
		return err
	}
	defer cl.Close()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{}
		if resp, err := req.RequestWith(ctx, cl); err == nil && len(resp.Brokers) == c.o.Nodes {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("kafka is not ready (its logs are in %s): %w", c.o.Dir, ctx.Err())
		case <-tick.C:
		}
	}
}

// Bootstrap lists the brokers' addresses.
func (c *Cluster) Bootstrap() []string {
	var out []string
	for _, p := range c.ports[:c.o.Nodes] {
		out = append(out, fmt.Sprintf("127.0.0.1:%d", p))
	}
	return out
}

// PIDs are the brokers' process ids.
func (c *Cluster) PIDs() []int {
	var out []int
	for _, n := range c.nodes {
		out = append(out, n.Process.Pid)
	}
	return out
}

// Close ends the brokers.
func (c *Cluster) Close() error {
	for i, n := range c.nodes {
		if n != nil {
			_ = n.Process.Kill() // it may have ended
			_ = n.Wait()
			c.nodes[i] = nil
		}
	}
	return nil
}
