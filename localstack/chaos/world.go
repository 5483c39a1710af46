package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"thermocline/localstack/faults"
	"thermocline/localstack/faults/history"
	"thermocline/localstack/hosts"
	"thermocline/localstack/processes"
)

const (
	// founders are the brokers that a cluster begins with, maxBrokers all that it may get.
	founders   = 3
	maxBrokers = 5
	// patience bounds each wait: a pause that long is an outage, on however busy a machine.
	// Half is for the cluster and for TCP, whose pauses grow to the length of the fault.
	patience = 2 * groupTimeout
	// groupTimeout is the members' session and rebalance time-out. For so long, as in Kafka, a
	// group waits for a member id whose answer was lost.
	groupTimeout = 45 * time.Second
	// lookEvery is the pause between looks at the brokers' pages, which cost them time.
	lookEvery = 300 * time.Millisecond
	timeOfDay = "15:04:05.000"
)

// busySettings let all that takes hours in production happen many times in a run.
var busySettings = map[string]string{
	"tiering.segment.ms": "4s", "tiering.delete.delay.ms": "1m", "tiering.scrub.interval.ms": "2m", "restore.age.ms": "20s",
	"wal.max.bytes": "128MiB", "wal.file.bytes": "4MiB", "group.initial.rebalance.delay.ms": "0",
}

// World is a cluster on hosts that can be hurt. It is for one goroutine.
type World struct {
	*processes.Cluster
	Net *hosts.Network

	binary, dir string
	began       time.Time
	timeline    io.Writer
	// members are the brokers that belong to the cluster now, by their index in Brokers.
	members    []int
	injuries   int // that last and are not ambient: a broker may not answer
	lastVictim int
	preserved  bool
	closers    []func() error

	// settings are those of each broker alone, by its index.
	settings []map[string]string
	pages    *pages
	certs    *certificates
	// operator is nil until the first step is taken.
	operator *operator
	// replays are what consumers of damaged caches were shown.
	replays []map[int32][]history.Entry
}

// Start starts a cluster in o.Dir, which must not exist, and returns once it is whole.
// With o.Domain its brokers have host names and certificates. The timeline is written to out too. Close the World also after an error.
func Start(ctx context.Context, o processes.Options, out io.Writer) (*World, error) {
	w := &World{binary: o.Binary, dir: o.Dir, began: time.Now(), members: []int{0, 1, 2}}
	w.pages = &pages{w: w, client: &http.Client{Timeout: pageWithin}, owed: map[int]commits{}}
	w.certs = &certificates{w: w}
	names := []string{"s3", "etcd"}
	for i := range maxBrokers {
		names = append(names, processes.BrokerName(i))
		if i == len(o.Of) {
			o.Of = append(o.Of, map[string]string{"broker.rack": rack(i)})
		}
		if err := w.volume(i).Mount(); err != nil {
			return w, err
		}
		w.closers = append(w.closers, func() error { return errors.Join(w.volume(i).Unmount(), os.Remove(string(w.volume(i)))) })
	}
	file, err := os.Create(filepath.Join(o.Dir, "timeline.log"))
	if err != nil {
		return w, err
	}
	w.timeline, w.closers = io.MultiWriter(out, file), append(w.closers, file.Close)
	if w.Net, err = hosts.New(names...); err != nil {
		return w, err
	}
	w.closers = append(w.closers, w.Net.Close)
	w.settings = o.Of
	if o.Domain != "" {
		if err := w.certs.secure(ctx); err != nil {
			return w, err
		}
	}
	o.HTTPHost = "0.0.0.0" // Without users, only requests to 127.0.0.1 may change anything.
	settings := maps.Clone(busySettings)
	maps.Copy(settings, o.Settings)
	o.Settings, o.Machine = settings, func(name string) processes.Machine { return w.Net.Host(name) }
	starting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if w.Cluster, err = processes.StartReady(starting, o); err != nil {
		return w, err
	}
	w.closers = append(w.closers, w.panics, w.Cluster.Close)
	return w, w.AwaitWhole(ctx)
}

// Close stops everything. It fails if a process does not stop in good order, or has ever panicked.
func (w *World) Close() (err error) {
	for _, close := range slices.Backward(w.closers) {
		err = errors.Join(err, close())
	}
	return err
}

// Say adds a line to the timeline, with the time of day as the brokers' logs have it.
func (w *World) Say(format string, args ...any) {
	fmt.Fprintf(w.timeline, "%s %6.1fs  %s\n", time.Now().Format(timeOfDay), time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
}

func rack(broker int) string { return string(rune('a' + broker%founders)) }

func (w *World) volume(broker int) hosts.Volume {
	return hosts.Volume(filepath.Join(w.dir, processes.BrokerName(broker)))
}

func (w *World) host(broker int) *hosts.Host { return w.Net.Host(processes.BrokerName(broker)) }

func (w *World) hostsOf(brokers ...int) (list []*hosts.Host) {
	for _, b := range brokers {
		list = append(list, w.host(b))
	}
	return list
}

// CLI runs a command of the binary against the cluster.
func (w *World) CLI(ctx context.Context, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_, err := processes.Command(ctx, w.binary, append(args, "--bootstrap-server", strings.Join(w.Bootstrap()[:founders], ","))...)
	return err
}

// Metric adds up a broker's samples that have this name and all of these labels.
func (w *World) Metric(broker int, name string, labels ...string) (sum float64, err error) {
	page, err := w.pages.page(context.Background(), broker, "/metrics")
	if err != nil {
		return 0, err
	}
	err = fmt.Errorf("broker %d has no metric %s %v", broker+1, name, labels)
	for line := range strings.SplitSeq(page, "\n") {
		if strings.HasPrefix(line, name+"{") && !slices.ContainsFunc(labels, func(l string) bool { return !strings.Contains(line, l) }) {
			var v float64
			v, err = strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64)
			sum += v
		}
	}
	return sum, err
}

// verdict is an error of a condition that no waiting mends.
type verdict struct{ error }

// await waits for a condition, for as long as patience lasts, or until it returns a verdict.
func await(ctx context.Context, what string, cond func() error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	var final verdict
	err := faults.Until(ctx, what, func() error {
		err := cond()
		if err == nil || errors.As(err, &final) {
			return nil
		}
		pass(ctx, lookEvery)
		return err
	})
	return errors.Join(err, final.error)
}

// pass lets time go by.
func pass(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// AwaitWhole waits until the cluster could bear the next fault.
func (w *World) AwaitWhole(ctx context.Context) error {
	return await(ctx, "the cluster is whole", func() error {
		if err := w.pages.checkStarted(ctx); err != nil {
			return verdict{err}
		}
		for _, b := range w.members {
			if err := w.pages.whole(b); err != nil {
				return fmt.Errorf("broker %d: %w", b+1, err)
			}
		}
		return nil
	})
}

func (w *World) ended(broker int) bool {
	select {
	case <-w.Brokers[broker].Done():
		return true
	default:
		return false
	}
}

// panicked finds the end of a process, and the stack of a replica that was taken out of service.
var panicked = regexp.MustCompile(`(?m)^(panic: |fatal error: ).*|goroutine \d+ \[running\]`)

func (w *World) panics() (found error) {
	for _, p := range w.Brokers {
		text, err := os.ReadFile(p.LogFile)
		if line := panicked.Find(text); line != nil {
			err = fmt.Errorf("%s has panicked: %s (see %s)", p.Name, line, p.LogFile)
		}
		found = errors.Join(found, err)
	}
	return found
}

// Preserve keeps what would go with the processes and their volumes, as far as it can be had,
// and shows the gist. The first call counts: it is the nearest to the failure.
func (w *World) Preserve() {
	if w.preserved {
		return
	}
	w.preserved = true
	for _, b := range w.members {
		w.explainBroker(b)
		base := string(w.volume(b))
		err := os.CopyFS(base+".wal", os.DirFS(filepath.Join(w.DataDir(b), "wal")))
		for suffix, page := range map[string]string{".status": "/status", ".metrics": "/metrics"} {
			body, unanswered := w.pages.page(context.Background(), b, page)
			err = errors.Join(err, unanswered, os.WriteFile(base+suffix, []byte(body), 0o644))
		}
		if err != nil {
			w.Say("not all of broker %d is kept: %v", b+1, err)
		}
	}
}
