package console

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"thermocline/cmd/cli"
	"thermocline/cmd/console/api"
	"thermocline/tiering"
)

// ScrubCommand has brokers compare the store with what should be in it.
func ScrubCommand() *cobra.Command {
	var o cli.Output
	var broker client
	var wish api.ScrubWish
	cmd := &cobra.Command{
		Use:   "scrub",
		Short: "Compare the object store with what should be in it, and delete orphans",
		Long: `Compare what the object store has with what the brokers refer to.

Orphans, left by interrupted uploads, are deleted; never what a commit under
way may still name, nor before a broker has found them twice, at least
tiering.delete.delay.ms apart: somebody may still be reading them. For a week after a restore (restore.window.ms if
that is longer) they stay: the cluster that was before may own them. Objects that are
missing or damaged are named with their records, and make the exit code 1.

Any broker can scrub all shards; it needs an administrator.
The brokers do the same by themselves, every tiering.scrub.interval.ms.

Records that were deleted, have expired or were compacted away share objects with others, and
leave the store within tiering.erasure.deadline.ms, a day by default. --reclaim does not wait
for that: it writes what is still needed of those objects again. The old objects are deleted
after tiering.delete.delay.ms or restore.window.ms, since readers and restores may need them.`,
		Example: `  thermocline scrub --dry-run
  thermocline scrub --verify --http b1:9644 --user admin`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.Check(); err != nil {
				return err
			}
			var s scrubResult
			if err := broker.call(cmd.Context(), http.MethodPost, "/scrub", wish, &s); err != nil {
				return err
			}
			if err := o.Print(cmd, &s, s.table); err != nil {
				return err
			}
			if wish.Reclaim {
				cmd.PrintErrln(s.erasure())
			}
			return s.err()
		},
	}
	o.AddFlag(cmd)
	broker.addFlags(cmd)
	cmd.Flags().BoolVar(&wish.DryRun, "dry-run", false, "delete nothing: show what would be deleted")
	cmd.Flags().BoolVar(&wish.Verify, "verify", false, "read every object whole and compare its checksum")
	cmd.Flags().BoolVar(&wish.Reclaim, "reclaim", false, "free the space of deleted records now")
	return cmd
}

// scrubResult is what all brokers have said.
type scrubResult api.ScrubResult

// total sums the shards up.
func (s *scrubResult) total() (t tiering.ScrubReport) {
	for _, one := range s.Shards {
		r := one.Report
		t.Objects += r.Objects
		t.Bytes += r.Bytes
		t.Orphans += r.Orphans
		t.OrphanBytes += r.OrphanBytes
		t.Removed += r.Removed
		t.Young += r.Young
		t.Diverged += r.Diverged
		t.Waiting += r.Waiting
		t.Verified += r.Verified
		t.VerifiedBytes += r.VerifiedBytes
		t.Damaged += r.Damaged
	}
	return t
}

func (s *scrubResult) table(out io.Writer) error {
	for _, one := range s.Shards {
		for _, name := range one.Report.Names {
			fmt.Fprintf(out, "ORPHAN  %s\n", name)
		}
		for _, d := range one.Report.Damage {
			fmt.Fprintf(out, "DAMAGE  %s: %s%s\n", d.Object, d.Problem, recordsText(d.Records))
		}
	}
	t := s.total()
	cli.Field(out, "checked", fmt.Sprintf("%d objects, %d bytes, of %d %s", t.Objects, t.Bytes, len(s.Shards), cli.Plural(len(s.Shards), "shard", "shards")))
	cli.Field(out, "orphans", fmt.Sprintf("%d found, %d bytes; %d deleted, %d go later", t.Orphans, t.OrphanBytes, t.Removed, t.Young))
	if t.Diverged > 0 {
		cli.Field(out, "kept", fmt.Sprintf("%d of these are of a history that their shard has lost, and may be its only copy", t.Diverged))
	}
	cli.Field(out, "replaced", fmt.Sprintf("%d wait to be deleted (tiering.delete.delay.ms, or restore.window.ms if longer)", t.Waiting))
	if t.Verified > 0 {
		cli.Field(out, "verified", fmt.Sprintf("%d objects, %d bytes", t.Verified, t.VerifiedBytes))
	}
	cli.Field(out, "damaged", t.Damaged)
	return nil
}

// erasure tells, after --reclaim, when the deleted records are gone.
func (s *scrubResult) erasure() string {
	switch {
	case s.DryRun:
		return "Nothing was reclaimed: this was a dry run."
	case s.err() != nil:
		return "Deleted records may stay in the shards or objects that have failed: run this again once they are back."
	}
	return "Deleted records stay in the store until the replaced objects are deleted, an hour from now by default.\n" +
		"They have left it when thermocline_erasure_oldest_age_seconds is 0 on all brokers.\n" +
		"A value behind a tombstone counts as deleted only once compaction has removed it, which max.compaction.lag.ms bounds."
}

func recordsText(list []tiering.DamagedRecords) string {
	var b strings.Builder
	for _, r := range list {
		fmt.Fprintf(&b, "\n        %s/%d offsets %d to %d", r.Topic, r.Partition, r.First, r.Last)
	}
	return b.String()
}

// err is what the command ends with.
func (s *scrubResult) err() error {
	var errs []error
	for _, one := range s.Shards {
		if one.Error != "" {
			errs = append(errs, fmt.Errorf("shard %d was not checked completely: %s", one.Shard, one.Error))
		}
	}
	if n := s.total().Damaged; n > 0 {
		errs = append(errs, fmt.Errorf("%d damaged %s found", n, cli.Plural(int(n), "object", "objects")))
	}
	return errors.Join(errs...)
}
