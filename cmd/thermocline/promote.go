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
	"thermocline/cmd/internal/skip"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
)

// promoting is what `thermocline promote` was told.
type promoting struct {
	// restoring has the copy's URL, the output, and how the old brokers are asked whether they run.
	restoring
	oldStore                               string
	planned, cancel, force, drill, sampled bool
	timeout, maxAge                        time.Duration
}

func promoteCommand() *cobra.Command {
	var p promoting
	cmd := &cobra.Command{
		Use:   "promote",
		Short: "Make a second site the cluster, from the copy of its store",
		Long: `Make the brokers at a second site the cluster, with the same offsets, groups, schemas,
users, ACLs and quotas. Their store.url is the copy that 'thermocline store copy' keeps.
Start them with empty data directories, before or after this command.

After the loss of the first site, it prints how far each partition goes. New records
begin beyond all offsets that may have been given out, so no offset means two records.

With --planned nothing is lost. The first site refuses writes and uploads all that it
has, and the rest is copied. If that fails, it takes writes again.

The first site refuses writes for good once it hears of the promotion: through its
store.copy.url, or through its own store if --old-store may write there. Run this again
with --old-store when that store is back. It then lists what only the old site has.

--drill changes nothing. It starts a throw-away cluster on the copy, and reads it.`,
		Example: `  thermocline promote --config broker.yaml --drill
  thermocline promote --config broker.yaml --dry-run
  thermocline promote --config broker.yaml
  thermocline promote --config broker.yaml --planned --old-store 'minio://a.example:9000/events?credentials=/etc/a.keys'`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return p.run(cmd) },
	}

	flags := cmd.Flags()
	flags.StringVar(&p.file, "config", "", "the configuration file of a broker at the second site: its store.url is the copy")
	flags.StringVar(&p.from, "store", "", "the copy instead, as store.url names it")
	flags.StringVar(&p.oldStore, "old-store", "", "the first site's store.url; --planned needs it")
	flags.BoolVar(&p.planned, "planned", false, "the first site runs: have it hand everything over")
	flags.DurationVar(&p.timeout, "timeout", 2*time.Minute, "with --planned, how long the first site may refuse writes until the copy has everything")
	flags.BoolVar(&p.cancel, "cancel", false, "give up a promotion that has not ended: the first site takes writes again")
	flags.BoolVar(&p.force, "force", false, "promote after a loss although a broker of the first site responds, or another copy was promoted")
	flags.BoolVar(&p.dryRun, "dry-run", false, "change nothing: show how far each partition would go")
	flags.BoolVar(&p.drill, "drill", false, "change nothing: start a throw-away cluster on the copy, and read all records")
	flags.BoolVar(&p.sampled, "sample", false, "with --drill, read only both ends of each partition, and the last half hour's uploads")
	flags.DurationVar(&p.maxAge, "max-age", 25*time.Hour, "with --drill, the age of the copy from which the drill fails")
	p.skip = restore.SkipAuto
	flags.Var(&p.skip, "skip-offsets", "how many offsets each partition skips after a loss; "+skip.Default)
	p.output.AddFlag(cmd)
	p.cluster.AddFlag(cmd)

	cmd.MarkFlagsMutuallyExclusive("planned", "cancel", "drill", "force")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "planned")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "cancel")
	cmd.MarkFlagsMutuallyExclusive("skip-offsets", "planned")
	return cmd
}

func (p *promoting) check() error {
	switch {
	case p.file == "" && p.from == "" && os.Getenv("THERMOCLINE_STORE_URL") == "":
		return errors.New("name the copy: --config with the file of a broker at the second site, or --store with its URL")
	case p.planned && p.oldStore == "":
		return errors.New("--planned copies the last records itself: name the first site's store.url with --old-store")
	case p.sampled && !p.drill:
		return errors.New("--sample goes with --drill")
	case p.timeout <= 0:
		return errors.New("--timeout is more than 0, for example 2m")
	}
	return p.output.Check()
}

func (p *promoting) run(cmd *cobra.Command) (err error) {
	warnOfEmpty(cmd, "config", "store", "old-store")
	if err := p.check(); err != nil {
		return err
	}

	if cmd.Flag("max-age").Changed && !p.drill {
		cmd.PrintErrln("WARNING: --max-age counts only with --drill. This is no drill")
	}

	ctx := cmd.Context()
	url, err := p.storeURL()
	if err != nil {
		return err
	}
	store, err := openExisting(ctx, url)
	if err != nil {
		return fmt.Errorf("the copy: %w", err)
	}
	defer closing(&err, func() error { return object.Close(store) })

	say := func(format string, args ...any) { cmd.PrintErrf(format+"\n", args...) }
	promotion := &restore.Promotion{Copy: store, Skip: int64(p.skip), Say: say}
	if promotion.Old, err = openExisting(ctx, p.oldStore); err != nil {
		return fmt.Errorf("--old-store: %w", err)
	}
	defer closing(&err, func() error { return object.Close(promotion.Old) })

	done, err := promotion.Open(ctx)
	switch {
	case err != nil:
		return err
	case p.drill && done:
		return cmp.Or(promotion.CheckWasPromoted(ctx), fmt.Errorf("%s has been promoted, so it is a cluster's store and no copy: name the copy", store))
	case p.drill:
		return p.runDrill(cmd, promotion)
	case p.cancel:
		return cancelPromotion(ctx, promotion)
	case done:
		return p.again(cmd, promotion)
	case p.planned:
		return p.runPlanned(cmd, promotion)
	}
	return p.runAfterLoss(cmd, promotion)
}

// openExisting returns nil for an empty URL. It creates no directory where a name is wrong, or a store is gone.
func openExisting(ctx context.Context, url string) (object.Store, error) {
	if url == "" {
		return nil, nil
	}

	target, err := storeurl.Parse(url)
	if err == nil && target.File != "" {
		_, err = os.Stat(target.File)
	}
	if err != nil {
		return nil, err
	}
	return target.Open(ctx, object.Options{})
}

func cancelPromotion(ctx context.Context, promotion *restore.Promotion) error {
	if err := promotion.Cancel(ctx); err != nil {
		return err
	}

	if promotion.NoneBegun {
		promotion.Say("Neither store has a promotion of this copy to cancel. If the first site takes no writes, `thermocline status` there says why. Start the copier again if it has ended.")
		return nil
	}

	promotion.Say("The promotion is cancelled. The first site takes writes again within seconds, if it has store.copy.url or --old-store may write. Start the copier again if it has ended.")
	return nil
}

func (p *promoting) runPlanned(cmd *cobra.Command, promotion *restore.Promotion) error {
	if err := p.checkSiteCanStart(cmd.Context(), promotion); err != nil {
		return err
	}

	began := time.Now()
	_ = p.askCopyOfOtherSite(cmd.Context(), promotion) // Planned refuses, unless an earlier run has closed the old site already.

	if err := checkBrokersCanUse(cmd.Context(), promotion.Copy, p.hasBrokersKeys(), promotion.Say); err != nil {
		return err
	}

	plan, partitions, err := promotion.Planned(cmd.Context(), p.timeout)
	if cutShort(cmd.Context(), err) { // The error says which site takes writes now.
		return cli.Interrupted{Cause: fmt.Errorf("interrupted: %w", err)}
	}
	if err != nil {
		return err
	}

	report := reportOf(plan, partitions, began)
	report.hasAllRecords = len(plan.Gaps) == 0
	report.Lossless = report.hasAllRecords && len(report.Changelogs) == 0
	if err := p.print(cmd, report); err != nil {
		return err
	}

	p.warnOfFile(plan, promotion.Say)
	warnOfSnapshots(plan.Topics, promotion.Say)

	outcome := "and nothing was lost"
	if !report.hasAllRecords {
		outcome = "with gaps"
	} else if !report.Lossless {
		outcome = "with all records. Only the old store has the earlier rows of the tables " + strings.Join(report.Changelogs, ", ")
	}
	promotion.Say("The copy is promoted, %s. Start the brokers here, unless they wait already. Then point the clients here, and stop the old brokers.", outcome)
	promotion.Say("Do that without delay: clients stay with the old brokers until those stop. A consumer that comes after its session has ended here (45 s by default) repeats the records since its last commit.")
	return report.incomplete("is promoted", "put them back under the same keys")
}

func (p *promoting) runAfterLoss(cmd *cobra.Command, promotion *restore.Promotion) error {
	ctx, began := cmd.Context(), time.Now()
	if p.dryRun {
		return p.showDryRun(cmd, promotion, began)
	}

	plan, err := restore.Look(ctx, restore.Options{Store: promotion.Copy})
	if err != nil {
		return err
	}
	if err := p.checkLost(ctx, plan, promotion.Say); err != nil {
		return err
	}
	if err := p.checkNoOtherSite(ctx, promotion); err != nil {
		return err
	}
	// No site runs that a missing right would close, and the right can be granted afterwards.
	if err := checkBrokersCanUse(ctx, promotion.Copy, false, promotion.Say); err != nil {
		return err
	}

	plan, partitions, skipped, err := promotion.AfterLoss(ctx)
	if errors.Is(err, object.ErrDenied) {
		return fmt.Errorf("run this again with keys that may write to the copy: %w", err)
	}
	if err != nil {
		return fmt.Errorf("%w. Run this again", err)
	}

	report := reportOf(plan, partitions, began)
	report.Skipped = skipped
	if err := p.print(cmd, report); err != nil {
		return err
	}

	if err := checkStandbys(ctx, p.file); err != nil {
		promotion.Say("WARNING: %v", err)
	}

	promotion.Say(jobsWithOwnPositions)
	promotion.Say("The copy is promoted. Start the brokers here, unless they wait already, and point the clients here.")
	p.warnOfFile(plan, promotion.Say)
	warnOfSnapshots(plan.Topics, promotion.Say)
	warnOfEarlierSite(promotion)
	if !promotion.OldFenced {
		promotion.Say("The old site refuses writes only if its store.copy.url reaches this store. When its own store is back, and before its brokers start, run this again with --old-store.")
	}
	return report.incomplete("is promoted", "put them back under the same keys")
}

func (p *promoting) showDryRun(cmd *cobra.Command, promotion *restore.Promotion, began time.Time) error {
	ctx := cmd.Context()
	if err := p.checkNoOtherSite(ctx, promotion); errors.Is(err, restore.ErrReplaced) {
		promotion.Say("WARNING: without --dry-run this is refused: %v", err)
	}

	o := promotion.Options(ctx)
	plan, err := restore.Look(ctx, o)
	if err != nil {
		return err
	}

	report, err := p.report(ctx, plan, o, began)
	if err != nil {
		return err
	}
	if err := p.print(cmd, report); err != nil {
		return err
	}

	p.warnOfFile(plan, promotion.Say)
	warnOfSnapshots(plan.Topics, promotion.Say)
	cmd.PrintErrln("Nothing was changed.")
	return report.incomplete("would be promoted", "put them back first")
}

// checkBrokersCanUse comes before a promotion ends the copier or closes the old site. A store can hold a copy and
// yet be none that a broker starts on. Without a create-only PUT, the promotion could neither end nor be cancelled.
// A promotion needs fewer rights than brokers do, so a denied request is only a warning unless needsAllRights is set.
func checkBrokersCanUse(ctx context.Context, store object.Store, needsAllRights bool, say func(format string, args ...any)) error {
	say("trying the copy's store")
	found := object.SelfCheck(ctx, store)

	isDenied := func(err error) bool { return errors.Is(err, object.ErrDenied) }
	if i := slices.IndexFunc(found, isDenied); i >= 0 && !needsAllRights {
		say("WARNING: no broker starts with these keys, so see that the brokers' own have more rights: %v", found[i])
		found = slices.DeleteFunc(found, isDenied)
	}

	problems := errors.Join(found...)
	switch {
	case problems == nil:
		return nil
	case errors.Is(problems, object.ErrUnavailable):
		return fmt.Errorf("%w\nNothing was changed. Run this again", problems)
	}
	return fmt.Errorf("no broker would start on the copy's store:\n%w\nNothing was changed. Mend that, or bring the copy into a store "+
		"that passes `thermocline store check` with `thermocline store copy`, and promote that", problems)
}

// hasBrokersKeys tells that the store and its keys both come from a broker's file. Keys from the environment may be the operator's own.
func (p *promoting) hasBrokersKeys() bool {
	url, _ := p.storeURL() // The store is open already.
	return p.from == "" && strings.Contains(url, "credentials=")
}

// checkLost keeps a mistake from losing the newest records of a site that runs.
func (p *promoting) checkLost(ctx context.Context, plan *restore.Plan, say func(format string, args ...any)) error {
	if p.force {
		return nil
	}

	k, err := p.newKnocking(say)
	if err != nil {
		return err
	}

	if p.knock(ctx, plan, k) != nil && ctx.Err() == nil {
		return errors.New("a broker of the first site still responds. --planned loses nothing; --force goes on, and loses what the copy lacks. Nothing was changed")
	}
	return ctx.Err()
}

// checkNoOtherSite refuses if the old store, or the store that store.copy.url names, tells of another
// promotion. That is often the lost site's store, so one that does not respond is no obstacle.
// With --force it looks too, since the promotion must skip that site's offsets.
func (p *promoting) checkNoOtherSite(ctx context.Context, promotion *restore.Promotion) error {
	// Each store may tell of another site, so all are asked. If the two are one and it hangs, only the first look waits.
	inCopy := p.askCopyOfOtherSite(ctx, promotion)
	err := cmp.Or(promotion.CheckNoOtherSite(ctx), inCopy)
	if err != nil && !p.force {
		return fmt.Errorf("%w. If that site is lost too, add --force, and name its store with --old-store once that is back. Nothing was changed", err)
	}
	return ctx.Err()
}

// askCopyOfOtherSite fails only with restore.ErrReplaced.
func (p *promoting) askCopyOfOtherSite(ctx context.Context, promotion *restore.Promotion) error {
	err := p.askCopy(ctx, promotion.CheckNotPromoted)
	if errors.Is(err, restore.ErrReplaced) {
		return err
	}

	if err != nil && ctx.Err() == nil {
		promotion.Say("it is not known whether the store of store.copy.url was promoted too. If it was, name it with --old-store once it is back: %v", err)
	}
	return nil
}

func (p *promoting) print(cmd *cobra.Command, report *returning) error {
	report.Partitions = slices.DeleteFunc(report.Partitions, func(r restore.Returning) bool { return metadata.ReservedTopic(r.Topic) })
	report.counted = "OFFSETS" // an earlier promotion may have skipped some
	return p.output.Print(cmd, report, func(out io.Writer) error { return report.table(out, true) })
}
