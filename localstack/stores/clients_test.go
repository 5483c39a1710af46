//go:build stores

package stores

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"thermocline/cmd/certs"
	"thermocline/localstack/faults"
	"thermocline/localstack/kafka"
	"thermocline/localstack/processes"
	"thermocline/wal/sleep"
)

const (
	secured                    = "SASL_SSL"
	topic                      = "flights"
	clientUser, clientPassword = "shop", "a long password"
)

var libraries = []string{"java", "librdkafka", "franz-go"}

// bootstrapName stands in for a name in the DNS: it passes connections on to the site that it was last moved to.
type bootstrapName struct {
	addr   string
	target atomic.Pointer[string]
}

func startName(t *testing.T, c *processes.Cluster) *bootstrapName {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })

	n := &bootstrapName{addr: l.Addr().String()}
	n.moveTo(c)
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go n.pass(conn)
		}
	}()
	return n
}

func (n *bootstrapName) moveTo(c *processes.Cluster) { n.target.Store(&c.BootstrapOf(secured)[0]) }

// pass ends when either side closes its connection.
func (n *bootstrapName) pass(client net.Conn) {
	defer func() { _ = client.Close() }()
	broker, err := net.Dial("tcp", *n.target.Load())
	if err != nil {
		return
	}

	go func() {
		_, _ = io.Copy(broker, client)
		_ = broker.Close()
	}()
	_, _ = io.Copy(client, broker)
}

// clients are a producer and a group's consumer of each library. None of them is ever restarted.
type clients struct {
	*testing.T
	stopFeeding context.CancelFunc
	feeding     sync.WaitGroup
	// sent is how many values each producer was given: its library's name, and a number from 0 on.
	sent atomic.Int64

	mu sync.Mutex
	// read has the values that each consumer has got, and places what each offset has meant.
	read   map[string]map[string]bool
	places map[string]string
}

func startClients(t *testing.T, bootstrap, authority string) *clients {
	c := &clients{T: t, read: map[string]map[string]bool{}, places: map[string]string{}}
	for _, library := range libraries {
		c.read[library] = map[string]bool{}
	}

	send := []func(string){c.startJava(bootstrap, authority), c.startKcat(bootstrap, authority), c.startFranz(bootstrap, authority)}
	ctx, stop := context.WithCancel(t.Context())
	c.stopFeeding = stop
	c.feeding.Go(func() {
		for sleep.For(ctx, 20*time.Millisecond) {
			for i, library := range libraries {
				send[i](fmt.Sprintf("%s-%d", library, c.sent.Load()))
			}
			c.sent.Add(1)
		}
	})
	return c
}

func (c *clients) note(library, partition, offset, value string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	place := partition + " " + offset
	if before, known := c.places[place]; known && before != value {
		c.Errorf("partition and offset %s mean two records: %s and %s", place, before, value)
	}
	c.places[place], c.read[library][value] = value, true
}

var printedRecord = regexp.MustCompile(`^Partition:(\d+)\tOffset:(\d+)\t(.*)$`)

// tool starts a program that takes values on its input, or prints records. It ends with the test.
func (c *clients) tool(library, program string, args ...string) io.WriteCloser {
	log, err := os.CreateTemp(c.TempDir(), "")
	must(c.T, err)
	cmd := exec.CommandContext(c.Context(), program, args...)
	cmd.Stderr = log

	input, errIn := cmd.StdinPipe()
	output, errOut := cmd.StdoutPipe()
	if err := errors.Join(errIn, errOut, cmd.Start()); err != nil {
		c.Fatalf("%s (Debian: apt-get install kcat default-jre-headless): %v", program, err)
	}

	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			if m := printedRecord.FindStringSubmatch(lines.Text()); m != nil {
				c.note(library, m[1], m[2], m[3])
			}
		}
	})

	c.Cleanup(func() {
		reading.Wait()
		_, _ = cmd.Wait(), log.Close() // it was killed
		if said, _ := os.ReadFile(log.Name()); c.Failed() {
			c.Logf("%s has said last:\n%s", library, said[max(len(said)-3000, 0):])
		}
	})
	return input
}

func (c *clients) startJava(bootstrap, authority string) func(string) {
	cache, err := os.UserCacheDir()
	must(c.T, err)
	libs, err := kafka.Jars(c.Context(), filepath.Join(cache, "thermocline"))
	must(c.T, err)

	properties := filepath.Join(c.TempDir(), "client.properties")
	must(c.T, os.WriteFile(properties, fmt.Appendf(nil, "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location=%s\nsasl.mechanism=SCRAM-SHA-512\n"+
		"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;\n", authority, clientUser, clientPassword), 0o600))

	java := func(class string, args ...string) io.Writer {
		return c.tool("java", "java", append([]string{
			"-Xmx256m", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", filepath.Join(libs, "*"),
			"org.apache.kafka.tools." + class, "--bootstrap-server", bootstrap, "--topic", topic, "--command-config", properties,
		}, args...)...)
	}
	java("consumer.ConsoleConsumer", "--group", "java", "--from-beginning", "--formatter-property", "print.partition=true", "--formatter-property", "print.offset=true")

	// The console has defaults of its own; these are the library's.
	input := java("ConsoleProducer", "--timeout", "5", "--request-timeout-ms", "30000", "--message-send-max-retries", "2147483647")
	return func(value string) { _, _ = fmt.Fprintln(input, value) } // finish misses what a dead producer has not sent
}

func (c *clients) startKcat(bootstrap, authority string) func(string) {
	kcat := func(args ...string) io.Writer {
		// -E keeps kcat from ending when all brokers are down, which the library itself outlasts.
		return c.tool("librdkafka", "kcat", append([]string{
			"-E", "-b", bootstrap, "-X", "security.protocol=SASL_SSL", "-X", "ssl.ca.location=" + authority,
			"-X", "sasl.mechanism=SCRAM-SHA-512", "-X", "sasl.username=" + clientUser, "-X", "sasl.password=" + clientPassword,
		}, args...)...)
	}
	kcat("-q", "-u", "-X", "auto.offset.reset=earliest", "-f", `Partition:%p\tOffset:%o\t%s\n`, "-G", "librdkafka", topic)

	// kcat reads its input in blocks, which the empty lines fill. It sends none of them.
	input := kcat("-P", "-X", "enable.idempotence=true", "-t", topic)
	return func(value string) { _, _ = fmt.Fprint(input, value, strings.Repeat("\n", 1024)) }
}

func (c *clients) startFranz(bootstrap, authority string) func(string) {
	trust, err := certs.Source{Authorities: authority}.ClientConfig()
	must(c.T, err)
	login := scram.Auth{User: clientUser, Pass: clientPassword}.AsSha512Mechanism()

	cl, err := kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.DialTLSConfig(trust), kgo.SASL(login),
		kgo.DefaultProduceTopic(topic), kgo.ConsumerGroup("franz-go"), kgo.ConsumeTopics(topic))
	must(c.T, err)

	ctx := c.Context()
	var reading sync.WaitGroup
	reading.Go(func() {
		for ctx.Err() == nil {
			cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				c.note("franz-go", fmt.Sprint(r.Partition), fmt.Sprint(r.Offset), string(r.Value))
			})
		}
	})
	c.Cleanup(func() {
		reading.Wait()
		cl.Close()
	})

	return func(value string) { cl.Produce(ctx, kgo.StringRecord(value), nil) }
}

// missing names a value that a consumer has not got.
func (c *clients) missing(values ...string) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, value := range values {
		for consumer, read := range c.read {
			if !read[value] {
				return fmt.Errorf("the consumer of %s has not got %s", consumer, value)
			}
		}
	}
	return nil
}

// awaitFlow waits until each consumer has a value that each producer is given from now on.
func (c *clients) awaitFlow() {
	c.Helper()
	began, next := time.Now(), c.sent.Load()+1

	for _, library := range libraries {
		value := fmt.Sprintf("%s-%d", library, next)
		must(c.T, faults.Until(within(c.T), "all clients go on", func() error { return c.missing(value) }))
	}
	c.Logf("all clients go on after %v", time.Since(began))
}

// finish checks that each value is in the log or was exported from the lost site, and that each consumer
// has the whole log, which is given as lines of partition, offset and value.
func (c *clients) finish(exported []string, readLog func() string) {
	c.stopFeeding()
	c.feeding.Wait()

	var log []string
	must(c.T, faults.Until(within(c.T), "all values have arrived", func() error {
		kept := map[string]bool{}
		for _, value := range exported {
			kept[value] = true
		}

		log = nil
		for line := range strings.Lines(readLog()) {
			fields := strings.Fields(line)
			log, kept[fields[2]] = append(log, fields[2]), true
		}

		for _, library := range libraries {
			for n := range c.sent.Load() {
				if value := fmt.Sprintf("%s-%d", library, n); !kept[value] {
					return fmt.Errorf("%s is neither in the log nor in the export", value)
				}
			}
		}
		return nil
	}))

	must(c.T, faults.Until(within(c.T), "all consumers have the whole log", func() error { return c.missing(log...) }))
	c.Logf("%d records are in the log, and %d were exported from the lost site", len(log), len(exported))
}
