//go:build stores

package tables

import (
	"context"
	"fmt"
	"maps"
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

// A table has the same rows at both sites, also across the offsets that a promotion skips.
func TestATableAnswersAtBothSites(t *testing.T) {
	t.Parallel()
	from, to := startBucket(t), startBucket(t)
	siteOn := func(store, copied string) *site {
		return start(t, processes.Options{Brokers: 1, Settings: map[string]string{"store.url": store, "store.copy.url": copied}})
	}

	first := siteOn(from, to)
	must(t, faults.CreateTopic(first.ctx, first.Cluster, "ledger", 3, map[string]string{"thermocline.table": "text"}))
	rows := first.addRows(map[place]string{})
	first.run("topic", "roll", "ledger", "--wait", "-b", first.Bootstrap()[0])
	first.run("store", "copy", "--from", from, "--to", to)
	must(t, first.Brokers[0].Kill())

	first.run("promote", "--store", to, "--old-store", from)
	second := siteOn(to, from)
	second.addRows(rows)

	second.run("store", "copy", "--from", to, "--to", from, "--discard-old-records")
	second.run("promote", "--store", from, "--planned", "--old-store", to)
	siteOn(from, to).addRows(rows)
}

// startBucket starts a MinIO with one bucket, and returns its URL with keys.
func startBucket(t *testing.T) string {
	minio, err := stores.Find(t.Context(), "minio")
	must(t, err)
	port, err := ports.Take(1)
	must(t, err)

	addr := fmt.Sprint("127.0.0.1:", port)
	server, err := processes.RunStore(t.Context(), minio, t.TempDir(), addr)
	must(t, err)
	t.Cleanup(func() { must(t, server.Kill()) })

	access, secret := processes.Credentials()
	url := fmt.Sprintf("minio://%s:%s@%s/events?secure=false", access, secret, addr)
	store, err := storeurl.Open(t.Context(), url, object.Options{})
	must(t, err)
	defer func() { must(t, object.Close(store)) }()

	buckets, _ := object.As[object.Buckets](store)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must(t, faults.Until(ctx, "the bucket is made", func() error { return buckets.CreateBucket(ctx) }))
	return url
}

// addRows publishes some records, and checks that DuckDB finds them beside the earlier ones.
func (s *site) addRows(rows map[place]string) map[place]string {
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.Bootstrap()...), kgo.DefaultProduceTopic("ledger"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	must(s.T, err)
	defer cl.Close()

	for range 30 {
		r := kgo.StringRecord(fmt.Sprint(len(rows)))
		must(s.T, cl.ProduceSync(s.ctx, r).FirstErr())
		rows[place{int64(r.Partition), r.Offset}] = string(r.Value)
	}
	s.await("ledger", len(rows))

	found, err := Job{Engine: "duckdb", Catalog: s.HTTP(0) + "/iceberg", Tables: []string{"ledger"}}.run(s.ctx, s.engines)
	must(s.T, err)

	answer := map[place]string{}
	for _, r := range found[0] {
		answer[place{int64(r["kafka_partition"].(float64)), int64(r["kafka_offset"].(float64))}] = r["value"].(string)
	}
	if len(found[0]) != len(rows) || !maps.Equal(answer, rows) {
		s.Fatalf("expected the rows %v, found %v", rows, found[0])
	}
	return rows
}
