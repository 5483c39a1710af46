//go:build stores

package tables

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/ports"
	"thermocline/localstack/processes"
	"thermocline/localstack/stores"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
)

// TestTablesMoveToAnotherStore moves a cluster from MinIO to the store that MOVE_TO names, amid transactions.
// With the old store gone, DuckDB reads the tables through the catalog, and by their paths in the new bucket.
func TestTablesMoveToAnotherStore(t *testing.T) {
	t.Parallel()
	access, secret := processes.Credentials()
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, fmt.Appendf(nil, "AWS_ACCESS_KEY_ID=%s\nAWS_SECRET_ACCESS_KEY=%s\n", access, secret), 0o600))

	endpoint := runStore(t, cmp.Or(os.Getenv("MOVE_TO"), "minio"))
	next := fmt.Sprintf("s3://moved/prod?region=us-east-1&endpoint=http://%s&credentials=%s", endpoint, keys)
	makeBucket(t, next)

	minio, err := stores.Find(t.Context(), "minio")
	must(t, err)
	s := start(t, processes.Options{StoreServer: minio, Settings: map[string]string{"store.next.url": next}})

	must(t, faults.CreateTopic(s.ctx, s.Cluster, "ledger", 6, map[string]string{"thermocline.table": "text"}))
	must(t, faults.CreateTopic(s.ctx, s.Cluster, "typed.v1", 1, map[string]string{"thermocline.table": "schema", "retention.ms": "-1"}))
	must(t, faults.CreateTopic(s.ctx, s.Cluster, "empty", 2, map[string]string{"thermocline.table": "bytes"}))
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.Bootstrap()...))
	must(t, err)
	defer cl.Close()

	// This table is idle during the move, so no append rewrites its paths.
	var records []*kgo.Record
	records, s.typed = typedRecords(t, "http://"+s.registry)
	must(t, cl.ProduceSync(s.ctx, records...).FirstErr())

	stop, ended := make(chan struct{}), make(chan error, 1)
	go func() { ended <- s.transact(stop) }()
	s.await("typed.v1", len(s.typed))

	t.Log(s.run("store", "move", "--from", s.StoreURL()+"&credentials="+keys, "--to", next, "--http", s.HTTP(0)))
	must(t, s.Store.Kill())
	close(stop)
	must(t, <-ended)

	paths := []string{s.await("ledger", len(s.ledger)).Metadata.Location, s.await("typed.v1", len(s.typed)).Metadata.Location, s.await("empty", 0).Metadata.Location}
	for _, path := range paths {
		if !strings.HasPrefix(path, "s3://moved/prod/") {
			t.Errorf("expected a table in the new bucket, found %s", path)
		}
	}

	s.query(Job{Catalog: s.HTTP(0) + "/iceberg", Tables: []string{"ledger", "typed.v1", "empty"}}, "duckdb")
	s.query(Job{Store: endpoint, User: access, Password: secret, Tables: paths}, "duckdb")
}

// runStore starts a store's server, and returns its address.
func runStore(t *testing.T, name string) string {
	server, err := stores.Find(t.Context(), name)
	must(t, err)
	port, err := ports.Take(1)
	must(t, err)

	addr := fmt.Sprint("127.0.0.1:", port)
	p, err := processes.RunStore(t.Context(), server, t.TempDir(), addr)
	must(t, err)
	t.Cleanup(func() { must(t, p.Kill()) })
	return addr
}

func makeBucket(t *testing.T, url string) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	store, err := storeurl.Open(ctx, url, object.Options{})
	must(t, err)

	buckets, _ := object.As[object.Buckets](store)
	made := faults.Until(ctx, "the bucket is made", func() error { return buckets.CreateBucket(ctx) })
	must(t, errors.Join(made, object.Close(store)))
}
