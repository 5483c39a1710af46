package broker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"syscall"

	"thermocline/ingest"
	"thermocline/metadata"
	"thermocline/metadata/controller"
)

// serveKafka opens the doors to clients.
func (b *Broker) serveKafka(ctx context.Context) error {
	topics, err := controller.NewTopics(controller.TopicsConfig{
		Store: b.store, View: b.view, ShardReplicas: b.cfg.ShardReplicas, DefaultPartitions: b.cfg.NumPartitions,
		NewID: func() (metadata.TopicID, error) { return metadata.NewTopicID(rand.Reader) },
	})
	if err != nil {
		return err
	}
	c := &cluster{self: b.id, view: b.view, readers: readers{view: b.view}, topics: topics, replicas: b.replicas, store: b.store, leaders: b.leaders}
	c.office, c.wishes, c.lines = b.office, b.wishes, b.coordinators.lines
	if b.leaders != nil {
		c.own = b.registration.Broker
	} else {
		c.asks = b.peers.Asks
	}
	cfg := b.ingestConfig()
	if cfg.Access, err = openAccess(b); err != nil {
		return err
	}
	if err := b.openLogins(ctx, &b.cfg, c, cfg.Access.Audit, b.log); err != nil {
		return err
	}
	b.server, err = ingest.NewServer(cfg, c, served{b.replicas}, b.reader, b.groups, b.transactions)
	if err != nil {
		return err
	}
	b.work.Go(func() { b.server.Yield(b.ctx) })
	b.work.Go(b.station.Run)
	for _, p := range b.ports {
		b.work.Go(func() {
			if err := b.server.Serve(p.socket, b.protection(p, &b.cfg)); err != nil && !errors.Is(err, ingest.ErrServerClosed) && !errors.Is(err, net.ErrClosed) && b.ctx.Err() == nil {
				b.fail(fmt.Errorf("listener %s: %w", p.Name, err))
			}
		})
	}
	return nil
}

// clientSockets is how many connections of clients there may be: half of the files
// that the process may open. A log that cannot open its next file is out of
// service, so that it must not be clients who take the last one.
func clientSockets() int {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return math.MaxInt32
	}
	return int(min(l.Cur/2, math.MaxInt32))
}

func (b *Broker) ingestConfig() ingest.Config {
	file := b.cfg.Values()
	file["store.url"] = b.uploads.String() // without secrets: clients see it
	c := ingest.NewConfig(file)
	if c.Sockets = clientSockets(); c.Sockets < b.cfg.MaxConnections {
		b.log.Info("the process may open too few files for max.connections: raise its limit (ulimit -n)", "max.connections", b.cfg.MaxConnections, "taken", c.Sockets)
	}
	c.ReplicationFactor = int16(b.cfg.ReplicationFactor) // 0: as many as the shards have by then
	c.ColdPace = b.reader.Pace()
	c.StoreName = b.uploads.String()
	c.Logger, c.Tracer = b.log, b.tracer
	if h, ok := b.log.Handler().(Leveled); ok {
		c.LogLevel = h.LevelVar()
	}
	if b.leaders != nil {
		c.Leaders = b.leaders
		return c
	}
	c.Volume = func() (total, free int64) {
		t, f, err := b.dir.FS().Space(".")
		if err != nil {
			return -1, -1
		}
		return int64(t), int64(f)
	}
	return c
}

// Leveled is a log handler whose level can be changed while it is used: then
// clients may change it.
type Leveled interface {
	slog.Handler
	LevelVar() *slog.LevelVar
}
