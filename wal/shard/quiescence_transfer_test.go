package shard

import "testing"

func TestATransferAfterAQuiescenceGetsItsWholeTime(t *testing.T) {
	const successor = 2
	c, l := inSyncCluster(t, InSyncOptions{})
	timeout := l.core.o.ElectionTicks

	l.core.quiescence.skipTick(timeout / 2)
	c.replicas[successor].cut = true
	l.core.TransferLeader(successor)
	c.tick(timeout - 1)

	if found := l.core.rn.library().BasicStatus().LeadTransferee; found != successor {
		t.Errorf("expected a transfer to %d until the election time-out, found one to %d", successor, found)
	}
}
