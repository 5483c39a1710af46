package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"thermocline/cmd/broker"
	"thermocline/cmd/cli"
	"thermocline/ingest/restore"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/metadata/schema"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/file"
	"thermocline/tiering/schemalog"
	"thermocline/wal/batch"
	"thermocline/wal/sleep"
)

const (
	// drillStartWithin bounds the start of the throw-away cluster.
	drillStartWithin = 2 * time.Minute
	// drillTogether is how many partitions one fetch asks for. A segment may have little of each, and only
	// partitions that are fetched together share a GET.
	drillTogether = 2048
	// drillReaders is how many partitions are decoded at the same time. A response has up to drillBytes for each reader.
	drillReaders = 8
	drillBytes   = 4 << 20
	// drillPatience is how long a partition may bring nothing but errors.
	drillPatience = 10 * time.Second
	drillAgain    = 100 * time.Millisecond
	// drillEmptyFetches is how often it may bring nothing. The broker is still reading from the store then, and holds each for 5 s.
	drillEmptyFetches = 60
	// drillRestarts is how many checkpoints a drill tries that give it no further record.
	drillRestarts = 3
)

// drilled is what a drill has found.
type drilled struct {
	Store string `json:"store"`
	// AgeSeconds is how long ago the copy had all that its source had.
	AgeSeconds             float64 `json:"age_seconds"`
	Cluster                string  `json:"cluster"`
	CompleteUntilUnixMilli int64   `json:"complete_until_unix_milli"`
	GroupsAsOfUnixMilli    int64   `json:"groups_as_of_unix_milli"`
	// Sampled tells that only both ends of each partition were read.
	Sampled    bool  `json:"sampled"`
	Topics     int   `json:"topics"`
	Partitions int   `json:"partitions"`
	Records    int64 `json:"records"`
	Bytes      int64 `json:"bytes"`
	Groups     int   `json:"groups"`
	Users      int   `json:"users"`
	Subjects   int   `json:"subjects"`
	// Tables counts those that outlive their topics.
	Tables int `json:"tables"`
	// Problems are empty if the drill has passed.
	Problems []string `json:"problems"`
	// StartSeconds is the time until the cluster served, and Seconds that of the whole drill.
	StartSeconds float64 `json:"start_seconds"`
	Seconds      float64 `json:"seconds"`
}

// runDrill restores a cluster beside a store, which it only reads, and reads that cluster as a client would.
func (p *promoting) runDrill(cmd *cobra.Command, promotion *restore.Promotion) error {
	ctx, began := cmd.Context(), time.Now()
	o := restore.Options{Store: promotion.Copy, Say: promotion.Say}

	log := slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelError}))

	report := &drilled{Store: o.Store.String(), AgeSeconds: promotion.Age().Seconds(), Sampled: p.sampled, Problems: []string{}}
	if age := promotion.Age(); age > p.maxAge {
		report.note("the copy", fmt.Errorf("it is %v old, and --max-age is %v: see that the copier runs", age.Round(time.Second), p.maxAge))
	} else if idle := promotion.SourceIdle(); idle > p.maxAge {
		report.note("the copy", fmt.Errorf("its source has written no checkpoint for more than %v, and --max-age is %v: "+
			"see that the cluster runs, and that --from of the copier names its store", idle.Round(time.Second), p.maxAge))
	}

	restore.WarnOfCopyBucket(ctx, promotion.Copy, promotion.Say)
	if unswept := promotion.Unswept(); unswept > 0 {
		promotion.Say("WARNING: the copier has failed to delete for %v, so the copy grows, and keeps erased records. Its log says why", unswept.Round(time.Minute))
	}

	run := &drill{
		report: report, progress: cmd.ErrOrStderr(), began: began,
		rehearse: func() (*rehearsal, error) { return startRehearsal(ctx, o, log) },
		readRest: func(r *rehearsal) error { return report.readRest(ctx, promotion, r, log) },
	}
	err := run.readCopy(ctx)
	if ctx.Err() != nil {
		return cli.Interrupted{Cause: errors.New("the drill was interrupted")}
	}
	if err != nil {
		return err
	}

	report.Seconds = time.Since(began).Seconds()
	if err := p.output.Print(cmd, report, report.table); err != nil {
		return err
	}
	if n := len(report.Problems); n > 0 {
		return fmt.Errorf("the drill has found %d %s. `thermocline store copy --verify` copies again what is missing or damaged", n, cli.Plural(n, "problem", "problems"))
	}
	return nil
}

// rehearsal is a throw-away cluster on one checkpoint of a copy.
type rehearsal struct {
	plan       *restore.Plan
	partitions []restore.Returning
	// store is the cluster's, which shows the objects of copied.
	store, copied object.Store
	client        *kgo.Client
	stop          func() error
}

// startRehearsal starts one on the newest checkpoint.
func startRehearsal(ctx context.Context, o restore.Options, log *slog.Logger) (_ *rehearsal, err error) {
	dir, err := os.MkdirTemp("", "thermocline-drill-")
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}()

	scratch, err := file.Open(filepath.Join(dir, "store"))
	if err != nil {
		return nil, err
	}
	plan, partitions, store, err := restore.Rehearse(ctx, o, scratch)
	if err != nil {
		return nil, err
	}

	o.Say("starting a throw-away cluster in %s", dir)
	client, stop, err := startDrill(ctx, store, filepath.Join(dir, "broker"), log)
	if err != nil {
		return nil, fmt.Errorf("the throw-away cluster does not start: %w", err)
	}
	return &rehearsal{plan, partitions, store, o.Store, client, func() error { return errors.Join(stop(), os.RemoveAll(dir)) }}, nil
}

// hasExpired tells that the copy no longer has the checkpoint. What only that one needed may then be gone too.
func (r *rehearsal) hasExpired(ctx context.Context) bool {
	_, err := r.copied.Head(ctx, format.CutKey(r.plan.Cluster, r.plan.Cut.Number))
	return errors.Is(err, object.ErrNotFound)
}

// startDrill returns a client of the throw-away cluster, once that is ready.
func startDrill(ctx context.Context, store object.Store, dir string, log *slog.Logger) (_ *kgo.Client, stop func() error, _ error) {
	ctx, cancel := context.WithTimeout(ctx, drillStartWithin)
	defer cancel()

	b, dial, err := broker.StartDrill(ctx, store, dir, log)
	if err != nil {
		return nil, nil, err
	}
	for b.Ready() != nil {
		if !sleep.For(ctx, drillAgain) {
			return nil, nil, errors.Join(b.Ready(), ctx.Err(), b.Close())
		}
	}

	dialer := func(context.Context, string, string) (net.Conn, error) { return dial(), nil }

	client, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddr()), kgo.Dialer(dialer))
	if err != nil {
		return nil, nil, errors.Join(err, b.Close())
	}
	return client, func() error {
		client.Close()
		return b.Close()
	}, nil
}

// drillReader reads partitions, and counts what it has read.
type drillReader struct {
	fetcher              *leaderFetcher
	records, bytes, done atomic.Int64
	// failed is set once a partition could not be read. Thousands may share its object, so the others get no second try.
	failed atomic.Bool
	// storeHangs is set once a partition was waited for in vain. Until then, a lost object does not end the wait for others.
	storeHangs atomic.Bool
}

// unread is the rest of a partition, from the offset on that cannot be read.
type unread struct {
	restore.Returning
	why error
}

// drill reads a copy. That can take hours, and a copier lets go of old checkpoints with what only they need.
// So what fails after its checkpoint has expired is read again from a newer one, where damage shows again.
type drill struct {
	report   *drilled
	progress io.Writer
	began    time.Time
	rehearse func() (*rehearsal, error)
	// readRest reads all but the records, and notes its problems in the report.
	readRest func(*rehearsal) error

	// last is the latest rehearsal that was read, and left what it could not give.
	last *rehearsal
	left []*unread
}

func (d *drill) readCopy(ctx context.Context) error {
	known := slices.Clip(d.report.Problems)

	var err error
	for idle, again := 0, true; again && idle < drillRestarts; {
		records := d.report.Records
		if again, err = d.readNewest(ctx, known); d.report.Records == records {
			idle++
		}
	}

	for _, u := range d.left {
		d.report.Problems = append(d.report.Problems, fmt.Sprintf("%s/%d: %v", u.Topic, u.Partition, u.why))
	}
	return err
}

// readNewest goes on with the newest checkpoint. It takes back all problems but the known ones, which are of no checkpoint.
func (d *drill) readNewest(ctx context.Context, known []string) (again bool, err error) {
	r, err := d.rehearse()
	if err != nil {
		// The copier may have deleted what the plan had just listed, or the drill was suspended while its cluster started.
		return errors.Is(err, object.ErrNotFound) || errors.Is(err, context.DeadlineExceeded), err
	}
	defer closing(&err, r.stop)

	var partitions []restore.Returning
	switch {
	case d.last == nil:
		partitions = d.report.begin(r, time.Since(d.began))
	case r.plan.Cut.Number > d.last.plan.Cut.Number:
		_, _ = fmt.Fprintf(d.progress, "checkpoint %d has expired in the copy: reading the rest from checkpoint %d\n", d.last.plan.Cut.Number, r.plan.Cut.Number)
		partitions = stillKept(d.left, r.partitions)
	default: // A copier has a newer checkpoint before it deletes one.
		d.report.note("the copy", fmt.Errorf("it has lost checkpoint %d", d.last.plan.Cut.Number))
		return false, nil
	}

	d.last, d.report.Problems = r, known
	d.left = d.report.readRecords(ctx, d.progress, r.client, partitions)
	if len(d.left) > 0 && r.hasExpired(ctx) {
		return true, nil
	}

	err = d.readRest(r)
	failed := err != nil || len(d.report.Problems) > len(known)
	return failed && r.hasExpired(ctx), err
}

// begin notes what the first rehearsal has, and returns the partitions to read.
func (d *drilled) begin(first *rehearsal, startedAfter time.Duration) []restore.Returning {
	d.Cluster, d.CompleteUntilUnixMilli, d.StartSeconds = first.plan.Cluster, first.plan.CompleteUntil.UnixMilli(), startedAfter.Seconds()

	partitions := slices.DeleteFunc(slices.Clone(first.partitions), func(p restore.Returning) bool { return metadata.ReservedTopic(p.Topic) })
	d.Partitions = len(partitions)
	for i, p := range partitions {
		if i == 0 || p.Topic != partitions[i-1].Topic {
			d.Topics++
		}
	}
	return partitions
}

// readRest reads all of a rehearsal but its records.
func (d *drilled) readRest(ctx context.Context, promotion *restore.Promotion, r *rehearsal, log *slog.Logger) error {
	problems, err := promotion.Problems(ctx, r.plan)
	if err != nil {
		return err
	}
	d.Problems = append(d.Problems, problems...)

	if !d.Sampled {
		if problems, err = r.plan.ReadRollbacks(ctx, r.copied); err != nil {
			return err
		}
		d.Problems = append(d.Problems, problems...)
	}

	d.GroupsAsOfUnixMilli = r.plan.GroupsAsOf.UnixMilli()
	d.readGroupsAndUsers(ctx, groupClient{kadm.NewClient(r.client), r.client})
	d.readSchemas(ctx, r.store, log)
	d.readTables(ctx, r.copied, r.plan.Topics, r.partitions)
	return nil
}

// stillKept returns as much of what is unread as a later checkpoint's partitions have.
func stillKept(left []*unread, later []restore.Returning) (kept []restore.Returning) {
	type name struct {
		topic     string
		partition int32
	}
	wanted := map[name]*unread{}
	for _, u := range left {
		wanted[name{u.Topic, u.Partition}] = u
	}

	for _, p := range later {
		if u, ok := wanted[name{p.Topic, p.Partition}]; ok {
			p.Start, p.End = max(p.Start, u.Start), min(p.End, u.End)
			kept = append(kept, p)
		}
	}
	return kept
}

func (d *drilled) readRecords(ctx context.Context, progress io.Writer, client *kgo.Client, partitions []restore.Returning) []*unread {
	reader := &drillReader{fetcher: newLeaderFetcher(client)}
	stop := cli.ReportProgress(progress, func(final bool) string {
		if final {
			return ""
		}
		return fmt.Sprintf("%d of %d partitions read, %d records", reader.done.Load(), len(partitions), reader.records.Load())
	})

	left := make([]*unread, len(partitions))
	for i, p := range partitions {
		left[i] = &unread{Returning: p}
	}
	for together := range slices.Chunk(left, drillTogether) {
		reader.readAll(ctx, together, d.Sampled)
	}
	stop()

	d.Records += reader.records.Load()
	d.Bytes += reader.bytes.Load()
	return slices.DeleteFunc(left, func(u *unread) bool { return u.why == nil })
}

// readAll reads partitions up to the ends that the restore has promised. One that fails begins where it has.
func (r *drillReader) readAll(ctx context.Context, partitions []*unread, sampled bool) {
	open := slices.Clone(partitions)
	for {
		before := len(open)
		open = slices.DeleteFunc(open, func(u *unread) bool { return u.why != nil || u.Start >= u.End })
		r.done.Add(int64(before - len(open)))
		if len(open) == 0 {
			return
		}

		var g errgroup.Group
		g.SetLimit(drillReaders)
		for u, batches := range r.fetchTogether(ctx, open) {
			g.Go(func() error {
				u.why = r.read(ctx, &u.Returning, batches, sampled)
				return nil
			})
		}
		_ = g.Wait() // the failures are noted
	}
}

// fetchTogether returns the batches of the partitions that have had a turn, and none for those that have failed.
// If the whole fetch brings nothing, that counts for all.
func (r *drillReader) fetchTogether(ctx context.Context, open []*unread) map[*unread][]byte {
	turns, err := r.fetchTurns(ctx, open)
	if err == nil && len(turns) > 0 {
		return turns
	}

	failed := map[*unread][]byte{}
	for _, u := range open {
		failed[u] = nil
	}
	return failed
}

// fetchTurns sends one request for all topics, since the throw-away cluster has one broker.
func (r *drillReader) fetchTurns(ctx context.Context, open []*unread) (map[*unread][]byte, error) {
	type name struct {
		topic     [16]byte
		partition int32
	}
	asked := map[name]*unread{}

	var topics []kmsg.FetchRequestTopic
	var t *topicLeaders
	for _, u := range open {
		if t == nil || t.name != u.Topic {
			var err error
			if t, err = r.fetcher.leadersOf(ctx, u.Topic); err != nil {
				return nil, err
			}
			topics = append(topics, kmsg.FetchRequestTopic{Topic: t.name, TopicID: t.id})
		}

		last := &topics[len(topics)-1]
		last.Partitions = append(last.Partitions, fetchFrom(u.Partition, u.Start, drillBytes))
		asked[name{t.id, u.Partition}] = u
	}

	got, err := t.fetchTopics(ctx, open[len(open)-1].Partition, drillReaders*drillBytes, topics)

	turns := map[*unread][]byte{}
	for _, topic := range got {
		for _, p := range topic.Partitions {
			switch u := asked[name{topic.TopicID, p.Partition}]; {
			case u == nil:
			case p.ErrorCode != 0:
				turns[u] = nil
			case len(p.RecordBatches) > 0:
				turns[u] = p.RecordBatches
			}
		}
	}
	return turns, err
}

// read moves a partition's start beyond its batches. If it has got none that can be decoded, it is fetched alone, which tells why.
func (r *drillReader) read(ctx context.Context, p *restore.Returning, batches []byte, sampled bool) error {
	next, err := r.count(batches, p.Start)
	if err != nil {
		next, err = r.fetchPatiently(ctx, *p)
	}
	if errors.Is(err, kerr.KafkaStorageError) { // Kafka's text for it speaks of a broker's disk.
		err = errors.New("an object is missing or damaged, or the store does not respond (KAFKA_STORAGE_ERROR)")
	}
	if err != nil {
		r.failed.Store(true)
		r.storeHangs.CompareAndSwap(false, errors.Is(err, errNotDelivered))
		return fmt.Errorf("offset %d cannot be read: %w", p.Start, err)
	}

	if p.Start = next; sampled && next < p.End {
		p.Start = p.End - 1
	}
	return nil
}

var errNotDelivered = errors.New("the store has not delivered it in time: see that the link to it is not too slow")

// fetchPatiently tries again after empty responses and after errors.
func (r *drillReader) fetchPatiently(ctx context.Context, p restore.Returning) (int64, error) {
	var wait drillWait
	for {
		next, err := r.fetch(ctx, p, p.Start)
		if err == nil || !r.triesAgain(&wait, err, time.Now()) || !sleep.For(ctx, drillAgain) {
			return next, err
		}
	}
}

// drillWait is what one partition has brought instead of records.
type drillWait struct {
	empty int
	// failingSince is when the errors in a row have begun, or zero. The first may have taken any time, as when the drill was suspended.
	failingSince time.Time
}

func (r *drillReader) triesAgain(wait *drillWait, err error, now time.Time) bool {
	if errors.Is(err, errNotDelivered) {
		wait.empty++
		wait.failingSince = time.Time{}
		return !r.storeHangs.Load() && wait.empty < drillEmptyFetches
	}

	if wait.failingSince.IsZero() {
		wait.failingSince = now
	}
	return !r.failed.Load() && now.Sub(wait.failingSince) < drillPatience
}

// fetch reads one response, checks each batch, and returns the offset after the last.
func (r *drillReader) fetch(ctx context.Context, p restore.Returning, offset int64) (int64, error) {
	batches, err := r.fetcher.fetch(ctx, p.Topic, p.Partition, offset, drillBytes)
	if err != nil {
		return offset, err
	}
	return r.count(batches, offset)
}

// count decodes the records of whole batches from an offset on.
func (r *drillReader) count(batches []byte, offset int64) (next int64, _ error) {
	if len(batches) == 0 {
		return offset, errNotDelivered
	}

	var records int64
	for rest := batches; len(rest) > 0; {
		b, after, err := batch.Next(rest)
		if err == nil && !b.IsControl() {
			err = batch.Iterate(b, func(record batch.Record) bool {
				if b.BaseOffset()+int64(record.OffsetDelta) >= offset {
					records++
				}
				return true
			})
		}
		if err != nil {
			return offset, err
		}
		next, rest = b.LastOffset()+1, after
	}

	r.records.Add(records)
	r.bytes.Add(int64(len(batches)))
	return next, nil
}

func (d *drilled) readGroupsAndUsers(ctx context.Context, admin groupClient) {
	groups, err := listGroups(ctx, admin, io.Discard, coordinatorWithin)
	d.note("groups", err)
	d.Groups = len(groups)

	for name, g := range groups {
		if g.ProtocolType != "share" {
			_, err := admin.FetchOffsets(ctx, name)
			d.note("the offsets of group "+name, err)
		}
	}

	users, err := admin.DescribeUserSCRAMs(ctx)
	d.note("users", err)
	d.Users = len(users)
}

func (d *drilled) readSchemas(ctx context.Context, store object.Store, log *slog.Logger) {
	registry := schemalog.New(schemalog.Options{Store: store, Cluster: d.Cluster, ReadOnly: true, Logger: log})
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go registry.Run(ctx)

	d.note("schemas", registry.Read(ctx, func(s *schema.State) error {
		d.Subjects = len(s.Subjects(false))
		if lost := s.Lost(); lost > 0 {
			return fmt.Errorf("%d entries of the registry's log are missing or damaged", lost)
		}
		return nil
	}))
}

// tablesAtOnce bounds the tables that the drill reads side by side.
const tablesAtOnce = 8

// readTables reads the tables that outlive their topics, since a restore cannot write those again.
func (d *drilled) readTables(ctx context.Context, store object.Store, topics []*metadata.Topic, partitions []restore.Returning) {
	bucket := tables.Bucket{Store: store, Cluster: d.Cluster}
	trimmed := map[string]bool{}
	for _, p := range partitions {
		trimmed[p.Topic] = trimmed[p.Topic] || p.Start > 0
	}

	outliving := slices.DeleteFunc(slices.Clone(topics), func(t *metadata.Topic) bool { return !settings.TableOf(t.Config).Outlives() })
	failures := make([]error, len(outliving))

	var g errgroup.Group
	g.SetLimit(tablesAtOnce)
	for i, t := range outliving {
		g.Go(func() error {
			failures[i] = bucket.Check(ctx, t, d.Sampled)
			return nil
		})
	}
	_ = g.Wait() // Each table has its own failure.

	d.Tables = 0
	for i, t := range outliving {
		// A new table may not have been copied yet. That loses nothing while its topic has all records.
		err := failures[i]
		if errors.Is(err, tables.ErrNoTable) && !trimmed[t.Name] {
			continue
		}

		d.Tables++
		d.note("the table of "+t.Name, err)
	}
}

func (d *drilled) note(what string, err error) {
	if err != nil {
		d.Problems = append(d.Problems, fmt.Sprintf("%s: %v", what, err))
	}
}

func (d *drilled) table(out io.Writer) error {
	read := "all that it has"
	if len(d.Problems) > 0 {
		read = "those that could be read"
	}
	if d.Sampled {
		read = "only the oldest and the newest"
	}

	cli.Field(out, "copy", fmt.Sprintf("%s, %v old", d.Store, time.Duration(d.AgeSeconds)*time.Second))
	cli.Field(out, "cluster", fmt.Sprintf("%s, which served after %.1f s", d.Cluster, d.StartSeconds))
	cli.Field(out, "records", fmt.Sprintf("complete until %s", clock(time.UnixMilli(d.CompleteUntilUnixMilli))))
	cli.Field(out, "read", fmt.Sprintf("%d records of %d partitions in %d topics: %s", d.Records, d.Partitions, d.Topics, read))
	cli.Field(out, "groups", fmt.Sprintf("%d, as of %s", d.Groups, clock(time.UnixMilli(d.GroupsAsOfUnixMilli))))
	cli.Field(out, "users", fmt.Sprint(d.Users))
	cli.Field(out, "subjects", fmt.Sprint(d.Subjects))
	cli.Field(out, "tables", fmt.Sprintf("%d that outlive their topics", d.Tables))

	for _, problem := range d.Problems {
		_, _ = fmt.Fprintf(out, "PROBLEM  %s\n", problem)
	}
	if len(d.Problems) == 0 {
		_, _ = fmt.Fprintln(out, "The drill has passed. Nothing was changed.")
	}
	return nil
}
