package bench

import (
	"bufio"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	apache "thermocline/localstack/kafka"
)

const librdkafka = "librdkafka"

//go:embed Replay.java
var javaReplaySource []byte

// A handout is what one consumer has read of a dataset, in the order in which its application got it.
type handout struct {
	stamps []stamp
	took   time.Duration
}

// readDataset reads a whole dataset with one client at its defaults. The rack may be empty.
func readDataset(ctx context.Context, o *Options, client string, seeds []string, d dataset, rack string) (got handout, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()

	bootstrap, records := strings.Join(seeds, ","), strconv.Itoa(d.records())
	switch client {
	case franz:
		got, err = readWithFranz(ctx, seeds, d, rack)
	case librdkafka:
		got, err = readPrinted(exec.CommandContext(ctx, "kcat", "-C", "-q", "-b", bootstrap, "-t", d.topic,
			"-o", "beginning", "-c", records, "-X", "client.rack="+rack, "-f", `%p %T\n`))
	case java:
		got, err = readWithJava(ctx, o, bootstrap, d.topic, records, rack)
	}

	if err != nil {
		return got, fmt.Errorf("bench: %s has read %d of %d records of %s: %w", client, len(got.stamps), d.records(), d.topic, errors.Join(err, ctx.Err()))
	}
	return got, d.check(got.stamps)
}

func readWithFranz(ctx context.Context, seeds []string, d dataset, rack string) (handout, error) {
	stamps := make([]stamp, 0, d.records())
	note := func(r *kgo.Record) { stamps = append(stamps, stamp{int(r.Partition), r.Timestamp.UnixMilli()}) }

	read, err := consume(ctx, seeds, d.topic, kgo.NewOffset().AtStart(), int64(d.records()), nil, note, kgo.Rack(rack))
	return handout{stamps, read.Took}, err
}

func readWithJava(ctx context.Context, o *Options, args ...string) (handout, error) {
	source := filepath.Join(o.Dir, "Replay.java")
	if err := os.WriteFile(source, javaReplaySource, 0o644); err != nil {
		return handout{}, err
	}

	program, err := javaCommand(ctx, o, source, args...)
	if err != nil {
		return handout{}, err
	}
	return readPrinted(program)
}

// javaCommand runs a class or a source file with Kafka's jars. The heap is that of Kafka's scripts for its tools.
func javaCommand(ctx context.Context, o *Options, main string, args ...string) (*exec.Cmd, error) {
	libs, err := apache.Jars(ctx, o.KafkaLibs)
	if err != nil {
		return nil, err
	}

	options := []string{"-Xmx512m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", filepath.Join(libs, "*"), main}
	return exec.CommandContext(ctx, "java", append(options, args...)...), nil
}

// readPrinted runs a consumer that prints a line for each record.
func readPrinted(consumer *exec.Cmd) (handout, error) {
	var complaints strings.Builder
	consumer.Stderr = &complaints
	out, err := consumer.StdoutPipe()
	if err != nil {
		return handout{}, err
	}
	if err := consumer.Start(); err != nil {
		return handout{}, err
	}

	got, err := parseStamps(out)
	if err != nil {
		_ = consumer.Process.Kill() // It may have ended.
	}
	if err := errors.Join(err, consumer.Wait()); err != nil {
		return got, fmt.Errorf("%w\n%s", err, &complaints)
	}
	return got, nil
}

// parseStamps takes the time until the last line. A line "begin" starts the clock again, which
// leaves out the start of a JVM.
func parseStamps(out io.Reader) (got handout, _ error) {
	began := time.Now()
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		line := lines.Text()
		if line == "begin" {
			began = time.Now()
			continue
		}

		first, second, _ := strings.Cut(line, " ")
		partition, noPartition := strconv.Atoi(first)
		timestamp, noTimestamp := strconv.ParseInt(second, 10, 64)
		if noPartition != nil || noTimestamp != nil {
			return got, fmt.Errorf("expected a partition and a timestamp in its output, found %q", line)
		}

		got.stamps = append(got.stamps, stamp{partition, timestamp})
		got.took = time.Since(began)
	}
	return got, lines.Err()
}

// missingClient tells why a client cannot run on this machine.
func missingClient(ctx context.Context, o *Options, client string) (err error) {
	switch client {
	case java:
		_, err = apache.Jars(ctx, o.KafkaLibs)
	case librdkafka:
		_, err = exec.LookPath("kcat")
	}
	return err
}
