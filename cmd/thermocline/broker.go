package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"thermocline/cmd/broker"
	"thermocline/cmd/certs"
	"thermocline/cmd/clustercmd"
	"thermocline/cmd/config"
	"thermocline/cmd/datadir"
	"thermocline/cmd/memory"
	"thermocline/metadata"
	"thermocline/metadata/embedded"
	etcdstore "thermocline/metadata/etcd"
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
(THERMOCLINE_NODE_ID for node.id) and flags, each winning over the one before;
'thermocline config show' lists them all with their meanings.

A broker stops cleanly on SIGTERM and SIGINT: it hands its leadership over first.`,
		Example: `  thermocline broker --config broker.yaml
  thermocline broker --node.id=1 --data.dir=/var/lib/thermocline \
      --etcd.endpoints=http://etcd1:2379 --store.url='s3://events/prod?region=eu-west-1'`,
		Args: cobra.NoArgs,
	}
	cmd.Flags().StringVar(&file, "config", "", "configuration file (YAML)")
	overrides := settingFlags(cmd.Flags())
	cmd.AddCommand(clustercmd.Drain())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := config.Load(file, os.LookupEnv, overrides())
		log := newLogger(cmd.ErrOrStderr(), c.LogLevel, c.LogFormat)
		if err != nil && c.LogFormat != "json" {
			return err // a list, for who is at the terminal
		}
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
			err = runBroker(cmd.Context(), c, keeper, log)
		}
		if err != nil && !errors.Is(err, context.Canceled) {
			log.Error("the broker ends", "error", err)
			return errSaid
		}
		return nil
	}
	return cmd
}

// errSaid ends the process with an error that is in the log already.
var errSaid = errors.New("see the log")

func runBroker(ctx context.Context, c config.Config, keeper *certs.Keeper, log *slog.Logger) (err error) {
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
	defer next.outlast(&err)
	if err := checkStore(ctx, &c); err != nil {
		return err
	}
	// Whose directory it is comes before anything that others take notice of.
	dir, err := identify(&c)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // when everything is closed, but for what openParts gives up
	p, err := openParts(ctx, cancel, c, keeper, dir, next, log)
	defer closing(&err, p.close)
	if err != nil {
		return err
	}
	store, objects := p.metadata, p.objects
	o := broker.Options{Config: c, Metadata: store, Uploads: objects.Uploads, Cold: objects.Cold, Certs: keeper, Logger: log}
	if p.member != nil {
		o.DatabaseSize, o.EtcdCommitted, o.EtcdMember = p.member.Space, p.member.Committed, p.member.MemberID()
	}
	b, err := broker.Serve(ctx, o)
	if err != nil {
		return err
	}
	defer closing(&err, func() error {
		if err := b.Close(); err != nil {
			return fmt.Errorf("this broker did not stop in good order; nothing acknowledged is lost, its next start recovers from the log: %w", err)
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
	// member is this broker's member of the embedded etcd, nil without.
	member  *embedded.Server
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

// openMetadata connects to the operator's etcd, or runs this broker's member
// of the embedded one.
func (p *parts) openMetadata(ctx context.Context, c config.Config, dir datadir.Directory, gaveUp func(error), log *slog.Logger) error {
	endpoints := c.EtcdEndpoints
	var peers []string // of the embedded etcd, if that is where endpoints are from
	if len(endpoints) == 0 && !runsMember(&c) {
		err := announceNewcomer(&c, dir, log)
		if err != nil {
			return err
		}
		members, _ := c.InitialCluster() // which is valid
		for _, m := range members {
			peers = append(peers, m.PeerURL)
		}
		if endpoints, err = p.endpointsOf(ctx, peers, log); err != nil {
			return err
		}
	}
	if len(endpoints) > 0 {
		s, err := p.connectEtcd(ctx, &c, endpoints, log)
		if err != nil {
			return err
		}
		looking, stop := context.WithCancel(ctx)
		var look sync.WaitGroup
		look.Go(func() { embedded.MoreEndpoints(looking, peers, p.memberTLS(), endpoints, s.SetEndpoints) })
		p.metadata, p.closers = s, append(p.closers, func() error {
			stop()
			look.Wait()
			return s.Close()
		})
		return nil
	}
	server, err := p.startMember(ctx, c, dir, gaveUp, log)
	if err != nil {
		return err
	}
	s := etcdstore.New(server.Client(), etcdstore.Config{})
	p.member, p.metadata, p.closers = server, s, append(p.closers, server.Close, s.Close)
	return nil
}

// runsMember tells whether a broker has a member of the embedded etcd. Readers have none, nor
// have brokers that were added later. One that had one does not drop it for a mistyped list.
func runsMember(c *config.Config) bool {
	members, _ := c.InitialCluster() // which is valid
	_, missing := os.Stat(filepath.Join(c.DataDir, "etcd"))
	return c.Role != config.Reader && (missing == nil || slices.ContainsFunc(members, func(m config.Member) bool { return m.Node == c.NodeID }))
}

// announceNewcomer says at a broker's first start that it is taken for an added one, which is also
// what a mistyped node.id looks like.
func announceNewcomer(c *config.Config, dir datadir.Directory, log *slog.Logger) error {
	if c.Role == config.Reader || dir.Cluster != "" {
		return nil
	}
	hostname, _ := os.Hostname() // without one, peer.advertised is still compared
	if err := c.CheckNewcomer(hostname); err != nil {
		return err
	}
	log.Warn("node.id is not in etcd.initial.cluster: this broker joins as a further one, and is given shards",
		"node.id", c.NodeID, "etcd.initial.cluster", c.EtcdInitialCluster,
		"if that is a typing error", fmt.Sprintf("run `thermocline broker drain %d`, stop it, empty its data.dir and start it with the right number", c.NodeID))
	return nil
}

// endpointsOf asks the brokers that etcd is embedded in where its clients connect, until
// one answers.
func (p *parts) endpointsOf(ctx context.Context, peers []string, log *slog.Logger) ([]string, error) {
	pause := time.NewTicker(waitingFirst)
	defer pause.Stop()
	for next := time.Now(); ; {
		endpoints, err := embedded.Endpoints(ctx, peers, p.memberTLS())
		if err == nil || ctx.Err() != nil {
			return endpoints, errors.Join(err, ctx.Err())
		}
		if now := time.Now(); !now.Before(next) {
			log.Info("waiting for the embedded etcd of the brokers in etcd.initial.cluster, which this one is not among", "error", err)
			next = now.Add(waitingEvery)
		}
		select {
		case <-ctx.Done():
		case <-pause.C:
		}
	}
}

// memberTLS is how the embedded etcd is spoken to.
func (p *parts) memberTLS() embedded.TLS {
	t := embedded.TLS{Server: p.certs.ForBrokers(), Client: p.certs.ToBrokers()}
	t.Pair, t.Authorities, t.Names = p.certs.EtcdFiles()
	return t
}

func (p *parts) startMember(ctx context.Context, c config.Config, dir datadir.Directory, gaveUp func(error), log *slog.Logger) (*embedded.Server, error) {
	members, err := c.InitialCluster()
	if err != nil {
		return nil, err
	}
	peers := map[string]string{}
	mine := ""
	for _, m := range members {
		name := fmt.Sprintf("etcd%d", m.Node)
		peers[name] = hostOf(m.PeerURL)
		if m.Node == c.NodeID {
			mine = name
		}
	}
	if mine == "" {
		return nil, fmt.Errorf("node.id %d is not in etcd.initial.cluster (%s): add it, or write etcd.endpoints with those members' client URLs", c.NodeID, c.EtcdInitialCluster)
	}
	member := embedded.Config{
		Name: mine, DataDir: filepath.Join(c.DataDir, "etcd"), ClientAddr: hostOf(c.EtcdClientURL),
		PeerAddr: hostOf(c.EtcdPeerURL), InitialCluster: peers, TLS: p.memberTLS(), Logger: calmed(ctx, log), GaveUp: gaveUp,
		Known: dir.Cluster != "", Vacant: func(ctx context.Context, client *clientv3.Client) error {
			store := etcdstore.New(client, etcdstore.Config{})
			defer store.Close()
			err := datadir.Vacant(ctx, store, metadata.BrokerID(c.NodeID), dir.Replica)
			if errors.Is(err, datadir.ErrNumberInUse) {
				return fmt.Errorf("%w: %w", embedded.ErrRefused, err)
			}
			return err
		},
	}
	if p.next != nil {
		stored := &etcdWitness{c: &c, dir: dir}
		member.Committed, member.Copied = stored.committed, stored.copied
	}
	server, err := embedded.Start(ctx, member)
	if err != nil {
		return nil, fmt.Errorf("embedded etcd: %w", err)
	}
	if p.next != nil {
		p.next.member.Store(server)
	}
	for next := waitingFirst; ; next = waitingEvery {
		wait, cancel := context.WithTimeout(ctx, next)
		err := server.WaitReady(wait)
		cancel()
		switch {
		case err == nil:
			return server, nil
		case ctx.Err() != nil:
			return nil, errors.Join(ctx.Err(), server.Close())
		case errors.Is(err, embedded.ErrInUse):
			err = fmt.Errorf("node.id %d is in use by the broker whose etcd answers at %s, as etcd.initial.cluster says: give this one another number, or stop that one first", c.NodeID, peers[mine])
			return nil, errors.Join(err, server.Close())
		case !errors.Is(err, context.DeadlineExceeded):
			return nil, errors.Join(err, server.Close())
		}
		if err := behind(server); err != nil && next == waitingEvery {
			log.Error("this broker does not start", "error", err)
		} else {
			log.Info("waiting for the embedded etcd", "for", server.Waiting())
		}
	}
}
