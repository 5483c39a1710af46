package habits

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"thermocline/cmd/broker"
	"thermocline/cmd/checkup"
	"thermocline/cmd/config"
	"thermocline/metadata"
	"thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

func (at site) stores(t *testing.T, c *config.Config) *broker.Stores {
	t.Helper()
	c.StoreURL = at.url
	stores, err := broker.OpenStores(t.Context(), *c, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = stores.Close() })
	return stores
}

func TestSelfCheckIsMadeWhenTheStoreTakesUploads(t *testing.T) {
	onBothAdapters(t, Habits{Quota: 1}, func(t *testing.T, at site) {
		c := config.Defaults()
		stores := at.stores(t, &c)
		if err := stores.Err(); !errors.Is(err, object.ErrFull) {
			t.Fatalf("expected a full bucket, found %v", err)
		}
		at.Set(Habits{})
		for range 3000 {
			if stores.Err() == nil || !sleep.For(t.Context(), 10*time.Millisecond) {
				break
			}
		}
		if err := stores.Err(); err != nil {
			t.Error(err)
		}
	})
}

func TestNoClusterIsFoundedOnAStoreThatWillNotDo(t *testing.T) {
	onBothAdapters(t, Habits{Quota: 1}, func(t *testing.T, at site) {
		c, meta := config.Defaults(), memory.New()
		c.DataDir, c.NodeID = t.TempDir(), 1
		stores := at.stores(t, &c)
		at.Set(Habits{IgnoresIfNoneMatch: true})
		_, err := broker.Start(t.Context(), broker.Options{
			Config: c, Metadata: meta, Uploads: stores.Uploads, Cold: stores.Cold, Logger: slog.New(slog.DiscardHandler),
		})
		if err == nil || !strings.Contains(err.Error(), "no create-only PUT") {
			t.Errorf("expected the start to fail for lack of create-only PUT, found %v", err)
		}
		if info, err := metadata.FindCluster(t.Context(), meta); !errors.Is(err, metadata.ErrNotFound) {
			t.Errorf("expected no cluster, found %+v, %v", info, err)
		}
	})
}

func TestReaderNeedsNoWriteAccess(t *testing.T) {
	onBothAdapters(t, Habits{}, func(t *testing.T, at site) {
		if err := marker.Write(t.Context(), at.open(t, nil), format.Marker{Cluster: "AAAAAAAAAAAAAAAAAAAAAA", ID: "id"}); err != nil {
			t.Fatal(err)
		}
		at.Set(Habits{Denied: []string{"PUT", "POST", "DELETE"}})
		c := config.Defaults()
		c.Role = config.Reader
		stores := at.stores(t, &c)
		if found := checkup.ReadOnlyStore(t.Context(), stores.Cold); stores.Err() != nil || found.Level != checkup.OK {
			t.Errorf("expected the reader and its doctor to take the store, found %v and %v", stores.Err(), found)
		}
	})
}

func TestErrorsNameTheirSetting(t *testing.T) {
	for _, key := range []string{"store.ssl.truststore.location", "store.credentials.file"} {
		c, _ := config.Load("", func(string) (string, bool) { return "", false }, map[string]string{"store.url": server.MinioURL(""), key: "/no/such/file"})
		if _, err := broker.OpenStores(t.Context(), c, slog.New(slog.DiscardHandler)); err == nil || !strings.HasPrefix(err.Error(), key+": ") {
			t.Errorf("expected an error about %s, found %v", key, err)
		}
	}
}
