package shard

import "testing"

func TestLeaderWhoseDiskHangsHandsOver(t *testing.T) {
	c := homed(t, 1)
	old := c.leader()
	patience := straggleTimeouts * old.core.o.ElectionTicks
	old.slow = true
	c.put(old, AcksAll, put(1))
	c.tick(patience - 1)
	if !old.core.Leadership().Ready {
		t.Fatal("it has given up early")
	}
	c.tick(5)
	next := c.leader()
	if next == old {
		t.Fatal("it still leads")
	}
	served := c.put(next, AcksAll, put(2))
	c.wantLeader(next.id, firstTerm+1)
	served.wantErr(t, nil)
}

func TestNoHandOverWhereOtherDisksHangToo(t *testing.T) {
	c := homed(t, 1)
	l := c.leader()
	l.slow, c.replicas[2].slow = true, true
	c.put(l, AcksAll, put(1))
	c.wantLeader(1, firstTerm)
}
