//go:build soak

package faults_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/kafka"
	"thermocline/metadata/controller"
)

// TestGrowingUnderJavaAndLibrdkafka: three brokers join, then one of the first and one of the new are
// drained. Producers and group consumers of Apache Kafka and of kcat, with their default settings, report
// no error, and each consumer gets each record once, at the same offset.
func TestGrowingUnderJavaAndLibrdkafka(t *testing.T) {
	cache, err := os.UserCacheDir()
	must(t, err)
	libs, err := kafka.Jars(t.Context(), filepath.Join(cache, "thermocline"))
	must(t, err)
	c, ctx := cluster(t, map[string]string{"tiering.segment.ms": "3s"})
	must(t, faults.CreateTopic(ctx, c, "lines", 24, nil))
	at := strings.Join(c.Bootstrap(), ",")
	java := func(name, class string, args ...string) *tool {
		return startTool(t, ctx, name, "java", append([]string{
			"-Xmx256m", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", filepath.Join(libs, "*"),
			"org.apache.kafka.tools." + class, "--bootstrap-server", at, "--topic", "lines",
		}, args...)...)
	}
	javaConsumer := func(protocol string) *tool {
		return java("Java's consumer, protocol "+protocol, "consumer.ConsoleConsumer", "--group", protocol, "--from-beginning", "--command-property", "group.protocol="+protocol,
			"--formatter-property", "print.partition=true", "--formatter-property", "print.offset=true")
	}
	consumers := []*tool{
		javaConsumer("classic"), javaConsumer("consumer"),
		startTool(t, ctx, "kcat's consumer", "kcat", "-b", at, "-u", "-X", "auto.offset.reset=earliest", "-f", `Partition:%p\tOffset:%o\t%s\n`, "-G", "kcat", "lines"),
	}
	producers := []*tool{
		// The console has defaults of its own; these are the library's.
		java("Java's producer", "ConsoleProducer", "--reader-property", "parse.key=true", "--timeout", "5", "--request-timeout-ms", "30000", "--message-send-max-retries", "2147483647"),
		startTool(t, ctx, "kcat's producer", "kcat", "-b", at, "-P", "-K", `\t`, "-t", "lines"),
	}
	feeding, stop := context.WithCancel(ctx)
	defer stop()
	fed := make(chan []string, 1)
	go func() { fed <- feed(feeding, producers) }()
	for _, consumer := range consumers {
		consumer.await(ctx, 500)
	}

	b := &busy{t: t, ctx: ctx}
	b.client, err = kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...))
	must(t, err)
	defer b.client.Close()
	must(t, errors.Join(c.AddBroker(), c.AddBroker(), c.AddBroker(), c.WaitReady(ctx)))
	b.await("all brokers have the same", func(r *controller.Report) bool { return len(r.Brokers) == 6 && even(r) })
	operate(t, ctx, c, "broker", "drain", "5")
	operate(t, ctx, c, "broker", "drain", "2")
	consumers[0].await(ctx, len(consumers[0].lines())+2000)

	stop()
	values := <-fed
	for _, producer := range producers {
		producer.check(errors.Join(producer.input.Close(), producer.Wait()))
	}
	compareConsumers(t, ctx, consumers, values)
}

// feed gives each producer a hundred lines a second, and returns their values.
func feed(ctx context.Context, producers []*tool) (values []string) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for ; ctx.Err() == nil; <-tick.C {
		for _, p := range producers {
			value := fmt.Sprintf("%0300d\n", len(values))             // kcat reads its input by the kilobyte
			_, _ = fmt.Fprintf(p.input, "%d\t%s", len(values), value) // one that has ended is found out by check
			values = append(values, value)
		}
	}
	return values
}

func compareConsumers(t *testing.T, ctx context.Context, consumers []*tool, values []string) {
	var first []string
	for _, c := range consumers {
		c.await(ctx, len(values))
		c.check(c.Process.Signal(syscall.SIGTERM))
		lines, next := c.lines(), map[int]int{}
		var got []string
		for _, line := range lines {
			var p, offset int
			var value string
			if _, err := fmt.Sscanf(line, "Partition:%d Offset:%d %s", &p, &offset, &value); err != nil || offset != next[p] {
				t.Fatalf("%s: expected offset %d, found %q, %v", c.name, next[p], line, err)
			}
			next[p]++
			got = append(got, value+"\n")
		}
		if slices.Sort(got); !slices.Equal(got, values) {
			t.Errorf("%s: %d records, %d different ones, of %d", c.name, len(got), len(slices.Compact(got)), len(values))
		}
		if slices.Sort(lines); first == nil {
			first = lines
		} else if !slices.Equal(lines, first) {
			t.Errorf("%s has other records at some offsets than %s", c.name, consumers[0].name)
		}
	}
	t.Logf("%d records", len(values))
}

// tool is a client in a process of its own.
type tool struct {
	*exec.Cmd
	t        *testing.T
	name     string
	input    io.WriteCloser
	out, log *os.File
}

func startTool(t *testing.T, ctx context.Context, name, program string, args ...string) *tool {
	file := func() *os.File {
		f, err := os.CreateTemp(t.TempDir(), "")
		must(t, err)
		t.Cleanup(func() { _ = f.Close() })
		return f
	}
	c := &tool{Cmd: exec.CommandContext(ctx, program, args...), t: t, name: name, out: file(), log: file()}
	c.Stdout, c.Stderr = c.out, c.log
	var err error
	c.input, err = c.StdinPipe()
	if err = errors.Join(err, c.Start()); err != nil {
		t.Fatalf("%s (Debian: apt-get install kcat default-jre-headless): %v", name, err)
	}
	t.Cleanup(func() {
		_, _ = c.Process.Kill(), c.Wait()
		t.Logf("%s has said:\n%s", name, regexp.MustCompile(`% Reached end .*\n`).ReplaceAllString(c.text(c.log), ""))
	})
	return c
}

func (c *tool) text(f *os.File) string {
	b, err := os.ReadFile(f.Name())
	must(c.t, err)
	return string(b)
}

// lines are those that it has printed whole.
func (c *tool) lines() []string {
	lines := strings.Split(c.text(c.out), "\n")
	return lines[:len(lines)-1]
}

func (c *tool) await(ctx context.Context, records int) {
	must(c.t, faults.Until(ctx, c.name+" reads on", func() error {
		if n := len(c.lines()); n < records {
			return fmt.Errorf("%d of %d records", n, records)
		}
		return nil
	}))
}

// check fails at what a client has handed to its application as an error. Of what it retries by itself
// it only warns.
func (c *tool) check(err error) {
	if said := regexp.MustCompile(`.*(\bERROR\b|Delivery failed|%[0-3]\|).*`).FindAllString(c.text(c.log), 5); err != nil || said != nil {
		c.t.Errorf("%s: %v, %q", c.name, err, said)
	}
}
