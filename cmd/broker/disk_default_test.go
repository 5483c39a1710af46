package broker

import (
	"testing"

	"thermocline/cmd/config"
)

// Any other cache renews its leases, which costs requests to the store.
func TestOnlyTheDefaultCacheIsOneOfRecentUploads(t *testing.T) {
	for bytes, recent := range map[string]bool{"-1": true, "64MiB": false} {
		b := &Broker{cfg: brokerConfig(t, 1, 1, "cold.disk.bytes", bytes)}
		if o := diskCache(b); o.RecentUploads != recent || o.Bytes == config.ColdDiskAutomatic || o.Bytes > cacheDefaultMax {
			t.Errorf("cold.disk.bytes=%s: found %d bytes, and only recent uploads: %v", bytes, o.Bytes, o.RecentUploads)
		}
	}
}
