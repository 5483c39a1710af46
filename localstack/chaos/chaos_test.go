//go:build chaos

package chaos

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"thermocline/localstack/hosts"
	"thermocline/localstack/processes"
)

var (
	seed   = flag.Uint64("seed", rand.Uint64N(1e9), "decides the schedule; with an even one etcd is a process of its own")
	long   = flag.Duration("for", 5*time.Minute, "how long faults are made")
	only   = flag.String("faults", "", "the faults to draw from, comma-separated (default: all)")
	folder = flag.String("results", "../../chaos-results", "where runs leave their folders")

	binary = os.Getenv(processes.BinaryEnv)
)

// isolated runs the tests in namespaces, once the binary is built, which may need the network.
type isolated struct{}

func (isolated) Run() int { return hosts.Isolate(processes.BinaryEnv + "=" + binary) }

func TestMain(m *testing.M) {
	if hosts.Isolated() {
		os.Exit(m.Run())
	}
	os.Exit(processes.Main(isolated{}, &binary, ""))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// start starts a world and its clients, which end with the test.
func start(t *testing.T, seed uint64, o processes.Options) (*World, *Clients) {
	t.Helper()
	var err error
	o.Dir, err = filepath.Abs(filepath.Join(*folder, time.Now().Format("20060102-150405-")+strings.ReplaceAll(t.Name(), "/", "-")))
	must(t, err)
	if o.Binary == "" {
		o.Binary = binary
	}
	t.Logf("seed %d; timeline, logs and history are in %s", seed, o.Dir)
	w, err := Start(t.Context(), o, t.Output())
	t.Cleanup(func() { must(t, w.Close()) })
	must(t, err)
	c, err := w.StartClients(t.Context(), seed)
	t.Cleanup(func() {
		if t.Failed() {
			w.Preserve()
		}
		must(t, c.Close())
	})
	must(t, err)
	return w, c
}

// round is how long one cluster is hurt: it bounds the histories, and the time to a verdict.
const round = 30 * time.Minute

func TestChaos(t *testing.T) {
	chosen, err := Named(strings.FieldsFunc(*only, func(r rune) bool { return r == ',' })...)
	must(t, err)
	for left, seed := *long, *seed; left > 0 && !t.Failed(); left, seed = left-round, seed+1 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Logf("the same schedule: make chaos SEED=%d FOR=%v FAULTS=%s", seed, min(left, round), *only)
			unpaced := map[string]string{"cluster.balance.pause.ms.per.minute": "60000"} // moves end within a step
			w, c := start(t, seed, processes.Options{OwnEtcd: seed%2 == 0, Settings: unpaced})
			end := time.Now().Add(min(left, round))
			for step := range Schedule(seed, chosen) {
				if err := w.Take(t.Context(), step, c); err != nil {
					w.Preserve()
					t.Error(err) // whether anything was lost is still worth knowing
				}
				if t.Failed() || time.Now().After(end) {
					break
				}
			}
			must(t, c.Verify(t.Context()))
		})
	}
}
