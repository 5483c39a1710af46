package broker

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"path/filepath"
	"strings"

	"thermocline/cmd/admin"
	"thermocline/cmd/admin/gate"
	"thermocline/cmd/config"
	"thermocline/cmd/registry"
	"thermocline/ingest/restore"
	"thermocline/ingest/upkeep"
	"thermocline/tiering/schemalog"
)

// registryConnections bounds those of the registry's port. Every producer and consumer may keep one.
const registryConnections = 1024

// openSchemas gives a broker its access to the schema registry. Without a listener it is read only
// once the console needs it.
func openSchemas(b *Broker) *schemalog.Log {
	info := b.view.Cluster().Info
	o := schemalog.Options{
		Store: b.uploads, Cluster: info.ID, Life: schemalog.LifeOf(info),
		Eager: b.cfg.RegistryListener() != "", ReadOnly: b.cfg.Role == config.Reader, Fence: b.fence(), Logger: b.log,
	}
	if b.dir != nil {
		o.File = filepath.Join(b.cfg.DataDir, "schemas-"+info.ID+".log")
	}
	log := schemalog.New(o)
	b.work.Go(func() { log.Run(b.ctx) })
	return log
}

// scrubSchemas describes what the store lacks of the registry's log. Unless it is a dry run, it first puts back what this broker has.
func scrubSchemas(ctx context.Context, b *Broker, w upkeep.Wish) ([]string, error) {
	log := b.station.Schemas()
	check := restore.SchemaCheck{Store: b.uploads, Cluster: b.view.Cluster().Info.ID, Verify: w.Verify}
	if known := log.Cached(); known != nil {
		check.Last = known.Number()
	}

	lost, err := check.Lost(ctx)
	if err != nil || len(lost) == 0 || w.DryRun {
		return lost, err
	}

	b.log.Warn("the bucket has lost entries of the schema registry's log: this broker puts back those that it has", "first", lost[0])
	if err := log.PutBack(ctx); err != nil {
		return nil, fmt.Errorf("putting entries of the schema registry's log back: %w", err)
	}
	return check.Lost(ctx)
}

// ServeRegistry opens the schema registry's port, with TLS if secure is set. Close it before the Admin.
func (a *Admin) ServeRegistry(addr string, secure *tls.Config) (*admin.Port, error) {
	host, _, _ := net.SplitHostPort(addr) // listening reports what is wrong with it
	rules := func() *gate.Rules {
		b := a.speaker()
		if b == nil {
			return nil
		}
		r := b.listeners.HTTPRules(b.settings.Values(), b.server.Guard())
		r.Names = append(r.Names, host)
		return r
	}
	log := func() *schemalog.Log {
		if b := a.speaker(); b != nil && b.ctx.Err() == nil {
			return b.station.Schemas()
		}
		return nil
	}

	return admin.Listen(addr, secure, registryConnections, registry.NewWithOptions(gate.New(rules), log, a.registryOptions))
}

func (a *Admin) registryOptions() registry.Options {
	b := a.speaker()
	if b == nil {
		return registry.Options{}
	}

	return registry.Options{
		Lax:            laxSchemas(&b.cfg),
		OldJavaClients: strings.EqualFold(b.cfg.Get("schema.registry.old.java.clients"), "true"),
	}
}

func laxSchemas(c *config.Config) bool { return c.Get("schema.registry.validation") == "lax" }
