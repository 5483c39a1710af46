package ingest

import (
	"hash/maphash"
	"sync"
)

var orderSeed = maphash.MakeSeed()

// fetchOrders are how a connection's full fetches began. A fetch is filled in the order of its
// partitions, which the client is to rotate (KIP-74); one that does not would starve the last.
// Consumers may share a connection, so each set of partitions is remembered by itself.
type fetchOrders struct {
	mu    sync.Mutex
	first map[uint64]uint64 // hashes: of a set, and of the partition that came first
}

// repeats tells whether the last fetch of these partitions began with the same one.
func (o *fetchOrders) repeats(parts []*fetchPart) bool {
	set, first := uint64(0), maphash.Comparable(orderSeed, parts[0].key())
	for _, p := range parts {
		set += maphash.Comparable(orderSeed, p.key())
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	before, known := o.first[set]
	if o.first == nil || !known && len(o.first) == maxFetchOrders {
		o.first = map[uint64]uint64{}
	}
	o.first[set] = first
	return known && before == first
}
