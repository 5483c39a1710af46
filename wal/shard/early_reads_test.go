package shard

import "testing"

func TestAReadWaitsForWhatWasAcknowledgedBeforeItsCommit(t *testing.T) {
	for _, acks := range []Acks{AcksMemory, AcksLeader} {
		c := newTestCluster(t, 3, nil)
		leader, _, _ := c.trio()
		for _, r := range c.replicas {
			r.slow = acks == AcksMemory || r != leader
		}
		outcome := c.put(leader, acks, put(1))
		c.settle()
		outcome.wantErr(t, nil)

		applied := -1
		leader.core.ReadIndex(func(err error) {
			if err == nil {
				applied = len(leader.sm.log)
			}
		})
		c.settle()
		for _, r := range c.replicas {
			r.slow = false
		}
		c.tick(2)
		if applied != 1 {
			t.Errorf("acks %v: expected a read that sees the record, found %d records", acks, applied)
		}
	}
}
