package faults_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
)

// TestMistakesWithNumbersAndDirectories: what an operator mixes up on one machine ends
// the process there, whose last line says what to do, and no other broker notices.
func TestMistakesWithNumbersAndDirectories(t *testing.T) {
	t.Parallel()
	c, ctx := cluster(t, nil, func(o *processes.Options) { o.OwnEtcd = false })
	elsewhere := func(name string) map[string]string {
		return map[string]string{
			"listeners": "PLAINTEXT://127.0.0.1:0", "peer.listener": "127.0.0.1:0", "http.listener": "127.0.0.1:0",
			"etcd.listen.client": "http://127.0.0.1:0", "etcd.listen.peer": "http://127.0.0.1:0",
			"data.dir": filepath.Join(t.TempDir(), name), "log.format": "json",
		}
	}

	t.Log("a second broker with a number in use, and an empty directory")
	change := elsewhere("empty")
	ends(ctx, t, c, "second", 0, change, "node.id 1 is in use", "another number")
	undisturbed(ctx, t, c, 1)

	t.Log("the same with a copy of that broker's directory")
	change = elsewhere("copy")
	copyDir(t, c.DataDir(0), change["data.dir"])
	ends(ctx, t, c, "copy", 0, change, "node.id 1 is in use", "another number")
	undisturbed(ctx, t, c, 2)

	t.Log("a broker on another one's directory")
	must(t, c.Brokers[2].Stop())
	own, other := c.DataDir(2), filepath.Join(t.TempDir(), "other")
	copyDir(t, c.DataDir(0), other)
	ends(ctx, t, c, "foreign", 2, map[string]string{"data.dir": other, "log.format": "json"}, "belongs to node.id 1, not 3", "another data.dir")
	must(t, faults.Restart(ctx, c, 2))
	undisturbed(ctx, t, c, 3)

	t.Log("a broker that was started once with a mistyped data.dir")
	must(t, c.Brokers[2].Stop())
	p, err := c.Mistaken("mistyped", 2, map[string]string{"data.dir": filepath.Join(t.TempDir(), "mistyped")})
	must(t, err)
	c.Brokers[2] = p
	must(t, faults.Ready(ctx, c, 2))
	must(t, p.Stop())
	must(t, faults.Restart(ctx, c, 2))
	undisturbed(ctx, t, c, 4)
	if _, err := os.Stat(own); err != nil {
		t.Error(err)
	}
	for _, b := range c.Brokers {
		if log, err := os.ReadFile(b.LogFile); err != nil || strings.Contains(string(log), "too many connections") {
			t.Errorf("%s: a replacement is taken for a flood (%v)", b.LogFile, err)
		}
	}
}

func copyDir(t *testing.T, from, to string) {
	t.Helper()
	// A broker that runs may remove files meanwhile.
	for try := 0; ; try++ {
		must(t, os.RemoveAll(to))
		err := os.CopyFS(to, os.DirFS(from))
		if err == nil {
			return
		}
		if try == 10 {
			t.Fatal(err)
		}
	}
}

// ends starts a process that has to end by itself, with an error in the log's format
// that says each of the texts.
func ends(ctx context.Context, t *testing.T, c *processes.Cluster, name string, i int, change map[string]string, texts ...string) {
	t.Helper()
	p, err := c.Mistaken(name, i, change)
	must(t, err)
	began := time.Now()
	select {
	case <-p.Done():
	case <-ctx.Done():
		t.Errorf("%s: it runs on", name)
		must(t, p.Kill())
	}
	raw, err := os.ReadFile(p.LogFile)
	must(t, err)
	lines := strings.Split(strings.TrimSpace(string(raw)), "\n")
	var last struct {
		Time         time.Time
		Level, Error string
	}
	for _, line := range lines {
		if err := json.Unmarshal([]byte(line), &last); err != nil || last.Time.IsZero() || last.Level == "" {
			t.Errorf("%s: expected a line of the log, found %s (%v)", name, line, err)
		}
	}
	for _, text := range texts {
		if last.Level != "ERROR" || !strings.Contains(last.Error, text) {
			t.Errorf("%s: expected an error that says %q, found %s", name, text, lines[len(lines)-1])
		}
	}
	t.Logf("%s ended after %v: %s", name, time.Since(began).Round(time.Millisecond), last.Error)
}

// undisturbed demands that all brokers are ready, and learn of one more topic.
func undisturbed(ctx context.Context, t *testing.T, c *processes.Cluster, topics int) {
	t.Helper()
	must(t, faults.ReadyAll(ctx, c))
	must(t, faults.CreateTopic(ctx, c, fmt.Sprint("topic-", topics), 1, nil))
	topics++ // __consumer_offsets
	for i := range c.Brokers {
		must(t, faults.Until(ctx, fmt.Sprintf("broker %d knows of %d topics", i+1, topics), func() error {
			_, body, err := faults.Get(c.HTTP(i) + "/metrics")
			if err != nil {
				return err
			}
			if m := topicsMetric.FindStringSubmatch(body); m == nil || m[1] != fmt.Sprint(topics) {
				return fmt.Errorf("it says %q", m)
			}
			return nil
		}))
	}
}

var topicsMetric = regexp.MustCompile(`(?m)^thermocline_metadata_topics(?:\{[^}]*\})? (\S+)$`)
