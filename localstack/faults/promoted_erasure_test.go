package faults_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
)

// holds tells whether a file below a directory has a text. Brokers may delete files meanwhile.
func holds(t *testing.T, directory, text string) (found bool) {
	must(t, filepath.WalkDir(directory, func(path string, _ fs.DirEntry, _ error) error {
		body, _ := os.ReadFile(path)
		found = found || bytes.Contains(body, []byte(text))
		return nil
	}))
	return found
}

var erasureIsDone = regexp.MustCompile(`(?m)^thermocline_erasure_oldest_age_seconds\{.*\} 0$`)

func TestWhatACopyHasKeptIsErasedAfterItsPromotion(t *testing.T) {
	t.Parallel()
	const secret, shards = "the address of a customer", 2
	const keep = 45 * time.Second // longer than the first site takes to erase
	dir := t.TempDir()
	first, second := filepath.Join(dir, "bucket"), filepath.Join(dir, "copy")
	quick := map[string]string{
		"tiering.segment.ms": "300ms", "restore.age.ms": "1s", "cold.disk.bytes": "0",
		"tiering.erasure.deadline.ms": "4s", "tiering.delete.delay.ms": "1s", "tiering.scrub.interval.ms": "2s",
	}

	c, ctx := cluster(t, quick, func(o *processes.Options) { o.Dir, o.Brokers = dir, 1 })
	copyUntil := func(what string, done func() bool) {
		must(t, faults.Until(ctx, what, func() error {
			reached := done()
			_, err := faults.CLI(ctx, binary, "store", "copy", "--from", "file://"+first, "--to", "file://"+second, "--keep", keep.String())
			if err == nil && !reached {
				return errors.New("not yet")
			}
			return err
		}))
	}

	must(t, faults.CreateTopic(ctx, c, "people", 1, nil))
	producer := client(t, c, kgo.DefaultProduceTopic("people"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	must(t, producer.ProduceSync(ctx, kgo.StringRecord(secret)).FirstErr())
	copyUntil("the copy has the record", func() bool { return holds(t, second, secret) })

	_, err := faults.CLI(ctx, binary, "topic", "trim", "people", "--before", "offset:1", "-b", c.Bootstrap()[0])
	must(t, err)
	copyUntil("the record has left the first store", func() bool { return !holds(t, first, secret) })
	must(t, c.Brokers[0].Kill())

	_, err = faults.CLI(ctx, binary, "promote", "--store", "file://"+second)
	must(t, err)
	if !holds(t, second, secret) {
		t.Fatal("expected the copy to have kept the record")
	}

	quick["store.url"] = "file://" + second
	promoted, ctx := cluster(t, quick, func(o *processes.Options) { o.Brokers = 1 })
	must(t, faults.Until(ctx, "the metric says that all is erased", func() error {
		_, metrics, err := faults.Get(promoted.HTTP(0) + "/metrics")
		if erased := len(erasureIsDone.FindAllString(metrics, -1)); err == nil && erased < shards {
			return fmt.Errorf("it does for %d shards", erased)
		}
		return err
	}))

	if holds(t, second, secret) {
		t.Error("the metric says that all is erased, and the store has the record")
	}
}
