package broker

import (
	"context"
	"log/slog"
	"net"

	"thermocline/cmd/config"
	"thermocline/ingest/wire"
	"thermocline/metadata/memory"
	"thermocline/tiering/object"
)

// drillSettings make one broker a whole cluster. Its listener wants a login, since it serves the real
// records to whoever is on this machine.
var drillSettings = map[string]string{
	"node.id":          "1",
	"listeners":        "SASL_PLAINTEXT://127.0.0.1:0",
	"peer.listener":    "127.0.0.1:0",
	"cluster.brokers":  "1",
	"shard.replicas":   "1",
	"etcd.endpoints":   "in-process",
	"wal.max.bytes":    "512MiB",
	"tail.cache.bytes": "16MiB",
	"cold.cache.bytes": "128MiB",
}

// StartDrill starts the one broker of a throw-away cluster on a store that restore.Rehearse has returned.
// dir is its data directory. It applies no retention, compacts nothing and writes no tables.
// dial opens a connection to it on which all is allowed.
func StartDrill(ctx context.Context, store object.Store, dir string, log *slog.Logger) (_ *Broker, dial func() net.Conn, _ error) {
	values := map[string]string{"data.dir": dir, "store.url": "file://" + dir}
	for name, value := range drillSettings {
		values[name] = value
	}

	noEnvironment := func(string) (string, bool) { return "", false }
	c, err := config.Load("", noEnvironment, values)
	if err != nil {
		return nil, nil, err
	}

	b, err := Start(ctx, Options{Config: c, Metadata: memory.New(), Uploads: object.NewCounted(store), Cold: object.NewCounted(store), Logger: log, drill: true})
	if err != nil {
		return nil, nil, err
	}

	return b, func() net.Conn {
		near, far := net.Pipe()
		b.server.ServeAs(far, wire.Principal{Name: "drill"})
		return near
	}, nil
}
