package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestTooLargeARecordIsNamed(t *testing.T) {
	b := fakeCluster(t)
	mustCLI(t, "", "topic", "create", "f", "-p", "1", "-b", b)
	large := strings.Repeat("x", 3_000_000)
	_, err := execute(t, "one\n"+large+"\nthree\n", "produce", "f", "-b", b)
	if err == nil {
		t.Fatal("a record above the limit was published")
	}
	for _, want := range []string{"line 2", "3000000 bytes", "1048588", "max.message.bytes"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("expected %q in %q", want, err)
		}
	}
	mustCLI(t, strings.Repeat("y", 1_048_000), "produce", "f", "-b", b)
	mustCLI(t, "", "topic", "alter", "f", "-c", "max.message.bytes=5000000", "-b", b)
	mustCLI(t, large, "produce", "f", "-b", b)
}

func TestFilesAreRecords(t *testing.T) {
	b := fakeCluster(t)
	mustCLI(t, "", "topic", "create", "files", "-p", "1", "-b", b)
	one, two := filepath.Join(t.TempDir(), "one"), filepath.Join(t.TempDir(), "two")
	for path, content := range map[string]string{one: "a\nb\x00\xff", two: "c"} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	mustCLI(t, "", "produce", "files", "--input", "file", one, two, "-b", b)
	if got := mustCLI(t, "", "consume", "files", "-e", "-q", "-f", "%v|", "-b", b); got != "a\nb\x00\xff|c|" {
		t.Errorf("found %q", got)
	}
}

func TestMissingTopicIsCreatedAndSaid(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.AllowAutoTopicCreation(), kfake.DefaultNumPartitions(2))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	cmd := root()
	var said bytes.Buffer
	cmd.SetIn(strings.NewReader("hello"))
	cmd.SetErr(&said)
	cmd.SetArgs([]string{"produce", "ordrs", "-b", strings.Join(c.ListenAddrs(), ",")})
	if err := cmd.ExecuteContext(t.Context()); err != nil || !strings.Contains(said.String(), "created topic ordrs (2 partitions)") {
		t.Errorf("found %v and %q", err, said.String())
	}
	if _, err := execute(t, "hello", "produce", "ordrs", "-b", fakeCluster(t)); !errors.Is(err, kerr.UnknownTopicOrPartition) || !strings.Contains(err.Error(), "topic create ordrs") {
		t.Errorf("where brokers create nothing: %v", err)
	}
}

// TestProduceOutlivesClosedConnections: a broker that stops closes connections that
// it has just accepted, and the records behind them reach it, or another, later.
func TestProduceOutlivesClosedConnections(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "seeded"), kfake.ListenFn(func(network, address string) (net.Listener, error) {
		l, err := net.Listen(network, address)
		return &hangingUp{Listener: l}, err
	}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	mustCLI(t, numbers(1, 10), "produce", "seeded", "-b", c.ListenAddrs()[0])
}

// hangingUp closes every second connection unheard.
type hangingUp struct {
	net.Listener
	accepted int
}

func (l *hangingUp) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if l.accepted++; err == nil && l.accepted%2 == 0 {
		c.(*net.TCPConn).CloseWrite() // an end, and no reset, whatever has been sent by now
	}
	return c, err
}

// TestInterruptedProduceFails: a script must not take what was never sent for
// published, and everything up to the line that is named has been.
func TestInterruptedProduceFails(t *testing.T) {
	b := fakeCluster(t)
	mustCLI(t, "", "topic", "create", "cut", "-p", "1", "-b", b)
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP) // under nohup the command would inherit that it is ignored
	defer signal.Stop(hangups)
	for sig, code := range map[syscall.Signal]int{syscall.SIGHUP: 129, syscall.SIGINT: 130, syscall.SIGTERM: 143} {
		cmd := exec.Command(os.Args[0], "produce", "cut", "-b", b)
		cmd.Env = append(os.Environ(), asCommand+"=1")
		var said bytes.Buffer
		cmd.Stderr = &said
		in, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(in, numbers(1, 500)); err != nil { // and the input goes on
			t.Fatal(err)
		}
		for deadline := time.Now().Add(devWithin); !strings.HasSuffix(mustCLI(t, "", "consume", "cut", "-e", "-q", "-b", b), "500\n"); {
			if time.Now().After(deadline) {
				t.Fatal("not all lines are published")
			}
		}
		for range 2 { // as timeout(1) does it: the process, then its group
			if err := cmd.Process.Signal(sig); err != nil {
				t.Fatal(err)
			}
		}
		err = cmd.Wait()
		if got := cmd.ProcessState.ExitCode(); got != code || !strings.Contains(said.String(), "interrupted after line 500") {
			t.Errorf("%v: expected exit code %d, found %d (%v): %s", sig, code, got, err, said.String())
		}
		mustCLI(t, "", "topic", "delete", "cut", "-b", b)
		mustCLI(t, "", "topic", "create", "cut", "-p", "1", "-b", b)
	}
}

func TestJSONKeepsEverything(t *testing.T) {
	b := fakeCluster(t)
	cl, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(b, ",")...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	bin := []byte{0, 0xff}
	headers := []kgo.RecordHeader{{Key: "a", Value: []byte("1")}, {Key: "a", Value: []byte("2")}, {Key: "n"}, {Key: "b", Value: bin}}
	for _, r := range []*kgo.Record{{Topic: "seeded", Value: bin, Headers: headers}, {Topic: "seeded", Key: []byte("k")}} {
		if err := cl.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	lines := strings.Split(strings.TrimSpace(mustCLI(t, "", "consume", "seeded", "-e", "-q", "-f", "json", "-b", b)), "\n")
	if want := `"headers":[{"key":"a","value":"1"},{"key":"a","value":"2"},{"key":"n","value":null},{"key":"b","value_base64":"AP8="}]`; !strings.Contains(lines[0], want) {
		t.Errorf("expected %s in %s", want, lines[0])
	}
	for i, want := range []bool{false, true} { // is there a "value"?
		var fields map[string]any
		if err := json.Unmarshal([]byte(lines[i]), &fields); err != nil {
			t.Fatal(err)
		}
		if v, found := fields["value"]; found != want || v != nil {
			t.Errorf("record %d: value %v, there: %v", i, v, found)
		}
	}
}

func TestMistypedConfigIsNotDeleted(t *testing.T) {
	b := fakeCluster(t)
	if _, err := execute(t, "", "topic", "alter", "seeded", "--delete-config", "nosuch", "-b", b); err == nil || !strings.Contains(err.Error(), "nosuch") {
		t.Errorf("expected an error that names it, found %v", err)
	}
	mustCLI(t, "", "topic", "alter", "seeded", "--delete-config", "retention.ms", "-b", b)
}

func TestTopicsAsJSON(t *testing.T) {
	b := fakeCluster(t)
	var list []listedTopic
	if err := json.Unmarshal([]byte(mustCLI(t, "", "topic", "list", "-o", "json", "-b", b)), &list); err != nil || len(list) != 1 || list[0].Partitions != 3 {
		t.Errorf("list: %+v, %v", list, err)
	}
	var described []describedTopic
	if err := json.Unmarshal([]byte(mustCLI(t, "", "topic", "describe", "seeded", "-o", "json", "-b", b)), &described); err != nil || len(described) != 1 || *described[0].Partitions[2].End != 0 {
		t.Errorf("describe: %+v, %v", described, err)
	}
}

// TestTroublesAreTold: what cannot be read is told after a few seconds, and again
// after a while, but not what passes with a change of leader.
func TestTroublesAreTold(t *testing.T) {
	var said bytes.Buffer
	w := &troubles{out: &said}
	now := time.Unix(1000, 0)
	e := kgo.FetchError{Topic: "flights", Partition: 3, Err: kerr.KafkaStorageError}
	for i := range 400 {
		if !w.passing(e, now.Add(time.Duration(i)*100*time.Millisecond)) {
			t.Fatal("an error that may pass ends reading")
		}
	}
	if n := strings.Count(said.String(), "\n"); n != 2 || !strings.Contains(said.String(), "flights/3 cannot be read for 3s now: ") || !strings.Contains(said.String(), "KAFKA_STORAGE_ERROR") {
		t.Errorf("told %d times: %s", n, said.String())
	}
	said.Reset()
	w.read("flights", 3)
	w.passing(e, now.Add(time.Minute))
	if said.Len() > 0 {
		t.Errorf("told at once: %s", said.String())
	}
	e.Partition = -1
	w.passing(e, now)
	if w.passing(e, now.Add(troubleAfter)); !strings.HasPrefix(said.String(), "flights cannot be read") {
		t.Errorf("of a whole topic: %s", said.String())
	}
	if w.passing(kgo.FetchError{Topic: "flights", Err: fmt.Errorf("x: %w", kerr.TopicAuthorizationFailed)}, now) || w.passing(kgo.FetchError{Err: context.Canceled}, now) {
		t.Error("an error that does not pass was taken")
	}
}

func TestPatternTellsNullFromEmpty(t *testing.T) {
	b := fakeCluster(t)
	cl, err := kgo.NewClient(kgo.SeedBrokers(b), kgo.DefaultProduceTopic("seeded"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if err := cl.ProduceSync(t.Context(), kgo.SliceRecord(nil), kgo.SliceRecord([]byte{}), kgo.StringRecord("abc")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if got := mustCLI(t, "", "consume", "seeded", "--from", "beginning", "-e", "-q", "-f", "%S ", "-b", b); got != "-1 0 3 " {
		t.Errorf("found %q", got)
	}
}

// A client that may create topics would bring one back that is deleted while it writes.
func TestProduceAsksForNoTopicThatWasThere(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "seeded"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.ControlKey(int16(kmsg.Metadata), func(r kmsg.Request) (kmsg.Response, error, bool) {
		if ask := r.(*kmsg.MetadataRequest); ask.AllowAutoTopicCreation && len(ask.Topics) > 0 {
			t.Error("the cluster is asked to create the topic")
		}
		return nil, nil, false
	})
	mustCLI(t, "one", "produce", "seeded", "-b", c.ListenAddrs()[0])
}

func TestProduceTakesTheSizeLimitOfTheLeaders(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(3), kfake.SeedTopics(2, "seeded"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	t.Setenv("THERMOCLINE_BOOTSTRAP_SERVER", c.ListenAddrs()[0])

	// Partition 0 is on broker 0, and partition 1 on broker 1. Broker 2 leads nothing.
	if err := errors.Join(c.MoveTopicPartition("seeded", 0, 0), c.MoveTopicPartition("seeded", 1, 1)); err != nil {
		t.Fatal(err)
	}
	limits := []string{"9000", "3000", "1000"}
	c.ControlKey(kmsg.DescribeConfigs.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		described := kmsg.DescribeConfigsResponseResource{Configs: []configEntry{{Name: "max.message.bytes", Value: &limits[c.CurrentNode()]}}}
		return &kmsg.DescribeConfigsResponse{Version: req.GetVersion(), Resources: []kmsg.DescribeConfigsResponseResource{described}}, nil, true
	})

	for flags, want := range map[string]string{"--partition 0": "9000", "--partition 1": "3000", "": "3000"} {
		_, err := execute(t, strings.Repeat("x", 10_000), strings.Fields("produce seeded "+flags)...)
		if !strings.Contains(fmt.Sprint(err), want+" bytes at most") {
			t.Errorf("with %q, expected the limit %s, found %v", flags, want, err)
		}
	}
}

func TestProduceNamesNoSizeLimitThatDoesNotApply(t *testing.T) {
	c, _, b := controlled(t)

	// So does a broker whose log is smaller than the topic's limit.
	c.ControlKey(kmsg.Produce.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		asked := req.(*kmsg.ProduceRequest).Topics[0]
		refused := kmsg.ProduceResponseTopicPartition{Partition: asked.Partitions[0].Partition, ErrorCode: kerr.MessageTooLarge.Code}

		resp := req.ResponseKind().(*kmsg.ProduceResponse)
		resp.Topics = []kmsg.ProduceResponseTopic{{Topic: asked.Topic, TopicID: asked.TopicID, Partitions: []kmsg.ProduceResponseTopicPartition{refused}}}
		return resp, nil, true
	})
	_, err := execute(t, "small", "produce", "seeded", "-b", b)
	if found := fmt.Sprint(err); !strings.Contains(found, "wal.max.bytes") || strings.Contains(found, "at most") {
		t.Errorf("expected both settings and no number, found %v", err)
	}

	c.ControlKey(kmsg.DescribeConfigs.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{ResourceName: "seeded", ErrorCode: kerr.TopicAuthorizationFailed.Code}}
		return resp, nil, true
	})

	// The smaller record is within the assumed limit, and its batch is not.
	for _, size := range []int{2 << 20, defaultMaxMessage - 10} {
		_, err = execute(t, strings.Repeat("x", size), "produce", "seeded", "-b", b)
		if !strings.Contains(fmt.Sprint(err), "max.message.bytes of seeded could not be read") {
			t.Errorf("with %d bytes, expected that the limit is unknown, found %v", size, err)
		}
	}
}
