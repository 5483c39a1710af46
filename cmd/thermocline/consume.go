package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
	"thermocline/cmd/registry/client"
	"thermocline/cmd/times"
)

// leaderTimeout is how long a tool waits for partitions to have leaders.
const leaderTimeout = 30 * time.Second

type consumeOptions struct {
	from       string
	to         string
	partitions []int32
	count      int64
	untilEnd   bool
	format     string
	output     string
	isolation  string
	quiet      bool
	decode     bool
	registry   client.Address

	group       string
	protocol    string
	commitEvery time.Duration
	shareGroup  string
}

const consumeHelp = `Read a topic's records: from the start, the end, an offset or a time.

With --group, read topics as a member of a consumer group: the members share the
partitions, and each goes on where the group has committed to. --from then says
where to begin in partitions that the group has never read: earliest or latest.
Offsets are committed after the records have been written to the output, every
--commit-every, when a partition is handed to another member, and at the end, so
that after a crash some records may come twice and none is left out. Ctrl-C
leaves the group, and the others take over at once. What this member is assigned
is printed on standard error.

With --share-group, read topics as a queue: any number of members take records from
the same partitions, each record goes to one of them, and there is no order between
members. A record is accepted after it has been written to the output. Those that
were fetched and not written, because of --count or a closed pipe, are released to
the other members; after a crash some may come twice. Each fetch of a record counts
towards the group's share.delivery.count.limit (5), after which it is given up: so
take a few with --count, not with | head. A new share group begins at the end of
the log, unless thermocline group reset-offsets --type share has placed it.

With --until-end it ends at the end of the log as it was at the start; a member
of a group ends when it has read that far every partition it is assigned, and a
member of a share group when the group has finished every record up to there.
With --isolation read-committed, that end lies before the oldest open transaction.
Interrupted before that, or before --count is reached, it ends with 130 or 143.

If retention or a trim deletes offsets before they are read, it names them on
standard error, and goes on with the oldest record that is left. Not each of them
need have held a record, since compaction and restores leave empty ones.`

func consumeCommand() *cobra.Command {
	c := &cli.Cluster{}
	var o consumeOptions
	cmd := &cobra.Command{
		Use:   "consume TOPIC…",
		Short: "Read records from the start, the end, an offset or a time, or as a member of a group",
		Long:  consumeHelp,
		Example: `  thermocline consume flights --until-end
  thermocline consume flights --from 2001-01-10 --count 5 --format json
  thermocline consume flights --from yesterday --to today
  thermocline consume flights --from offset:1000 --partition 3
  thermocline consume flights --from end
  thermocline consume flights trains --group audit
  thermocline consume flights --group audit --until-end --isolation read-committed
  thermocline consume flights --group audit --group-protocol consumer --from latest
  thermocline consume jobs --share-group workers
  thermocline consume jobs --share-group workers --count 10`,
		Args: cli.NamesOf("topic", "flights"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.outcome(cmd.Context(), o.run(cmd, c, args))
		},
	}
	c.AddFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&o.from, "from", "start", "start (earliest), end (latest), offset:N, -N (the last N offsets of each partition), or a time: 2001-01-10, 2001-01-10 08:00+01:00, yesterday, 7d (ago), or milliseconds since 1970")
	f.StringVar(&o.to, "to", "", "stop before this offset, or before the first record at or after this time, in each partition; written like --from, and implies --until-end")
	f.Int32SliceVarP(&o.partitions, "partition", "p", nil, "only these partitions")
	f.Int64VarP(&o.count, "count", "n", 0, "stop after this many records (0: no limit)")
	f.BoolVarP(&o.untilEnd, "until-end", "e", false, "stop at the end of the log as it was at the start")
	f.StringVarP(&o.format, "format", "f", "value", `value, key-value, json, csv, or a pattern of %t topic %p partition %o offset %k key %v value %S its size (-1: null) %T milliseconds %h headers \n \t`)
	f.StringVarP(&o.output, "output", "o", "", "json, as other commands take it: the same as --format json")
	f.StringVar(&o.isolation, "isolation", readUncommitted, "read-uncommitted, or read-committed to leave out records of aborted and open transactions")
	f.StringVarP(&o.group, "group", "g", "", "read as a member of this consumer group")
	f.StringVar(&o.shareGroup, "share-group", "", "read as a member of this share group: a queue, in which each record is accepted by itself (KIP-932)")
	f.StringVar(&o.protocol, "group-protocol", "classic", "classic (members divide the partitions, cooperative-sticky) or consumer (the cluster does, KIP-848)")
	f.DurationVar(&o.commitEvery, "commit-every", 5*time.Second, "with --group: how often offsets are committed (0: after every write)")
	f.BoolVar(&o.decode, "decode", false, decodeUsage)
	o.registry.AddOwnFlag(f)
	f.BoolVarP(&o.quiet, "quiet", "q", false, "no progress, no summary")
	c.CompleteNames(cmd)
	cli.CompleteValues(cmd, map[string][]string{
		"from": {"start", "end"}, "format": {"value", "key-value", "json", "csv"}, "output": {"json"},
		"isolation": {readUncommitted, readCommitted}, "group-protocol": {"classic", "consumer"},
	})
	return cmd
}

// The words of --isolation; Kafka's underscores are understood too.
const (
	readUncommitted = "read-uncommitted"
	readCommitted   = "read-committed"
)

// check reports what is wrong with the flags, before anything is asked.
func (o *consumeOptions) check(cmd *cobra.Command, topics []string) error {
	o.isolation = strings.ReplaceAll(o.isolation, "_", "-")
	o.untilEnd = o.untilEnd || o.to != ""
	switch {
	case o.output != "" && o.output != "json":
		return fmt.Errorf("--output is json, not %q: --format has other forms, --from says where to begin, and > FILE writes a file", o.output)
	case o.output != "" && cmd.Flags().Changed("format") && o.format != o.output:
		return errors.New("--output and --format name two forms: leave one out")
	case o.count < 0:
		return errors.New("--count is 0 or more")
	case o.isolation != readUncommitted && o.isolation != readCommitted:
		return fmt.Errorf("--isolation is read-uncommitted or read-committed, not %q", o.isolation)
	case slices.Contains(topics, ""):
		return errors.New("a topic's name is empty: name what to read, as in thermocline consume flights")
	case cmd.Flags().Changed("share-group"):
		return o.checkShareGroup(cmd.Flags().Changed, topics)
	case o.group == "" && cmd.Flags().Changed("group"):
		return errors.New("--group is empty: name the group, or leave it out to read without one")
	case o.to == "" && cmd.Flags().Changed("to"):
		return errors.New("--to is empty: write a time or an offset, or leave it out")
	case o.to != "" && o.group != "":
		return errors.New("--to cannot be used with --group: use --until-end or --count")
	case o.reversed(time.Now()):
		return fmt.Errorf("--to %s is before --from %s", o.to, o.from)
	case o.group != "":
		return o.checkGroup()
	case len(topics) > 1:
		return fmt.Errorf("one topic, not %d: several are read with --group or --share-group", len(topics))
	case cmd.Flags().Changed("commit-every") || cmd.Flags().Changed("group-protocol"):
		return errors.New("--commit-every and --group-protocol need --group: without one, nothing is committed")
	}
	return nil
}

func (o *consumeOptions) run(cmd *cobra.Command, c *cli.Cluster, topics []string) (err error) {
	if err := o.check(cmd, topics); err != nil {
		return err
	}
	sink, err := newRecordSink(cmd.OutOrStdout(), cmp.Or(o.output, o.format), o.count)
	if err != nil {
		return err
	}
	stopDecoding, err := o.decodeFromRegistry(cmd.Context(), c, sink, cmp.Or(o.output, o.format), cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	defer stopDecoding()
	if !o.quiet {
		defer func() {
			if err == nil || sink.n > 0 { // before an error that came first, "read 0 records" is noise
				fmt.Fprintln(cmd.ErrOrStderr(), sink.summary())
			}
		}()
	}
	adm, err := connectForGroups(cmd.Context(), c)
	if err != nil {
		return err
	}
	defer adm.Close()
	switch {
	case o.shareGroup != "":
		return o.runShareGroup(cmd, c, adm, topics, sink)
	case o.group != "":
		return readerWentAway(o.runGroup(cmd, c, adm.kafka, topics, sink))
	}
	return o.runAlone(cmd, c, adm.kafka, topics, sink)
}

// runAlone reads one topic without a group.
func (o *consumeOptions) runAlone(cmd *cobra.Command, c *cli.Cluster, asking *kgo.Client, topics []string, sink *recordSink) error {
	adm := kadm.NewClient(asking)
	plan, err := o.plan(cmd.Context(), asking, topics[0])
	if err != nil {
		return err
	}
	plan.warn = notices(cmd.ErrOrStderr(), false)
	if plan.warning != nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", plan.warning)
	}
	if plan.note != "" && !o.quiet {
		fmt.Fprintln(cmd.ErrOrStderr(), plan.note)
	}
	if plan.done() {
		return readerWentAway(sink.flush())
	}
	opts := append(o.clientOptions(), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topics[0]: plan.starts()}))
	cl, err := c.Client(cmd.Context(), opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	watch, err := newTopicWatch(cmd.Context(), adm, topics)
	if err != nil {
		return err
	}
	waits := &troubles{out: cmd.ErrOrStderr()}
	return readerWentAway(o.loop(cmd.Context(), cl, plan, sink, waits, func(err error) error {
		if err != nil {
			return watch.explain(cmd.Context(), adm, err)
		}
		if plan.bounded {
			plan.passDeleted(watch.starts(cmd.Context(), adm))
			if err := plan.passEmptyEnds(cmd.Context(), topics[0], watch.logStarts); err != nil {
				return watch.explain(cmd.Context(), adm, err)
			}
		}
		return watch.look(cmd.Context(), adm, time.Now())
	}))
}

// outcome judges a signal: it is the good end of reading without a bound, and leaves
// an export incomplete.
func (o *consumeOptions) outcome(ctx context.Context, err error) error {
	switch {
	case ctx.Err() == nil, err != nil && !cutShort(ctx, err):
		return err
	case o.untilEnd || o.count > 0:
		return cli.Interrupted{Cause: errors.New("interrupted: not everything was read")}
	}
	return nil
}

// clientOptions are those of both ways to read. Control records are asked for
// because they count towards the end, errors that may pass so that they can be told.
func (o *consumeOptions) clientOptions() []kgo.Opt {
	opts := []kgo.Opt{kgo.FetchMaxWait(500 * time.Millisecond), kgo.KeepControlRecords(), kgo.KeepRetryableFetchErrors()}
	if o.isolation == readCommitted {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	return opts
}

// ends asks where the topics end for this reader: with read-committed, before
// the first open transaction, since more is not served.
func (o *consumeOptions) ends(ctx context.Context, adm *kadm.Client, topics ...string) (kadm.ListedOffsets, error) {
	return listOffsets(ctx, func() (kadm.ListedOffsets, error) {
		if o.isolation == readCommitted {
			return adm.ListCommittedOffsets(ctx, topics...)
		}
		return adm.ListEndOffsets(ctx, topics...)
	})
}

// span is what is to be read of one partition: [start, end), end -1 for open.
// What lies before skip is not shown, where that is beyond the end of the log:
// a broker gives nothing from there on.
type span struct{ start, end, skip int64 }

type consumePlan struct {
	spans     map[int32]*span
	bounded   bool
	left      int // bounded spans not yet finished
	note      string
	warning   error
	warn      notifier
	emptyEnds *emptyEnds
}

// tolerate makes a warning of the errors that come with offsets.
func (p *consumePlan) tolerate(err error) error {
	if !errors.Is(err, errSkipsUnknown) && !errors.Is(err, errBefore1970) {
		return err
	}
	p.warning = errors.Join(p.warning, err)
	return nil
}

func (p *consumePlan) done() bool { return p.bounded && p.left == 0 }

func (p *consumePlan) starts() map[int32]kgo.Offset {
	out := map[int32]kgo.Offset{}
	for id, s := range p.spans {
		if s.end < 0 || s.start < s.end {
			out[id] = kgo.NewOffset().At(s.start)
		}
	}
	return out
}

// plan resolves --from, --to and --until-end to offsets, so that what is read does
// not depend on when the fetches happen.
func (o *consumeOptions) plan(ctx context.Context, cl *kgo.Client, topic string) (*consumePlan, error) {
	adm := kadm.NewClient(cl)
	starts, err := listOffsets(ctx, func() (kadm.ListedOffsets, error) { return adm.ListStartOffsets(ctx, topic) })
	if err != nil {
		return nil, fmt.Errorf("topic %s: %w", cli.Shown(topic), cli.Refused(err, ""))
	}
	written, err := o.writtenEnds(ctx, adm, topic)
	if err != nil {
		return nil, fmt.Errorf("topic %s: %w", cli.Shown(topic), cli.Refused(err, ""))
	}
	ends, err := o.ends(ctx, adm, topic)
	if err != nil {
		return nil, fmt.Errorf("topic %s: %w", cli.Shown(topic), cli.Refused(err, ""))
	}
	chosen := onlyPartitions(ends, topic, o.partitions)
	p := &consumePlan{spans: map[int32]*span{}, bounded: o.untilEnd, emptyEnds: o.emptyEnds(cl)}
	from, err := resolve(ctx, cl, "--from", o.from, topic, starts, chosen)
	if err := p.tolerate(err); err != nil {
		return nil, err
	}
	to, err := resolve(ctx, cl, "--to", cmp.Or(o.to, "end"), topic, starts, chosen)
	if err := p.tolerate(err); err != nil {
		return nil, err
	}
	if o.to != "" && !isLatest(o.to) {
		upTo(written, topic, to)
	}
	p.warning = errors.Join(p.warning, heldBack(chosen, written))
	beyond := 0
	for id, e := range chosen[topic] {
		s := &span{start: max(from[id], starts[topic][id].Offset), end: -1}
		if s.start > e.Offset {
			beyond++
			s.start, s.skip = e.Offset, s.start
		}
		if o.untilEnd {
			s.end = max(min(to[id], e.Offset), 0)
			if s.start < s.end {
				p.left++
			}
		}
		p.spans[id] = s
	}
	if len(p.spans) == 0 {
		return nil, fmt.Errorf("topic %s has no such partition: it has %d", topic, len(ends[topic]))
	}
	if absent := slices.DeleteFunc(slices.Clone(o.partitions), func(id int32) bool { return p.spans[id] != nil }); len(absent) > 0 {
		p.warning = errors.Join(p.warning, fmt.Errorf("topic %s has no partition %d: it has %d", cli.Shown(topic), absent[0], len(ends[topic])))
	}
	if beyond > 0 {
		p.note = fmt.Sprintf("%s lies beyond the end of %d of %d %s of %s: nothing is there yet",
			o.from, beyond, len(p.spans), cli.Plural(len(p.spans), "partition", "partitions"), cli.Shown(topic))
	}
	return p, nil
}

// listOffsets asks again while leaders are changing: a broker that has just
// died is still named as leader for a moment.
func listOffsets(ctx context.Context, ask func() (kadm.ListedOffsets, error)) (kadm.ListedOffsets, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	return listOffsetsUntil(ctx, func(context.Context) (kadm.ListedOffsets, error) { return ask() })
}

// listOffsetsUntil is listOffsets until ctx ends; then the error is the last
// that said more than that time is over.
func listOffsetsUntil(ctx context.Context, ask func(context.Context) (kadm.ListedOffsets, error)) (kadm.ListedOffsets, error) {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	var last error
	for {
		offsets, err := ask(ctx)
		if err == nil {
			err = offsets.Error()
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		switch {
		case err == nil:
			return offsets, nil
		case ctx.Err() != nil:
			return nil, last
		case !leaderMoving(err):
			return offsets, err
		}
		select {
		case <-ctx.Done():
			return nil, last
		case <-tick.C:
		}
	}
}

// leaderMoving tells whether an error may be over once a new leader is known.
func leaderMoving(err error) bool {
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return false
	}
	var network net.Error
	var shards *kadm.ShardErrors
	return kerr.IsRetriable(err) || errors.As(err, &network) || errors.As(err, &shards) || errors.Is(err, io.EOF)
}

// onlyPartitions returns the offsets of a topic's chosen partitions. If none is chosen, all are.
func onlyPartitions(all kadm.ListedOffsets, topic string, chosen []int32) kadm.ListedOffsets {
	if len(chosen) == 0 {
		return all
	}

	some := kadm.ListedOffsets{topic: {}}
	for _, id := range chosen {
		if offset, ok := all.Lookup(topic, id); ok {
			some[topic][id] = offset
		}
	}
	return some
}

// errBefore1970 comes with the partitions' first offsets.
var errBefore1970 = errors.New("brokers cannot look up a time before 1970, so it counts as the start of the log. thermocline replay chooses such records by their time")

// resolve turns the value of --from or --to into an offset for each partition in ends.
func resolve(ctx context.Context, cl *kgo.Client, flag, value, topic string, starts, ends kadm.ListedOffsets) (map[int32]int64, error) {
	adm := kadm.NewClient(cl)
	out := map[int32]int64{}
	set := func(at func(int32) int64) map[int32]int64 {
		for id := range ends[topic] {
			out[id] = at(id)
		}
		return out
	}
	number, notNumber := strconv.ParseInt(value, 10, 64)
	switch rest, isOffset := strings.CutPrefix(value, "offset:"); {
	case isEarliest(value):
		return set(func(id int32) int64 { return starts[topic][id].Offset }), nil
	case isLatest(value):
		return set(func(id int32) int64 { return ends[topic][id].Offset }), nil
	case isOffset:
		n, err := strconv.ParseInt(rest, 10, 64)
		if err != nil || n < 0 {
			return nil, fmt.Errorf("%s offset:N needs a number, not %q", flag, rest)
		}
		return set(func(int32) int64 { return n }), nil
	case notNumber == nil && value[0] == '-':
		return lastOffsetsOf(ctx, cl, topic, -max(number, -math.MaxInt64), starts, ends)
	}
	at, err := times.Moment(value, time.Now())
	if err != nil && notNumber == nil {
		return nil, fmt.Errorf("%s: %w, or an offset as offset:%d", flag, err, number)
	} else if err != nil {
		return nil, fmt.Errorf("%s is start, end, offset:N, -N or a time: %w", flag, err)
	}
	if at.UnixMilli() < 0 { // The protocol gives negative timestamps other meanings.
		return set(func(id int32) int64 { return starts[topic][id].Offset }), fmt.Errorf("%s %s: %w", flag, value, errBefore1970)
	}
	found, err := listOffsets(ctx, func() (kadm.ListedOffsets, error) {
		all, err := offsetsSince(ctx, adm, at, topic)
		maps.DeleteFunc(all[topic], func(id int32, _ kadm.ListedOffset) bool {
			_, chosen := ends.Lookup(topic, id)
			return id >= 0 && !chosen // An error of the whole topic has the partition -1.
		})
		return all, err
	})
	if err != nil {
		return nil, fmt.Errorf("looking up %s: %w", at.Format(time.RFC3339), err)
	}
	return set(func(id int32) int64 { return found[topic][id].Offset }), nil
}

// reversed tells whether --from and --to are both times or both offsets, in the wrong order.
func (o *consumeOptions) reversed(now time.Time) bool {
	from, fromErr := times.Moment(o.from, now)
	to, toErr := times.Moment(o.to, now)
	var first, last int64
	_, notOffsets := fmt.Sscanf(o.from+" "+o.to, "offset:%d offset:%d", &first, &last)
	return fromErr == nil && toErr == nil && to.Before(from) || notOffsets == nil && last < first
}

func isEarliest(from string) bool {
	return from == "start" || from == "earliest" || from == "beginning"
}
func isLatest(from string) bool { return from == "end" || from == "latest" }

// loop reads what is planned. After every poll it has the topic looked at, and
// an error of reading explained.
func (o *consumeOptions) loop(ctx context.Context, cl *kgo.Client, plan *consumePlan, sink *recordSink, waits *troubles, look func(error) error) error {
	for !plan.done() {
		fetches := pollFor(ctx, cl, topicLook)
		if ctx.Err() != nil {
			return sink.flush()
		}
		for _, e := range fetches.Errors() {
			if !errors.Is(e.Err, context.DeadlineExceeded) && !waits.passing(e, time.Now()) { // the first is the poll's own time
				return look(fmt.Errorf("reading %s/%d: %w", e.Topic, e.Partition, cli.Refused(e.Err, "")))
			}
		}
		plan.emptyEnds.noteRecords(fetches, func(id partitionOf) int64 { return plan.spans[id.partition].end })
		if err := look(nil); err != nil {
			return errors.Join(sink.flush(), err)
		}
		plan.warn.overtaken(fetches, plan.unread)
		for it := fetches.RecordIter(); !it.Done() && !sink.full(); {
			r := it.Next()
			waits.read(r.Topic, r.Partition)
			if !plan.take(r) || r.Attrs.IsControl() {
				continue // control records count towards the end, and are not shown
			}
			if err := sink.put(r); err != nil {
				_ = sink.flush() // the records before one that cannot be decoded; after a failed write, it fails again
				return err
			}
		}
		if err := sink.flush(); err != nil || sink.full() {
			return err
		}
		waits.pause(ctx, fetches)
	}
	return nil
}

func pollFor(ctx context.Context, cl *kgo.Client, d time.Duration) kgo.Fetches {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	return cl.PollFetches(ctx)
}

// take says whether a record belongs to the plan, and notes a span's end.
func (p *consumePlan) take(r *kgo.Record) bool {
	s := p.spans[r.Partition]
	if s.end < 0 {
		s.start = r.Offset + 1
		return r.Offset >= s.skip
	}
	if s.start >= s.end {
		return false
	}
	s.start = r.Offset + 1
	if s.start >= s.end {
		p.left--
	}
	return r.Offset < s.end
}

// passDeleted ends the spans of which nothing is left.
func (p *consumePlan) passDeleted(starts map[partitionOf]int64) {
	for id, start := range starts {
		if s := p.spans[id.partition]; s != nil && s.start < s.end && start >= s.end {
			p.warn.deleted(id, s.start, s.end)
			s.start = s.end
			p.left--
		}
	}
}
