package upkeep

import (
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
	"thermocline/metadata/settings"
)

// A cache has a deleted segment for up to its lease, whether it is a broker's or a reader's.
func TestErasureWaitsForTheLongestLeaseOfAnyCache(t *testing.T) {
	without := heldBeside(t)

	for _, onReader := range []bool{false, true} {
		held := heldBeside(t,
			metadata.Broker{ID: 1, Replica: 1, CacheLease: time.Hour, Reader: onReader},
			metadata.Broker{ID: 2, Replica: 2, CacheLease: time.Minute},
		)
		if held-without != time.Hour {
			t.Errorf("the longest is a reader's: %v; expected an hour more than without caches, found %v", onReader, held-without)
		}
	}
}

// heldBeside returns how long garbage stays in a cluster of these brokers.
func heldBeside(t *testing.T, brokers ...metadata.Broker) time.Duration {
	store := memory.New()
	for _, b := range brokers {
		registration, err := metadata.Register(t.Context(), store, metadata.RegisterOptions{Broker: b})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = registration.Close(t.Context()) }()
	}

	view, err := metadata.OpenView(t.Context(), store, metadata.ViewOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()

	unchanged := &settings.InForce{Version: view.Revision, Config: func(string) map[string]string { return nil }}
	return New(Options{View: view, Settings: unchanged}).held()
}
