package shard

import (
	"testing"

	"thermocline/wal/transport"
)

// It would hold up the next large write, and a rolling restart would count on it.
func TestAFollowerBehindAStalledLinkDoesNotJoin(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	l, f, _ := c.trio()
	c.tick(settleTicks)

	f.cut = true
	c.tick(2 * silentTicks)
	c.setLinks(l.id, transport.LinkStalled, f.id)
	f.cut = false

	if c.tick(2 * lagTicks); keepsUp(l, f) {
		t.Error("expected it to stay out while its link is stalled, found that it keeps up")
	}

	c.setLinks(l.id, transport.LinkUp, f.id)
	if c.tick(2 * lagTicks); !keepsUp(l, f) {
		t.Error("expected it to keep up once its link is mended")
	}
}
