package shard

import (
	"go.etcd.io/raft/v3/raftpb"
)

// resends keeps a leader from sending entries again while their first copy may still be on its way.
//
// Raft repeats an unanswered probe with each heartbeat, and goes back to what a follower has confirmed
// whenever one message was dropped. Both are cheap for descriptors, but each copy takes its payloads along,
// and a slow link would carry a backlog many times.
//
// Rule: once Raft goes back, the follower is only asked whether it has the last entry that was sent. That
// request travels behind all earlier ones, so its response tells what is really missing.
type resends struct {
	// term is that of the leadership in which the followers were sent something.
	term      uint64
	followers []sentEntries
}

// sentEntries is how far entries have gone out to one follower.
type sentEntries struct {
	to uint64
	// index and term name the last entry. The index is 0 if nothing may be on its way.
	index, term uint64
	// waiting tells that Raft has gone back, and that the follower has not responded since.
	waiting bool
}

func (r *resends) of(follower, term uint64) *sentEntries {
	if term != r.term {
		r.term = term
		r.followers = r.followers[:0]
	}

	for i := range r.followers {
		if r.followers[i].to == follower {
			return &r.followers[i]
		}
	}

	r.followers = append(r.followers, sentEntries{to: follower})
	return &r.followers[len(r.followers)-1]
}

// filter returns what is sent for one of Raft's appends: that append, or one without entries.
func (r *resends) filter(m *raftpb.Message) *raftpb.Message {
	entries := m.GetEntries()
	if len(entries) == 0 {
		return m
	}

	sent := r.of(m.GetTo(), m.GetTerm())
	last := entries[len(entries)-1]
	if last.GetIndex() <= sent.index {
		sent.waiting = true
	}
	if sent.waiting {
		return &raftpb.Message{
			Type: m.Type, From: m.From, To: m.To, Term: m.Term, Commit: m.Commit,
			Index: new(sent.index), LogTerm: new(sent.term),
		}
	}

	sent.index, sent.term = last.GetIndex(), last.GetTerm()
	return m
}

// hear takes a follower's response to an append.
func (r *resends) hear(response *raftpb.Message) {
	if response.GetTerm() != r.term {
		return
	}
	sent := r.of(response.GetFrom(), r.term)

	// A rejection of a later index responds to a request from before the entries were sent again.
	missing := response.GetReject() && response.GetIndex() <= sent.index
	arrived := !response.GetReject() && response.GetIndex() >= sent.index
	if missing || arrived {
		*sent = sentEntries{to: sent.to}
	}
}
