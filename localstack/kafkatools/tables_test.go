//go:build kafkatools

package kafkatools

import (
	"bytes"
	"context"
	bigendian "encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/faults/clustertest"
	"thermocline/localstack/kafka"
	"thermocline/localstack/ports"
	"thermocline/localstack/processes"
)

// Who keeps tables in compacted topics: Kafka Streams its state, Kafka Connect its
// connectors and offsets. Small segments let compaction go over them all the time.

func tables(t *testing.T) (libs, dir string, c *processes.Cluster, ctx context.Context) {
	t.Helper()
	cache, err := os.UserCacheDir()
	must(t, err)
	libs, err = kafka.Jars(t.Context(), filepath.Join(cache, "thermocline"))
	must(t, err)
	more, _ := lasting(t)
	dir, err = os.MkdirTemp("", t.Name())
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("logs, data and bucket are kept in %s", dir)
			return
		}
		must(t, os.RemoveAll(dir))
	})
	c, ctx = clustertest.Start(t, 10*time.Minute+more, processes.Options{Binary: binary, Dir: dir, Settings: map[string]string{
		"tiering.segment.bytes": "64KiB", "tiering.segment.ms": "200ms",
		"log.cleaner.backoff.ms": "200", "log.cleaner.min.cleanable.ratio": "0.1", "log.cleaner.max.compaction.lag.ms": "1000",
		"group.streams.session.timeout.ms": "6000", "group.streams.heartbeat.interval.ms": "500", "group.streams.num.standby.replicas": "1",
	}})
	return libs, dir, c, ctx
}

// program is a running Java program.
type program struct {
	cmd *exec.Cmd
	log *os.File
}

// end ends the program: with SIGTERM in good order, with SIGKILL at once. The
// second time nothing happens.
func (p *program) end(how syscall.Signal) {
	if p.cmd != nil {
		_ = p.cmd.Process.Signal(how)
		_ = p.cmd.Wait() // ended by a signal
		p.cmd = nil
		p.log.Close()
	}
}

// java runs a program until it is ended, at the latest with the test.
func java(t *testing.T, libs, log string, args ...string) *program {
	t.Helper()
	f, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	must(t, err)
	cmd := exec.Command("java", append([]string{"-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", filepath.Join(libs, "*")}, args...)...)
	cmd.Stdout, cmd.Stderr = f, f
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, cmd.Start())
	p := &program{cmd, f}
	t.Cleanup(func() {
		if t.Failed() && p.cmd != nil {
			threads, err := exec.Command("jstack", fmt.Sprint(cmd.Process.Pid)).CombinedOutput()
			t.Logf("the threads of %s (error: %v):\n%s", args[0], err, threads)
		}
		p.end(syscall.SIGTERM)
		if text, err := os.ReadFile(log); t.Failed() && err == nil {
			t.Logf("%s: …%s", log, text[max(0, len(text)-4000):])
		}
	})
	return p
}

// TestStreamsRestoresItsState counts words, loses the state's directory, and goes on
// counting from the changelog, of which compaction has left one record for each word.
// It changes from the classic protocol to that of Streams groups and back, and keeps its offsets.
func TestStreamsRestoresItsState(t *testing.T) {
	libs, dir, c, ctx := tables(t)
	for _, topic := range []string{"words", "totals"} {
		must(t, faults.CreateTopic(ctx, c, topic, 3, nil))
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.DefaultProduceTopic("words"))
	must(t, err)
	defer cl.Close()
	const words, each = 20, 100
	for round := 1; round <= 3; round++ {
		for i := range each {
			var records []*kgo.Record
			for w := range words {
				records = append(records, kgo.KeyStringRecord(fmt.Sprint(i), fmt.Sprint("word", w)))
			}
			must(t, cl.ProduceSync(ctx, records...).FirstErr())
		}
		state := filepath.Join(dir, fmt.Sprint("state", round)) // another one each time
		args := []string{"testdata/Count.java", strings.Join(c.Bootstrap(), ","), state, "at_least_once"}
		if round == 2 {
			args = append(args, "in-a-streams-group")
		}
		streams := java(t, libs, filepath.Join(dir, "streams.log"), args...)
		must(t, faults.Until(ctx, "all words are counted", func() error {
			_, totals, err := latest(ctx, c.Bootstrap(), "totals")
			if err != nil {
				return err
			}
			for w := range words {
				if n := totals[fmt.Sprint("word", w)]; n > uint64(round*each) {
					t.Fatalf("round %d: word%d was counted %d times", round, w, n)
				} else if n != uint64(round*each) {
					return fmt.Errorf("round %d: word%d was counted %d times", round, w, n)
				}
			}
			return nil
		}))
		streams.end(syscall.SIGTERM)
		must(t, faults.Until(ctx, "the changelog has each word once", func() error {
			records, totals, err := latest(ctx, c.Bootstrap(), "count-counts-changelog")
			if err == nil && (records != words || len(totals) != words) {
				err = fmt.Errorf("round %d: %d records of %d words", round, records, len(totals))
			}
			return err
		}))
	}
}

// latest reads the last total of each word, and counts the records.
func latest(ctx context.Context, bootstrap []string, topic string) (records int, totals map[string]uint64, err error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(bootstrap...), kgo.ConsumeTopics(topic))
	if err != nil {
		return 0, nil, err
	}
	defer cl.Close()
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, topic)
	if err = errors.Join(err, ends.Error()); err != nil {
		return 0, nil, err
	}
	left := 0
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			left++
		}
	})
	totals = map[string]uint64{}
	for left > 0 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return 0, nil, err
		}
		fetches.EachRecord(func(r *kgo.Record) {
			records++
			totals[string(r.Key)] = bigendian.BigEndian.Uint64(r.Value)
			if end, _ := ends.Lookup(topic, r.Partition); r.Offset == end.Offset-1 {
				left--
			}
		})
	}
	return records, totals, nil
}

// TestConnectRemembers copies a file through a topic into another one with a worker
// in distributed mode. The worker that takes over knows the connectors, and where they
// were, from the three compacted topics.
func TestConnectRemembers(t *testing.T) {
	libs, dir, c, ctx := tables(t)
	in, out := filepath.Join(dir, "in.txt"), filepath.Join(dir, "out.txt")
	must(t, os.WriteFile(in, nil, 0o644))
	var want bytes.Buffer
	for round := range 2 {
		worker, rest := connect(t, libs, dir, c, "")
		if round == 0 {
			put(t, ctx, rest, "source", `{"connector.class": "FileStreamSource", "tasks.max": "1", "file": "`+in+`", "topic": "lines"}`)
			put(t, ctx, rest, "sink", `{"connector.class": "FileStreamSink", "tasks.max": "1", "file": "`+out+`", "topics": "lines"}`)
		}
		f, err := os.OpenFile(in, os.O_APPEND|os.O_WRONLY, 0o644)
		must(t, err)
		for i := range 500 {
			line := fmt.Sprintf("round %d line %d\n", round, i)
			want.WriteString(line)
			_, err := f.WriteString(line)
			must(t, err)
		}
		must(t, f.Close())
		must(t, faults.Until(ctx, "the file is copied", func() error {
			got, err := os.ReadFile(out)
			if err == nil && !bytes.Equal(got, want.Bytes()) {
				err = fmt.Errorf("%d bytes of %d", len(got), want.Len())
			}
			return err
		}))
		worker.end(syscall.SIGTERM)
	}
}

// connect starts a worker in distributed mode, and returns where it serves.
func connect(t *testing.T, libs, dir string, c *processes.Cluster, more string, javaOptions ...string) (worker *program, rest string) {
	t.Helper()
	rest = fmt.Sprintf("127.0.0.1:%d", freePort(t))
	config := filepath.Join(dir, "worker.properties")
	must(t, os.WriteFile(config, []byte(fmt.Sprintf(`bootstrap.servers=%s
group.id=connect
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
config.storage.topic=connect-configs
offset.storage.topic=connect-offsets
status.storage.topic=connect-status
config.storage.replication.factor=-1
offset.storage.replication.factor=-1
status.storage.replication.factor=-1
offset.flush.interval.ms=200
plugin.discovery=service_load
plugin.path=%s
listeners=HTTP://%s
%s`, strings.Join(c.Bootstrap(), ","), libs, rest, more)), 0o644))
	args := append(javaOptions, "org.apache.kafka.connect.cli.ConnectDistributed", config)
	return java(t, libs, filepath.Join(dir, "connect.log"), args...), rest
}

// put makes a connector once the worker serves.
func put(t *testing.T, ctx context.Context, rest, name, config string) {
	t.Helper()
	must(t, faults.Until(ctx, "connector "+name+" is made", func() error {
		req, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+rest+"/connectors/"+name+"/config", strings.NewReader(config))
		if err != nil {
			return err
		}
		req.Header.Set("Content-Type", "application/json")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if text, _ := io.ReadAll(resp.Body); resp.StatusCode/100 != 2 {
			return fmt.Errorf("%s: %s", resp.Status, text)
		}
		return nil
	}))
}

func freePort(t *testing.T) int {
	t.Helper()
	port, err := ports.Take(1)
	must(t, err)
	return port
}
