package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"thermocline/cmd/cli"
	"thermocline/cmd/config"
	"thermocline/cmd/internal/skip"
	"thermocline/cmd/times"
	"thermocline/ingest/archive"
	"thermocline/ingest/group"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
)

const (
	// knockWithin bounds asking a broker of the lost cluster whether it is there.
	knockWithin = 3 * time.Second
	// lookupWithin lets the resolver get past two silent name servers, or through a search list.
	lookupWithin = 30 * time.Second
	// askCopyWithin bounds the look for a promotion. The second site may be lost too.
	askCopyWithin = 15 * time.Second
	// fewPartitions are shown one by one.
	fewPartitions = 40
	// gapsShown are named without --partitions.
	gapsShown = 100
)

// restoring is what `thermocline restore` was told.
type restoring struct {
	file, from, to string
	dryRun, each   bool
	quiet          time.Duration
	output         cli.Output
	topics         []string // into a cluster that runs
	cluster        cli.Cluster

	ignoreUnidentified bool
	ignorePromotion    bool
	skip               skip.Offsets
}

func restoreCommand() *cobra.Command {
	var r restoring
	cmd := &cobra.Command{
		Use:   "restore",
		Short: "Restore a cluster from its bucket when all brokers are lost",
		Long: `Restore a cluster from its bucket when the disks of all brokers, or of most of
them, are lost: topics, settings, records up to the last upload, and the offsets of
groups.

Run it once, on any machine that reaches the bucket, when no broker serves any more.
It takes seconds, copies no records and deletes nothing. Then start the brokers as
always, with the same configuration files and empty data directories (and an empty
etcd, if it is one of your own): they bootstrap the cluster again. Brokers that wait for
the restore already go on by themselves.

Records that were uploaded and do not return, because objects are missing or damaged, are
printed as gaps. All else is restored, and the exit code is 1, with --dry-run too.

It may be run again after an interruption. A cluster that still runs is refused: one
that writes into the bucket, or whose brokers respond at their listeners.

With --topic it is the other way round: single topics return into the cluster that
runs, for example one that was deleted by mistake. Their records are published again
with their partitions, timestamps, keys and headers; how offsets have changed is printed.
A deleted topic can return as long as restore.window.ms says.`,
		Example: `  thermocline restore --config broker.yaml --dry-run       show what would be restored
  thermocline restore --config broker.yaml
  thermocline restore --config broker.yaml --to 2026-03-01T12:00:00Z
  thermocline restore --config broker.yaml --topic flights -b b1:9092`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			warnOfEmpty(cmd, "config", "store", "from", "to")
			if err := r.output.Check(); err != nil {
				return err
			}

			// A script's empty variable must not turn this into a restore of the whole cluster.
			if cmd.Flags().Changed("topic") && len(r.topics) == 0 {
				return errors.New("--topic is empty: name a topic, or leave the flag out to restore the whole cluster")
			}
			return r.run(cmd)
		},
	}
	r.output.AddFlag(cmd)
	cmd.Flags().StringVar(&r.file, "config", "", "a broker's configuration file: its store.url is used")
	addStoreFlag(cmd, &r.from, "the bucket instead, as store.url names it")
	cmd.Flags().StringVar(&r.to, "to", "", "the cluster as it was at this time, within restore.window.ms (2026-03-01T12:00:00Z)")
	cmd.Flags().StringSliceVar(&r.topics, "topic", nil, "bring only these topics back, into the cluster that runs at --bootstrap-server, or at the first listener of --config")
	r.cluster.AddFlag(cmd)
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "change nothing: show what would be restored, and what is missing")
	cmd.Flags().BoolVar(&r.each, "partitions", false, "name each partition, not only the topics")
	cmd.Flags().DurationVar(&r.quiet, "quiet", restore.Quiet, "how long the bucket must have been idle")
	cmd.Flags().BoolVar(&r.ignorePromotion, "ignore-promotion", false, "go on although another site was promoted in this one's place: that one is lost too")
	r.skip.AddFlag(cmd.Flags())
	cmd.MarkFlagsMutuallyExclusive("skip-offsets", "topic")
	cmd.Flags().BoolVar(&r.ignoreUnidentified, "ignore-unidentified", false, "go on although a broker that wants a login responds at an address of the lost cluster")
	return cmd
}

func (r *restoring) run(cmd *cobra.Command) (err error) {
	ctx, began := cmd.Context(), time.Now()
	store, err := r.open(ctx)
	if err != nil {
		return err
	}
	defer closing(&err, func() error { return object.Close(store) })
	o := restore.Options{Store: store, Say: func(form string, args ...any) { fmt.Fprintf(cmd.ErrOrStderr(), form+"\n", args...) }}
	if r.to != "" {
		if o.To, err = times.Moment(r.to, began); err != nil {
			return fmt.Errorf("--to: %w", err)
		}
	}
	if len(r.topics) > 0 {
		if err := r.findCluster(cmd); err != nil {
			return err
		}
		return each("topic", r.topics, func(name string) error { return restoreTopic(cmd, &r.cluster, store, name, o.To, r.dryRun) })
	}
	if err := r.heedCopy(ctx, &o); err != nil {
		return err
	}
	plan, err := restore.Look(ctx, o)
	if err != nil {
		return err
	}
	if plan.Replaced != nil && !r.ignorePromotion {
		if !r.dryRun {
			return plan.Replaced
		}
		o.Say("WARNING: without --dry-run this is refused: %v", plan.Replaced)
	}
	done := !plan.Ready.IsZero() && !r.dryRun && r.to == "" && r.skip == 0
	if done {
		o.Say("The bucket has been ready since %s: start the brokers now, with empty data directories.", clock(plan.Ready))
		if len(plan.Gaps) == 0 { // else they are reported again: the first run's output may be lost
			return nil
		}
	}
	report, err := r.report(ctx, plan, o, began)
	if err != nil {
		return err
	}
	if err := r.output.Print(cmd, report, func(out io.Writer) error { return report.table(out, r.each) }); err != nil {
		return err
	}
	if r.skip == 0 && !done {
		o.Say(skip.Warning)
	}
	if copied, err := plan.InCopy(ctx, store); err != nil {
		return err
	} else if copied {
		o.Say("This store is a copy. `thermocline promote` also ends its copier, and keeps the old site from taking writes.")
	}
	if r.dryRun {
		o.Say("Nothing was changed. Without --dry-run this takes about %v once nobody has written into the bucket for %v, and then the start of the brokers.",
			max(time.Second, (2*time.Since(began)).Round(time.Second)), r.quiet)
		return report.incomplete("would be restored", "put them back first")
	}
	if !done {
		k, err := r.newKnocking(o.Say)
		if err == nil {
			err = r.knock(ctx, plan, k)
		}
		if err != nil {
			return err
		}
		if err := plan.Carry(ctx, o, r.quiet); err != nil {
			return err
		}
		o.Say(jobsWithOwnPositions)
		o.Say("The bucket is ready. Start the brokers now, as usual, with empty data directories (and an empty etcd, if it is your own).")
	}
	return report.incomplete("is restored", fmt.Sprintf("put them back before a broker starts, delete the newest object in %s, and run this again", format.CutPrefix(plan.Cluster)))
}

// heedCopy tells the store if the copy that the broker's file names has been promoted. A restore that goes on
// skips beyond the offsets that the copy tells of, whether their site has replaced this one or not.
func (r *restoring) heedCopy(ctx context.Context, o *restore.Options) error {
	o.IgnorePromotion = r.ignorePromotion

	err := r.askCopy(ctx, func(ctx context.Context, copied object.Store) error {
		if !r.dryRun && !r.ignorePromotion {
			if err := restore.LearnOfPromotion(ctx, o.Store, copied); err != nil || r.skip != restore.SkipAuto {
				return err
			}
		}
		return o.AllowForPromotionIn(ctx, copied)
	})

	switch {
	case errors.Is(err, restore.ErrReplaced):
		return fmt.Errorf("%w. If that site is lost too, add --ignore-promotion --skip-offsets", err)
	case err != nil && r.ignorePromotion:
		o.Say("The copy does not tell how many offsets it has skipped: %v", err)
	case err != nil:
		o.Say("It is not known whether the copy was promoted. If it was, the restored brokers refuse writes once they reach it: %v", err)
	}
	return nil
}

// askCopy opens the copy that the broker's file names, if it names one.
func (r *restoring) askCopy(ctx context.Context, ask func(context.Context, object.Store) error) (err error) {
	if r.file == "" || r.from != "" {
		return nil
	}
	c, _ := config.Load(r.file, os.LookupEnv, nil) // what a broker would refuse may be another machine's
	url := c.Get("store.copy.url")
	if url == "" {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, askCopyWithin)
	defer cancel()

	copied, err := restore.OpenReadOnly(ctx, url, object.Options{})
	if err != nil {
		return err
	}
	defer closing(&err, func() error { return object.Close(copied) })
	return ask(ctx, copied)
}

// findCluster goes by the listeners in the broker's file, unless the cluster is named otherwise.
func (r *restoring) findCluster(cmd *cobra.Command) error {
	if r.file == "" || cmd.Flags().Changed("bootstrap-server") || os.Getenv("THERMOCLINE_BOOTSTRAP_SERVER") != "" {
		return nil
	}
	c, _ := config.Load(r.file, os.LookupEnv, nil) // what a broker would refuse may be another machine's
	listeners, err := c.KafkaListeners("127.0.0.1")
	if err != nil {
		return fmt.Errorf("%s: %w; or name the cluster with -b", r.file, err)
	}
	r.cluster.Bootstrap = listeners[0].Advertised.String()
	return nil
}

// storeURL names the bucket.
func (r *restoring) storeURL() (string, error) {
	if r.from != "" {
		return r.from, nil
	}
	c, err := config.Load(r.file, os.LookupEnv, nil)
	if c.StoreURL == "" {
		return "", errors.Join(errors.New("name the bucket: --config with a broker's file, or --store with the URL of its store"), err)
	}
	return c.Store(), nil
}

// open opens the bucket.
func (r *restoring) open(ctx context.Context) (object.Store, error) {
	url, err := r.storeURL()
	if err != nil {
		return nil, err
	}
	store, err := storeurl.Open(ctx, url, object.Options{})
	if err != nil {
		return nil, fmt.Errorf("the bucket: %w", err)
	}
	return store, nil
}

// returning is what the command prints.
type returning struct {
	Cluster string `json:"cluster"`
	// AsOfUnixMilli is when topics and settings were written down. restore.Plan explains the other times.
	AsOfUnixMilli          int64               `json:"as_of_unix_milli"`
	GroupsAsOfUnixMilli    int64               `json:"groups_as_of_unix_milli"`
	CompleteUntilUnixMilli int64               `json:"complete_until_unix_milli"`
	UploadedUnixMilli      int64               `json:"uploaded_unix_milli"`
	Partitions             []restore.Returning `json:"partitions"`
	Offsets                []group.CutOffset   `json:"offsets_cut_back,omitempty"`
	Gaps                   []restore.Gap       `json:"gaps,omitempty"`
	Seconds                float64             `json:"seconds"`
	// Skipped is how many offsets each partition skips. Lossless: the cluster had closed, and all of it returns.
	Skipped  int64 `json:"skipped_offsets,omitempty"`
	Lossless bool  `json:"lossless,omitempty"`
	// Changelogs are the tables of compacted topics that return without their earlier rows.
	Changelogs []string `json:"tables_without_history,omitempty"`

	// hasAllRecords is Lossless for the topics alone.
	hasAllRecords bool
	// counted heads the column that says how long each partition is, unless that is RECORDS.
	counted string
	// hasMirrors tells that some topics keep their source's offsets.
	hasMirrors bool
}

// report has the plan skip offsets if that was asked for, and describes it.
func (r *restoring) report(ctx context.Context, plan *restore.Plan, o restore.Options, began time.Time) (_ *returning, err error) {
	var skipped int64
	if r.skip != 0 {
		if skipped, err = plan.SkipOffsets(ctx, o, int64(r.skip)); err != nil {
			return nil, err
		}
	}
	report, err := newReturning(ctx, plan, o.Store)
	report.Skipped, report.Seconds = skipped, time.Since(began).Seconds()
	return report, err
}

func newReturning(ctx context.Context, plan *restore.Plan, store object.Store) (*returning, error) {
	list, err := plan.Partitions(ctx, store)
	return reportOf(plan, list, time.Now()), err
}

func reportOf(plan *restore.Plan, list []restore.Returning, began time.Time) *returning {
	// An earlier restore or promotion may have skipped offsets.
	var counted string
	if info, err := metadata.CutCluster(archive.Rows(plan.Cut)); err == nil && info.Restored.Cut > 0 {
		counted = "OFFSETS"
	}

	return &returning{
		counted: counted,
		Cluster: plan.Cluster, AsOfUnixMilli: plan.Cut.UnixMilli, UploadedUnixMilli: plan.Uploaded.UnixMilli(), Partitions: list, Offsets: plan.Offsets,
		Gaps: plan.Gaps, GroupsAsOfUnixMilli: plan.GroupsAsOf.UnixMilli(), CompleteUntilUnixMilli: plan.CompleteUntil.UnixMilli(),
		Seconds: time.Since(began).Seconds(), hasMirrors: slices.ContainsFunc(plan.Topics, (*metadata.Topic).Mirrored),
		Changelogs: restore.LostChangelogs(plan),
	}
}

// incomplete fails if the bucket has lost something that it had.
func (r *returning) incomplete(done, remedy string) error {
	if len(r.Gaps) == 0 {
		return nil
	}
	return fmt.Errorf("the cluster %s with %d %s, where objects of the bucket are missing or damaged. "+
		"If a backup or an older version of the bucket has them, %s", done, len(r.Gaps), cli.Plural(len(r.Gaps), "gap", "gaps"), remedy)
}

func (r *returning) table(out io.Writer, all bool) error {
	cli.Field(out, "cluster", r.Cluster)
	switch {
	case r.Lossless:
		cli.Field(out, "lost", "nothing that was acknowledged")
	case r.hasAllRecords:
		cli.Field(out, "lost", "no record, but the earlier rows of the tables "+strings.Join(r.Changelogs, ", "))
	default:
		r.times(out)
	}
	if r.Skipped > 0 {
		skips := fmt.Sprintf("each partition skips %d", r.Skipped)
		if r.hasMirrors {
			skips += ", except those of mirrors"
		}
		cli.Field(out, "offsets", skips)
	}
	return r.partitions(out, all)
}

func (r *returning) times(out io.Writer) {
	cli.Field(out, "topics", "as of "+clock(time.UnixMilli(r.AsOfUnixMilli)))
	cli.Field(out, "groups", "as of "+clock(time.UnixMilli(r.GroupsAsOfUnixMilli))+"; later commits may be lost")
	if r.UploadedUnixMilli > 0 {
		complete := "complete until " + clock(time.UnixMilli(r.CompleteUntilUnixMilli))
		if len(r.Gaps) > 0 {
			complete += ", but for the gaps"
		}
		cli.Field(out, "records", complete+"; later ones may be lost")
		cli.Field(out, "uploads", "known until "+clock(time.UnixMilli(r.UploadedUnixMilli)))
	} else {
		cli.Field(out, "records", "none are in the bucket")
	}
}

func (r *returning) partitions(out io.Writer, all bool) error {
	each := all || len(r.Partitions) <= fewPartitions
	gaps := map[string][]restore.Gap{}
	for _, g := range r.Gaps {
		gaps[g.Topic] = append(gaps[g.Topic], g)
	}
	w := cli.Table(out, "TOPIC", "PARTITION", cmp.Or(r.counted, "RECORDS"), "NEXT OFFSET", "NEWEST RECORD", "KNOWN TO BE MISSING")
	for rest := r.Partitions; len(rest) > 0; {
		n := 1
		for !each && n < len(rest) && rest[n].Topic == rest[0].Topic {
			n++
		}
		row(w, rest[:n], gaps)
		rest = rest[n:]
	}
	if err := w.Flush(); err != nil {
		return err
	}
	for i, g := range r.Gaps {
		if i == gapsShown && !all {
			fmt.Fprintf(out, "and %d more gaps (--partitions)\n", len(r.Gaps)-i)
			break
		}
		fmt.Fprintf(out, "GAP  %s\n", g)
	}

	why := "is lost"
	if r.hasAllRecords {
		why = "was beyond the end of the log"
	}
	for _, o := range r.Offsets {
		fmt.Fprintf(out, "group %s resumes at offset %d of %s/%d: it had committed %d, which %s\n", o.Group, o.To, o.Topic, o.Partition, o.From, why)
	}
	return nil
}

// row prints partitions of one topic as one line.
func row(w io.Writer, of []restore.Returning, gaps map[string][]restore.Gap) {
	first, records, newest, missing, since := of[0], int64(0), int64(-1), int64(0), int64(0)
	for _, p := range of {
		records, newest, missing = records+p.End-p.Start, max(newest, p.NewestUnixMilli), missing+p.Missing
		if p.Missing > 0 && (since == 0 || p.MissingUnixMilli < since) {
			since = p.MissingUnixMilli
		}
	}
	number, next := fmt.Sprint(first.Partition), fmt.Sprint(first.End)
	if first.SkipsTo > 0 {
		next = fmt.Sprintf("%d, skipping from %d", first.SkipsTo, first.End)
	}
	if len(of) > 1 {
		number, next = fmt.Sprintf("%d in all", len(of)), "(--partitions)"
	}
	last, lost := "none", "nothing"
	if newest >= 0 {
		last = clock(time.UnixMilli(newest))
	}
	if missing > 0 {
		lost = fmt.Sprintf("%d records since %s", missing, clock(time.UnixMilli(since)))
	}
	concerns := func(g restore.Gap) bool { return len(of) > 1 || g.Partition < 0 || g.Partition == first.Partition }
	if missing == 0 && slices.ContainsFunc(gaps[first.Topic], concerns) {
		lost = "see the gaps below"
	}
	fmt.Fprintln(w, strings.Join([]string{first.Topic, number, fmt.Sprint(records), next, last, lost}, "\t"))
}

func clock(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }

// jobsWithOwnPositions is said after each loss, since nothing in the cluster tells whether there are such jobs.
const jobsWithOwnPositions = "A job that keeps its own position and writes to this cluster, as with Spark, Flink or Bytewax, counts lost results as written. " +
	"Set it back before it runs, or it skips that work. " +
	"Stop all other jobs that write to this cluster before they reach it, Kafka Connect's workers too, and start them again: some do the same if they keep running. See \"Consumers after a loss\" in docs/recovery.md."
