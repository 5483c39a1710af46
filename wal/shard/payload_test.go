package shard

import "testing"

// What sends have pinned is given back with them: else a leader would read all that
// it sends from the disk, once it has sent SendPinBytes.
func TestSendsGiveTheirBytesBack(t *testing.T) {
	const n, pin = 1000, 5000
	bufs := NewBuffers(1<<20, true)
	table := newPayloadTable(bufs, 1<<20, nil)
	for i := uint64(1); i <= 10; i++ {
		table.written(table.add(i, 1, bufs.Get(n), 0))
	}
	for round := range 3 {
		var sends []*payloadRef
		for i := uint64(1); i <= 10; i++ {
			sends = append(sends, table.send(i, 1, n, pin))
		}
		strong := 0
		for _, h := range sends {
			if h.p != nil {
				strong++
			}
			h.Release()
		}
		if strong != pin/n || table.pinned != 0 {
			t.Fatalf("round %d: expected %d payloads from memory and nothing pinned, found %d, %d bytes", round, pin/n, strong, table.pinned)
		}
	}
}

// A broker that gets more replicas leaves less of its tail cache to each.
func TestCacheFollowsItsShare(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	l := c.leader()
	for _, share := range []int{0, 1} {
		l.core.SetLoad(Load{CacheBytes: share})
		c.put(l, AcksAll, put(share))
		c.tick(2)
		if n := l.core.table.resident; (n == 0) != (share == 1) {
			t.Errorf("with a share of %d, %d bytes are cached", share, n)
		}
	}
}
