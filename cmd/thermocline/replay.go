package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
	"thermocline/cmd/parquetfile"
	"thermocline/cmd/times"
	"thermocline/ingest/partition"
	"thermocline/ingest/replay"
	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
)

const (
	// replayCache is what is read ahead and not yet written.
	replayCache = 128 << 20
	// replayMemory is where garbage is collected at once.
	replayMemory = 400 << 20
)

// replaying is what `thermocline replay` was told.
type replaying struct {
	bucket
	from, to   string
	asOf       string
	partitions []int32
	order      string
	format     string
	isolation  string
	output     string
	quiet      bool
	scanToEnd  bool
	decode     bool
	promoted   string
}

func replayCommand() *cobra.Command {
	var r replaying
	cmd := &cobra.Command{
		Use:   "replay TOPIC…",
		Short: "Read topics straight from the object store, without any broker",
		Long: `Read records straight from the object store: no broker is asked, none is slowed
down, and none has to run. Topics are read one after the other and their partitions in
parallel, so records are in order within each partition alone.

` + timeOrderHelp + `

--from and --to choose records by their own timestamps. A partition is read until 16 MiB
in a row lie at or after --to, and again wherever its index shows that time goes back.
That can miss old records which share their megabyte with newer ones. A note says how
much was passed over, and --scan-to-end reads it all.

What brokers have not uploaded yet (the last half minute, with the defaults) is not there.
Records of objects that are missing or damaged are left out and named, and the exit code is 1.

--format has the forms of consume, and
  ndjson   one JSON object per line (the same as json)
  raw      the values, with nothing between them
  parquet  columns partition, offset, timestamp, key, value, headers; for DuckDB,
           Spark, pandas and the like. Key and value are bytes. With several
           topics the last column is topic
json and csv name each record's topic too, and so does %t in a pattern.

--store is a broker's store.url; credentials come from the environment, as a broker's do.`,
		Example: `  thermocline replay flights --store minio://minio.example:9000/thermocline --from 2001-02-01 --to 2001-03-01
  thermocline replay flights --store 's3://events?region=eu-west-1' --from 36h --format parquet --output flights.parquet
  thermocline replay orders payments --store file:///backup/events --order time --format json
  duckdb -c "select decode(key), count(*) from 'flights.parquet' group by 1"`,
		Args: cli.NamesOf("topic", "flights"),
		RunE: func(cmd *cobra.Command, args []string) error { return r.run(cmd, distinct(args)) },
	}
	f := cmd.Flags()
	f.StringVar(&r.url, "store", "", "the bucket: a broker's store.url (s3://…, minio://…, file:///…); default: THERMOCLINE_STORE_URL")
	f.StringVar(&r.from, "from", "start", "start, or a time: 2001-01-10, 2001-01-10 08:00+01:00, yesterday, 7d (ago), or milliseconds since 1970")
	f.StringVar(&r.to, "to", "end", "end, or a time, from which on nothing is read")
	f.BoolVar(&r.scanToEnd, "scan-to-end", false, "with --to: read each partition to its end, to find all old records that were written after newer ones")
	f.StringVar(&r.asOf, "as-of", "", "the topic as it was at this time, for example before it was deleted (within restore.window.ms)")
	f.Int32SliceVar(&r.partitions, "partition", nil, "only these partitions, of each topic")
	f.StringVar(&r.order, "order", partitionOrder, "partition (only each partition is in order), or time (all are merged by timestamp)")
	f.StringVarP(&r.format, "format", "f", "value", "value, key-value, json, csv, ndjson, raw, parquet, or a pattern as consume knows it")
	f.StringVarP(&r.output, "output", "o", "-", "file to write; it is renamed into place when complete, and stays FILE.partial if records are lost")
	f.StringVar(&r.isolation, "isolation", readUncommitted, "read-uncommitted, or read-committed to leave out records of transactions that were aborted or, in the store, have not ended")
	f.BoolVar(&r.decode, "decode", false, decodeUsage+". The schemas are read from the bucket too")
	f.StringVar(&r.promoted, "missing-from", "", "only the committed records that this promoted store lacks; --store is the site that it has replaced")
	cmd.MarkFlagsMutuallyExclusive("missing-from", "as-of")
	f.BoolVarP(&r.quiet, "quiet", "q", false, "no progress, no summary")
	cli.CompleteValues(cmd, map[string][]string{"format": replayFormats, "isolation": {readUncommitted, readCommitted}, "order": {partitionOrder, timeOrder}})
	return cmd
}

var replayFormats = []string{"value", "key-value", "json", "csv", "ndjson", "raw", "parquet"}

// times reads the bounds of time.
func (r *replaying) times(now time.Time) (o replay.Options, asOf time.Time, err error) {
	o = replay.Options{From: replay.Always, To: replay.Forever, ScanToEnd: r.scanToEnd}
	bound := func(flag, value, open string, to *int64) error {
		if value == open {
			return nil
		}
		at, err := times.Moment(value, now)
		if err != nil {
			return fmt.Errorf("--%s is %s or a time: %w", flag, open, err)
		}
		*to = at.UnixMilli()
		return nil
	}
	if err = errors.Join(bound("from", r.from, "start", &o.From), bound("to", r.to, "end", &o.To)); err == nil && o.From >= o.To {
		err = errors.New("--from is not before --to")
	}
	if err == nil && r.asOf != "" {
		if asOf, err = times.Moment(r.asOf, now); err != nil {
			err = fmt.Errorf("--as-of: %w", err)
		}
	}
	r.isolation = strings.ReplaceAll(r.isolation, "_", "-")
	if err == nil && r.isolation != readUncommitted && r.isolation != readCommitted {
		err = fmt.Errorf("--isolation is read-uncommitted or read-committed, not %q", r.isolation)
	}
	o.ReadCommitted = r.isolation == readCommitted
	return o, asOf, err
}

// distinct keeps the first of equal names.
func distinct(names []string) []string {
	seen := map[string]bool{}
	return slices.DeleteFunc(names, func(name string) bool {
		repeated := seen[name]
		seen[name] = true
		return repeated
	})
}

func (r *replaying) run(cmd *cobra.Command, names []string) (err error) {
	warnOfEmpty(cmd, "store", "as-of", "missing-from")

	ctx := cmd.Context()
	o, asOf, err := r.times(time.Now())
	if err != nil {
		return err
	}
	if r.order != partitionOrder && r.order != timeOrder {
		return fmt.Errorf("--order is partition or time, not %q", r.order)
	}
	if slices.Contains(replayFormats, r.output) && !cmd.Flags().Changed("format") {
		return fmt.Errorf("--output names a file here: write --format %s, or ./%[1]s for a file of that name", r.output)
	}
	if r.url == "" {
		r.url = os.Getenv("THERMOCLINE_STORE_URL") // as a broker does
	}
	if r.url == "" {
		return errors.New("name the bucket with --store: a broker's store.url")
	}
	out, finish, err := r.open(cmd, len(names) > 1)
	if err != nil {
		return err
	}
	defer func() { err = readerWentAway(finish(err)) }()
	store, err := r.bucket.open(ctx)
	if err != nil {
		return err
	}
	defer object.Close(store)
	topics, err := replay.FindAll(ctx, store, names, asOf)
	if err != nil {
		return err
	}
	for _, t := range topics {
		if err := r.choose(t); err != nil {
			return err
		}
		if t.Deleted {
			_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "note: topic %s was deleted, and these are the records that it had. "+
				"If it has just been created again, try again in a minute\n", cli.Shown(t.Name))
		}
	}
	var missing promotedEnds
	if r.promoted != "" {
		if missing, err = missingFrom(ctx, r.promoted, store, cmd.ErrOrStderr()); err != nil {
			return fmt.Errorf("--missing-from: %w", err)
		}
		o.ReadCommitted = o.ReadCommitted || !cmd.Flags().Changed("isolation")
	}
	if r.decode {
		var stop func()
		out, stop = r.decodeFromBucket(ctx, store, topics[0].Cluster, out, cmd.ErrOrStderr())
		defer stop()
	}
	o.Reader.DataBytes = replayCache
	debug.SetMemoryLimit(replayMemory)
	options := topicOptions(o, replay.FindAgain(store, asOf), missing)
	run := replay.NewSeveral(store, topics, options)
	err = r.read(ctx, run, out, cmd.ErrOrStderr())
	if err == nil && asOf.IsZero() {
		awaitUploads(ctx, topics, options, cmd.ErrOrStderr())
	}
	if ctx.Err() != nil {
		return cli.Interrupted{Cause: errors.New("interrupted: not everything was read")}
	}
	if err == nil {
		err = out.Close()
	}
	if err != nil {
		return err
	}
	if err := tellAllLost(cmd.ErrOrStderr(), topics, run); err != nil {
		return recordsLostError{err}
	}
	return lostSchemas(out)
}

// recordsLostError tells that the output has all records that could be read.
type recordsLostError struct{ error }

// topicOptions adds to o what differs from topic to topic. missing may be nil.
func topicOptions(o replay.Options, find func(context.Context, string) (*replay.Topic, error), missing promotedEnds) func(*replay.Topic) replay.Options {
	return func(t *replay.Topic) replay.Options {
		own := o
		own.Again = func(ctx context.Context) (*replay.Topic, error) { return find(ctx, t.Name) }
		if missing != nil {
			own.After = func(number int32) (int64, []format.AbortedTransaction) {
				return missing(partition.Key{Topic: t.ID, Partition: number})
			}
		}
		return own
	}
}

// read writes the records in the order that was asked for, and tells how it goes.
func (r *replaying) read(ctx context.Context, run replay.Several, out replayOutput, said io.Writer) error {
	defer tellUnread(said, run)

	progress := said
	if r.quiet {
		progress = io.Discard
	}

	stop := cli.ReportProgress(progress, replayProgress(run, time.Now()))
	if r.order == partitionOrder {
		defer stop()
		return run.Run(ctx, out.Records)
	}

	disorder, err := run.Merge(ctx, out.Records)
	stop()
	tellDisorder(said, disorder)
	return err
}

// tellUnread warns who has old records behind newer ones. It is the only sign of those, so --quiet does not hide it.
func tellUnread(out io.Writer, run replay.Several) {
	if unread := run.Unread(); unread > 0 {
		_, _ = fmt.Fprintf(out, "note: the records at %s seem to lie after --to, and were not read. "+
			"If old records were written after newer ones, add --scan-to-end\n", counted(unread, "offset"))
	}
}

// awaitUploads keeps records that are still on their way into the bucket from being called lost.
func awaitUploads(ctx context.Context, topics []*replay.Topic, options func(*replay.Topic) replay.Options, said io.Writer) {
	waiting := sync.OnceFunc(func() {
		_, _ = fmt.Fprintln(said, "The newest records were not in the bucket, so the output lacks them: a later replay has those that arrive.\n"+
			"Waiting to see whether the cluster still uploads them.")
	})

	for _, t := range topics {
		if err := t.AwaitUploads(ctx, options(t).Again, waiting); err != nil {
			_, _ = fmt.Fprintf(said, "Whether the newest records have reached the bucket meanwhile is not known: %v\n", err)
		}
	}
}

// promotedEnds tells, for each partition of a replaced site, what the promoted site lacks.
type promotedEnds func(partition.Key) (int64, []format.AbortedTransaction)

func missingFrom(ctx context.Context, url string, replaced object.Store, notes io.Writer) (_ promotedEnds, err error) {
	promoted, err := restore.OpenReadOnly(ctx, url, object.Options{})
	if err != nil {
		return nil, err
	}
	defer closing(&err, func() error { return object.Close(promoted) })

	ends, err := restore.ReadEnds(ctx, promoted, replaced)
	if err != nil {
		return nil, err
	}

	if ends.Unknown() {
		_, _ = fmt.Fprintln(notes, "note: the old site was restored after its last copy, and the store no longer shows to which place. So these are all its records. "+
			"The promoted site may have many of them: compare before you publish them again, or choose with --from")
	}
	return ends.Of, nil
}

// choose keeps the partitions that are wanted.
func (r *replaying) choose(t *replay.Topic) error {
	has, chosen := map[int32]bool{}, map[int32]bool{}
	for _, p := range t.Partitions {
		has[p.Number] = true
	}
	for _, n := range r.partitions {
		if !has[n] {
			return fmt.Errorf("topic %s has no partition %d in the bucket: it has %d", cli.Shown(t.Name), n, len(t.Partitions))
		}
		chosen[n] = true
	}
	if len(chosen) > 0 {
		t.Partitions = slices.DeleteFunc(t.Partitions, func(p replay.Partition) bool { return !chosen[p.Number] })
		t.Lost = slices.DeleteFunc(t.Lost, func(l partition.Lost) bool { return !chosen[l.Key.Partition] })
	}
	return nil
}

// open makes the output. finish ends it after an error, or without one.
func (r *replaying) open(cmd *cobra.Command, severalTopics bool) (out replayOutput, finish func(error) error, err error) {
	form := map[string]string{"ndjson": "json", "raw": "%v"}[r.format]
	if form == "" {
		form = r.format
	}
	write, err := recordWriter(form)
	if err != nil && r.format != "parquet" {
		return nil, nil, err
	}
	var to io.Writer = &interruptible{ctx: cmd.Context(), out: cmd.OutOrStdout()}
	finish = func(err error) error { return err }
	if r.output != "-" {
		f, err := createWhole(cmd.Context(), r.output)
		if err != nil {
			return nil, nil, fmt.Errorf("--output: %w", err)
		}
		to, finish = f, f.finish
		if f.name == "" { // It may be a pipe.
			to = &interruptible{ctx: cmd.Context(), out: f}
		}
	} else if r.format == "parquet" && cli.IsTerminal(cmd.OutOrStdout()) {
		return nil, nil, errors.New("a Parquet file cannot be written to a terminal: name a file with --output")
	}
	signal.Ignore(syscall.SIGPIPE) // a reader that has enough ends the command in good order
	if r.format == "parquet" && severalTopics {
		return parquetfile.NewWithTopics(to), finish, nil
	}
	if r.format == "parquet" {
		return parquetfile.New(to), finish, nil
	}
	if r.format == "csv" {
		if _, err := io.WriteString(to, cli.CSVHeader); err != nil {
			return nil, nil, finish(err)
		}
	}
	return &textOutput{write: write, out: to}, finish, nil
}

// replayProgress says how far a replay is, and at last what it has read.
func replayProgress(run replay.Several, began time.Time) func(bool) string {
	return func(final bool) string {
		p, took := run.Progress(), time.Since(began)
		line := fmt.Sprintf("read %s, %.1f MB, %.1f MB/s", counted(p.Records, "record"), float64(p.Bytes)/1e6, float64(p.Bytes)/1e6/max(took.Seconds(), 1e-9))
		if final || p.Share <= 0 {
			return line
		}
		left := time.Duration(math.Min(float64(took)*(1-p.Share)/p.Share, float64(times.MaxSpan)))
		return fmt.Sprintf("%s, %.0f %%, %v left", line, 100*p.Share, left.Round(time.Second))
	}
}

// tellAllLost names what is missing of each topic.
func tellAllLost(out io.Writer, topics []*replay.Topic, run replay.Several) error {
	var errs []error
	for i, t := range topics {
		err := tellLost(out, t, append(run[i].Lost(), run[i].Undecided()...))
		if err != nil && len(topics) > 1 {
			err = fmt.Errorf("topic %s: %w", cli.Shown(t.Name), err)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// tellLost names what is missing.
func tellLost(out io.Writer, t *replay.Topic, lost []replay.Lost) error {
	for _, l := range t.Lost {
		why := errors.New("no object of the bucket has them")
		if l.To == l.From {
			why = errors.New("a segment of its shard is missing or damaged")
		}
		lost = append(lost, replay.Lost{Partition: l.Key.Partition, From: l.From, To: l.To, Err: why})
	}
	offsets := int64(0)
	for _, l := range lost {
		if offsets += l.To - l.From; l.To == l.From {
			fmt.Fprintf(out, "LOST  %s/%d any offsets from %d on: %v\n", cli.Shown(t.Name), l.Partition, l.From, l.Err)
		} else {
			fmt.Fprintf(out, "LOST  %s/%d offsets %d to %d: %v\n", cli.Shown(t.Name), l.Partition, l.From, l.To-1, l.Err)
		}
	}
	for _, g := range t.Gaps {
		fmt.Fprintf(out, "LOST  %s\n", g)
	}
	if len(lost)+len(t.Gaps) == 0 {
		return nil
	}
	if offsets == 0 {
		return errors.New("records may be lost, and the bucket does not tell how many; all else was read")
	}
	return fmt.Errorf("%d offsets in %d %s are lost; all else was read", offsets, len(lost), cli.Plural(len(lost), "place", "places"))
}

// replayOutput is where a replay's records go, from several partitions at once.
type replayOutput interface {
	// Records is a replay.Output.
	Records() (put replay.TopicSink, end func() error)
	// close ends the output, which is whole then.
	Close() error
}

// chunkBytes are gathered of a partition before they are written.
const chunkBytes = 256 << 10

// textOutput writes records one after the other, as consume does. Each partition
// gathers its own, so that its goroutine encodes beside the others'.
type textOutput struct {
	write func(*bufio.Writer, *kgo.Record) error
	mu    sync.Mutex // guards out
	out   io.Writer
}

// Records implements replayOutput.
func (t *textOutput) Records() (replay.TopicSink, func() error) {
	var chunk bytes.Buffer
	w := bufio.NewWriter(&chunk)
	r := &kgo.Record{}
	end := func() error {
		if err := w.Flush(); err != nil {
			return err
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		_, err := chunk.WriteTo(t.out)
		return err
	}
	return func(topic string, partition int32, offset int64, b *batch.Record) error {
		r.Topic, r.Partition = topic, partition
		r.Offset, r.Timestamp, r.Key, r.Value = offset, time.UnixMilli(b.Timestamp), b.Key, b.Value
		r.Headers = r.Headers[:0]
		for _, h := range b.Headers {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: string(h.Key), Value: h.Value})
		}
		if err := t.write(w, r); err != nil || chunk.Len() < chunkBytes {
			return err
		}
		return end()
	}, end
}

// Close implements replayOutput.
func (t *textOutput) Close() error { return nil }
