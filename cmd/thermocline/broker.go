package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"thermocline/cmd/broker"
	"thermocline/cmd/certs"
	"thermocline/cmd/clustercmd"
	"thermocline/cmd/config"
	"thermocline/cmd/console"
	"thermocline/cmd/datadir"
	"thermocline/cmd/memory"
	"thermocline/metadata"
	"thermocline/metadata/embedded"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
)

const (
	// waitingFirst is how soon a broker says what its etcd member waits for, and
	// waitingEvery how often it says so again.
	waitingFirst = time.Second
	waitingEvery = 5 * time.Second
)

func brokerCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "broker",
		Short: "Run one broker",
		Long: `Run one broker of a cluster. Settings come from a YAML file, the environment
(THERMOCLINE_NODE_ID for node.id) and flags, each winning over the one before.
Only the first ones to set are shown here: --help-all lists them all, and
'thermocline config show' prints them as a file.

A broker stops cleanly on SIGTERM and SIGINT: it hands its leadership over first.`,
		Example: `  thermocline broker --config broker.yaml
  thermocline broker --node.id=1 --data.dir=/var/lib/thermocline \
      --etcd.endpoints=http://etcd1:2379 --store.url='s3://events/prod?region=eu-west-1'`,
		Args: cobra.NoArgs,
	}
	cmd.Flags().StringVar(&file, "config", "", "configuration file (YAML)")
	overrides := settingFlags(cmd.Flags())
	cmd.AddCommand(clustercmd.Drain(), console.OKToStopCommand())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := config.Load(file, os.LookupEnv, overrides())
		log := newLogger(cmd.ErrOrStderr(), c.LogLevel, c.LogFormat)
		if err != nil && c.LogFormat != "json" {
			return err // a list, for who is at the terminal
		}
		slog.SetDefault(log) // for the HTTP servers
		var keeper *certs.Keeper
		if err == nil {
			err = bypassProxy(&c, log)
		}
		if err == nil {
			memory.WarnOfContainer(log, c)
			keeper, err = certs.Open(&c, log)
			defer keeper.Close()
		}
		if err == nil {
			err = runBroker(cmd.Context(), c, config.ReadableCheck(file), keeper, log)
		}
		if err != nil && !errors.Is(err, context.Canceled) {
			log.Error("the broker exits after an error", "error", err)
			return errSaid
		}
		return nil
	}
	return cmd
}

// errSaid ends the process with an error that is in the log already.
var errSaid = errors.New("see the log")

func runBroker(ctx context.Context, c config.Config, checkFiles func() error, keeper *certs.Keeper, log *slog.Logger) (err error) {
	memory.Limit(ctx, c)
	var running atomic.Pointer[broker.Service]
	next := &successor{ctx: ctx, log: log, running: &running}
	defer next.await()
	admin, err := broker.StartAdmin(c.HTTPListener, keeper.ForHTTP(), func() error {
		if why := next.ready(); why != nil {
			return why
		}
		if b := running.Load(); b != nil {
			return b.Ready()
		}
		return next.starting()
	}, func() any { return next.status(c.NodeID) })
	if err != nil {
		return fmt.Errorf("http.listener: %w", err)
	}
	defer closing(&err, func() error { return admin.Close(context.Background()) })
	if addr := c.RegistryListener(); addr != "" {
		registry, failed := admin.ServeRegistry(addr, keeper.ForHTTP())
		if failed != nil {
			return fmt.Errorf("schema.registry.listener: %w", failed)
		}
		defer closing(&err, func() error { return registry.Close(context.Background()) })
	}
	defer next.outlast(&err)
	if err := checkStore(ctx, &c); err != nil {
		return err
	}
	// Whose directory it is comes before anything that others take notice of.
	dir, err := identify(&c)
	if err != nil {
		return err
	}
	broker.MakeRoomForLog(&c, log)

	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // when everything is closed, but for what openParts gives up
	p, err := openParts(ctx, cancel, c, keeper, dir, next, log)
	defer closing(&err, p.close)
	if err != nil {
		return err
	}
	store, objects := p.metadata, p.objects
	o := broker.Options{Config: c, Metadata: store, Uploads: objects.Uploads, Cold: objects.Cold, Certs: keeper, Logger: log, CheckFiles: checkFiles}
	o.Waiting = next.noteWaiting
	if p.member != nil {
		o.Etcd, o.DatabaseSize = p.member, p.member.Space
	}
	b, err := broker.Serve(ctx, o)
	if err != nil {
		return err
	}
	defer closing(&err, func() error {
		if err := b.Close(); err != nil {
			return fmt.Errorf("this broker did not stop cleanly; nothing acknowledged is lost, its next start recovers from the log: %w", err)
		}
		return nil
	})
	running.Store(b)
	admin.Export(b)
	admin.Page("/tiering", func() any { return b.Tiering() })
	log.Info("broker started", "kafka", b.KafkaAddr(), "console", admin.URL(), "store", objects.Uploads.String())
	select {
	case <-ctx.Done():
		log.Info("stopping")
		return nil
	case err := <-b.Failed():
		return err
	case <-p.member.Done():
		return p.member.Err()
	}
}

// identify finds out whose the data directory is; a reader has none.
func identify(c *config.Config) (datadir.Directory, error) {
	if c.Role == config.Reader {
		return datadir.Directory{}, nil
	}
	return datadir.Identify(c.DataDir, c.NodeID)
}

// parts are what a broker works with beside its data directory.
type parts struct {
	certs    *certs.Keeper
	metadata metadata.Store
	// member is this broker's part in the embedded etcd, nil without.
	member  *embedded.Node
	objects *broker.Stores
	closers []func() error
	// next is nil where no broker is to run.
	next *successor
}

// openParts opens the object store, whose check takes a dozen requests, while etcd
// is opened, which may have to elect. What is wrong with one ends the start at
// once, by giveUp, whatever the other still waits for. Close the parts also after
// an error.
func openParts(ctx context.Context, giveUp func(), c config.Config, keeper *certs.Keeper, dir datadir.Directory, next *successor, log *slog.Logger) (*parts, error) {
	p := parts{certs: keeper, next: next}
	checked := make(chan error, 1)
	go func() {
		var err error
		if p.objects, err = broker.OpenStores(ctx, c, log); err != nil {
			giveUp()
		}
		checked <- err
	}()
	err := p.openMetadata(ctx, c, dir, next.etcdGaveUp, log)
	if err != nil {
		giveUp()
	}
	wrong := <-checked
	if wrong == nil {
		p.closers = append(p.closers, p.objects.Close)
	}
	if err == nil || errors.Is(err, context.Canceled) && wrong != nil {
		err = wrong // the cause, where one was given up for the other
	}
	return &p, err
}

// close closes the parts, in the reverse order of their use.
func (p *parts) close() error {
	var errs []error
	for _, close := range slices.Backward(p.closers) {
		errs = append(errs, close())
	}
	return errors.Join(errs...)
}

// checkStore finds a wrong URL and missing credentials before etcd, which may
// have to wait for other machines, is begun. It sends no request.
func checkStore(ctx context.Context, c *config.Config) error {
	s, err := storeurl.Open(ctx, c.Store(), object.Options{})
	if err != nil {
		return c.StoreError(err)
	}
	return object.Close(s)
}

// closing joins the error of a deferred close to the function's own.
func closing(err *error, close func() error) {
	*err = errors.Join(*err, close())
}
