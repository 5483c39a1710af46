package main

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A script must not go on as if a command had done what a signal kept it from.
func TestExitCodesAfterASignal(t *testing.T) {
	for _, tc := range []struct {
		line     string
		waitsFor kmsg.Key
		code     int
	}{
		{"produce seeded", kmsg.Metadata, 143},
		{"broker drain 4", kmsg.Metadata, 143},
		{"topic create new", kmsg.CreateTopics, 143},
		{"consume seeded --until-end", kmsg.Fetch, 143},
		{"consume seeded --count 1", kmsg.Fetch, 143},
		{"consume seeded", kmsg.Metadata, 0},
		{"consume seeded", kmsg.Fetch, 0},
	} {
		t.Run(tc.line, func(t *testing.T) {
			t.Parallel()
			c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "seeded"))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			mustCLI(t, "one", "produce", "seeded", "-b", c.ListenAddrs()[0])
			waiting, asked := context.WithTimeout(t.Context(), devWithin)
			defer asked()
			c.ControlKey(int16(tc.waitsFor), func(kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				asked()
				return nil, nil, true // no answer
			})
			var said strings.Builder
			cmd := exec.Command(os.Args[0], append(strings.Fields(tc.line), "-b", c.ListenAddrs()[0])...)
			cmd.Env, cmd.Stderr = append(os.Environ(), asCommand+"=1"), &said
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			<-waiting.Done()
			if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			if err := cmd.Wait(); cmd.ProcessState.ExitCode() != tc.code {
				t.Errorf("expected exit code %d, found %v: %s", tc.code, err, &said)
			}
		})
	}
}

func TestShellsCompleteNames(t *testing.T) {
	t.Setenv("THERMOCLINE_BOOTSTRAP_SERVER", fakeCluster(t))
	mustCLI(t, "", "topic", "create", "other")
	mustCLI(t, "one", "produce", "seeded")
	for _, group := range []string{"audit", "a$(date)"} {
		mustCLI(t, "", "consume", "seeded", "--count", "1", "--group", group)
	}
	for line, want := range map[string]string{ // after the colon, 4 forbids names of files
		"consume ":                            "other seeded :4",
		"produce se":                          "seeded :4",
		"produce seeded ":                     ":0",
		"topic delete other ":                 "seeded :4",
		"topic create ":                       ":4",
		"group lag ":                          "audit :4",
		"consume seeded --group a":            "audit :4",
		"group reset-offsets audit --topic o": "other :4",
		"produce seeded --acks ":              "all 1 0 :4",
		"consume seeded --from ":              "start end :4",
		"group lag -o ":                       "table json :4",
		"consume -b 127.0.0.1:1 ":             ":4",
	} {
		// On a busy machine a completion may give up.
		for got, deadline := "", time.Now().Add(devWithin); got != want; {
			if time.Now().After(deadline) {
				t.Fatalf("%q: expected %q, found %q", line, want, got)
			}
			got = strings.Join(strings.Fields(mustCLI(t, "", strings.Split("__complete "+line, " ")...)), " ")
		}
	}
}
