package shard

import "testing"

// The former payload would else count against the tail cache for ever.
func TestAPayloadReplacesTheOneAtItsIndex(t *testing.T) {
	const size, last = 4096, 3
	for replaced := uint64(1); replaced <= last; replaced++ {
		bufs := NewBuffers(1<<20, true)
		table := newPayloadTable(bufs, 1<<20, nil)
		for index := uint64(1); index <= last; index++ {
			table.addLoaded(index, 1, bufs.Get(size), 0)
		}
		before := table.resident

		table.addLoaded(replaced, 2, bufs.Get(size), 0)
		if table.resident != before {
			t.Errorf("index %d of %d: expected %d resident bytes, found %d", replaced, last, before, table.resident)
		}
	}
}
