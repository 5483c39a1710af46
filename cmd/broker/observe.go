package broker

import (
	"context"
	"net"

	"thermocline/cmd/config"
	"thermocline/cmd/console/survey"
	"thermocline/cmd/observe"
	"thermocline/ingest/fetch"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/ingest/upkeep/tables"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/wal/transport"
)

// Ready tells whether the broker takes part in full; else the error says why not.
func (b *Broker) Ready() error { return b.observed.Ready() }

// Status describes the broker.
func (b *Broker) Status() observe.Status { return b.observed.Status() }

// observeParts shows the parts to package observe, once all are made.
func (b *Broker) observeParts() {
	b.observed = observe.Broker{
		ID: b.id, Replica: b.replica, Config: &b.cfg, Settings: b.settings, Certs: b.certs,
		View: b.view, Registration: b.registration, Office: b.office, DatabaseSize: b.etcd.databaseSize, Etcd: b.etcd.node,
		Replicas: b.replicas, Replacer: b.replacer, Buffers: b.buffers, ShardStats: b.shardStats, Peers: b.peers, Leaders: b.readers.leaders,
		Exporter: survey.NewExporter(b.station, exportOptions(b.settings.Values())),
		Disk:     observe.Disk{Dir: b.dir, Log: b.writer.Writer, Headroom: &b.writer.headroom, Repairer: b.writer.repairer},
		Store: observe.Store{
			Uploads: b.uploads, Cold: b.cold, Marker: b.marker, Sealing: b.sealing, Reader: b.reader, Archiver: b.archiver, Upkeep: b.upkeep,
			Moves: &b.movers.stats, Tables: b.upkeep.Tables, Schemas: b.station.Schemas(), Copy: watchCopy(b), Fence: b.fence(),
		},
		Clients: observe.Clients{
			Addr: b.KafkaAddr(), Server: b.server, Logins: b.listeners.Logins(),
			Groups: b.groups, Transactions: b.transactions.Transactions, Accord: b.transactions.Accord,
		},
	}
}

func exportOptions(v *settings.Values) survey.ExportOptions {
	return survey.ExportOptions{Groups: int(v.Int("metrics.max.groups")), Topics: int(v.Int("metrics.max.topics")), Handover: v.Millis("metrics.handover.ms")}
}

// watchCopy begins to look at the store's copy. It returns nil without store.copy.url.
func watchCopy(b *Broker) *restore.CopyWatcher {
	w := restore.NewCopyWatcher(b.cfg.Get("store.copy.url"), b.view.Cluster().Info.ID)
	w.OfLife(b.view.Cluster().Info.Owner)
	b.work.Go(func() { w.Run(b.ctx) })
	return w
}

// newStation makes a broker's part in what consoles show. Other brokers are asked over lines.
func (b *Broker) newStation(lines transport.Options, checkFiles func() error) *survey.Station {
	o := survey.Options{
		Self: b.id, View: b.view, Replicas: b.replicas, Cold: b.reader, Store: b.uploads, Upkeep: b.upkeep, Lines: lines, Logger: b.log,
		Report: b.observed.Report, Counters: b.observed.Counters, Retired: b.observed.Retired, Kept: b.keptText, Schemas: openSchemas(b),
		Tables: tables.Bucket{Store: b.cold, Cluster: lines.ClusterID},
		Listener: func() survey.Listener {
			first := b.listeners.First()
			return survey.Listener{Address: first.Advertised.String(), TLS: first.Protocol.TLS(), SASL: first.Protocol.SASL()}
		},
		ServeKafka:  func(conn net.Conn, principal string) { b.server.ServeAs(conn, wire.Principal{Name: principal}) },
		EtcdMembers: b.etcd.members, OwnStore: b.ownStore(),
		Files: func(ctx context.Context) []survey.File { return observe.Files(ctx, &b.observed, b.log) },
	}
	o.LaxSchemas = laxSchemas(&b.cfg)
	o.ShareReport = func(group string) map[partition.Key]fetch.ShareReport { return b.server.ShareReport(group) }
	if b.cfg.Role != config.Reader {
		o.ShardReplicas = b.cfg.ShardReplicas
		o.TryWrite = func(ctx context.Context) error { return tryWrite(ctx, b.uploads) }
	}
	o.Start.Metadata = b.store
	o.Start.CheckFiles = checkFiles
	o.Start.Reloads = []func(context.Context) error{
		func(context.Context) error { return b.certs.Reload() },
		func(ctx context.Context) error { return b.listeners.Logins().ReloadKeys(ctx) },
		func(ctx context.Context) error { return reopenStore(ctx, b.uploads) },
	}
	o.Acks = &survey.Acks{
		MinInsync:  func(t *metadata.Topic) int { return b.settings.Values().Topic(t.Config).MinInsync },
		MostCopies: func() int { return b.server.MostCopies() },
	}
	if b.dir != nil {
		o.Dir = b.cfg.DataDir
	}
	return survey.New(b.ctx, o)
}
