//go:build kafkatools

package kafkatools

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"thermocline/localstack/bench"
	"thermocline/localstack/kafka"
	"thermocline/localstack/processes"
)

// flinkRate is how many records a second the job takes. At this rate the replay lasts three times the
// idleness timeout. One that ended within the timeout could have no late record, however uneven it was.
const flinkRate = 20_000

// flinkReplay replays 30 days through hourly windows, from a distant store and from Apache Kafka.
// Flink takes a partition that gets no turn for 10 s for idle, and its records are late from then on.
func flinkReplay(t *testing.T) {
	a := startApp(t, 15*time.Minute, processes.Options{Settings: map[string]string{
		"store.url":          "file://" + t.TempDir() + "?latency=25ms",
		"cold.disk.bytes":    "0",
		"tiering.segment.ms": "30s", // the default
	}})

	topic, records, err := bench.WriteMonth(a.ctx, a.c.Bootstrap())
	must(t, err)
	a.roll(topic)
	ours := a.lateRecords("thermocline", a.c.Bootstrap(), topic, records)

	fetched, err := processes.Metric("thermocline_cold_fetched_bytes_total", a.c.HTTP(0), a.c.HTTP(1), a.c.HTTP(2))
	must(t, err)
	t.Logf("%.0f MB came from the store", fetched/1e6)
	const recordBytes = 1000
	if values := float64(records) * recordBytes; fetched < values {
		t.Errorf("expected all %.0f bytes to come from the store, found %.0f", values, fetched)
	}

	libs, err := kafka.Jars(a.ctx, a.cache())
	must(t, err)
	k, err := kafka.Start(a.ctx, kafka.Options{Libs: libs, Dir: a.dir, Nodes: 3, Heap: "400m", Quick: true})
	must(t, err)
	t.Cleanup(func() { must(t, k.Close()) })

	_, _, err = bench.WriteMonth(a.ctx, k.Bootstrap())
	must(t, err)
	if theirs := a.lateRecords("kafka", k.Bootstrap(), topic, records); ours > theirs {
		t.Errorf("expected no more late records than Kafka's %d, found %d of %d", theirs, ours, records)
	}
}

// lateRecords runs the job against a cluster. Each of the topic's records must be counted in a window, or as late.
func (a *app) lateRecords(system string, bootstrap []string, topic string, records int) (late int) {
	// Flink cannot find the classes of a program that is run from its source.
	libs := a.flinkJars()
	classes := filepath.Join(libs, "*") + string(os.PathListSeparator) + a.dir
	if out, err := exec.CommandContext(a.ctx, "javac", "-proc:none", "-cp", classes, "-d", a.dir, "testdata/FlinkReplay.java").CombinedOutput(); err != nil {
		a.Fatalf("compiling the job: %v\n%s", err, out)
	}

	log := filepath.Join(a.dir, "flink-"+system+".log")
	job := java(a.T, libs, log, "-Xmx1g", "-Djava.io.tmpdir="+a.dir, "-cp", classes,
		"FlinkReplay", strings.Join(bootstrap, ","), topic, fmt.Sprint(flinkRate))
	defer job.end(syscall.SIGTERM)

	var counted, millis int
	a.until("Flink has replayed from "+system, func() error {
		text, err := os.ReadFile(log)
		if err != nil {
			return err
		}
		if strings.Contains(string(text), `Exception in thread "main"`) {
			a.Fatalf("Flink has failed:\n%s", text)
		}

		_, result, _ := strings.Cut(string(text), "result: ")
		_, err = fmt.Sscanf(result, "%d counted, %d late, %d ms", &counted, &late, &millis)
		return err
	})

	a.Logf("%s: %d of %d records were late, in a replay of %d s", system, late, records, millis/1000)
	if counted+late != records {
		a.Errorf("%s: expected %d records in windows or late, found %d and %d", system, records, counted, late)
	}
	return late
}
