package broker

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// damage flips a bit of what a file below dir holds, and tells how often it was found.
func damage(t *testing.T, dir string, what []byte) (n int) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "wal-*.log"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		raw, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		at := bytes.Index(raw, what)
		if at < 0 {
			continue
		}
		n++
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err == nil {
			_, err = f.WriteAt([]byte{what[0] ^ 1}, int64(at))
			err = errors.Join(err, f.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return n
}

// A leader that cannot read its own log any more does not hold up tiering, and with
// it every log of the cluster: another replica has the same records.
func TestTieringGoesOnWithAnotherLog(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	store, objects := metadatamemory.New(), faulty.New(memory.New(memory.Options{}), 1)
	var brokers []*Broker
	for i := range 3 {
		cfg := brokerConfig(t, i+1, 3)
		cfg.TailCacheBytes = 3 // a byte for each shard: payloads are read from the log's files
		b, err := Start(ctx, Options{Config: cfg, Metadata: store, Uploads: object.NewCounted(objects), Cold: object.NewCounted(objects), Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := b.Close(); err != nil {
				t.Error(err)
			}
		}()
		brokers = append(brokers, b)
	}
	for _, b := range brokers {
		until(t, b.Ready)
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].KafkaAddr()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	objects.SetAway(true)
	record := []byte("a record that the leader's disk will forget")
	if err := cl.ProduceSync(ctx, kgo.SliceRecord(record)).FirstErr(); err != nil {
		t.Fatal(err)
	}
	pending := func() (leader *Broker) {
		for _, b := range brokers {
			for _, o := range b.replicas.All() {
				if _, ok := o.State().SealPending(); ok && o.Leadership().Ready {
					leader = b
				}
			}
		}
		return leader
	}
	until(t, func() error {
		if pending() == nil {
			return errors.New("no leader has the record")
		}
		return nil
	})
	if damage(t, filepath.Join(pending().cfg.DataDir, walDir), record) == 0 {
		t.Fatal("the record is not in the leader's log")
	}
	objects.SetAway(false)
	until(t, func() error {
		for _, b := range brokers {
			for _, o := range b.replicas.All() {
				if len(o.State().Manifest().Segments) > 0 {
					return nil
				}
			}
		}
		return errors.New("the record is not in the store")
	})
}
