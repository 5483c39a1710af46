package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"thermocline/cmd/broker"
	"thermocline/cmd/cli"
	"thermocline/metadata"
	"thermocline/tiering"
)

// scrubCommand has brokers compare the store with what should be in it.
func scrubCommand() *cobra.Command {
	var o cli.Output
	var hosts []string
	var dryRun, verify, reclaim bool
	cmd := &cobra.Command{
		Use:   "scrub",
		Short: "Compare the object store with what should be in it, and delete orphans",
		Long: `Compare what the object store has with what the brokers refer to.

Orphans, left by uploads that were cut off, are deleted; never what a commit under
way may still name, nor before a broker has found them twice, at least
tiering.delete.delay.ms apart: somebody may still be reading them. For a week after a restore (restore.window.ms if
that is longer) they stay: the cluster that was before may own them. Objects that are
missing or damaged are named with their records, and make the exit code 1.

Each broker answers for the shards that it leads: name the http.listener of each.
The brokers do the same by themselves, every tiering.scrub.interval.ms.

Records that are deleted share objects with others, and leave them within a day. With
--reclaim that is done first, which reads and writes what is still needed of them.`,
		Example: `  thermocline scrub --dry-run
  thermocline scrub --verify --http b1:9644,b2:9644,b3:9644`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.Check(); err != nil {
				return err
			}
			s := scrubResult{DryRun: dryRun, led: map[metadata.ShardID]bool{}, elsewhere: map[metadata.ShardID]metadata.BrokerID{}}
			for _, host := range hosts {
				if err := s.ask(cmd.Context(), host, url.Values{"dry-run": {fmt.Sprint(dryRun)}, "verify": {fmt.Sprint(verify)}, "reclaim": {fmt.Sprint(reclaim)}}); err != nil {
					s.silent = append(s.silent, err)
				}
			}
			if len(s.silent) == len(hosts) {
				return s.err()
			}
			if err := o.Print(cmd, &s, s.table); err != nil {
				return err
			}
			return s.err()
		},
	}
	o.AddFlag(cmd)
	cmd.Flags().StringSliceVar(&hosts, "http", []string{"127.0.0.1:9644"}, "http.listener of the brokers")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "delete nothing: say what would be")
	cmd.Flags().BoolVar(&verify, "verify", false, "read every object whole and compare its checksum")
	cmd.Flags().BoolVar(&reclaim, "reclaim", false, "free the space of deleted records now")
	return cmd
}

// scrubResult is what all brokers have said.
type scrubResult struct {
	DryRun bool              `json:"dry_run"`
	Shards []broker.Scrubbed `json:"shards"`

	led       map[metadata.ShardID]bool
	elsewhere map[metadata.ShardID]metadata.BrokerID
	silent    []error // of brokers that did not answer to the end: what the others say still counts
}

// ask has one broker look at its shards.
func (s *scrubResult) ask(ctx context.Context, host string, form url.Values) error {
	resp, err := askBroker(ctx, http.MethodPost, host, "/scrub?"+form.Encode())
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for lines := json.NewDecoder(resp.Body); ; {
		var one broker.Scrubbed
		err := lines.Decode(&one)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%s: the answer broke off: %w", host, err)
		}
		if one.Report == nil {
			s.elsewhere[one.Shard] = one.Leader
			continue
		}
		s.led[one.Shard] = true
		s.Shards = append(s.Shards, one)
	}
}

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
	cli.Field(out, "looked at", fmt.Sprintf("%d objects, %d bytes, of %d %s", t.Objects, t.Bytes, len(s.Shards), cli.Plural(len(s.Shards), "shard", "shards")))
	cli.Field(out, "orphans", fmt.Sprintf("%d found, %d bytes; %d deleted, %d go later", t.Orphans, t.OrphanBytes, t.Removed, t.Young))
	cli.Field(out, "replaced", fmt.Sprintf("%d wait to be deleted (tiering.delete.delay.ms)", t.Waiting))
	if t.Verified > 0 {
		cli.Field(out, "verified", fmt.Sprintf("%d objects, %d bytes", t.Verified, t.VerifiedBytes))
	}
	cli.Field(out, "damaged", t.Damaged)
	return nil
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
	errs := slices.Clone(s.silent)
	for _, one := range s.Shards {
		if one.Error != "" {
			errs = append(errs, fmt.Errorf("shard %d was not looked at to the end: %s", one.Shard, one.Error))
		}
	}
	for id, leader := range s.elsewhere {
		switch {
		case s.led[id]:
		case leader == metadata.NoBroker:
			errs = append(errs, fmt.Errorf("shard %d was not looked at: nobody leads it now; try again once it is led", id))
		default:
			errs = append(errs, fmt.Errorf("shard %d was not looked at: broker %d leads it; name its http.listener with --http too", id, leader))
		}
	}
	if n := s.total().Damaged; n > 0 {
		errs = append(errs, fmt.Errorf("%d damaged %s found", n, cli.Plural(int(n), "object", "objects")))
	}
	return errors.Join(errs...)
}
