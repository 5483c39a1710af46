package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"thermocline/cmd/cli"
	"thermocline/cmd/config"
	"thermocline/cmd/console"
	"thermocline/cmd/console/survey"
	"thermocline/ingest/restore"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
)

// pauseLimitMin leaves time for the brokers to notice a pause, and to report it.
const pauseLimitMin = 5 * time.Second

// moving is one run of `store move`.
type moving struct {
	file, from, to, bandwidth string
	giveUp, quick             bool
	options                   restore.MoveOptions
	brokers                   console.Link
	output                    cli.Output
}

func storeMove() *cobra.Command {
	var m moving
	cmd := &cobra.Command{
		Use:   "move --config FILE",
		Short: "Move a running cluster to another store",
		Long: `Move a running cluster to another store, bucket or prefix, with its tables. Clients go on.

First set store.next.url on every broker and reader, and restart them one after the
other. This command then copies the objects, has the brokers pause their uploads,
copies the rest, and has them go on in the new store. Meanwhile records wait in the
brokers' logs. It needs keys that may write to both stores, and an administrator.

It ends with exit code 0 once it has checked that the old store may be retired.
It can be stopped at any time, and goes on when it is run again. If it is killed
during the pause, the brokers end that after --pause-limit.`,
		Example: `  thermocline store move --config /etc/thermocline/broker.yaml
  thermocline store move --http b1:9644 --bandwidth 100MB \
    --from 'minio://a.example:9000/events?secure=true&credentials=/etc/a.keys' \
    --to 's3://events?endpoint=https://b.example&credentials=/etc/b.keys'`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return m.run(cmd) },
	}

	flags := cmd.Flags()
	flags.StringVar(&m.file, "config", "", "the configuration file (YAML) of the broker on this machine: it gives both URLs, the address and the certificate")
	addStoreFlag(cmd, &m.from, "instead of --config, the brokers' store.url")
	flags.StringVar(&m.to, "to", "", "instead of --config, the brokers' store.next.url: an empty bucket, prefix or directory")
	flags.StringVar(&m.bandwidth, "bandwidth", "", "the most to read in a second, for example 50MB (default: no limit)")
	flags.IntVar(&m.options.Parallel, "parallel", restore.DefaultCopyParallel, "how many objects are copied at the same time")
	flags.DurationVar(&m.options.PauseLimit, "pause-limit", restore.DefaultPauseLimit, "how long uploads may be paused for the last objects")
	flags.BoolVar(&m.options.AcceptLoss, "accept-loss", false, "go on although objects in the old store are damaged; they are left out")
	flags.BoolVar(&m.quick, "quick", false, "at the end check only the objects' sizes, instead of having the brokers read all records from the new store")
	flags.BoolVar(&m.giveUp, "give-up", false, "instead of moving, end a move that has begun, and its pause")
	m.brokers.AddFlags(cmd)
	m.output.AddFlag(cmd)
	return cmd
}

func (m *moving) check() (err error) {
	if m.file != "" {
		if m.from != "" || m.to != "" {
			return errors.New("--config names both stores: leave out either it, or --from and --to")
		}
		c, err := config.Load(m.file, os.LookupEnv, nil)
		if err != nil {
			return err
		}
		m.from, m.to = c.Store(), c.NextStore()
	}

	switch {
	case m.file != "" && m.to == "" && !m.giveUp:
		return fmt.Errorf("%s has no store.next.url that differs from store.url: set it on every broker, and restart them one after the other", m.file)
	case m.from == "" || m.to == "" && !m.giveUp:
		return errors.New("name both stores: with --config and a broker's file, or with --from and --to")
	case m.options.PauseLimit < pauseLimitMin:
		return fmt.Errorf("--pause-limit: expected at least %v, found %v", pauseLimitMin, m.options.PauseLimit)
	}

	if err := checkTransfer(&m.options.Options, m.bandwidth); err != nil {
		return err
	}
	return m.output.Check()
}

func (m *moving) run(cmd *cobra.Command) (err error) {
	if err := m.check(); err != nil {
		return err
	}

	ctx, o := cmd.Context(), &m.options
	connections := object.Options{MaxConns: 2 * o.Parallel} // listings go on beside the objects
	if o.From, err = storeurl.Open(ctx, m.from, connections); err != nil {
		return fmt.Errorf("the old store: %w", err)
	}
	defer func() { err = errors.Join(err, object.Close(o.From)) }()

	if m.giveUp {
		if err := restore.GiveUpMove(ctx, o.From); err != nil {
			return err
		}
		cmd.PrintErrf("The cluster stays in %s. Keep that store. If store.next.url names another one, remove that setting from the brokers, and empty the other store.\n", o.From)
		return nil
	}

	if o.To, err = storeurl.Open(ctx, m.to, connections); err != nil {
		return fmt.Errorf("the new store: %w", err)
	}
	defer func() { err = errors.Join(err, object.Close(o.To)) }()

	if err := checkApart(o.From, o.To); err != nil {
		return err
	}
	warnIfNested(cmd, m.from, m.to)

	if m.file != "" {
		done, err := m.brokers.UseConfig(cmd, m.file)
		if err != nil {
			return err
		}
		defer done()
	}

	err = m.move(cmd)
	if err != nil && ctx.Err() != nil {
		return cli.Interrupted{Cause: fmt.Errorf("the move was interrupted: keep both stores; the same command goes on from here: %w", err)}
	}
	return err
}

func (m *moving) move(cmd *cobra.Command) error {
	ctx, o := cmd.Context(), m.options

	// Later failures to reach a broker are waited out, but a wrong address or login should not be.
	if _, err := m.brokers.Cluster(ctx); err != nil {
		return err
	}
	if err := m.brokers.CheckMayScrub(ctx); err != nil {
		return fmt.Errorf("this run has changed nothing, since the last check could not run: %w", err)
	}

	log := &copyLog{out: cmd.ErrOrStderr()}
	o.Say, o.Brokers = log.say, m.positions
	mover := restore.NewMover(o)

	stop := log.showProgress(ctx, mover.Progress)
	cluster, err := mover.Move(ctx)
	stop()
	if err != nil {
		return err
	}

	log.say("checking that nothing needs the old store")
	checked, err := retirement{brokers: &m.brokers, store: o.To, old: o.From, cluster: cluster, verify: !m.quick, say: log.say}.check(ctx)
	if err != nil {
		return fmt.Errorf("the cluster uses %s, but KEEP THE OLD STORE until this command succeeds: %w", o.To, err)
	}

	if liesWithin(m.to, m.from) {
		return errHoldsNewStore(o.From, o.To, cluster)
	}

	return m.output.Print(cmd, checked, func(out io.Writer) error {
		cli.Field(out, "store", checked.Store)
		cli.Field(out, "checkpoint", checked.Checkpoint)
		cli.Field(out, "found", fmt.Sprintf("%s, %s", counted(checked.Objects, "object"), counted(checked.Tables, "table")))
		_, err := fmt.Fprintf(out, "\nThe old store %s may be retired.\nOn every broker and reader, make store.next.url the store.url; that needs no restart now.\nIf a copier runs, give it the new URL as --from.\n", o.From)
		return err
	})
}

// positions implements restore.MoveOptions.Brokers.
func (m *moving) positions(ctx context.Context, cluster string) (map[string]*marker.Position, error) {
	c, err := m.brokers.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	if c.ID != cluster {
		return nil, fmt.Errorf("the old store is that of cluster %s, and --http names a broker of cluster %s: %w", cluster, c.ID, restore.ErrCopyRefused)
	}

	positions := map[string]*marker.Position{}
	for _, b := range c.Brokers {
		switch {
		case b.Reader && b.StoreMove == nil:
			positions[fmt.Sprintf("reader %d", b.ID)] = nil
		case b.Reader: // it writes nothing, and follows by itself
		case b.State == survey.Ready || b.State == survey.NotReady:
			positions[fmt.Sprintf("broker %d", b.ID)] = b.StoreMove
		default:
			return nil, fmt.Errorf("broker %d is %s: start it, or drain it if it is gone for good", b.ID, b.State)
		}
	}
	return positions, nil
}
