package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/cli"
	"thermocline/cmd/input"
	"thermocline/cmd/text"
	"thermocline/wal/batch"
)

// defaultMaxMessage is Kafka's max.message.bytes, for a cluster that does not say.
const defaultMaxMessage = 1_048_588

// readBeyondLimit is how far a record is read beyond the topic's limit: text can be longer than
// the record that is made of it, and the error for a near miss can then tell the size.
const readBeyondLimit = 8 << 20

func (o *produceOptions) addInputFlags(f *pflag.FlagSet) {
	in := &o.input

	f.StringVar(&in.Kind, "input", "lines", "lines (a record each), json (values, or arrays of them), csv (a JSON object for each row) or file (each file is a record)")
	f.StringVar(&in.Encoding, "encoding", text.Auto, "auto (UTF-8, or what a byte-order mark says), raw (convert nothing), utf-16le, windows-1252 or another code page")
	f.Func("key", "the `key` of every record", func(key string) error { in.Key = []byte(key); return nil })
	f.StringVar(&in.KeySeparator, "key-separator", "", "with lines: what separates the key from the value")

	f.StringVar(&in.KeyField, "key-field", "", "with json or csv: the field that holds the key; a.b is a nested field")
	f.StringVar(&in.TimestampField, "timestamp-field", "", "with json or csv: the field that holds the event's time")
	f.StringVar(&in.TimestampFormat, "timestamp-format", "", "Go layout (2006-01-02 15:04), or epoch-s, epoch-ms, epoch-us, epoch-ns, of that field and of the times that --encode reads; needed only where they are ambiguous")
	f.StringVar(&in.Timezone, "timezone", "", "zone of timestamps that have no offset, also of those that --encode reads: Europe/Berlin, +01:00 or Local (default UTC)")
	f.StringVar(&o.nullValue, "null-value", "", "a value equal to this is published as null (a tombstone); with csv, such a cell becomes JSON's null")

	f.StringVar(&in.Delimiter, "delimiter", "", "with csv: the character between cells, or tab (default: comma, semicolon, tab or |, as detected)")
	f.IntVar(&in.HeaderLine, "header-line", 0, "with csv: the line that has the columns' names; lines above it are skipped (default: detected)")
	f.StringSliceVar(&in.Columns, "columns", nil, "with csv: the columns' names, for a file without a header, or in place of those on --header-line")
	f.StringSliceVar(&in.NumberColumns, "number-columns", nil, "with csv: the columns that become JSON numbers; all others stay strings")
	f.BoolVar(&in.DecimalComma, "decimal-comma", false, "with csv, and --number-columns or --encode: numbers are written as 1234,5")
	f.StringVar(&in.ThousandsSeparator, "thousands-separator", "", "with csv, and --number-columns or --encode: what numbers have between thousands: a point (which implies --decimal-comma), a comma, an apostrophe, space or none")
}

// readAll publishes every record of the files, one file after the other.
func (o *produceOptions) readAll(cmd *cobra.Command, files []string, rules topicRules, publish func(input.Record) error) error {
	if len(files) == 0 {
		files = []string{"-"}
	}
	o.input.Limit = rules.maxBytes + readBeyondLimit

	expiry := rules.expiry(time.Now())
	warnedOfExpiry := false

	for _, file := range files {
		name, r, err := openRecords(file, cmd.InOrStdin())
		if err != nil {
			return err
		}

		warn := func(s string) { _, _ = fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s: %s\n", name, s) }
		take := func(record input.Record) error {
			if !warnedOfExpiry && !record.Timestamp.IsZero() && record.Timestamp.Before(expiry) {
				warnedOfExpiry = true
				warn(rules.expired(record))
			}

			if len(files) > 1 {
				record.At.File = name
			}
			return publish(record)
		}

		err = o.input.Read(r, take, warn)
		_ = r.Close() // it was only read
		if errors.Is(err, input.ErrTooLarge) {
			err = fmt.Errorf("%w, and %s", err, rules.sizeLimit())
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// openRecords opens a file, or stdin for "-". name is what messages call it.
func openRecords(file string, stdin io.Reader) (name string, _ io.ReadCloser, _ error) {
	if file == "-" {
		return "standard input", io.NopCloser(stdin), nil
	}

	f, err := os.Open(file)
	return file, f, err
}

// topicRules are the settings of a topic that decide what becomes of a record.
type topicRules struct {
	topic    string
	maxBytes int
	// maxBytesAssumed is set if the topic's own limit could not be read.
	maxBytesAssumed bool
	// retentionMs is -1 if records are not deleted by their own timestamps.
	retentionMs int64
}

// leadersRules asks the brokers that will take the records, since each has its own defaults for a topic.
// Where they differ, the lowest size limit holds: one client makes the batches for all. A negative partition is any.
func leadersRules(ctx context.Context, cl *kgo.Client, topic string, partition int32) topicRules {
	found, _ := kadm.NewClient(cl).ListTopics(ctx, topic) // Without leaders, any broker is asked below.

	leaders := map[int32]bool{}
	for _, p := range found[topic].Partitions {
		if p.Leader >= 0 && (partition < 0 || partition == p.Partition) {
			leaders[p.Leader] = true
		}
	}

	resource := configResource{kmsg.ConfigResourceTypeTopic, topic}
	described := describeOnEach(ctx, cl, slices.Sorted(maps.Keys(leaders)), func(int32) configResource { return resource }, configChanges{}, 0)

	var all []topicRules
	for _, b := range described {
		if b.err == nil {
			all = append(all, rulesOf(topic, b.entries))
		}
	}
	if len(all) > 0 {
		return slices.MinFunc(all, func(a, b topicRules) int { return cmp.Compare(a.maxBytes, b.maxBytes) })
	}

	entries, _ := resource.describe(ctx, cl) // A producer need not be allowed to.
	return rulesOf(topic, entries)
}

func rulesOf(topic string, entries []configEntry) topicRules {
	values := map[string]string{}
	for _, entry := range entries {
		values[entry.Name] = orEmpty(entry.Value)
	}

	rules := topicRules{topic: topic, maxBytes: defaultMaxMessage, maxBytesAssumed: true, retentionMs: -1}
	if n, err := strconv.Atoi(values["max.message.bytes"]); err == nil && n > 0 {
		rules.maxBytes = min(n, batch.MaxBatchBytes) // a topic may allow more than brokers take, or the client can send
		rules.maxBytesAssumed = false
	}

	deletes := strings.Contains(values["cleanup.policy"], "delete") && values["message.timestamp.type"] != "LogAppendTime"
	ms, err := strconv.ParseInt(values["retention.ms"], 10, 64)
	if err == nil && deletes {
		rules.retentionMs = ms
	}
	return rules
}

func (r topicRules) sizeLimit() string {
	if r.maxBytesAssumed {
		return fmt.Sprintf("the limit is taken to be %d bytes, since the max.message.bytes of %s could not be read (that needs DescribeConfigs)", r.maxBytes, cli.Shown(r.topic))
	}
	return fmt.Sprintf("%s takes batches of %d bytes at most (max.message.bytes)", cli.Shown(r.topic), r.maxBytes)
}

// expiry is the time before which records are past their retention.
func (r topicRules) expiry(now time.Time) time.Time {
	if r.retentionMs < 0 {
		return time.UnixMilli(0)
	}
	return time.UnixMilli(max(now.UnixMilli()-r.retentionMs, 0))
}

func (r topicRules) expired(record input.Record) string {
	topic := cli.Shown(r.topic)
	return fmt.Sprintf("%v has the timestamp %s, which is older than the retention of %s (retention.ms=%d). Records that old can be deleted at once. "+
		"To keep them, run `thermocline topic alter %[3]s --config retention.ms=-1` before publishing them.",
		record.At, record.Timestamp.UTC().Format(time.RFC3339), topic, r.retentionMs)
}
