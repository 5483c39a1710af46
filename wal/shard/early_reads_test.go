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

func TestAReadDoesNotWaitForWhatAnEarlierLeadershipHasLost(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	old, _, _ := c.trio()
	old.cut = true
	for _, record := range []*toyPut{put(1), put(2), put(3), put(4), put(5)} {
		outcome := c.put(old, AcksLeader, record)
		c.settle()
		outcome.wantErr(t, nil)
	}

	// The next leader overwrites those entries, and hands the shard back with a shorter log.
	timeout := old.core.o.ElectionTicks
	c.tick(5 * timeout)
	old.cut = false
	c.tick(timeout)
	c.leading().core.TransferLeader(old.id)
	c.tick(timeout)
	if c.leading() != old {
		t.Fatal("another replica leads")
	}

	served := false
	old.core.ReadIndex(func(err error) { served = err == nil })
	c.tick(2)
	if !served {
		t.Error("the read is not served")
	}
}
