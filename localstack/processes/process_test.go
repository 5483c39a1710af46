package processes

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"
)

// shell runs a script as a process and returns once it has said ready.
func shell(t *testing.T, script string) *Process {
	t.Helper()
	p, err := start(here{}, "script", "sh", t.TempDir(), nil, "-c", script)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Kill() })
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.After(time.Minute); ; {
		log, err := os.ReadFile(p.LogFile)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(log, []byte("ready")) {
			return p
		}
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("never ready: %s", log)
		}
	}
}

// TestStopTellsABadEnd: a process that fails when it is asked to stop, or has
// failed before, is no good one; one that the test has killed is.
func TestStopTellsABadEnd(t *testing.T) {
	const wait = "echo ready; while :; do sleep 0.05; done"
	for _, c := range []struct{ script, want string }{
		{"trap 'exit 0' TERM; " + wait, ""},
		{"trap 'exit 3' TERM; " + wait, "exit status 3"},
		{"echo ready; exit 2", "exit status 2"},
		// A second signal would end a broker in the middle of its stop.
		{"trap 'trap \"exit 4\" TERM; sleep 0.3; exit 0' TERM; " + wait, ""},
	} {
		p := shell(t, c.script)
		if c.want == "exit status 2" {
			<-p.Done()
		}
		p.terminate()
		err := p.Stop()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: expected %q, found %v", c.script, c.want, err)
		}
	}
	p := shell(t, wait)
	if err := p.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := p.Stop(); err != nil {
		t.Errorf("killed by the test: %v", err)
	}
}
