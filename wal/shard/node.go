package shard

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// node is raft.RawNode with a fast path. The library makes well over a hundred allocations for an entry on
// three replicas, so the normal case goes to steady, and the library hears of many entries at once.
//
// Rules:
//
//   - The library gets no input, and is asked nothing, before all that steady has done is replayed into it.
//     So it elects, repairs logs and changes replicas on the true state.
//   - The replay must arrive at steady's log end and commit index, or the replica fails.
//   - The storage shows the library no entry that it has not been given, and is not trimmed before a replay.
type node struct {
	raw *raft.RawNode
	c   *Core
	// fast is set while steady is ahead of the library.
	fast   bool
	steady steady
	// end is the last index that the storage shows, or 0 for all of it.
	end uint64
	// The library's commit and applied index, and the end of the durable log, when the fast path began.
	commit, applied, durable uint64
	// change is the index of the last change of replicas that was appended.
	change uint64
	// proposal and proposed are used again for each proposal: the library copies them.
	proposal raftpb.Message
	proposed [entriesPerMessage]raftpb.Entry
}

// nodeStorage is the storage as the library sees it.
type nodeStorage struct {
	*storage
	n *node
}

// LastIndex implements raft.Storage.
func (s nodeStorage) LastIndex() (uint64, error) {
	if s.n.end != 0 {
		return min(s.n.end, s.last()), nil
	}
	return s.last(), nil
}

func newNode(c *Core, config *raft.Config) (n *node, err error) {
	n = &node{c: c, steady: steady{self: config.ID, st: c.st}}
	n.proposal.Type = raftpb.MsgProp.Enum()
	n.proposal.From = &n.steady.self

	config.Storage = nodeStorage{storage: c.st, n: n}
	n.raw, err = raft.NewRawNode(config)
	return n, err
}

// begin enters the fast path, if the core has carried out all that the library wants, and the case is normal.
func (n *node) begin() bool {
	c, s, at := n.c, &n.steady, &n.c.at
	if c.o.NoFastPath || !n.settled() {
		return false
	}

	s.lead = at.lead
	s.term = at.term
	s.voters = s.voters[:0]
	s.ticks = 0

	// The log goes on from the library's end. Earlier entries may still be in messages, and are not overwritten.
	s.base = at.end
	s.entries = s.entries[len(s.entries):]
	s.given = 0
	s.commit = at.commit
	s.told = at.commit
	s.applying = at.applied

	if at.leads() && !n.allFollow() {
		return false
	}

	n.fast = true
	n.end = at.end
	n.commit = at.commit
	n.applied = at.applied
	n.durable = c.st.last()
	return true
}

// settled tells whether the log ends in this term, and neither the library nor the core has work left.
func (n *node) settled() bool {
	c, at := n.c, &n.c.at
	if lastTerm, _ := c.st.Term(c.st.last()); lastTerm != at.term {
		return false
	}
	if at.stateless || c.snapshots.received != nil {
		return false
	}
	if len(c.committed.queue) > 0 || n.change > at.applied {
		return false
	}
	return !n.steady.hasOutput() && !n.raw.HasReady()
}

// allFollow lists a leader's voters, and tells whether each has been sent the whole log and nothing is about to change.
func (n *node) allFollow() bool {
	c, s := n.c, &n.steady
	normal := c.at.ready() && len(c.members.conf.GetVotersOutgoing()) == 0 && !c.outbound.transfer.asked

	n.raw.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
		sentAll := id == s.self || pr.State == tracker.StateReplicate && pr.Next == s.base+1
		normal = normal && kind == raft.ProgressTypePeer && sentAll
		s.voters = append(s.voters, steadyVoter{id: id, match: pr.Match})
	})

	return normal && !s.full() && slices.ContainsFunc(s.voters, func(v steadyVoter) bool { return v.id == s.self })
}

// library returns the library's node, after a replay.
func (n *node) library() *raft.RawNode {
	if n.fast {
		n.replay()
	}
	return n.raw
}

// replay ends the fast path. It gives the library steady's inputs, and drops the output that steady has made already.
func (n *node) replay() {
	s := &n.steady
	n.fast = false

	if s.leads() {
		for entries := range slices.Chunk(s.entries, entriesPerMessage) { // The library sends one message for each proposal.
			n.must(n.offer(len(entries), func(i int) []byte { return entries[i].GetData() }))
		}
		for _, v := range s.voters {
			if v.heard {
				n.must(n.raw.Step(s.acknowledgement(v.id, v.match)))
			}
		}
	} else {
		n.must(n.raw.Step(s.appendAfter(s.self, s.base, s.entries)))
		for range s.ticks {
			n.raw.Tick()
		}
	}

	// The library may now see the whole log, and hears how much of it is durable.
	n.end = 0
	last, commit := n.discard(s.base, n.commit)
	if durable := n.c.st.last(); durable > n.durable {
		n.must(n.raw.Step(s.durable(durable)))
		last, commit = n.discard(last, commit)
	}

	if last != s.last() || commit != s.commit {
		n.must(fmt.Errorf("expected entries up to %d and commit index %d, found %d and %d", s.last(), s.commit, last, commit))
	}
}

// discard takes what a replay has made ready, and returns the log's end and the commit index.
func (n *node) discard(last, commit uint64) (uint64, uint64) {
	for n.raw.HasReady() {
		rd := n.raw.Ready()
		if rd.SoftState != nil {
			n.must(fmt.Errorf("expected no change of leader, found %v under %d", rd.RaftState, rd.Lead))
		}

		if len(rd.Entries) > 0 {
			last = rd.Entries[len(rd.Entries)-1].GetIndex()
		}
		commit = max(commit, rd.GetCommit())

		for _, m := range rd.Messages {
			switch entries := m.GetEntries(); m.GetType() {
			case raftpb.MsgApp, raftpb.MsgStorageAppend:
			case raftpb.MsgStorageApply:
				if entries[len(entries)-1].GetIndex() > n.c.at.applied {
					n.c.committed.queue = append(n.c.committed.queue, m)
				} else {
					n.must(n.raw.Step(m.GetResponses()[0]))
				}
			default:
				n.must(fmt.Errorf("expected only appends, found %v", m.GetType()))
			}
		}
	}
	return last, commit
}

// must treats an error of a replay as the library treats its own broken invariants.
func (n *node) must(err error) {
	if err != nil {
		panic(fmt.Errorf("shard %d: replay into Raft: %w", n.c.o.Shard, err))
	}
}

// offer proposes so many entries to the library.
func (n *node) offer(count int, data func(i int) []byte) error {
	n.proposal.Entries = n.proposal.Entries[:0]
	for i := range count {
		n.proposed[i].Data = data(i)
		n.proposal.Entries = append(n.proposal.Entries, &n.proposed[i])
	}
	return n.raw.Step(&n.proposal)
}

// Propose is raft.RawNode's, as are the methods that follow.
func (n *node) Propose(data []byte) error {
	s, limit := &n.steady, n.c.o.RaftUncommittedBytes
	// The library must not drop in a replay what has been sent already.
	fits := func() bool { return limit == 0 || (s.last()+1-n.applied)*DescriptorLen <= limit }

	if n.fast && s.given < len(s.entries) { // The entries of one Ready all take the same path.
		if !fits() {
			return raft.ErrProposalDropped
		}
	} else {
		if n.fast && (!s.leads() || s.full() || !fits()) {
			n.replay()
		}
		if !n.fast && (!n.c.at.leads() || !n.begin() || !fits()) {
			n.library()
			return n.offer(1, func(int) []byte { return data })
		}
	}

	s.propose(data)
	return nil
}

// Step takes a message from a peer or from the storage.
func (n *node) Step(m *raftpb.Message) error {
	s, at := &n.steady, &n.c.at
	if n.fast && !s.leads() && s.full() {
		n.replay()
	}

	fast := n.fast || at.role == raft.StateFollower && continues(m, at.lead, at.term, at.end) && n.begin()
	if fast && s.step(m) {
		return nil
	}
	return n.library().Step(m)
}

// Tick only counts on a follower that has heard its leader too recently to stand for election.
func (n *node) Tick() {
	if s := &n.steady; n.fast && !s.leads() && s.ticks < n.c.o.ElectionTicks/2 {
		s.ticks++
		return
	}
	n.library().Tick()
}

// HasReady tells whether Ready has anything.
func (n *node) HasReady() bool {
	s := &n.steady
	if n.fast {
		return s.hasOutput() || s.appliable() > s.applying
	}
	return s.hasOutput() || n.raw.HasReady()
}

// Ready returns steady's output before that of the library, which is newer.
func (n *node) Ready() raft.Ready {
	if n.fast || n.steady.hasOutput() {
		return n.steady.ready(n.c.at.vote, n.fast)
	}

	rd := n.raw.Ready()
	for _, e := range rd.Entries {
		if isChange(e) {
			n.change = e.GetIndex()
		}
	}
	return rd
}

// WithProgress needs no replay, since it is called for each acknowledgement.
func (n *node) WithProgress(visit func(id uint64, kind raft.ProgressType, pr tracker.Progress)) {
	s := &n.steady
	n.raw.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
		for _, v := range s.voters {
			if n.fast && v.id == id {
				pr.Match = v.match
				pr.Next = s.last() + 1
				pr.RecentActive = pr.RecentActive || v.heard
			}
		}
		visit(id, kind, pr)
	})
}
