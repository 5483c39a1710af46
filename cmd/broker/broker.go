package broker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"time"

	"thermocline/cmd/certs"
	"thermocline/cmd/config"
	"thermocline/cmd/console/survey"
	"thermocline/cmd/datadir"
	"thermocline/cmd/listeners"
	"thermocline/cmd/observe"
	"thermocline/cmd/tracing"
	"thermocline/index"
	"thermocline/ingest"
	"thermocline/ingest/archive"
	"thermocline/ingest/headroom"
	"thermocline/ingest/insync/witness"
	"thermocline/ingest/partition"
	"thermocline/ingest/reader"
	"thermocline/ingest/repair"
	"thermocline/ingest/replacement"
	"thermocline/ingest/replica"
	"thermocline/ingest/restore"
	"thermocline/ingest/sealing"
	"thermocline/ingest/upkeep"
	"thermocline/metadata"
	"thermocline/metadata/controller"
	"thermocline/metadata/settings"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/trace"
	"thermocline/wal/transport"
	"thermocline/wal/vfs"
	"thermocline/wal/vfs/system"
)

const (
	// idleBufferBytes of payload buffers are kept beside a full tail cache, and trimEvery
	// says how long one is kept that nobody needs. Each upload frees a segment's buffers, and
	// the next segment takes up to tiering.segment.ms to need them all again.
	idleBufferBytes = 64 << 20
	trimEvery       = time.Minute
	// closeTimeout bounds each part's clean stop.
	closeTimeout = 10 * time.Second
	// deregisterWithin bounds giving the registration back: an etcd that is there
	// answers in milliseconds, one that is away must not hold up the stop.
	deregisterWithin = 2 * time.Second
)

// Options are what a broker is made from.
type Options struct {
	Config config.Config
	// Metadata is the store that the broker and its cluster share. It stays
	// the caller's: close it after the broker.
	Metadata metadata.Store
	// DatabaseSize is the size and the bound of the embedded etcd's database, in
	// bytes; nil without.
	DatabaseSize func() (used, bound int64)
	// EtcdCommitted is the id of the embedded etcd and its committed index; nil without.
	EtcdCommitted func() (cluster string, index uint64)
	// EtcdMember is the id of this broker's member of it.
	EtcdMember string
	// Etcd takes the place of EtcdCommitted and EtcdMember where the members may change; nil without.
	Etcd EmbeddedEtcd
	// Uploads and Cold are the object store, opened twice, so that reading old
	// data never waits behind uploads. They stay the caller's too.
	Uploads, Cold object.Store
	// Certs are those that Config names, nil if none; the caller's as well.
	Certs  *certs.Keeper
	Logger *slog.Logger
	// CheckFiles fails if the next start could not read its configuration; nil if none is read.
	CheckFiles func() error
	// Waiting, unless nil, is told why the start waits for its store, and gets nil when that is over.
	Waiting func(reason error)

	// disk replaces data.dir in tests.
	disk vfs.FS
	// drill leaves the store as it is: no retention, compaction, deletion or tables.
	drill bool
}

// Broker is one running broker.
type Broker struct {
	cfg     config.Config
	id      metadata.BrokerID
	replica metadata.ReplicaID
	dir     *datadir.Dir
	log     *slog.Logger
	store   metadata.Store
	view    *metadata.View
	// settings are those of the file, and what was changed at run time.
	settings *settings.InForce
	certs    *certs.Keeper

	writer   diskLog
	buffers  *shard.Buffers
	replicas *replica.Replicas
	peers    *transport.Transport
	storage
	instruments
	readers  readers
	replacer *replacement.Replacer
	coordinators

	registration *metadata.Registration
	office       *controller.Controller
	server       *ingest.Server
	listeners    *listeners.Set

	ctx    context.Context // ends when Close begins
	cancel context.CancelFunc
	work   sync.WaitGroup
	failed chan error
}

// readers is what goes between readers and leaders.
type readers struct {
	// leaders are set with role: reader, where there is neither dir, writer nor peers.
	leaders *reader.Leaders
	visits  reader.Visits
}

// instruments are where the parts tell what they do.
type instruments struct {
	shardStats *shard.Stats
	tracer     *trace.Tracer // nil without tracing.endpoint
	stopTracer func()
	station    *survey.Station
	observed   observe.Broker
	etcd       embeddedEtcd
}

// storage is the object store and the parts that use it.
type storage struct {
	uploads  *archive.Guarded
	cold     object.Store
	marker   *marker.Marker
	witness  *witness.Witness
	newest   *archive.Newest
	sealing  *sealing.Sealing
	reader   *index.Reader
	archiver *archive.Archiver
	upkeep   *upkeep.Upkeep
	movers   movers
}

// diskLog is a broker's log; that of a reader, which has none, never fails.
type diskLog struct {
	*wal.Writer
	headroom headroom.Watch
	repairer *repair.Repairer
}

// Failed is closed when the log is out of service.
func (l *diskLog) Failed() <-chan struct{} {
	if l.Writer == nil {
		return nil
	}
	return l.Writer.Failed()
}

func (l *diskLog) hangs() bool { return l.headroom.Hanging() > 0 }

// Start starts a broker and returns once it takes part: its log is recovered,
// it is registered, and it accepts clients. On an error everything that was
// started is stopped again.
func Start(ctx context.Context, o Options) (*Broker, error) {
	tracer, stopTracer, err := tracing.Start(settings.NewValues(nil, nil, o.Config.Values()), Version, o.Logger)
	if err != nil {
		return nil, err
	}
	b := &Broker{
		cfg: o.Config, id: metadata.BrokerID(o.Config.NodeID), log: o.Logger.With("broker", o.Config.NodeID),
		store: o.Metadata, certs: o.Certs, storage: storage{uploads: &archive.Guarded{Store: o.Uploads}, cold: o.Cold},
		instruments: instruments{shardStats: &shard.Stats{}, tracer: tracer, stopTracer: stopTracer, etcd: embeddedEtcd{o.Etcd, o.DatabaseSize}},
		buffers:     shard.NewBuffers(int(o.Config.TailCacheBytes)+idleBufferBytes, false),
		failed:      make(chan error, 1),
	}
	b.listeners = listeners.New(&b.cfg, o.Certs, b.log)
	b.ctx, b.cancel = context.WithCancel(context.Background())
	b.work.Go(func() { system.LogFallbacks(b.ctx, b.log) })
	start := func() error { return b.start(ctx, o) }
	if o.Config.Role == config.Reader {
		start = func() error { return b.startReader(ctx) }
	}
	if err := start(); err != nil {
		return nil, errors.Join(fmt.Errorf("broker %d: %w", o.Config.NodeID, err), b.Close())
	}
	return b, nil
}

func (b *Broker) start(ctx context.Context, o Options) error {
	var err error
	b.dir, err = datadir.Open(datadir.Options{
		Path: b.cfg.DataDir, Node: b.id, FS: o.disk, FileBytes: int64(b.cfg.WALFileBytes), MaxBytes: int64(b.cfg.WALMaxBytes), Logger: b.log,
		Linger: settings.NewValues(nil, nil, b.cfg.Values()).Millis("wal.linger.ms"), MaxPercent: b.cfg.WALMaxPercent(),
	})
	if err != nil {
		return err
	}
	clusterID, err := b.joinCluster(ctx, checkedFirst{o.Uploads}, o.Waiting)
	if err != nil {
		return errors.Join(b.dir.Damage(), err)
	}
	raiseFence(b)
	if err := b.checkStore(ctx, clusterID); err != nil {
		return errors.Join(b.dir.Damage(), err)
	}
	if err := b.dir.Judge(ctx, b.view, b.store); err != nil {
		return err
	}
	b.replica, b.writer.Writer = b.dir.Replica(), b.dir.Log()
	b.witness = witness.New(witness.Options{
		Cluster: clusterID, Broker: b.id, Replica: b.replica, View: b.view, Store: b.uploads, StoreKnown: b.marker.Known(),
		Directory: datadir.Origin(b.cfg.DataDir), Recovered: b.dir.Recovered(),
		Replicas: func() []*replica.Replica { return b.replicas.All() }, Etcd: o.EtcdCommitted, EtcdMember: o.EtcdMember, EtcdNode: o.Etcd, Logger: b.log,
	})
	if err := b.makeReplicas(clusterID, o.drill); err != nil {
		return err
	}
	peerAddr, err := b.startPeers(ctx, clusterID, o.CheckFiles)
	if err != nil {
		return err
	}
	if err := b.listeners.Listen(); err != nil {
		return err
	}
	if err := b.markRetention(ctx); err != nil {
		return err
	}
	if err := b.register(ctx, peerAddr); err != nil {
		return err
	}
	b.coordinators.run(b.ctx, b.view, &b.work)
	b.work.Go(func() { b.replicas.Run(b.ctx) })
	b.work.Go(func() { b.replicas.Pulse.Run(b.ctx, b.peers) })
	b.work.Go(func() { b.witness.Run(b.ctx) })
	b.work.Go(func() { b.writer.repairer.Run(b.ctx) })
	b.work.Go(func() { b.writer.repairer.Scrub(b.ctx, repair.ScrubPause) })
	b.work.Go(func() { b.replacer.Run(b.ctx) })
	b.work.Go(func() { b.forgetPeers(b.ctx) })
	b.work.Go(b.trimBuffers)
	b.work.Go(func() { b.writer.headroom.Run(b.ctx, &b.writer, b.sealing.Blocked, b.log) })
	b.work.Go(func() { b.writer.headroom.Probe(b.ctx, &b.writer, b.dir.FS(), datadir.LogDir) })
	if err := b.startOffice(); err != nil {
		return err
	}
	b.work.Go(func() {
		if b.witness.Wait(b.ctx) && !o.drill {
			b.archiver.Run(b.ctx)
		}
	})
	b.work.Go(func() {
		if !o.drill && b.awaitUpkeep(b.ctx) {
			b.upkeep.Tables.Run(b.ctx)
		}
	})
	b.work.Go(b.watchParts)
	b.work.Go(func() { observe.LogChanges(b.ctx, b.id, b.view, b.replicas, b.log) })
	awaitFence(ctx, b)
	if err := b.serveKafka(ctx); err != nil {
		return err
	}
	b.work.Go(b.watchReach)
	return nil
}

// joinCluster reads or founds the cluster, and binds the data directory to it.
func (b *Broker) joinCluster(ctx context.Context, objects object.Store, waiting func(error)) (string, error) {
	if waiting == nil {
		waiting = func(error) {}
	}
	err := metadata.Retry(ctx, b.log, func(ctx context.Context) error {
		return datadir.Vacant(ctx, b.store, b.id, b.dir.Replica())
	})
	if errors.Is(err, datadir.ErrNumberInUse) {
		return "", err // what else keeps it from being this broker passes, or registration says it
	}

	var info metadata.ClusterInfo
	err = metadata.Retry(ctx, b.log, func(ctx context.Context) (err error) {
		proposed := metadata.ClusterInfo{ID: newClusterID(), Created: time.Now(), Owner: rand.Text()}
		if b.ownStore() {
			info, err = metadata.EnsureCluster(ctx, b.store, proposed)
		} else {
			info, err = restore.FoundReporting(ctx, objects, b.store, proposed, b.log, waiting)
			waiting(nil)
		}
		return err
	})
	if err != nil {
		return "", err
	}
	if err := keepDefaults(ctx, b, info.Restored); err != nil {
		return "", err
	}
	isNew := !datadir.TookPart(b.cfg.DataDir)
	if err := b.dir.Join(info.Life()); err != nil {
		return "", err
	}
	if err := b.openView(ctx); err != nil {
		return "", err
	}

	warnOfDefaults(b, info.Restored, isNew)
	return info.ID, nil
}

// openView begins to follow the metadata, and what is set in them.
func (b *Broker) openView(ctx context.Context) error {
	err := metadata.Retry(ctx, b.log, func(ctx context.Context) (err error) {
		// Else it would wait to register with its ports open, and clients would wait there.
		if err := metadata.TryLease(ctx, b.store); err != nil {
			return err
		}
		b.view, err = metadata.OpenView(ctx, b.store, metadata.ViewOptions{Logger: b.log, CheckRoomEvery: checkRoomEvery(b.cfg.EtcdEndpoints)})
		return err
	})
	b.uploads.View = b.view
	b.settings = &settings.InForce{
		File: b.cfg.Values(), Self: strconv.Itoa(int(b.id)), Version: func() int64 { return b.view.ConfigVersion() },
		Config: func(broker string) map[string]string { return b.view.Config(metadata.BrokerConfig, broker).Config },
	}
	return err
}

// newClusterID proposes an id in the form that Kafka's tools expect: 22
// characters of URL-safe base64.
func newClusterID() string { return rand.Text()[:22] }

func (b *Broker) register(ctx context.Context, peerAddr string) error {
	at := b.listeners.Endpoints()
	var err error
	b.registration, err = metadata.Register(ctx, b.store, metadata.RegisterOptions{
		Broker: metadata.Broker{
			ID: b.id, Replica: b.replica, Rack: b.cfg.Rack, KafkaHost: at[0].Host, KafkaPort: at[0].Port, Listeners: at, PeerAddr: peerAddr,
			PeerVersion: transport.Version, StateVersion: partition.Version, Version: Version,
			KnowsReaders: true, AcksInSync: b.cfg.AcksInSync(), AcksLeased: b.cfg.AcksLeased(), Reader: b.readers.leaders != nil,
			EtcdAddr: b.etcd.addr(), ReadsNextStore: b.readers.leaders != nil && marker.FollowerOf(b.uploads).ReadsNext(ctx),
			CacheLease: cacheLease(&b.cfg), KeptStoreURL: b.marker.Kept(),
		},
		Logger: b.log,
	})
	if err == nil {
		b.etcd.follow(b.ctx, b.view, b.wishes, b.writer.hangs)
	}
	return err
}

// Version is what brokers register with.
const Version = "0.4.0"

func (b *Broker) startOffice() error {
	var err error
	b.office, err = controller.New(controller.Config{
		Store: b.store, View: b.view, Registration: b.registration, Wishes: b.wishes, EtcdMembers: b.etcd.members,
		InitialBrokers: b.cfg.ClusterBrokers, ShardsPerBroker: b.cfg.ShardsPerBroker, ShardReplicas: b.cfg.ShardReplicas,
		Logger: b.log,
	})
	if err != nil {
		return err
	}
	b.work.Go(func() { b.office.Run(b.ctx) })
	b.work.Go(func() { b.replicas.BringLeadersHome(b.ctx, b.sealing.CatchingUp) })
	return nil
}

// trimBuffers hands idle payload buffers back to the collector.
func (b *Broker) trimBuffers() {
	tick := time.NewTicker(trimEvery)
	defer tick.Stop()
	for {
		select {
		case <-b.ctx.Done():
			return
		case <-tick.C:
			b.buffers.Trim()
		}
	}
}

// watchParts ends the broker when a part has failed for good. A log out of
// service does not: the other brokers go on, the state says why, and a Service
// opens the broker anew.
func (b *Broker) watchParts() {
	for log := b.writer.Failed(); ; log = nil {
		select {
		case <-b.ctx.Done():
			return
		case <-b.registration.Done():
			if err := b.registration.Err(); err != nil {
				b.fail(fmt.Errorf("registration ended: %w", err))
			}
			return
		case <-log:
			b.replicas.Fail(b.writer.Err())
		}
	}
}

func (b *Broker) fail(err error) {
	select {
	case b.failed <- err:
	default:
	}
}

// Failed delivers what ended the broker from inside.
func (b *Broker) Failed() <-chan error { return b.failed }

// Close stops the broker in the reverse order of its start: clients first,
// then leadership is handed over, then the log is closed.
func (b *Broker) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	var errs []error
	if b.server != nil {
		b.server.AnnounceStop(ctx)
	}
	if b.registration != nil {
		errs = append(errs, b.deregister(ctx))
	}
	if b.replicas != nil {
		b.replicas.Close(ctx)
	}
	if b.server != nil {
		errs = append(errs, b.server.Close(ctx))
	}
	b.listeners.Close()
	b.cancel()
	b.work.Wait()
	if b.witness != nil {
		b.witness.Close()
	}
	b.stopTracer()
	if b.transactions.peers != nil {
		b.transactions.peers.Close()
	}
	if b.peers != nil {
		errs = append(errs, b.peers.Close())
	}
	if b.reader != nil {
		b.reader.Close()
	}
	if b.dir != nil {
		errs = append(errs, b.dir.Close())
	}
	if b.view != nil {
		b.view.Close()
	}
	return errors.Join(errs...)
}

// deregister gives the lease back, so that clients and brokers know at once. That
// the metadata store is away is no reason not to stop in good order: nobody renews
// the lease any more, and it runs out by itself.
func (b *Broker) deregister(ctx context.Context) error {
	within, cancel := context.WithTimeout(ctx, deregisterWithin)
	defer cancel()
	err := b.registration.Close(within)
	if errors.Is(err, metadata.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
		b.log.Warn("the metadata store does not respond: this broker stops anyway, and counts as alive until its lease expires",
			"lease", metadata.DefaultLeaseTTL, "error", err)
		return nil
	}
	return err
}
