package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"thermocline/cmd/cli"
	"thermocline/ingest/restore"
	"thermocline/metadata/settings"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
	"thermocline/wal/sleep"
)

const (
	// copyProgressEvery is the pause between two lines of progress in a log. A terminal gets one each second.
	copyProgressEvery = 30 * time.Second
	// copyFreshWithin is how old a single copy may be when it ends. After a longer round another one follows.
	copyFreshWithin = time.Minute
	// copyRoundsMax bounds these rounds, for a link that is slower than the producers.
	copyRoundsMax = 5
	// copyParallelMax bounds --parallel.
	copyParallelMax = 256
)

// copying is one run of `store copy`.
type copying struct {
	from, to, bandwidth string
	follow, verify      bool
	discard             bool
	options             restore.CopyOptions
	output              cli.Output
}

func storeCopy() *cobra.Command {
	var c copying
	cmd := &cobra.Command{
		Use:   "copy --from URL --to URL",
		Short: "Back up a cluster's store to another store or a directory",
		Long: `Copy a cluster's store to another store or a directory, while the cluster runs.
Every checkpoint in the copy restores without a gap, wherever this command is
stopped. Run it again, and it goes on from there. It only reads the source.

No deletion is copied. The copy keeps each checkpoint, with its records, for --keep
after the next one was written. Tables that outlive their topics' records are
copied too. A restore writes the others again.

Each URL names its own keys and authority, with credentials=FILE and ca=FILE.
Without those the keys come from the environment.

It refuses a destination that belongs to another cluster, was promoted, or has
checkpoints that it has not written. Run one copier for each destination.

After a promotion, the destination may be the store of the site that was replaced.
It becomes a copy, and only the difference is copied.`,
		Example: `  thermocline store copy --from minio://minio.example:9000/events --to file:///backup/events
  thermocline store copy --follow --keep 72h --bandwidth 50MB \
    --from 'minio://a.example:9000/events?secure=true&credentials=/etc/a.keys' \
    --to 's3://backup/events?region=eu-west-1&credentials=/etc/b.keys'`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd) },
	}

	flags := cmd.Flags()
	addStoreFlag(cmd, &c.from, "the cluster's store.url; read access is enough")
	flags.StringVar(&c.to, "to", "", "the URL of the copy: empty, or an earlier copy of the same cluster")
	flags.BoolVar(&c.follow, "follow", false, "go on copying what is new, until stopped")
	flags.DurationVar(&c.options.Keep, "keep", restore.DefaultCopyKeep, "how long the copy keeps what the cluster has deleted; it adds to the erasure deadline")
	flags.StringVar(&c.bandwidth, "bandwidth", "", "the most to read in a second, for example 50MB (default: no limit)")
	flags.DurationVar(&c.options.Interval, "interval", restore.DefaultCopyInterval, "with --follow, the pause between two rounds; four times as long while the cluster is idle")
	flags.IntVar(&c.options.Parallel, "parallel", restore.DefaultCopyParallel, "how many objects are copied at the same time")
	flags.BoolVar(&c.verify, "verify", false, "instead of copying, read the copy back, and repair what is missing or damaged")
	flags.BoolVar(&c.options.AcceptLoss, "accept-loss", false, "go on although the source has lost objects; the copy then has the same gaps")
	flags.BoolVar(&c.discard, "discard-old-records", false, "if the destination is the store of a replaced site, delete the records that only it has")
	c.output.AddFlag(cmd)
	return cmd
}

func (c *copying) check() error {
	switch {
	case c.from == "" || c.to == "":
		return errors.New("name both stores: --store (or --from) with the cluster's store.url, and --to with the URL of the copy")
	case c.options.Keep <= 0 || c.options.Interval <= 0:
		return errors.New("--keep and --interval are more than 0, for example 24h and 5s")
	case c.follow && c.verify:
		return errors.New("--verify ends by itself: run it beside the copier that has --follow")
	case !c.verify && sameStore(c.from, c.to): // A copy whose source is lost can still be checked against itself.
		return errors.New("the source and --to are the same store: name another place for the copy")
	}

	if err := checkTransfer(&c.options, c.bandwidth); err != nil {
		return err
	}
	return c.output.Check()
}

// checkTransfer checks --parallel, and takes --bandwidth in.
func checkTransfer(o *restore.CopyOptions, bandwidth string) error {
	if o.Parallel < 1 || o.Parallel > copyParallelMax {
		return fmt.Errorf("--parallel: expected 1 to %d, found %d", copyParallelMax, o.Parallel)
	}
	if bandwidth == "" {
		return nil
	}

	limit, err := settings.ParseBytes(bandwidth)
	if err != nil || limit <= 0 {
		return fmt.Errorf("--bandwidth: expected bytes a second, such as 50MB, found %q", bandwidth)
	}
	o.BytesPerSecond = int64(limit)
	return nil
}

func (c *copying) run(cmd *cobra.Command) (err error) {
	if err := c.check(); err != nil {
		return err
	}

	ctx, o := cmd.Context(), c.options
	connections := object.Options{MaxConns: 2 * o.Parallel} // listings go on beside the objects
	if o.From, err = restore.OpenReadOnly(ctx, c.from, connections); err != nil {
		return fmt.Errorf("%s: %w", storeFlagName(cmd), err)
	}
	defer func() { err = errors.Join(err, object.Close(o.From)) }()

	if err := keepPrivate(cmd, c.to); err != nil {
		return fmt.Errorf("--to: %w", err)
	}
	if o.To, err = storeurl.Open(ctx, c.to, connections); err != nil {
		return fmt.Errorf("--to: %w", err)
	}
	defer func() { err = errors.Join(err, object.Close(o.To)) }()

	if err := checkApart(o.From, o.To); err != nil {
		return err
	}
	warnIfNested(cmd, c.from, c.to)

	log := &copyLog{out: cmd.ErrOrStderr()}
	o.Say = log.say
	if c.verify {
		restore.WarnOfCopyBucket(ctx, o.To, o.Say)
		return c.runVerify(cmd, restore.NewCopier(o))
	}

	for {
		refusal := c.copy(cmd, o, log)
		if !errors.Is(refusal, restore.ErrCopyRefused) {
			return refusal
		}

		err := c.rejoin(cmd, o, refusal)
		if err == nil {
			return c.copy(cmd, o, log)
		}
		if !c.follow || !errors.Is(err, object.ErrUnavailable) {
			return err
		}

		log.say("copying failed; will retry: %v", err)
		if !sleep.For(ctx, o.Interval) {
			return nil // being stopped is how it ends
		}
	}
}

// rejoin makes a destination that the copier has refused a copy again, if its site was replaced.
func (c *copying) rejoin(cmd *cobra.Command, o restore.CopyOptions, refusal error) error {
	left, complete, err := restore.Rejoin(cmd.Context(), o, c.discard)
	if !errors.Is(err, restore.ErrLeftBehind) {
		return rejoinError(refusal, err)
	}

	remainder, failed := restore.FindRemainder(cmd.Context(), o.From, o.To)
	if failed != nil {
		return failed
	}
	_ = leftBehind{Partitions: left, Complete: complete, Remainder: *remainder}.table(cmd.ErrOrStderr()) // the error follows on the same stream
	return fmt.Errorf("%w. Export them, and then add --discard-old-records; or copy to an empty place", err)
}

// rejoinError chooses between the copier's refusal and the failure of the attempt to go back.
func rejoinError(refusal, err error) error {
	switch {
	case errors.Is(err, restore.ErrNotReplaced):
		return refusal
	case errors.Is(err, restore.ErrCannotTell) && errors.Is(refusal, restore.ErrCopyPromoted):
		// The source of a promoted copy may be lost for good, so its copier must not wait for it.
		return fmt.Errorf("%w. If you are going back to that store, run this again once both can be read, since %v", refusal, err)
	}
	return err
}

// keepPrivate creates a destination that is a directory so that only its owner can enter it, or warns of one that
// is open to everybody. A copy has all records, and the keys that users log in with.
func keepPrivate(cmd *cobra.Command, url string) error {
	const ownerOnly, parents, others = 0o700, 0o755, 0o001

	target, err := storeurl.Parse(url)
	if err != nil || target.File == "" {
		return err
	}

	dir := filepath.Clean(target.File)
	info, err := os.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return errors.Join(os.MkdirAll(filepath.Dir(dir), parents), os.MkdirAll(dir, ownerOnly))
	}

	if err == nil && info.Mode()&others != 0 {
		cmd.PrintErrf("warning: %s is open to other accounts, and the copy has all records and the users' SCRAM keys: close it with `chmod o-rwx`\n", dir)
	}
	return err
}

// checkApart refuses a store within another one: whoever deletes the outer one loses both.
func checkApart(from, to object.Store) error {
	place := func(store object.Store) string {
		url, _, _ := strings.Cut(store.String(), "?")
		return strings.TrimSuffix(url, "/") + "/"
	}

	// s3:// stores get only a warning, from warnIfNested.
	a, b := place(from), place(to)
	if a != b && !strings.HasPrefix(a, "s3:") && (strings.HasPrefix(a, b) || strings.HasPrefix(b, a)) {
		return fmt.Errorf("%s and %s lie within each other, so deleting one deletes both: choose a place beside it", from, to)
	}
	return nil
}

func (c *copying) copy(cmd *cobra.Command, o restore.CopyOptions, log *copyLog) error {
	ctx, copier := cmd.Context(), restore.NewCopier(o)
	stop := log.showProgress(ctx, copier.Progress)
	defer stop()
	if c.follow {
		return followCopy(ctx, copier, log)
	}

	point, err := copyUntilFresh(ctx, copier)
	stop()
	if ctx.Err() != nil {
		return cli.Interrupted{Cause: errors.New("the copy was interrupted: the same command goes on from here")}
	}
	if err != nil {
		return err
	}
	return c.print(cmd, o.To, point, copier.Progress())
}

func copyUntilFresh(ctx context.Context, copier *restore.Copier) (point restore.CopyPoint, err error) {
	for range copyRoundsMax {
		began := time.Now()
		point, err = copier.Round(ctx)
		if err != nil || time.Since(began) < copyFreshWithin {
			break
		}
	}
	return point, err
}

func followCopy(ctx context.Context, copier *restore.Copier, log *copyLog) error {
	var first sync.Once
	err := copier.Follow(ctx, func(p restore.CopyPoint) {
		first.Do(func() {
			log.say("the copy has checkpoint %d and the segments since; following the source", p.Checkpoint)
		})
	})
	if ctx.Err() != nil {
		return nil // being stopped is how it ends
	}
	return err
}

func (c *copying) print(cmd *cobra.Command, to object.Store, point restore.CopyPoint, progress restore.CopyProgress) error {
	result := struct {
		Store        string    `json:"store"`
		Checkpoint   uint64    `json:"checkpoint"`
		CheckpointAt time.Time `json:"checkpoint_at"`
		AsOf         time.Time `json:"as_of"`
		Objects      int64     `json:"objects"`
		Bytes        int64     `json:"bytes"`
	}{to.String(), point.Checkpoint, point.CheckpointAt, point.AsOf, progress.Objects, progress.Bytes}

	return c.output.Print(cmd, result, func(out io.Writer) error {
		cli.Field(out, "copy", result.Store)
		cli.Field(out, "copied", fmt.Sprintf("%s, %s", counted(result.Objects, "object"), byteSize(result.Bytes)))
		cli.Field(out, "checkpoint", fmt.Sprintf("%d, of %s", result.Checkpoint, result.CheckpointAt.Format(time.RFC3339)))
		cli.Field(out, "as of", result.AsOf.Format(time.RFC3339))
		return nil
	})
}

func (c *copying) runVerify(cmd *cobra.Command, copier *restore.Copier) error {
	found, err := copier.Verify(cmd.Context())
	if err != nil {
		return err
	}

	err = c.output.Print(cmd, found, func(out io.Writer) error {
		cli.Field(out, "checkpoint", found.Checkpoint)
		cli.Field(out, "verified", counted(found.Objects, "object"))
		cli.Field(out, "repaired", counted(found.Repaired, "object"))
		return nil
	})
	if err == nil && found.Lost > 0 {
		err = fmt.Errorf("%s could not be repaired, as said above: `thermocline restore --store` with the copy's URL and --dry-run names the records", counted(found.Lost, "object"))
	}
	return err
}

// copyLog writes a copier's messages and its progress.
type copyLog struct {
	mu  sync.Mutex
	out io.Writer
}

// clearLine takes a terminal's cursor to the start of an empty line.
const clearLine = "\r\033[K"

func (l *copyLog) say(format string, args ...any) { l.write(fmt.Sprintf(format, args...) + "\n") }

func (l *copyLog) write(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if cli.IsTerminal(l.out) {
		text = clearLine + text
	}
	_, _ = fmt.Fprint(l.out, text) // a log that fails must not end a copy
}

// showProgress reports on rounds that take long, until stop is called.
func (l *copyLog) showProgress(ctx context.Context, progress func() restore.CopyProgress) (stop func()) {
	pause, end := copyProgressEvery, "\n"
	if cli.IsTerminal(l.out) {
		pause, end = time.Second, ""
	}

	ctx, cancel := context.WithCancel(ctx)
	var shown sync.WaitGroup
	shown.Go(func() {
		for sleep.For(ctx, pause) {
			if p := progress(); p.Left >= time.Second {
				l.write(copyProgressLine(p) + end)
			} else {
				l.write("")
			}
		}
		l.write("")
	})

	return func() {
		cancel()
		shown.Wait()
	}
}

func copyProgressLine(p restore.CopyProgress) string {
	const percent = 100
	return fmt.Sprintf("copied %s of about %s (%d%%), %v left", byteSize(p.Done), byteSize(p.Total), percent*p.Done/p.Total, p.Left.Round(time.Second))
}
