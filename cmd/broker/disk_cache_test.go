package broker

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// The volume fills up before the cache has noticed, so the broker closes with all of its files.
func TestTheCacheGivesItsRoomToAFailedLog(t *testing.T) {
	t.Parallel()
	objects := memory.New(memory.Options{})
	cfg := brokerConfig(t, 1, 1, "cold.disk.bytes", "64MiB")
	disk := newFailingDisk(cfg.DataDir)
	s, err := Serve(t.Context(), Options{
		Config: cfg, Metadata: metadatamemory.New(), Uploads: object.NewCounted(objects), Cold: object.NewCounted(objects),
		Logger: slog.New(slog.DiscardHandler), disk: disk,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}()

	cl, err := kgo.NewClient(kgo.SeedBrokers(s.KafkaAddr()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	awaitFiles := func(some bool) {
		until(t, func() error {
			files, err := filepath.Glob(filepath.Join(cfg.ColdDiskDir(), "*.cold"))
			if err == nil && (len(files) > 0) != some {
				err = fmt.Errorf("the cache has %d files", len(files))
			}
			return err
		})
	}

	cl.Produce(t.Context(), kgo.StringRecord("before"), nil)
	awaitFiles(true)

	disk.err.Store(new(error(syscall.ENOSPC)))
	cl.Produce(t.Context(), kgo.StringRecord("after"), nil)
	awaitFiles(false)
}
