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

func TestFollowerTellsThatItIsBehind(t *testing.T) {
	told := map[ReplicaID]bool{}
	c := newTestCluster(t, 3, func(o *Options) {
		o.Home, o.Publish = 1, func(l Leadership, _ error) { told[o.ID] = l.Behind }
	})
	l := c.leader()
	patience := straggleTimeouts * l.core.o.ElectionTicks
	expect := func(when string, ticks int, behind bool) {
		t.Helper()
		if c.tick(ticks); told[2] != behind || told[1] || told[3] {
			t.Fatalf("%s: behind are %v", when, told)
		}
	}
	c.tick(5)
	c.replicas[2].slow = true
	expect("nothing is written", 2*patience, false)
	c.put(l, AcksAll, put(1))
	expect("a short while", patience-1, false)
	expect("a long while", 10, true)
	c.replicas[2].slow = false
	expect("caught up", 10, false)
}
