package shard

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// unreplayedMax bounds the entries that the library has not seen, and those that a follower has not
// acknowledged. It is well below inflightEntries, so Raft's flow control would hold none of them back.
const unreplayedMax = inflightEntries / 2

// steady is Raft's normal case, in which one leader appends to the end of logs that all match its own.
// It makes the entries, messages and commit index that the library would make, at a fraction of its
// allocations. It decides nothing else: node replays it into the library before any other input.
//
// Invariant: the last durable entry is of term, so the stored log is a prefix of the leader's, and
// nothing in it is overwritten.
type steady struct {
	self, lead, term uint64
	st               *storage

	// entries follow the index base, where the library's log ends. The first given of them were in a Ready.
	base    uint64
	entries []*raftpb.Entry
	given   int
	// commit was in a Ready up to told, and entries were handed out for apply up to applying.
	commit, told, applying uint64
	// voters are a leader's, with itself, sorted by id.
	voters []steadyVoter
	// ticks have passed on a follower since it heard its leader.
	ticks int

	// messages leave with the next Ready, and responses once its entries are durable.
	messages, responses []*raftpb.Message
	out                 []*raftpb.Message
	hard                raftpb.HardState
	store               steadyMessage
	hardValues          [3]uint64
	messageSlab         slab[steadyMessage]
	entrySlab           slab[steadyEntry]
}

type steadyVoter struct {
	id, match uint64
	// heard is set by a response that the library has not seen.
	heard bool
}

// steadyMessage is a message with all that it points to.
type steadyMessage struct {
	raftpb.Message
	kind                                   raftpb.MessageType
	from, to, term, index, logTerm, commit uint64
}

// steadyEntry is an entry with its term and index.
type steadyEntry struct {
	raftpb.Entry
	term, index uint64
}

func (s *steady) leads() bool { return s.self == s.lead }

func (s *steady) last() uint64 { return s.base + uint64(len(s.entries)) }

// full tells whether it is time for the library to take over.
func (s *steady) full() bool {
	lags := func(v steadyVoter) bool { return s.last()-v.match >= unreplayedMax }
	return len(s.entries) >= unreplayedMax || slices.ContainsFunc(s.voters, lags)
}

// message is of this term, and names the entry at index.
func (s *steady) message(kind raftpb.MessageType, from, to, index uint64) *steadyMessage {
	return s.fill(s.messageSlab.new(), kind, from, to, index)
}

func (s *steady) fill(m *steadyMessage, kind raftpb.MessageType, from, to, index uint64) *steadyMessage {
	m.kind, m.Type = kind, &m.kind
	m.from, m.From = from, &m.from
	m.to, m.To = to, &m.to
	m.term, m.Term = s.term, &m.term
	m.index, m.Index = index, &m.index
	return m
}

func (s *steady) acknowledgement(from, index uint64) *raftpb.Message {
	return &s.message(raftpb.MsgAppResp, from, s.lead, index).Message
}

// appendAfter is the leader's message with the entries that follow index, and the commit index.
func (s *steady) appendAfter(to, index uint64, entries []*raftpb.Entry) *raftpb.Message {
	m := s.message(raftpb.MsgApp, s.lead, to, index)
	m.logTerm, m.LogTerm = s.term, &m.logTerm
	m.commit, m.Commit = s.commit, &m.commit
	m.Entries = entries
	return &m.Message
}

// durable tells the library that the log is durable up to index.
func (s *steady) durable(index uint64) *raftpb.Message {
	m := s.message(raftpb.MsgStorageAppendResp, raft.LocalAppendThread, s.self, index)
	m.LogTerm = &m.term
	return &m.Message
}

// add never overwrites what it has added before: messages and appends keep parts of entries.
func (s *steady) add(entries ...*raftpb.Entry) {
	if cap(s.entries)-len(s.entries) < len(entries) {
		s.entries = slices.Grow(s.entries, unreplayedMax)
	}
	s.entries = append(s.entries, entries...)
}

func (s *steady) broadcast(after uint64, entries []*raftpb.Entry) {
	for _, v := range s.voters {
		if v.id != s.self {
			s.messages = append(s.messages, s.appendAfter(v.id, after, entries))
		}
	}
}

// propose appends an entry on the leader. Its own copy counts once that is durable, as a follower's does.
func (s *steady) propose(data []byte) {
	e := s.entrySlab.new()
	e.term, e.Term = s.term, &e.term
	e.index, e.Index = s.last()+1, &e.index
	e.Data = data

	s.add(&e.Entry)
	s.broadcast(e.index-1, slices.Clip(s.entries[len(s.entries)-1:]))
	s.respond(s.acknowledgement(s.self, e.index))
}

func (s *steady) respond(m *raftpb.Message) {
	if s.responses == nil {
		s.responses = make([]*raftpb.Message, 0, 2) // with room for durable
	}
	s.responses = append(s.responses, m)
}

// step takes a message of the normal case, and returns false for any other.
func (s *steady) step(m *raftpb.Message) bool {
	switch kind := m.GetType(); {
	case m.GetTerm() != s.term:
		return false
	case kind == raftpb.MsgStorageAppendResp:
		return m.GetSnapshot() == nil // The storage tells the same.
	case s.leads():
		return kind == raftpb.MsgAppResp && !m.GetReject() && s.acknowledged(m.GetFrom(), m.GetIndex())
	case !continues(m, s.lead, s.term, s.last()):
		return false
	case kind == raftpb.MsgHeartbeat:
		response := s.message(raftpb.MsgHeartbeatResp, s.self, s.lead, 0)
		response.Index = nil
		response.Context = m.GetContext()
		s.messages = append(s.messages, &response.Message)
	default:
		s.add(m.GetEntries()...)
		s.respond(s.acknowledgement(s.self, s.last()))
	}

	s.commit = max(s.commit, min(m.GetCommit(), s.last()))
	s.ticks = 0
	return true
}

// continues tells whether m is the leader's heartbeat, or its append right behind last, without a change of replicas.
func continues(m *raftpb.Message, lead, term, last uint64) bool {
	if m.GetFrom() != lead || m.GetTerm() != term {
		return false
	}
	if m.GetType() == raftpb.MsgHeartbeat {
		return m.GetCommit() <= last
	}
	return m.GetType() == raftpb.MsgApp && m.GetIndex() == last && m.GetLogTerm() == term && !slices.ContainsFunc(m.GetEntries(), isChange)
}

func isChange(e *raftpb.Entry) bool { return e.GetType() != raftpb.EntryNormal }

// acknowledged commits what a majority has made durable. That is of this term, since commit already is.
func (s *steady) acknowledged(from, index uint64) bool {
	i := slices.IndexFunc(s.voters, func(v steadyVoter) bool { return v.id == from })
	if i < 0 || index > s.last() {
		return false
	}

	s.voters[i].match = max(s.voters[i].match, index)
	s.voters[i].heard = true

	// An index is committed once a majority have at least that much.
	before := s.commit
	for _, candidate := range s.voters {
		copies := 0
		for _, v := range s.voters {
			if v.match >= candidate.match {
				copies++
			}
		}
		if 2*copies > len(s.voters) {
			s.commit = max(s.commit, candidate.match)
		}
	}

	if s.commit > before {
		s.broadcast(s.last(), nil)
	}
	return true
}

// appliable is how far entries are both committed and durable here.
func (s *steady) appliable() uint64 { return min(s.commit, s.st.last()) }

// hasOutput tells whether a Ready has anything but entries to apply.
func (s *steady) hasOutput() bool {
	return len(s.messages)+len(s.responses) > 0 || s.commit > s.told
}

// ready is valid until the next call, but for its entries, the responses, and the messages that are not to the log.
func (s *steady) ready(vote uint64, apply bool) raft.Ready {
	rd := raft.Ready{Entries: slices.Clip(s.entries[s.given:])}

	if s.commit > s.told {
		v := &s.hardValues
		*v = [...]uint64{s.term, vote, s.commit}
		s.hard.Term, s.hard.Vote, s.hard.Commit = &v[0], &v[1], &v[2]
		rd.HardState = &s.hard
	}

	if len(s.responses) > 0 {
		m := s.fill(&s.store, raftpb.MsgStorageAppend, s.self, raft.LocalAppendThread, 0)
		m.Responses = s.responses
		if len(rd.Entries) > 0 {
			m.Responses = append(m.Responses, s.durable(s.last()))
		}
		s.messages = append(s.messages, &m.Message)
	}

	if to := s.appliable(); apply && to > s.applying {
		m := s.message(raftpb.MsgStorageApply, s.self, raft.LocalApplyThread, 0)
		m.Entries = slices.Clip(s.st.entries[s.applying-s.st.trimmed : to-s.st.trimmed])
		s.applying = to
		s.messages = append(s.messages, &m.Message)
	}

	// The two lists of messages take turns, so that neither is allocated again.
	clear(s.out)
	s.out, s.messages = s.messages, s.out[:0]
	s.responses = nil
	s.given = len(s.entries)
	s.told = s.commit
	rd.Messages = s.out
	return rd
}

// slabLen is small, since one value in use keeps its whole block in memory.
const slabLen = 16

// slab hands out zero values from blocks. It is for values that are made at a high rate and become
// garbage in about that order.
type slab[T any] []T

func (s *slab[T]) new() *T {
	if len(*s) == 0 {
		*s = make([]T, slabLen)
	}
	v := &(*s)[0]
	*s = (*s)[1:]
	return v
}
