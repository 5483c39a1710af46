package shard

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal"
)

// Raft trusts a replica to remember its votes and entries. One whose data directory was put
// back from an older copy does not, and cannot tell by itself. So it is told what others know
// to be committed (Require), and keeps these rules (docs/internals/elections.md):
//
//   - It neither stands for election nor votes with a log that ends before that. Every
//     rightful leader has all that is committed, so this never refuses one of those, and it
//     needs no knowledge of who was rolled back, or how many.
//   - While it may have forgotten what nobody else present has, it abstains (Doubt).
//   - It does not vote in a term that others have seen begin: it may have voted in it before.
//   - If its leader counts on entries that it lacks, it forces an election. Raft never lowers
//     what a follower has acknowledged within a term; the next leader sends them again.
//   - If it has committed other entries than a leader or a witness, it goes out of service
//     and keeps its log: either history may have acknowledged records.

// ErrBehind tells of a replica that lacks committed entries, and so cannot lead.
var ErrBehind = errors.New("its log lacks entries that were committed")

// errAbstains tells of a replica with Doubt.Abstain.
var errAbstains = errors.New("it was started after a crash or from a copy, and no broker that runs can confirm that it has all that was acknowledged")

// errShorter tells of a replica whose log ends before Doubt.End. Those entries may never have been committed.
var errShorter = errors.New("another broker's log was seen to end later, and may have acknowledged entries")

// ErrDiverged tells of a replica whose committed entries are not those of the others.
var ErrDiverged = errors.New("its log has diverged from what was committed elsewhere")

// RollbackRemedy tells an operator what to do when no broker that runs has all that was committed.
const RollbackRemedy = "Start the brokers that are down: one of them may have it. If none has, as when data directories were put back from older copies, " +
	"stop all brokers, run `thermocline shard recover --accept-loss` on the one with the newest directory, start it, and then the others: " +
	"all that the object store has comes back"

// behindRemedy is for a replica that cannot tell whether the others are lost or out of its reach.
const behindRemedy = "Another broker may have them: start those that are down, and see that this one can connect to each; /readyz names those that it cannot. " +
	"Only if all of them respond and the shard still has no leader, as when data directories were put back from older copies, " +
	"stop all brokers, run `thermocline shard recover --accept-loss` on the one with the newest directory, start it, and then the others: " +
	"all that the object store has comes back"

// abstainRemedy does not ask to accept a loss: a replica that abstains has most likely lost nothing.
const abstainRemedy = "Start the brokers that are down. If one is gone for good, stop all brokers, run `thermocline shard recover` on this one, start it, and then the others: " +
	"the command changes nothing unless it can prove that no record is lost, and else says how to go on"

const (
	// forgottenMax bounds the entries that a replica can have forgotten. A commit index
	// further ahead cannot be true.
	forgottenMax = 1 << 32
	// behindTimeouts is after how many election timeouts without a leader ErrBehind is logged.
	behindTimeouts = 8
)

// Position says how far a shard has come at least. Its fields are lower bounds, each by itself.
type Position struct {
	// An entry at Index is committed, and so is one of Term.
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Checksum, if not 0, says that both are the same entry, and tells it from another one
	// with that index and term.
	Checksum uint32 `json:"checksum,omitempty"`
	// Acknowledged is an index up to which clients may have been answered.
	Acknowledged uint64 `json:"acknowledged,omitempty"`
	// Election is a term that has begun.
	Election uint64 `json:"election,omitempty"`
}

// Doubt limits the vote of a replica that may have forgotten more than any witness has been told.
type Doubt struct {
	// Abstain: it neither votes nor stands for election.
	Abstain bool
	// End is the last entry of a log that is known to be complete. No log that is less up to date,
	// by Raft's own rule, gets its vote.
	End Position
}

// refuses tells whether a log that ends with this entry is not to be elected.
func (d Doubt) refuses(index, term uint64) bool {
	return d.Abstain || SameIncarnation(d.End.Term, term) && (term < d.End.Term || term == d.End.Term && index < d.End.Index)
}

// SameIncarnation tells whether two terms are of one incarnation of a shard.
func SameIncarnation(a, b uint64) bool { return !LaterIncarnation(a, b) && !LaterIncarnation(b, a) }

// exceeds tells whether a log that ends with this entry lacks something.
func (p Position) exceeds(index, term uint64) bool {
	return SameIncarnation(p.Term, term) && (index < p.Index || term < p.Term)
}

// checksumLen is that of the checksum at the end of a descriptor.
const checksumLen = 4

// checksumOf is never 0.
func checksumOf(data []byte) uint32 {
	if len(data) < checksumLen {
		return 1
	}
	return binary.LittleEndian.Uint32(data[len(data)-checksumLen:]) | 1
}

// entry is nil unless the log has one at that index.
func (s *storage) entry(index uint64) *raftpb.Entry {
	if index <= s.trimmed || index > s.last() {
		return nil
	}
	return s.entries[index-s.trimmed-1]
}

// position describes the durable entry at an index, or the nearest one.
func (s *storage) position(index uint64) Position {
	if e := s.entry(min(index, s.last())); e != nil {
		return Position{Index: e.GetIndex(), Term: e.GetTerm(), Checksum: checksumOf(e.GetData())}
	}
	return Position{Index: s.trimmed, Term: s.trimmedTerm, Checksum: s.trimmedChecksum}
}

// contradicts tells whether the log, up to an index, cannot be the one that led to p.
func (s *storage) contradicts(p Position, upTo uint64) bool {
	own := s.position(min(p.Index, upTo))
	switch {
	case p.Checksum == 0 || own.Index > p.Index || !SameIncarnation(p.Term, own.Term):
		return false
	case own.Index < p.Index:
		return own.Term > p.Term
	}
	return own.Term != p.Term || own.Checksum != 0 && own.Checksum != p.Checksum
}

// storageOf holds a recovered log, and returns the high watermark that its entries carry.
func storageOf(log *wal.RecoveredShard) (s *storage, hw uint64) {
	s = &storage{}
	hw, _ = s.load(log.Snapshot.Trimmed, log.Snapshot.TrimmedTerm, log.Entries) // which are contiguous
	return s, hw
}

// CommittedIn is how far a log that does not run knows its shard to have come.
func CommittedIn(log *wal.RecoveredShard) Position {
	s, hw := storageOf(log)
	p := s.position(max(log.Hard.Commit, log.Snapshot.Index))
	p.Acknowledged = hw
	p.Election = log.Hard.Term
	return p
}

// Check returns ErrDiverged or ErrBehind unless the log has all that was acknowledged at these positions.
func (r *Remains) Check(committed []Position) (err error) {
	s, _ := storageOf(&r.RecoveredShard)
	index, term := r.End()
	for _, p := range committed {
		if s.contradicts(p, max(r.Hard.Commit, r.Snapshot.Index)) {
			return ErrDiverged
		}

		replaced := p.Acknowledged >= p.Index && s.contradicts(p, index)
		if replaced || p.Acknowledged > index && SameIncarnation(p.Term, term) {
			err = ErrBehind
		}
	}
	return err
}

// rollbackGuard keeps the rules above.
type rollbackGuard struct {
	o  *Options
	at *standing
	st *storage
	// required is the most that is known to be committed.
	required Position
	doubt    Doubt
	// matched is the last entry that was acknowledged since the start, and in which term.
	matched Position
	// waiting counts the ticks without a leader while the log is behind.
	waiting int
}

// require takes a position, unless it is of another incarnation.
func (g *rollbackGuard) require(p Position) {
	if !SameIncarnation(p.Term, g.at.term) {
		return
	}

	if !SameIncarnation(g.required.Term, g.at.term) {
		g.required = Position{}
	}
	g.required = Position{Index: max(g.required.Index, p.Index), Term: max(g.required.Term, p.Term)}
}

func (g *rollbackGuard) refuses(index, term uint64) bool {
	return g.required.exceeds(index, term) || g.doubt.refuses(index, term)
}

func (g *rollbackGuard) behind() bool {
	end := g.st.position(g.st.last())
	return g.refuses(end.Index, end.Term)
}

// err is why the replica cannot lead, and what to do; or nil.
func (g *rollbackGuard) err() error {
	end := g.st.position(g.st.last())
	expected := g.required
	switch {
	case expected.exceeds(end.Index, end.Term):
	case g.doubt.Abstain:
		return fmt.Errorf("%w. %s", errAbstains, abstainRemedy)
	case g.behind():
		return fmt.Errorf("%w (index %d and term %d; this one has %d and %d). %s", errShorter, g.doubt.End.Index, g.doubt.End.Term, end.Index, end.Term, abstainRemedy)
	default:
		return nil
	}

	return fmt.Errorf("%w (expected index %d and term %d, found %d and %d). %s", ErrBehind, expected.Index, expected.Term, end.Index, end.Term, behindRemedy)
}

func (g *rollbackGuard) tick() {
	g.waiting++
	waitsToJoin := g.st.last() == 0
	if g.at.lead != 0 || waitsToJoin || !g.behind() {
		g.waiting = 0
	}

	if g.waiting == behindTimeouts*g.o.ElectionTicks {
		g.o.Logger.Error("the shard has no leader that this replica hears, and this replica cannot be one", "reason", g.err())
	}
}

// withholds tells a message that would help to elect a log that is behind.
func (g *rollbackGuard) withholds(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgPreVote, raftpb.MsgVote:
		return g.refuses(m.GetIndex(), m.GetLogTerm())
	case raftpb.MsgPreVoteResp: // its own is all that a lone voter needs
		return m.GetFrom() == m.GetTo() && g.behind()
	}
	return false
}

// sending is told of each message to a peer. A MsgApp gets the checksum of the entry that it
// follows as its context, which Raft ignores: after a rollback, two leaders may have used one term.
func (g *rollbackGuard) sending(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgAppResp:
		later := m.GetTerm() > g.matched.Term || m.GetTerm() == g.matched.Term && m.GetIndex() > g.matched.Index
		if !m.GetReject() && later {
			g.matched = Position{Index: m.GetIndex(), Term: m.GetTerm()}
		}
	case raftpb.MsgApp:
		if e := g.st.entry(m.GetIndex()); e.GetTerm() == m.GetLogTerm() && len(e.GetData()) >= checksumLen {
			m.Context = e.GetData()[len(e.GetData())-checksumLen:]
		}
	}
}

// forgot tells a heartbeat whose commit index rests on an acknowledgement that this log does not
// bear out. A log that ends in an earlier term may be long enough, and have other entries.
func (g *rollbackGuard) forgot(m *raftpb.Message) bool {
	commit, term := m.GetCommit(), m.GetTerm()
	switch {
	case m.GetType() != raftpb.MsgHeartbeat || term < g.at.term || commit <= g.at.commit:
		return false
	case commit > g.at.end:
		return commit-g.at.end < forgottenMax
	}

	endsEarlier := g.st.position(commit).Term < term && g.st.position(g.st.last()).Term < term
	acknowledged := g.matched.Term == term && g.matched.Index >= commit
	return endsEarlier && !acknowledged
}

// conflict is the index at which a leader's log differs from this one in a way that Raft
// rules out, and so does not repair; 0 if there is none.
func (g *rollbackGuard) conflict(m *raftpb.Message) uint64 {
	if m.GetType() != raftpb.MsgApp || m.GetTerm() < g.at.term {
		return 0
	}

	differs := func(index, term uint64, data []byte) bool {
		own := g.st.entry(index)
		if own.GetTerm() != term {
			return own != nil && index <= min(g.at.commit, g.st.hard.Commit)
		}
		return own != nil && len(data) > 0 && checksumOf(data) != checksumOf(own.GetData())
	}

	if differs(m.GetIndex(), m.GetLogTerm(), m.GetContext()) {
		return m.GetIndex()
	}
	for _, e := range m.GetEntries() {
		if differs(e.GetIndex(), e.GetTerm(), e.GetData()) {
			return e.GetIndex()
		}
	}
	return 0
}

func diverged(index uint64) error {
	return fmt.Errorf("%w, at index %d or before: data directories were put back from older copies, and their brokers went on. Keep a copy of this one. "+
		"If other brokers serve the shard, start this one with an empty data.dir; else stop all brokers and run `thermocline shard recover --accept-loss` on one", ErrDiverged, index)
}

// inspect looks at a message from a peer for signs of a rollback, here or at the sender. With any,
// Raft is not to see it; an error takes the replica out of service.
func (g *rollbackGuard) inspect(rn *node, in *inbound, m *raftpb.Message) (drop bool, _ error) {
	if g.withholds(m) {
		return true, nil
	}

	index := g.conflict(m)
	forgot := g.forgot(m)
	if index == 0 && !forgot || in.checkSender(m) != nil {
		return false, nil
	}
	if !forgot {
		return true, diverged(index)
	}

	g.o.Logger.Warn("this replica lacks entries that it has acknowledged, as after a start from an older copy of its data directory: it catches up before it can lead",
		"last", g.at.end, "acknowledged", m.GetCommit())
	g.require(Position{Index: m.GetCommit(), Term: m.GetTerm()})

	// Raft enters the next term, and its response to the next heartbeat makes the leader step down.
	// The message must be no response: Raft drops those of a leader that this replica's configuration lacks.
	_ = rn.Step(&raftpb.Message{Type: raftpb.MsgForgetLeader.Enum(), From: m.From, Term: new(m.GetTerm() + 1)})
	return true, nil
}

// Require tells the replica how far its shard is known to have come. Positions of other
// incarnations are ignored. Election counts in RequireAtStart alone, since a replica that
// runs forgets no vote.
func (c *Core) Require(committed ...Position) {
	g := &c.guard
	for _, p := range committed {
		if c.st.contradicts(p, min(c.at.commit, c.st.hard.Commit)) {
			c.Fail(diverged(p.Index))
			return
		}
		g.require(p)
	}

	if !c.at.steps() {
		return
	}

	// A leader's own disk may be the last to have an entry.
	leadsBehind := c.at.leads() && g.required.exceeds(c.at.end, c.at.term)
	standsBehind := c.at.role == raft.StateCandidate && g.behind()
	if leadsBehind || standsBehind {
		c.restartRaft()
	}
}

// RequireAtStart is Require before any other input. In the last term that others have seen, the
// replica spends its vote on itself: it may have given it already.
func (c *Core) RequireAtStart(committed ...Position) {
	c.Require(committed...)

	seen := uint64(0)
	for _, p := range committed {
		if SameIncarnation(p.Election, c.at.term) {
			seen = max(seen, p.Election)
		}
	}

	mayHaveVoted := seen > c.at.term || seen == c.at.term && c.at.vote == 0
	if c.at.steps() && c.at.end > 0 && mayHaveVoted {
		self := uint64(c.o.ID)
		_ = c.rn.Step(&raftpb.Message{Type: raftpb.MsgVote.Enum(), From: &self, Term: &seen, LogTerm: &seen, Index: new(c.at.end)})
	}
}

// SetDoubt replaces the replica's Doubt, and returns the end of its log: zero if it could not lead
// with it, so that nobody waits for that.
func (c *Core) SetDoubt(d Doubt) (end Position) {
	c.guard.doubt = d
	if c.at.failed != nil || c.at.stateless || c.at.damaged > c.at.applied {
		return Position{}
	}
	return c.st.position(c.st.last())
}

// Committed is how far this replica knows its shard to have come.
func (c *Core) Committed() Position {
	p := c.st.position(min(c.at.commit, c.st.hard.Commit))
	p.Acknowledged = c.at.hw
	p.Election = c.st.hard.Term
	return p
}

// Require is Core.Require, and returns Core.Committed; ErrStopped if the replica is out of service.
func (r *Runner) Require(ctx context.Context, committed []Position) (Position, error) {
	p, err := askPromptly(ctx, r, func() Position {
		r.core.Require(committed...)
		r.behind.Store(new(r.core.guard.err()))
		return r.core.Committed()
	})
	if err == nil && r.Failed() != nil {
		return Position{}, ErrStopped
	}
	return p, err
}

// SetDoubt is Core.SetDoubt.
func (r *Runner) SetDoubt(ctx context.Context, d Doubt) (end Position, _ error) {
	return askPromptly(ctx, r, func() Position { return r.core.SetDoubt(d) })
}

// Behind is why the replica could not lead at the last call of Require, and what to do; or nil.
func (r *Runner) Behind() error {
	if err := r.behind.Load(); err != nil {
		return *err
	}
	return nil
}
