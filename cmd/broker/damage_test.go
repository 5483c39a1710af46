package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// restart starts a closed broker of startBrokers again on its directory.
func restart(t *testing.T, b *Broker) (*Broker, error) {
	t.Helper()
	return Start(t.Context(), Options{Config: b.cfg, Metadata: b.store, Uploads: b.uploads, Cold: b.cold, Logger: slog.New(slog.DiscardHandler)})
}

// TestUselessAndLostLog: a broker whose log is beyond repair takes part as another
// replica; so does one whose log is gone while its identity is not.
func TestUselessAndLostLog(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].KafkaAddr()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if err := cl.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	old := brokers[2].replica
	wal := filepath.Join(brokers[2].cfg.DataDir, walDir)
	if err := brokers[2].Close(); err != nil {
		t.Fatal(err)
	}
	// The log is on a volume of its own, and is to stay there.
	volume := filepath.Join(t.TempDir(), "volume")
	if err := errors.Join(os.Rename(wal, volume), os.Symlink(volume, wal)); err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(filepath.Join(wal, "*-*")) // outlines too
	for _, f := range files {
		err = errors.Join(err, os.Truncate(f, 10))
	}
	if err != nil {
		t.Fatal(err)
	}
	again := func() {
		t.Helper()
		if brokers[2], err = restart(t, brokers[2]); err != nil {
			t.Fatal(err)
		}
		until(t, brokers[2].Ready)
		if brokers[2].replica == old {
			t.Fatalf("replica %s goes on without what it had", old)
		}
		old = brokers[2].replica
		until(t, func() error {
			for _, row := range brokers[0].view.Cluster().Shards {
				if r, ok := row.On(3); !ok || r.ID != old || row.Replacing != nil {
					return fmt.Errorf("shard %d: %v, plan %v", row.ID, row.Replicas, row.Replacing)
				}
			}
			return nil
		})
	}
	lost := old
	again()
	until(t, func() error { return errors.Join(remembers(brokers[0], lost), remembers(brokers[1], lost)) })
	if _, err := os.Stat(filepath.Join(volume, damagedDir, damagedMark)); err != nil {
		t.Errorf("what was damaged is not put aside: %v", err)
	}
	if owner, err := os.ReadFile(filepath.Join(volume, ownerFile)); err != nil || strings.TrimSpace(string(owner)) != fmt.Sprintf("%016x", uint64(old)) {
		t.Errorf("the new log is not on the old one's volume: %q, %v", owner, err)
	}
	// An ordinary restart is the same replica.
	if err := brokers[2].Close(); err != nil {
		t.Fatal(err)
	}
	if brokers[2], err = restart(t, brokers[2]); err != nil || brokers[2].replica != old {
		t.Fatalf("restarted as %s (%v), expected %s", brokers[2].replica, err, old)
	}
	until(t, brokers[2].Ready)
	closed := brokers[2]
	if err := errors.Join(closed.Close(), os.RemoveAll(wal)); err != nil {
		t.Fatal(err)
	}
	if brokers[2], err = restart(t, closed); err != nil {
		t.Fatal(err)
	}
	if brokers[2].replica == old {
		t.Fatalf("replica %s goes on without its log", old)
	}
	until(t, brokers[2].Ready)
}
