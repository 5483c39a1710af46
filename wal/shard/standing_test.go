package shard

import (
	"testing"

	"go.etcd.io/raft/v3"
)

// What is acknowledged is what Raft has committed only while this replica leads and
// has applied an entry of its own term; else it is what others have told.
func TestAcknowledgementBound(t *testing.T) {
	const follower, leader = raft.StateFollower, raft.StateLeader
	for _, x := range []struct {
		what   string
		at     standing
		bound  uint64
		latest bool
	}{
		{"a follower", standing{role: follower, commit: 9, applied: 9, hw: 5}, 5, false},
		{"a new leader without an entry", standing{role: leader, commit: 9, applied: 9, hw: 5}, 5, false},
		{"its first entry is committed, not applied", standing{role: leader, firstOwn: 9, commit: 9, applied: 8, hw: 5}, 5, false},
		{"its first entry is applied", standing{role: leader, firstOwn: 9, commit: 9, applied: 9, hw: 5}, 9, false},
		{"the bound has reached it", standing{role: leader, firstOwn: 9, commit: 9, applied: 9, hw: 9}, 9, true},
		{"an earlier leader knew more", standing{role: leader, firstOwn: 9, commit: 9, applied: 9, hw: 12}, 12, true},
		{"out of service", standing{role: leader, firstOwn: 9, commit: 9, applied: 9, hw: 5, failed: ErrStopped}, 5, false},
	} {
		if got := x.at.ackBound(x.at.commit); got != x.bound || x.at.latestKnown() != x.latest {
			t.Errorf("%s: expected %d, latest known %v; found %d, %v", x.what, x.bound, x.latest, got, x.at.latestKnown())
		}
	}
}
