package ingest

import (
	"log/slog"
	"testing"

	"thermocline/ingest/access"
	"thermocline/ingest/audit"
	"thermocline/metadata"
	"thermocline/metadata/memory"
	"thermocline/metadata/settings"
)

// withAccess gives a server ACLs and quotas in a metadata store of their own.
func withAccess(t testing.TB, cfg Config) Config {
	store := memory.New()
	view, err := metadata.OpenView(t.Context(), store, metadata.ViewOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { view.Close(); store.Close() })
	log := slog.New(slog.DiscardHandler)
	cfg.Access = access.New(access.Options{Store: store, View: view, Settings: settings.NewValues(nil, nil, cfg.File), Audit: audit.New(cfg.File["audit.log.file"], log), Logger: log})
	return cfg
}
