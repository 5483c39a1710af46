package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
	"thermocline/cmd/times"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata/settings"
)

const trimHelp = `Delete a topic's oldest records, for good. --before says where each partition is
to begin afterwards:

  offset:N    at this offset. Name the partitions too, unless there is only one
  a time      at the first record at or after it: 2026-11-29, 2026-11-29 08:00+01:00,
              yesterday, 7d (ago), or @ and seconds since 1970
  -N          with its last N offsets
  latest      at its end, so that no record is left

A time without a zone is UTC, and days begin in UTC. A record without a timestamp
counts as older than any time.

The other records keep their offsets. A group that had not read the deleted ones
never will. The topic's cleanup.policy must include delete.`

const withTableHelp = "also delete the older rows of a table that keeps them beyond its topic's retention"

const yesToTableHelp = "do not ask before --with-table deletes rows"

// bareMinutes matches a length of time such as 6m, which people also write for months.
var bareMinutes = regexp.MustCompile(`^(now)?-?\d+m( ago)?$`)

// lastOffsets matches -N.
var lastOffsets = regexp.MustCompile(`^-\d+$`)

// trimReport says what trimming a topic deletes.
type trimReport struct {
	Topic  string `json:"topic"`
	DryRun bool   `json:"dry_run"`
	// Before is the time that was asked for, if it was one.
	Before time.Time `json:"before,omitzero"`
	// Deleted counts offsets. Compaction and transactions leave some without a record.
	Deleted    int64              `json:"deleted"`
	Partitions []trimmedPartition `json:"partitions"`

	withTable, yes bool
	warning        error
}

type trimmedPartition struct {
	Partition int32 `json:"partition"`
	Start     int64 `json:"start"`
	NewStart  int64 `json:"new_start"`
	End       int64 `json:"end"`
	// before is the offset that is sent, or 0 for none. A table that outlives its topic's records loses the rows below it, even if no record goes.
	before int64
}

func topicTrim(c *cli.Cluster, o *cli.Output) *cobra.Command {
	var before string
	var partitions []int32
	var dryRun, withTable, yes bool
	var cutOff time.Time

	cmd := &cobra.Command{
		Use:   "trim TOPIC",
		Short: "Delete a topic's records before an offset or a time",
		Long:  trimHelp,
		Example: `  thermocline topic trim flights --before 2001-02-01 --dry-run
  thermocline topic trim flights --before 30d
  thermocline topic trim flights --before offset:1000 --partition 3`,
		Args: cli.NameOf("topic", "flights --before 30d"),
	}
	cmd.Flags().StringVar(&before, "before", "", "the first record to keep: offset:N, a time, or -N (the last N of each partition)")
	cmd.Flags().Int32SliceVarP(&partitions, "partition", "p", nil, "only these partitions")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "delete nothing: show what would be deleted")
	cmd.Flags().BoolVar(&withTable, "with-table", false, withTableHelp)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, yesToTableHelp)

	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		cutOff, err = trimTime(before, time.Now())
		return err
	}

	cmd.RunE = withClient(c, func(cmd *cobra.Command, cl *kgo.Client, args []string) error {
		// The time that is printed is the one that is looked up, however long connecting has taken.
		if !cutOff.IsZero() {
			before = cutOff.Format(time.RFC3339Nano)
		}

		return each("topic", args, func(topic string) error {
			report, err := planTrim(cmd.Context(), cl, topic, before, partitions)
			if err != nil {
				return err
			}

			if report.warning != nil {
				cmd.PrintErrln("warning:", report.warning)
			}

			report.Before = cutOff
			report.DryRun, report.withTable, report.yes = dryRun, withTable, yes
			if err := report.carryOut(cmd, cl); err != nil {
				return err
			}
			return o.Print(cmd, report, report.print)
		})
	})
	return cmd
}

// withClient is Cluster.Run for a command that also fetches.
func withClient(c *cli.Cluster, do func(*cobra.Command, *kgo.Client, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		cl, err := c.Client(cmd.Context())
		if err != nil {
			return err
		}
		defer cl.Close()

		return do(cmd, cl, args)
	}
}

// trimTime reads the value of --before if that is a time. For an offset it returns the zero time.
func trimTime(before string, now time.Time) (time.Time, error) {
	switch {
	case before == "":
		return time.Time{}, errors.New("say with --before which record is the first to keep: offset:N, or a time such as 2026-11-29 or 30d")
	case isEarliest(before), isLatest(before), strings.HasPrefix(before, "offset:"), lastOffsets.MatchString(before):
		return time.Time{}, nil
	case bareMinutes.MatchString(before):
		return time.Time{}, fmt.Errorf("--before %s may mean minutes or months: write minutes as 0h6m, and months in days, as 180d", before)
	}

	at, err := times.CutOff(before, now)
	if errors.Is(err, times.ErrFuture) {
		return time.Time{}, fmt.Errorf("--before %s is in the future: thermocline topic empty deletes all records", before)
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("--before is offset:N, -N or a time: %w", err)
	}
	return at.UTC().Truncate(time.Millisecond), nil
}

// planTrim finds where the chosen partitions are to begin. If none is chosen, all are.
func planTrim(ctx context.Context, cl *kgo.Client, topic, before string, chosen []int32) (*trimReport, error) {
	adm := kadm.NewClient(cl)
	starts, err := listOffsets(ctx, func() (kadm.ListedOffsets, error) { return adm.ListStartOffsets(ctx, topic) })
	if err != nil {
		return nil, cli.Refused(err, "")
	}
	ends, err := listOffsets(ctx, func() (kadm.ListedOffsets, error) { return adm.ListEndOffsets(ctx, topic) })
	if err != nil {
		return nil, cli.Refused(err, "")
	}

	targets, err := resolve(ctx, cl, "--before", before, topic, starts, onlyPartitions(ends, topic, chosen))
	if errors.Is(err, errSkipsUnknown) {
		return nil, fmt.Errorf("%w, so nothing was deleted: try again, or write --before offset:N", err)
	}

	report := &trimReport{Topic: topic}
	if errors.Is(err, errBefore1970) {
		report.warning, err = err, nil
	}
	if err != nil {
		return nil, err
	}

	isOffset := strings.HasPrefix(before, "offset:")
	if len(chosen) == 0 {
		chosen = slices.Collect(maps.Keys(ends[topic]))
		if isOffset && len(chosen) > 1 {
			return nil, fmt.Errorf("each of its %d partitions has offsets of its own: say with --partition which are meant", len(chosen))
		}
	}
	slices.Sort(chosen)

	for _, id := range slices.Compact(chosen) {
		end, ok := ends.Lookup(topic, id)
		if !ok {
			return nil, fmt.Errorf("there is no partition %d: the last is %d", id, len(ends[topic])-1)
		}

		// An offset with a digit too many would otherwise delete everything.
		if isOffset && targets[id] > end.Offset {
			return nil, fmt.Errorf("partition %d ends at offset %d, before %d: nothing was deleted", id, end.Offset, targets[id])
		}

		p := trimmedPartition{Partition: id, Start: starts[topic][id].Offset, End: end.Offset}
		p.NewStart = max(p.Start, min(targets[id], p.End))
		if p.NewStart > p.Start || isOffset || isLatest(before) {
			p.before = min(targets[id], p.End)
		}

		report.Partitions = append(report.Partitions, p)
		report.Deleted += p.NewStart - p.Start
	}
	return report, nil
}

// carryOut deletes the records. A dry run only checks that the topic allows it.
func (r *trimReport) carryOut(cmd *cobra.Command, cl *kgo.Client) error {
	ctx, adm := cmd.Context(), kadm.NewClient(cl)

	var starts kadm.Offsets
	for _, p := range r.Partitions {
		if p.before > 0 {
			starts.AddOffset(r.Topic, p.Partition, p.before, -1)
		}
	}

	config, err := configBeforeDeletion(ctx, adm, r.Topic, cmd.ErrOrStderr())
	if err != nil {
		return err
	}

	sends := !r.DryRun && len(starts) > 0
	if config == nil || settings.Trimmable(config["cleanup.policy"], config[settings.MirrorOf]) {
		err = r.checkTable(cmd, cl, config)
	} else if !sends {
		err = errors.New(settings.TrimRule)
	}
	if err != nil || !sends {
		return err
	}

	deleted, err := adm.DeleteRecords(ctx, starts)
	err = errors.Join(err, deleted.Error())
	switch {
	case err == nil:
		return nil
	case errors.Is(err, kerr.PolicyViolation):
		return fmt.Errorf("%w (%s)", cli.Refused(err, ""), settings.TrimRule)
	case errors.Is(err, kerr.RequestTimedOut) && settings.TableOf(config).Outlives():
		// The same command would find that no record is left to delete, and leave the table alone.
		return fmt.Errorf("%w; the records may be gone while the table still has their rows: %s", cli.Refused(err, ""), r.retryByOffset())
	case leaderMoving(err):
		return fmt.Errorf("%w; some partitions may be done: run the command again", cli.Refused(err, ""))
	}
	return cli.Refused(err, "")
}

func (r *trimReport) retryByOffset() string {
	var flags []string
	for _, p := range r.Partitions {
		if p.before > 0 {
			flags = append(flags, fmt.Sprintf("--partition %d --before offset:%d", p.Partition, p.before))
		}
	}
	return "run thermocline topic trim --with-table once with each of: " + strings.Join(flags, "; ")
}

// checkTable guards a table that outlives its topic, whose rows the report does not count.
func (r *trimReport) checkTable(cmd *cobra.Command, cl *kgo.Client, config map[string]string) error {
	if !settings.TableOf(config).Outlives() {
		return nil
	}

	const loss = "its table would lose all rows before the new start, also those that the topic no longer has and that exist nowhere else"
	note := func(text string) { cmd.PrintErrf("note: topic %s: %s\n", cli.Shown(r.Topic), text) }
	deletion := r.tableDeletion()
	trimmed := len(deletion.Before)

	switch {
	case strings.EqualFold(strings.TrimSpace(config[tables.EraseSetting]), "false"):
		note("its table keeps all rows, since " + tables.EraseSetting + " is false")
		return nil
	case config[settings.MirrorOf] != "":
		note("its table keeps all rows while it is a mirror")
		return nil
	case trimmed > 0 && r.DryRun:
		note(loss + ". Deleting them needs --with-table")
	case trimmed > 0 && !r.withTable:
		return fmt.Errorf("nothing was deleted: %s. To go on, add --with-table. To keep them, lower retention.ms instead", loss)
	case trimmed < len(r.Partitions):
		note("its table keeps its older rows in each partition that loses no record. " + settings.TableRetention + " removes those by age")
	}

	if trimmed == 0 {
		return nil
	}

	losesRows := warnOfDeletion(cmd, cl, r.Topic, deletion)
	if !losesRows || r.DryRun {
		return nil
	}
	return confirm(cmd, r.yes)
}

func (r *trimReport) tableDeletion() settings.TableDeletion {
	deletion := settings.TableDeletion{Before: map[int32]int64{}}
	for _, p := range r.Partitions {
		if p.before > 0 {
			deletion.Before[p.Partition] = p.before
		}
	}
	return deletion
}

func (r *trimReport) print(out io.Writer) error {
	table := cli.Table(out, "PARTITION", "START", "NEW START", "END", "DELETED")
	for _, p := range r.Partitions {
		_, _ = fmt.Fprintf(table, "%d\t%d\t%d\t%d\t%d\n", p.Partition, p.Start, p.NewStart, p.End, p.NewStart-p.Start) // Flush has the error.
	}
	if err := table.Flush(); err != nil {
		return err
	}

	what := fmt.Sprintf("%s of %s", counted(r.Deleted, "offset"), cli.Shown(r.Topic))
	if !r.Before.IsZero() {
		what += " before " + r.Before.Format(time.RFC3339Nano)
	}

	summary := "deleted %s\n"
	if r.DryRun {
		summary = "would delete %s; nothing was changed\n"
	}
	_, err := fmt.Fprintf(out, summary, what)
	return err
}
