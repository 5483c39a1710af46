//go:build chaos

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/localstack/faults"
	"thermocline/localstack/faults/history"
	"thermocline/localstack/processes"
	"thermocline/metadata"
	"thermocline/wal/batch"
)

// inject begins a fault that lasts until heal is called, or the test ends.
func inject(t *testing.T, w *World, name string, seed uint64) (heal func()) {
	t.Helper()
	undo, err := w.Inject(context.WithoutCancel(t.Context()), name, seed)
	return lasting(t, w, undo, err)
}

// injectAt does so to one of three brokers.
func injectAt(t *testing.T, w *World, name string, victim int) (heal func()) {
	t.Helper()
	f, err := Named(name)
	must(t, err)
	in := &injury{World: w, ctx: t.Context(), name: name, victim: victim, order: slices.Concat(w.members[victim:], w.members[:victim])}
	return lasting(t, w, in.heal, f[0].inject(in))
}

func lasting(t *testing.T, w *World, undo func() error, err error) (heal func()) {
	t.Helper()
	heal = func() {
		if t.Failed() {
			w.Preserve()
		}
		must(t, undo())
	}
	t.Cleanup(heal)
	must(t, err)
	return heal
}

// served demands again and again, for so long, that these clients get on.
func served(t *testing.T, c *Clients, who Who, long time.Duration) {
	t.Helper()
	began := c.records.Now()
	for c.records.Now() < began+long {
		pass(t.Context(), 3*time.Second)
		must(t, c.AwaitProgress(t.Context(), who))
	}
	c.w.Say("  served for %v; the longest wait for an acknowledgement was %.1f s", long, c.longestWait(began).Seconds())
}

// TestAvailableWithoutEtcd: records, groups and transactions flow, and shards change their
// leaders, for as long as etcd is away.
func TestAvailableWithoutEtcd(t *testing.T) {
	ctx := t.Context()
	w, c := start(t, *seed, processes.Options{OwnEtcd: *seed%2 == 0})
	back := inject(t, w, "etcd-away", 0)
	served(t, c, Everybody, *long/2)
	must(t, await(ctx, "brokers miss etcd", func() error { return w.pages.expect(0, 0, "thermocline_metadata_healthy") }))
	for i, fault := range []string{"pause", "isolate", "kill"} {
		heal := inject(t, w, fault, *seed+uint64(i))
		served(t, c, Everybody, *long/12)
		heal() // the one that was killed waits for etcd
		served(t, c, Everybody, *long/12)
	}
	back()
	must(t, w.AwaitWhole(ctx))
	must(t, w.CLI(ctx, "topic", "create", "afterwards"))
	must(t, c.Verify(ctx))
}

// TestAvailableWithoutStore: producers and hot consumers go on, and operators are told for
// how long; a full log refuses with a retriable error; all recovers by itself.
func TestAvailableWithoutStore(t *testing.T) {
	ctx := t.Context()
	const clientsRate = 150 << 10 // bytes a second, generously
	w, c := start(t, *seed, processes.Options{Settings: map[string]string{"wal.max.bytes": fmt.Sprint(64<<20 + clientsRate*int(long.Seconds()))}})
	must(t, faults.CreateTopic(ctx, w.Cluster, "probe", 1, nil))
	back := inject(t, w, "store-away", 0)
	served(t, c, Hot, *long/2)
	before, err := faults.Status(w.Cluster, 0)
	must(t, err)
	since := time.Now()
	served(t, c, Hot, *long/2)
	now, err := faults.Status(w.Cluster, 0)
	must(t, err)
	rate := float64(now.Log.Used-before.Log.Used) / time.Since(since).Seconds()
	told, measured := float64(now.Log.TimeToFull), float64(now.Log.Max-now.Log.Used)/rate
	w.Say("time to full: %.0f s by /status, %.0f s by the log's growth", told, measured)
	if told < measured/2 || told > measured*2 {
		t.Error("the time to full is wrong")
	}
	must(t, await(ctx, "the log tells the time to full", func() error { return logged(w, "time_to_full=") }))

	sent, run := flood(t, w)
	cl, err := kgo.NewClient(kgo.SeedBrokers(w.Bootstrap()...))
	must(t, err)
	defer cl.Close()
	must(t, await(ctx, "the log says that it is full", func() error { return logged(w, "the log is full") }))
	must(t, await(ctx, "producers are refused", func() error {
		_, err := faults.Produce(ctx, cl, "probe", 0, batch.NewBuilder(batch.BuilderOptions{}).Add(time.Now().UnixMilli(), nil, make([]byte, 100<<10)).Build())
		if !kerr.IsRetriable(err) {
			return fmt.Errorf("expected a retriable error, found %v", err)
		}
		w.Say("back-pressure: %v", err)
		return nil
	}))
	if records, _, err := faults.Fetch(ctx, cl, "flood", 0, 0, 1<<20, time.Second); err != nil || len(records) == 0 {
		t.Errorf("a fetch from the full log: %d bytes, %v", len(records), err)
	}

	back()
	w.Say("the store is back")
	must(t, c.AwaitProgress(ctx, Everybody))
	must(t, run.Stop(ctx))
	logs, err := w.readCold(ctx, "flood", sent.Ops())
	must(t, err)
	must(t, errors.Join(history.Check(sent.Ops(), logs), c.Verify(ctx)))
}

// TestAvailableWhereOneBrokerLacksTheStore: what its shards take in gets into the store all
// the same, again and again, and does not fill the logs of all. It was the controller, whose cuts
// another one writes.
func TestAvailableWhereOneBrokerLacksTheStore(t *testing.T) {
	w, c := start(t, *seed, processes.Options{})
	victim := officer(t, w)
	back := injectAt(t, w, "store-away-for-one", victim)
	for range 2 {
		served(t, c, Hot, 30*time.Second) // its shards are home
		_, err := faults.CLI(t.Context(), binary, "topic", "roll", events, "--wait", "--timeout", "4m", "--bootstrap-server", w.Bootstrap()[0])
		must(t, err)
		w.Say("  all is in the store")
	}
	must(t, await(t.Context(), "it has left the office", func() error { return w.pages.expect(victim, 0, "thermocline_metadata_controller") }))
	back()
	must(t, c.Verify(t.Context()))
}

// TestAvailableBesideABrokerThatHalfWorks: it is the controller, and reaches either etcd or the
// other brokers, for longer than leaders need to come home.
func TestAvailableBesideABrokerThatHalfWorks(t *testing.T) {
	t.Run("own", func(t *testing.T) { besideOneThatHalfWorks(t, processes.Options{OwnEtcd: true}) })
	t.Run("embedded", func(t *testing.T) { besideOneThatHalfWorks(t, processes.Options{}) })
}

func besideOneThatHalfWorks(t *testing.T, o processes.Options) {
	w, c := start(t, *seed, o)
	for fault, unlisted := range map[string]bool{"cut-link": false, "stalled-disk": false, "mute": true, "deaf": true, "isolate": true, "unreachable": true, "etcd-away-for-one": true} {
		t.Run(fault, func(t *testing.T) {
			ctx, victim := t.Context(), officer(t, w)
			must(t, leadsAgain(ctx, w, victim))
			heal := injectAt(t, w, fault, victim)
			must(t, w.AwaitNewcomer(ctx))
			served(t, c, Everybody, 25*time.Second)
			witness := (victim + 1) % founders
			if unlisted {
				must(t, lists(ctx, w, witness, founders-1))
			} else if o.OwnEtcd { // an embedded member shares the fault
				must(t, lists(ctx, w, witness, founders))
			}
			must(t, w.AwaitNewcomer(ctx))
			heal()
			must(t, errors.Join(w.AwaitWhole(ctx), lists(ctx, w, witness, founders)))
		})
	}
	must(t, c.Verify(t.Context()))
}

// TestAvailableToWhoKnowsOnlyAnIsolatedBroker: it was leader and controller, and has lost etcd with
// the other brokers. librdkafka, like Java's client, asks no other while it is connected to one.
func TestAvailableToWhoKnowsOnlyAnIsolatedBroker(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	w, _ := start(t, *seed, processes.Options{})
	victim := officer(t, w)
	must(t, leadsAgain(ctx, w, victim))
	leaders, err := faults.Leaders(ctx, w.Cluster, results, nil)
	must(t, err)
	partition := int32(0)
	for p, b := range leaders {
		if b == victim {
			partition = p
		}
	}
	addr := w.Bootstrap()[victim]
	injectAt(t, w, "isolate", victim)
	kcat := exec.CommandContext(ctx, "kcat", "-P", "-E", "-b", addr, "-t", results, "-p", fmt.Sprint(partition))
	kcat.Stdin = strings.NewReader("a record\n")
	if said, err := kcat.CombinedOutput(); err != nil {
		t.Fatalf("kcat (Debian: apt-get install kcat): %v\n%s", err, said)
	}
	w.Say("  the record is acknowledged")
	must(t, await(ctx, "a topic is made", func() error {
		within, cancel := context.WithTimeout(ctx, visitMax)
		defer cancel()
		_, err := processes.Command(within, binary, "topic", "create", fmt.Sprint("made-", rand.Int()), "-b", addr)
		return err
	}))
	w.Say("  a topic is made")
}

// officer finds the controller.
func officer(t *testing.T, w *World) (broker int) {
	t.Helper()
	must(t, await(t.Context(), "there is a controller", func() error {
		broker = (broker + 1) % founders
		return w.pages.expect(broker, 1, "thermocline_metadata_controller")
	}))
	return broker
}

// lists waits until a broker tells clients of n brokers.
func lists(ctx context.Context, w *World, broker, n int) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(w.Bootstrap()[broker]))
	if err != nil {
		return err
	}
	defer cl.Close()
	return await(ctx, fmt.Sprint(n, " brokers are listed"), func() error {
		m, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, cl.SeedBrokers()[0])
		if err == nil && len(m.Brokers) != n {
			err = fmt.Errorf("found %d", len(m.Brokers))
		}
		return err
	})
}

// TestAvailableWhenCoordinatorsFallSilent: a schedule hits a group's coordinator by chance;
// this does so on purpose, at different moments of a rebalance.
func TestAvailableWhenCoordinatorsFallSilent(t *testing.T) {
	ctx, rng := t.Context(), rand.New(rand.NewPCG(*seed, 0))
	w, c := start(t, *seed, processes.Options{OwnEtcd: *seed%2 == 0})
	for _, fault := range []string{"unplug", "pause", "unreachable"} {
		for i, group := range []string{"classic", "consumer", "job"} {
			leaders, err := faults.Leaders(ctx, w.Cluster, metadata.OffsetsTopic, nil)
			must(t, err)
			victim := leaders[int32(metadata.CoordinatorSlot(group, metadata.CoordinatorSlots))]
			must(t, c.replaceOne(uint64(i)))
			pass(ctx, time.Millisecond<<rng.IntN(11))
			w.Say("the coordinator of %s is hit", group)
			heal := injectAt(t, w, fault, victim)
			pass(ctx, time.Second)
			must(t, c.AwaitProgress(ctx, Everybody))
			heal()
			must(t, w.AwaitWhole(ctx))
		}
	}
	must(t, c.Verify(ctx))
}

// flood produces 4 MB a second.
func flood(t *testing.T, w *World) (*history.Recorder, *history.Running) {
	t.Helper()
	must(t, faults.CreateTopic(t.Context(), w.Cluster, "flood", partitions, nil))
	sent := history.NewRecorder()
	run, err := history.Start(sent, history.Load{
		Bootstrap: w.Bootstrap(), Topic: "flood", Partitions: partitions, Producers: 1, Rate: 100, ValueBytes: 40_000, Skip: history.NoSkip,
		Options: []kgo.Opt{kgo.MaxBufferedRecords(50)},
	})
	must(t, err)
	t.Cleanup(func() { _ = run.Stop(t.Context()) }) // after a failure nobody waits for the answers
	return sent, run
}

// logged is nil once a broker's log has the text.
func logged(w *World, text string) error {
	for _, b := range w.Brokers {
		if log, err := os.ReadFile(b.LogFile); err != nil || strings.Contains(string(log), text) {
			return err
		}
	}
	return fmt.Errorf("no broker has said %q", text)
}
