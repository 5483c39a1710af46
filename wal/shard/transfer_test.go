package shard

import "testing"

func TestATransferToAnyKeepsAFirstChoiceThatIsNotBehind(t *testing.T) {
	for _, behind := range []bool{false, true} {
		for i := range ReplicaID(2) {
			c := newTestCluster(t, 3, nil)
			l := c.leader()
			chosen, other := (l.id+i)%3+1, (l.id+1-i)%3+1

			c.replicas[chosen].cut = behind
			c.put(l, AcksAll, put(1))
			c.settle()

			l.core.TransferLeader(chosen)
			l.core.TransferLeader(0)

			want := map[bool]ReplicaID{false: chosen, true: other}[behind]
			if found := ReplicaID(l.core.rn.library().BasicStatus().LeadTransferee); found != want {
				t.Errorf("the first choice %d is behind: %v: expected a transfer to %d, found %d", chosen, behind, want, found)
			}
		}
	}
}
