package faults_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
	"thermocline/wal/vfs"
)

// TestDiskCache follows the files of a broker's cache through crashes, damage and an erasure.
func TestDiskCache(t *testing.T) {
	t.Parallel()
	settings := map[string]string{"cold.disk.bytes": "64MiB", "tiering.segment.ms": "1h", "tiering.delete.delay.ms": "1s", "restore.age.ms": "1s"}
	c, ctx := cluster(t, settings, func(o *processes.Options) { o.Brokers = 1 })
	must(t, faults.CreateTopic(ctx, c, hotTopic, int32(len(codecs)), nil))
	cl := client(t, c, kgo.MetadataMinAge(20*time.Millisecond))
	dir := filepath.Join(c.DataDir(0), "cache")

	e := &expectation{logs: make([][]stored, len(codecs))}
	start := time.Now().Add(-72 * time.Hour).UnixMilli()
	must(t, produceBatches(ctx, cl, e, 10, start))
	_, err := faults.CLI(ctx, binary, "topic", "roll", hotTopic, "--wait", "-b", c.Bootstrap()[0])
	must(t, err)

	records := float64(len(codecs) * 10 * recordsPerBatch * recordBytes)
	must(t, awaitMetric(ctx, c.HTTP(0), "thermocline_cold_disk_written_bytes_total", records))
	sound := readFiles(t, dir)

	t.Log("what was just uploaded is sent from the page cache")
	unlock, err := vfs.KeepInPageCache(dir)
	if err != nil {
		t.Log(err) // Most kernels keep the pages anyway.
	}
	must(t, compare(ctx, cl, e))
	unlock()
	if runtime.GOOS == "linux" {
		must(t, metricReaches(c.HTTP(0), "thermocline_cold_disk_sent_bytes_total", records))
	}

	t.Log("files that are changed under a running broker cost nothing but GETs")
	must(t, produceBatches(ctx, cl, e, 10, start))
	_, err = faults.CLI(ctx, binary, "topic", "roll", hotTopic, "--wait", "-b", c.Bootstrap()[0])
	must(t, err)
	must(t, awaitMetric(ctx, c.HTTP(0), "thermocline_cold_disk_written_bytes_total", 2*records))
	for name, contents := range readFiles(t, dir) {
		if sound[name] == nil {
			contents[len(contents)/2] ^= 1
			must(t, os.WriteFile(name, contents, 0o644))
		}
	}
	must(t, compare(ctx, cl, e))
	must(t, metricReaches(c.HTTP(0), "thermocline_cold_disk_damaged_total", 1))

	crash := func(files map[string][]byte) {
		must(t, c.Brokers[0].Kill())
		for name, contents := range files {
			must(t, os.WriteFile(name, contents, 0o644))
		}
		must(t, faults.Restart(ctx, c, 0))
	}

	t.Log("what was uploaded is read from the disk, also after a crash")
	crash(nil)
	must(t, compare(ctx, cl, e))
	must(t, awaitMetric(ctx, c.HTTP(0), "thermocline_cold_disk_read_bytes_total", records))

	t.Log("damaged files cost nothing but GETs")
	damaged := readFiles(t, dir)
	for _, contents := range damaged {
		contents[len(contents)/2] ^= 1
	}
	crash(damaged)
	must(t, compare(ctx, cl, e))
	must(t, awaitMetric(ctx, c.HTTP(0), "thermocline_cold_disk_damaged_total", 1))

	t.Log("a reader fills a cache of its own")
	reader, err := c.StartReader(ctx, 11, "analysts", "cold.disk.dir", t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, reader.Stop()) })
	must(t, faults.Until(ctx, "the reader has kept what it has served", func() error { return replayThrough(ctx, c, reader) }))

	t.Log("erasure reaches the caches")
	ends := kadm.Offsets{}
	for p := range int32(len(codecs)) {
		ends.AddOffset(hotTopic, p, e.end(p), -1)
	}
	deleted, err := kadm.NewClient(cl).DeleteRecords(ctx, ends)
	must(t, errors.Join(err, deleted.Error()))
	_, err = faults.CLI(ctx, binary, "scrub", "--reclaim", "--http", c.HTTP(0))
	must(t, err)
	must(t, awaitEmptyCaches(ctx, c.HTTP(0), reader.HTTP))

	t.Log("files that come back from a backup give no record, and go again")
	crash(sound)
	if _, _, err := faults.Fetch(ctx, cl, hotTopic, 0, 0, 1<<20, time.Second); !errors.Is(err, kerr.OffsetOutOfRange) {
		t.Errorf("expected %v, found %v", kerr.OffsetOutOfRange, err)
	}
	must(t, faults.Until(ctx, "the files are gone", func() error {
		if left := readFiles(t, dir); len(left) > 0 {
			return fmt.Errorf("%d are left", len(left))
		}
		return nil
	}))
}

func TestRecentUploadsComeFromTheDiskByDefault(t *testing.T) {
	t.Parallel()
	c, ctx := cluster(t, map[string]string{"tiering.segment.ms": "1h"}, func(o *processes.Options) {
		o.Brokers = 1
		delete(o.Settings, "cold.disk.bytes")
	})
	must(t, faults.CreateTopic(ctx, c, hotTopic, int32(len(codecs)), nil))
	cl := client(t, c, kgo.MetadataMinAge(20*time.Millisecond))

	e := &expectation{logs: make([][]stored, len(codecs))}
	must(t, produceBatches(ctx, cl, e, 10, time.Now().UnixMilli()))
	_, err := faults.CLI(ctx, binary, "topic", "roll", hotTopic, "--wait", "-b", c.Bootstrap()[0])
	must(t, err)

	records := float64(len(codecs) * 10 * recordsPerBatch * recordBytes)
	must(t, awaitMetric(ctx, c.HTTP(0), "thermocline_cold_disk_written_bytes_total", records))
	must(t, compare(ctx, cl, e))
	must(t, metricReaches(c.HTTP(0), "thermocline_cold_disk_read_bytes_total", records))

	fetched, err := processes.Metric("thermocline_cold_fetched_bytes_total", c.HTTP(0))
	must(t, err)
	if fetched > records/10 {
		t.Errorf("%v bytes came from the store, for %v bytes of records", fetched, records)
	}
}

func TestStatusNamesACacheThatCannotBeOpened(t *testing.T) {
	t.Parallel()
	blocked := filepath.Join(t.TempDir(), "cache")
	must(t, os.WriteFile(blocked, nil, 0o644))
	c, ctx := cluster(t, map[string]string{"cold.disk.bytes": "1GiB", "cold.disk.dir": blocked}, func(o *processes.Options) { o.Brokers = 1 })

	awaitStatus := func(named bool) {
		must(t, faults.Until(ctx, fmt.Sprint("status names the cache: ", named), func() error {
			out, err := faults.CLI(ctx, binary, "status", "--http", c.HTTP(0))
			if said := fmt.Sprint(out, err); strings.Contains(said, "check cold.disk.dir") != named || !named && err != nil {
				return errors.New(said)
			}
			return nil
		}))
	}

	awaitStatus(true)
	must(t, os.Remove(blocked))
	awaitStatus(false)
}

func readFiles(t *testing.T, dir string) map[string][]byte {
	names, err := filepath.Glob(filepath.Join(dir, "*.cold"))
	must(t, err)

	files := map[string][]byte{}
	for _, name := range names {
		if contents, err := os.ReadFile(name); err == nil { // A broker that runs removes some.
			files[name] = contents
		}
	}
	return files
}

func awaitMetric(ctx context.Context, broker, name string, least float64) error {
	return faults.Until(ctx, fmt.Sprint(name, " reaches ", least), func() error { return metricReaches(broker, name, least) })
}

func metricReaches(broker, name string, least float64) error {
	value, err := processes.Metric(name, broker)
	if err == nil && value < least {
		err = fmt.Errorf("%s is %v", name, value)
	}
	return err
}

func awaitEmptyCaches(ctx context.Context, brokers ...string) error {
	return faults.Until(ctx, "the caches are empty", func() error {
		size, err := processes.Metric("thermocline_cold_disk_size_bytes", brokers...)
		if err == nil && size > 0 {
			err = fmt.Errorf("they have %v bytes", size)
		}
		return err
	})
}

// replayThrough polls once in the reader's rack. The leader serves that until it knows of the reader.
func replayThrough(ctx context.Context, c *processes.Cluster, reader *processes.Reader) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.ConsumeTopics(hotTopic), kgo.Rack("analysts"))
	if err != nil {
		return err
	}
	defer cl.Close()

	if err := cl.PollFetches(ctx).Err(); err != nil {
		return err
	}
	return metricReaches(reader.HTTP, "thermocline_cold_disk_written_bytes_total", 1)
}
