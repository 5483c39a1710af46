//go:build chaos

package chaos

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/localstack/hosts"
	"thermocline/localstack/processes"
	"thermocline/localstack/stores"
)

var (
	seed   = flag.Uint64("seed", rand.Uint64N(1e9), "decides the schedule and the shape of the cluster (see shape); with a multiple of 3 it does not grow")
	long   = flag.Duration("for", 5*time.Minute, "how long faults are made")
	only   = flag.String("faults", "", "the faults to draw from, comma-separated (default: all)")
	folder = flag.String("results", "../../chaos-results", "where runs leave their folders")

	binary = os.Getenv(processes.BinaryEnv)
	// server is the real store that STORE names (see stores.Find); nil is the local one.
	server processes.StoreServer
)

// isolated runs the tests in namespaces, once the binary is built, which may need the network.
type isolated struct{}

func (isolated) Run() int { return hosts.Isolate(processes.BinaryEnv + "=" + binary) }

func TestMain(m *testing.M) {
	if name := os.Getenv("STORE"); name != "" { // installed here, where there is a network, and found again in the namespaces
		var err error
		if server, err = stores.Find(context.Background(), name); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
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
	o.StoreServer = server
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

const (
	// round is how long one cluster is hurt: it bounds the histories, and the time to a verdict.
	round = 30 * time.Minute
	// checkEvery is how many steps lie between two checks within a round.
	checkEvery = 5
)

// restless clusters end moves within a step, and begin to replace a broker during a long one.
var restless = map[string]string{"cluster.balance.pause.ms.per.minute": "60000", "broker.replace.after": "12s"}

func TestChaos(t *testing.T) {
	for left, seed := *long, *seed; left > 0 && !t.Failed(); left, seed = left-round, seed+1 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { hurt(t, seed, min(left, round)) })
	}
}

// shape is the cluster of a seed.
func shape(seed uint64) processes.Options {
	o := processes.Options{OwnEtcd: seed%2 == 0, Settings: restless}
	switch seed % 4 {
	case 0: // the third rack comes when the cluster grows
		for _, rack := range []string{"a", "a", "b", "c", "c"} {
			o.Of = append(o.Of, map[string]string{"broker.rack": rack})
		}
	case 2, 3:
		if !*withTables { // DuckDB is given no certificate
			o.Domain = domain
		}
	}
	return o
}

// hurt is one round.
func hurt(t *testing.T, seed uint64, long time.Duration) {
	chosen, err := Named(strings.FieldsFunc(*only, func(r rune) bool { return r == ',' })...)
	must(t, err)
	if *only == "" && seed%3 == 0 { // else a cluster has three brokers for its first minutes alone
		chosen = slices.DeleteFunc(slices.Clone(chosen), func(f Fault) bool { return f.Grows })
	}
	o := shape(seed)
	needsTLS := func(f Fault) bool { return f.Secure }
	switch {
	case *only != "" && slices.ContainsFunc(chosen, needsTLS):
		o.Domain = domain
	case o.Domain == "":
		chosen = slices.DeleteFunc(slices.Clone(chosen), needsTLS)
	}
	needsCache := func(f Fault) bool { return f.Cached }
	if *only == "" && seed%5 < 2 { // the default cache, or none
		chosen = slices.DeleteFunc(slices.Clone(chosen), needsCache)
	}
	o.Settings = maps.Clone(o.Settings)
	if slices.ContainsFunc(chosen, needsCache) {
		o.Settings["cold.disk.bytes"] = "32MiB"
	} else if seed%5 == 0 {
		o.Settings["cold.disk.bytes"] = "0"
	}
	if *withTables { // Iceberg's files name each other by their full paths
		chosen = slices.DeleteFunc(slices.Clone(chosen), func(f Fault) bool { return f.Name == "store-older-copy" })
	}
	t.Logf("the same schedule: make chaos SEED=%d FOR=%v FAULTS=%s STORE=%s", seed, long, *only, os.Getenv("STORE"))
	w, c := start(t, seed, o)
	if *withTables {
		beginTables(t, w)
	}
	must(t, c.startShareGroup(t.Context(), seed))
	end, steps := time.Now().Add(long), 0
	for step := range Schedule(seed, chosen) {
		err = w.Take(t.Context(), step, c)
		if steps++; err == nil && steps%checkEvery == 0 {
			w.Say("%d steps and %d records so far; %v of this round are left", steps, c.records.Acked(), max(time.Until(end), 0).Round(time.Second))
			err = errors.Join(c.VerifySoFar(), w.panics())
		}
		if err != nil || time.Now().After(end) {
			break
		}
	}
	if err == nil {
		w.Say("%d steps were taken", steps)
		err = w.AwaitSettled(t.Context())
	}
	if err != nil {
		w.Preserve()
		t.Error(err) // whether anything was lost is still worth knowing
	}
	must(t, c.Verify(t.Context()))
	if *withTables {
		verifyTables(t, w)
	}
}
