package broker

import (
	"testing"
	"time"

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

// On a volume of more than 320 GiB this sees only the upper bound.
func TestTheDefaultCacheHasATenthOfItsVolume(t *testing.T) {
	o := diskCache(&Broker{cfg: brokerConfig(t, 1, 1, "cold.disk.bytes", "-1")})
	volume, _, err := o.FS.Space(o.Dir)

	if want := int64(min(volume/10, 32<<30)); err != nil || o.Bytes != want {
		t.Errorf("expected %d of %d bytes, found %d and the error %v", want, volume, o.Bytes, err)
	}
}

// Erasure waits for a lease, and each renewal costs a request to the store.
func TestALeaseIsHalfOfTheDeleteDelayWithinBounds(t *testing.T) {
	for delay, want := range map[string]time.Duration{"1s": 4 * time.Second, "10m": 5 * time.Minute, "24h": 30 * time.Minute} {
		cfg := brokerConfig(t, 1, 1, "cold.disk.bytes", "-1", "tiering.delete.delay.ms", delay)
		if found := cacheLease(&cfg); found != want {
			t.Errorf("a delay of %s: expected %v, found %v", delay, want, found)
		}
	}
}

// Else leaders would call an erasure complete while this broker's disk still has the records.
func TestABrokerTellsTheClusterOfItsLease(t *testing.T) {
	for bytes, want := range map[string]time.Duration{"0": 0, "-1": 5 * time.Minute} {
		t.Run(bytes, func(t *testing.T) {
			w := newTrial(t, "cold.disk.bytes", bytes, "tiering.delete.delay.ms", "10m")
			if found := w.brokers[0].view.Cluster().Brokers[0].CacheLease; found != want {
				t.Errorf("expected %v, found %v", want, found)
			}
		})
	}
}
