package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"thermocline/cmd/cli"
	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// again fences the old site of a promotion that has ended, and says what only that site has.
func (p *promoting) again(cmd *cobra.Command, promotion *restore.Promotion) error {
	ctx := cmd.Context()
	unpromoted := promotion.CheckWasPromoted(ctx)
	if unpromoted == nil {
		promotion.Say("%s has been promoted already.", promotion.Copy)
	}

	// This also fences the site that a `restore` in its copy has replaced.
	if p.dryRun {
		promotion.WarnOfOtherSite(ctx)
	} else if err := promotion.Fence(ctx); err != nil {
		return err
	}

	if unpromoted != nil && !p.dryRun {
		promotion.Say("WARNING: the site that this store was copied from counts as replaced now, and refuses writes once it hears of that.")
	}
	if unpromoted != nil {
		return unpromoted
	}
	if promotion.Old == nil {
		return checkNoGaps(ctx, promotion)
	}

	// A cache would hide what the old site has uploaded last. The check writes, as the fence has.
	if promotion.OldFenced && !p.dryRun {
		if err := object.CheckFresh(ctx, promotion.Old); err != nil && !errors.Is(err, object.ErrDenied) && !errors.Is(err, object.ErrFull) {
			return fmt.Errorf("--old-store: %w", err)
		}
	}

	ends, err := restore.ReadEnds(ctx, promotion.Copy, promotion.Old)
	if err != nil {
		return err
	}
	left, complete, err := ends.LeftBehind(ctx, promotion.Old)
	if err != nil {
		return fmt.Errorf("--old-store: %w", err)
	}

	remainder, err := p.bringOver(ctx, promotion)
	if err != nil {
		return err
	}

	report := leftBehind{Fenced: promotion.OldFenced, Complete: complete, Partitions: left, Remainder: *remainder}
	if err := p.output.Print(cmd, report, report.table); err != nil {
		return err
	}

	switch {
	case p.dryRun:
	case !promotion.OldFenced:
		return errors.New("the old store has not taken the fence: give --old-store the old brokers' store.url with keys that may write, or see that the old brokers have store.copy.url")
	default:
		promotion.Say("The old site is fenced. Its brokers read that in their store, so start them only while that responds.")
		warnOfEarlierSite(promotion)
	}
	return nil
}

// checkNoGaps ends a second run as the first one has ended, or would have.
func checkNoGaps(ctx context.Context, promotion *restore.Promotion) error {
	gaps, err := promotion.RecordedGaps(ctx)
	if err != nil {
		return err
	}

	for _, g := range gaps {
		promotion.Say("GAP  %s (at the time of the promotion)", g)
	}
	return (&returning{Gaps: gaps}).incomplete("was promoted", "put them back under the same keys. `thermocline scrub --dry-run` says what is still missing")
}

// warnOfEarlierSite keeps the fence of the first of three sites from passing for that of the second.
func warnOfEarlierSite(promotion *restore.Promotion) {
	if promotion.OldIsEarlier {
		promotion.Say("WARNING: %s is the store of an earlier site, and not of the one that this promotion has replaced. "+
			"Run this with that one's store as --old-store too, unless you have: until then it refuses writes only if its store.copy.url reaches this store.", promotion.Old)
	}
}

// bringOver copies the objects that the promoted site has lost from the old one, and returns what it still lacks.
func (p *promoting) bringOver(ctx context.Context, promotion *restore.Promotion) (*restore.Remainder, error) {
	remainder, err := restore.FindRemainder(ctx, promotion.Copy, promotion.Old)
	if err != nil || p.dryRun {
		return remainder, err
	}

	copied, err := remainder.BringOver(ctx, promotion.Copy, promotion.Old)
	if err != nil || copied == 0 {
		return remainder, err
	}

	promotion.Say("The promoted site lacked %s that the old one has. They were copied, and their records can be read again.", counted(int64(copied), "object"))

	isSchema := func(key string) bool { return format.LayoutOf(key).Folder == format.FolderSchemaEntries }
	if slices.ContainsFunc(remainder.Objects, isSchema) {
		promotion.Say("Restart its brokers one after the other, so that they serve the schemas among those.")
	}
	return restore.FindRemainder(ctx, promotion.Copy, promotion.Old)
}

// leftBehind is what only a replaced site has.
type leftBehind struct {
	Fenced bool `json:"fenced"`
	// Complete tells that its brokers have closed and uploaded everything.
	Complete   bool                 `json:"complete"`
	Partitions []restore.LeftBehind `json:"left_behind"`
	restore.Remainder
}

const exportWhole = "Export a topic without --missing-from: thermocline replay TOPIC --store OLD_URL --isolation read-committed --format json\n" +
	"Export a table with: thermocline table export TOPIC --store OLD_URL --output DIRECTORY"

func (l leftBehind) table(out io.Writer) error {
	switch {
	case !l.Complete:
		_, _ = fmt.Fprintln(out, "The old site's disks may have records that its store lacks. Start its brokers: within a minute they upload those.")
	case len(l.Partitions)+len(l.Gaps)+len(l.Objects)+len(l.Damage)+len(l.Rows)+len(l.Retentions) > 0:
	case len(l.Deleted) > 0:
		_, _ = fmt.Fprintln(out, "The old site has no record that the promoted site lacks, but for those that were deleted here.")
	default:
		_, _ = fmt.Fprintln(out, "The old site has no record that the promoted site lacks.")
	}

	for _, gap := range l.Gaps {
		_, _ = fmt.Fprintf(out, "GAP at the promoted site, which the old one may fill: %v\n", gap)
	}
	for _, key := range l.Objects {
		_, _ = fmt.Fprintf(out, "OBJECT intact only at the old site: %s\n", key)
	}
	for _, damage := range l.Damage {
		_, _ = fmt.Fprintf(out, "DAMAGE at the promoted site: %s\n", damage)
	}
	if len(l.Gaps)+len(l.Objects) > 0 {
		_, _ = fmt.Fprintln(out, "`thermocline promote --old-store` copies lost objects over, but for a table's metadata file: put that back under the same key.")
		_, _ = fmt.Fprintln(out, "`thermocline replay --store OLD_URL --isolation read-committed` exports the records of a gap that stays.")
	}
	for _, change := range l.Schemas {
		_, _ = fmt.Fprintf(out, "SCHEMA only at the old site: %s\n", change)
	}
	for _, change := range l.Changes {
		_, _ = fmt.Fprintf(out, "CHANGE only at the old site: %s\n", change)
	}
	for _, name := range l.Differences {
		_, _ = fmt.Fprintf(out, "DIFFERENT at the two sites, and 0.3.0 has not recorded which has changed it: %s\n", name)
	}
	for _, rows := range l.Rows {
		_, _ = fmt.Fprintf(out, "ROWS only at the old site: %s\n", rows)
	}
	if len(l.Rows) > 0 {
		_, _ = fmt.Fprintln(out, "Export each table with: thermocline table export TOPIC --store OLD_URL --output DIRECTORY")
	}
	for _, raised := range l.Retentions {
		_, _ = fmt.Fprintf(out, "RETENTION raised at the old site after the copy: %s\n", raised)
	}
	if len(l.Retentions) > 0 {
		_, _ = fmt.Fprintln(out, "The promoted site may have deleted records of these. "+exportWhole)
	}
	l.printUndone(out)
	if len(l.Partitions) == 0 {
		return nil
	}

	w := cli.Table(out, "TOPIC", "PARTITION", "OFFSETS ONLY AT THE OLD SITE", "TRANSACTIONS ABORTED HERE", "NOT UPLOADED THERE")
	for _, p := range l.Partitions {
		offsets := "none"
		if p.To > p.From {
			offsets = fmt.Sprintf("%d to %d", p.From, p.To-1)
		}
		_, _ = fmt.Fprintf(w, "%s\t%d\t%s\t%d\t%d\n", p.Topic, p.Partition, offsets, p.Transactions, p.NotUploaded)
	}
	if err := w.Flush(); err != nil {
		return err
	}

	_, err := fmt.Fprintln(out, "Export each topic with: thermocline replay TOPIC --store OLD_URL --missing-from NEW_URL --format json\n"+
		"With hundreds of topics it is faster to name them all in one command, with --order time.")
	return err
}

// printUndone prints what does not keep the old store from becoming a copy.
func (l leftBehind) printUndone(out io.Writer) {
	for _, name := range l.Deleted {
		_, _ = fmt.Fprintf(out, "DELETED here, and still at the old site: records of %s\n", name)
	}
	if len(l.Deleted) > 0 {
		_, _ = fmt.Fprintln(out, "Going back deletes them there too. That is right if this site's retention, trims and deletions are meant. Otherwise save them first. "+exportWhole)
	}

	for _, trim := range l.Trims {
		_, _ = fmt.Fprintf(out, "TRIM only at the old site: %s\n", trim)
	}
	if len(l.Trims) > 0 {
		_, _ = fmt.Fprintln(out, "These records are back. Unless it was retention, delete them again with: thermocline topic trim TOPIC --partition P --before offset:N")
	}

	for _, rows := range l.RowsBack {
		_, _ = fmt.Fprintf(out, "BACK here, and gone at the old site: %s\n", rows)
	}
	if len(l.RowsBack) > 0 {
		_, _ = fmt.Fprintln(out, "If somebody removed these rows on purpose, do that again here. A table's retention, its start and switching it off all remove rows.")
	}

	for _, compaction := range l.Compactions {
		_, _ = fmt.Fprintf(out, "COMPACTION at the old site, beyond the copy: %s\n", compaction)
	}
	if len(l.Compactions) > 0 {
		_, _ = fmt.Fprintln(out, "Tombstones among these offsets may have expired, so no export has them, and the keys that they erased live on here.")
		_, _ = fmt.Fprintln(out, "Repeat the deletions since the copy before you publish an export. Leave out keys that were written here since the promotion, or they lose that value.")
	}

	for _, stretch := range l.Uncompacted {
		_, _ = fmt.Fprintf(out, "UNCOMPACTED here, and compacted at the old site: %s\n", stretch)
	}
	if len(l.Uncompacted) > 0 {
		_, _ = fmt.Fprintln(out, "Values that tombstones among these offsets had erased are back until compaction runs here. To hasten that, lower the topic's max.compaction.lag.ms.")
		_, _ = fmt.Fprintln(out, "It runs only while the topic's cleanup.policy includes compact.")
	}

	for _, name := range l.Groups {
		_, _ = fmt.Fprintf(out, "GROUP with offsets only at the old site: %q\n", name)
	}
	if len(l.Groups) > 0 {
		_, _ = fmt.Fprintln(out, "Such a group begins where its auto.offset.reset says. Place it with: thermocline group reset-offsets")
	}
}
