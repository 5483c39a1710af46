package shard

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// putOnFastPath has one entry acknowledged, and leaves every replica on the fast path.
func (c *testCluster) putOnFastPath(key int) {
	c.t.Helper()
	o := c.put(c.replicas[1], AcksAll, put(key))
	c.settle()
	o.wantErr(c.t, nil)
	for id, r := range c.replicas {
		if !r.core.rn.fast {
			c.t.Fatalf("replica %d is not on the fast path", id)
		}
	}
}

// exchange gives a replica one message, and returns what it sends instead of delivering that.
func (c *testCluster) exchange(from, to, term uint64, m *raftpb.Message) (sent []*raftpb.Message) {
	r := c.replicas[ReplicaID(to)]
	m.From, m.To, m.Term = &from, &to, &term
	r.core.Step(&transport.Inbound{From: from, To: to, Raft: m})
	for c.flush(r) {
	}
	for _, out := range c.messages {
		sent = append(sent, out.Raft)
		releaseMessage(out)
	}
	c.messages = nil
	return sent
}

func agrees(sent []*raftpb.Message, kind raftpb.MessageType) bool {
	return slices.ContainsFunc(sent, func(m *raftpb.Message) bool { return m.GetType() == kind && !m.GetReject() })
}

func TestAnAppendBehindAnotherTermsEntryIsRejected(t *testing.T) {
	c := ledCluster(t, 3)
	c.replicas[1].slow, c.replicas[3].slow = true, true // Only replica 2 has the entry, so another may take its place.
	c.put(c.replicas[1], AcksAll, put(1))
	c.settle()
	at := &c.replicas[2].core.at
	term := at.term + 1
	c.exchange(3, 2, term, &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum()})
	sent := c.exchange(3, 2, term, &raftpb.Message{Type: raftpb.MsgApp.Enum(), Index: new(at.end), LogTerm: &term})
	if len(sent) != 1 || !sent[0].GetReject() {
		t.Errorf("expected a rejection, found %v", sent)
	}
}

func TestOnlyAcknowledgementsOfThisTermCommit(t *testing.T) {
	for name, response := range map[string]struct {
		termsAgo        uint64
		reject, commits bool
	}{
		"an acknowledgement": {commits: true},
		"of an earlier term": {termsAgo: 1},
		"a rejection":        {reject: true},
	} {
		c := ledCluster(t, 3)
		c.putOnFastPath(1)
		leader := c.replicas[1]
		at := &leader.core.at
		c.put(leader, AcksAll, put(2))
		c.exchange(2, 1, at.term-response.termsAgo, &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Index: new(at.end), Reject: &response.reject})
		if (at.commit == at.end) != response.commits {
			t.Errorf("%s: the log ends at %d, and the commit index is %d", name, at.end, at.commit)
		}
	}
}

func TestHalfOfTheVotersCommitNothing(t *testing.T) {
	for _, n := range []int{2, 4} {
		c := ledCluster(t, n)
		c.putOnFastPath(1)
		for _, id := range c.order[n/2:] {
			c.replicas[id].slow = true
		}
		o := c.put(c.replicas[1], AcksAll, put(2))
		c.settle()
		o.wantOpen(t)
		c.replicas[ReplicaID(n)].slow = false
		c.settle()
		o.wantErr(t, nil)
	}
}

// A replica that forgot its vote could give a second one in the same term after a restart.
func TestTheFastPathKeepsTheVote(t *testing.T) {
	c := ledCluster(t, 3)
	c.putOnFastPath(1)
	c.putOnFastPath(2)
	for id, r := range c.replicas {
		if hard := r.log.hard; hard.Vote != 1 || hard.Term != r.core.at.term {
			t.Errorf("replica %d: expected a vote for 1 in term %d, found %+v", id, r.core.at.term, hard)
		}
	}
}

func TestTicksOnTheFastPathCountTowardsAnElection(t *testing.T) {
	for _, missing := range []int{1, 0} {
		c := ledCluster(t, 3)
		c.putOnFastPath(1)
		voter := c.replicas[2].core
		for range voter.o.ElectionTicks - missing {
			voter.Tick()
		}
		sent := c.exchange(3, 2, voter.at.term+1, &raftpb.Message{Type: raftpb.MsgPreVote.Enum(), Index: new(voter.at.end), LogTerm: new(voter.at.term)})
		if agrees(sent, raftpb.MsgPreVoteResp) != (missing == 0) {
			t.Errorf("%d ticks before the election timeout, the response to a pre-vote is %v", missing, sent)
		}
	}
}

// The library drops proposals during a transfer, so it could not replay them.
func TestATransferEndsTheFastPath(t *testing.T) {
	c := ledCluster(t, 3)
	leader := c.replicas[1]
	c.replicas[2].slow = true
	c.putOnFastPath(1)
	if !leader.core.TransferLeader(2) {
		t.Fatal("the transfer has not begun")
	}
	o := c.put(leader, AcksAll, put(2))
	c.settle()
	o.wantErr(t, ErrDropped)
}

// In a replay the library counts every entry as uncommitted, also those that are applied by then.
func TestAReplayStaysWithinTheUncommittedLimit(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.ElectionTicks, o.RaftUncommittedBytes = 1000, 3*DescriptorLen })
	c.must(c.replicas[1].core.rn.library().Campaign())
	c.tick(2)
	const entries = 3 * entriesPerMessage
	for key := range entries {
		c.putOnFastPath(key)
	}
	c.tick(2)
	c.wantLogs(entries)
}

func TestASnapshotTrimsEntriesOfTheFastPath(t *testing.T) {
	c := ledCluster(t, 3)
	for key := range 5 {
		c.putOnFastPath(key)
	}
	for _, r := range c.replicas {
		r.sm.tiered = r.core.Applied()
		r.core.RequestSnapshot()
	}
	c.settle()
	for id, r := range c.replicas {
		if r.core.st.trimmed != r.core.at.end {
			t.Fatalf("replica %d: expected the log to be trimmed up to %d, found %d", id, r.core.at.end, r.core.st.trimmed)
		}
	}
	c.putOnFastPath(5)
	c.tick(2)
	c.wantLogs(6)
}

func TestTheFastPathWaitsForAChangeOfReplicas(t *testing.T) {
	c := ledCluster(t, 3)
	c.putOnFastPath(1)
	for _, r := range c.replicas {
		r.slow = true
	}
	leader := c.replicas[1]
	leader.core.ProposeConfChange([]*raftpb.ConfChangeSingle{{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: new(uint64(3))}}, c.must)
	o := c.put(leader, AcksAll, put(2))
	c.settle()
	for id, r := range c.replicas {
		if r.core.rn.fast {
			t.Errorf("replica %d is on the fast path before the change is applied", id)
		}
		r.slow = false
	}
	c.settle()
	o.wantErr(t, nil)
	c.wantVoters(leader, 1, 2)
}
