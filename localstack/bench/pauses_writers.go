package bench

import (
	"bufio"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/wal/sleep"
)

const (
	pausesTopic = "pauses"
	// writeEvery is the pause between two records of a writer, which takes the partitions in turn.
	writeEvery = 10 * time.Millisecond
)

//go:embed Pauses.java
var javaWriterSource []byte

// writer is a producer with its client's default settings, and the acknowledgements that it has had.
type writer struct {
	client string

	mu     sync.Mutex
	acks   []ack
	failed error
}

type ack struct {
	partition          int32
	sent, acknowledged time.Time
}

func (w *writer) note(a ack, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if err == nil {
		w.acks = append(w.acks, a)
	} else if w.failed == nil {
		w.failed = fmt.Errorf("bench: a record of %s has failed: %w", w.client, err)
	}
}

// since returns the longest wait that has ended after a time, and whether each partition has
// acknowledged a record that was sent after it.
func (w *writer) since(t time.Time) (longest time.Duration, everywhere bool, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	written := map[int32]bool{}
	for _, a := range w.acks {
		if a.acknowledged.After(t) {
			longest = max(longest, a.acknowledged.Sub(a.sent))
		}
		if a.sent.After(t) {
			written[a.partition] = true
		}
	}
	return longest, len(written) == partitions, w.failed
}

// awaitWrites waits until each partition has acknowledged a record that is sent from now on.
func (w *writer) awaitWrites(ctx context.Context) error {
	now := time.Now()
	for sleep.For(ctx, pollEvery) {
		_, everywhere, err := w.since(now)
		if everywhere || err != nil {
			return err
		}
	}
	return fmt.Errorf("bench: waiting for the writes of %s: %w", w.client, ctx.Err())
}

// writeWithFranz writes until ctx ends.
func (w *writer) writeWithFranz(ctx context.Context, seeds []string) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer cl.Close()

	for n := int32(0); sleep.For(ctx, writeEvery); n++ {
		record := &kgo.Record{Topic: pausesTopic, Partition: n % partitions, Value: make([]byte, 100)}
		sent := time.Now()
		cl.Produce(ctx, record, func(r *kgo.Record, err error) {
			w.note(ack{partition: r.Partition, sent: sent, acknowledged: time.Now()}, err)
		})
	}
	return nil
}

// writeWithJava writes until ctx ends. libs has Kafka's jars, and dir takes the program's source.
func (w *writer) writeWithJava(ctx context.Context, seeds []string, libs, dir string) error {
	source := filepath.Join(dir, "Pauses.java")
	if err := os.WriteFile(source, javaWriterSource, 0o644); err != nil {
		return err
	}

	java := exec.CommandContext(ctx, "java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "-cp", filepath.Join(libs, "*"), source,
		strings.Join(seeds, ","), pausesTopic, fmt.Sprint(partitions), fmt.Sprint(writeEvery.Milliseconds()))
	out, err := java.StdoutPipe()
	if err != nil {
		return err
	}
	java.Stderr = java.Stdout
	if err := java.Start(); err != nil {
		return err
	}

	lines := bufio.NewScanner(out)
	for lines.Scan() {
		w.note(parseAck(lines.Text()))
	}

	err = java.Wait()
	if ctx.Err() != nil {
		return nil // It was killed on purpose.
	}
	return fmt.Errorf("bench: Java's producer has ended: %w", err)
}

// parseAck reads a line of Pauses.java.
func parseAck(line string) (ack, error) {
	var partition int32
	var sent, acknowledged int64
	if _, err := fmt.Sscan(line, &partition, &sent, &acknowledged); err != nil {
		return ack{}, errors.New(line)
	}
	return ack{partition: partition, sent: time.UnixMilli(sent), acknowledged: time.UnixMilli(acknowledged)}, nil
}
