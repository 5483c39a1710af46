package certs

import (
	"strings"
	"testing"
	"time"
)

// Its file has not changed, and a start would refuse it.
func TestAReloadFindsACertificateThatHasExpiredInUse(t *testing.T) {
	d := must(Init(t.TempDir(), 29*day, "b1"))
	k := open(t, "certs.dir", d.BrokerDir("b1"))
	if err := k.Reload(); err != nil {
		t.Fatal(err)
	}

	aged := *k.all[0].now.Load()
	aged.pair.Leaf = new(*aged.pair.Leaf)
	aged.pair.Leaf.NotAfter = time.Now().Add(-time.Hour)
	k.all[0].now.Store(&aged)

	if err := k.Reload(); err == nil || !strings.Contains(err.Error(), "has expired") {
		t.Errorf("expected an expired certificate, found %v", err)
	}
}
