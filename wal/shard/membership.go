package shard

import (
	"context"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"
)

const (
	// pauseAfterTicks is how long a learner that follows, but never has all of
	// what is committed at one moment, is waited for before intake pauses for it.
	pauseAfterTicks = 10
	// pauseLagMax bounds the entries that such a learner may lack: what is under
	// way, not what it has to catch up on.
	pauseLagMax = 256
	// pauseAgainTicks is the pause between pauses.
	pauseAgainTicks = 200
	// candidateTicks is how long a call of Approach stands: a plan that nobody
	// repeats may have been withdrawn.
	candidateTicks = 20
)

// ChangeStep tells where a change of replicas stands.
type ChangeStep string

// The steps, in order. Each can be seen in the configuration alone, so that
// whoever leads next goes on from where the last leader was.
const (
	// StepIdle: this replica does not lead, or may not take requests yet.
	StepIdle ChangeStep = "idle"
	// StepProposed: a change is on its way into the log.
	StepProposed ChangeStep = "proposed"
	// StepCatchingUp: a learner is receiving what it lacks.
	StepCatchingUp ChangeStep = "catching up"
	// StepLeaving: both the old and the new configuration still hold.
	StepLeaving ChangeStep = "leaving the old configuration"
	// StepDismissing: a voter that is to go is being taken out of the in-sync set.
	StepDismissing ChangeStep = "leaving the in-sync set"
	// StepHandingOver: the leader itself is to go, and hands over first.
	StepHandingOver ChangeStep = "handing over"
	// StepDone: the configuration is the one asked for.
	StepDone ChangeStep = "done"
)

// ChangeProgress is how far a change of replicas has come.
type ChangeProgress struct {
	Step ChangeStep
	// Learner is the replica that is catching up, 0 without one; it is known
	// to hold the log durably up to Match. Commit is the leader's commit index.
	Learner       ReplicaID
	Match, Commit uint64
}

// membership is the shard's set of replicas, and a planned change of it on its way.
//
// Rule: who is new is added as a learner, becomes a voter when its durable log has
// reached the leader's commit index, and takes the place of whoever is to go in one
// joint change. So no configuration has fewer voters than the one before, and a quorum
// never depends on a replica that has nothing. One that goes while it is in the in-sync set
// is removed by a change of its own, once the new voter has its place there.
type membership struct {
	conf *raftpb.ConfState // as of the applied index
	// removing are those whose removal was proposed here and is not decided yet.
	removing []ReplicaID
	change
}

// change is what a leader has under way of a change of replicas. The next leader needs
// none of it: it goes by the configuration.
type change struct {
	// proposed is the term in which our own change was proposed and is not decided
	// yet; 0 without one.
	proposed uint64
	// candidate is the learner to be promoted as soon as it has everything that
	// is committed, and leaving the voter whose place it takes (0: nobody's).
	candidate, leaving ReplicaID
	since, until       uint64 // ticks for which it has been, and is, a candidate
	pausedUntil        uint64 // intake waits for the candidate up to this tick
	pauseNext          uint64 // no pause before this tick
	// dismissed is the voter that is to leave the in-sync set, up to the tick until.
	dismissed ReplicaID
}

func (m *change) dismisses(id ReplicaID, tick uint64) bool {
	return id == m.dismissed && tick <= m.until
}

func (m *membership) removes(id ReplicaID) bool { return slices.Contains(m.removing, id) }

// voters are those of the applied configuration, sorted; of a joint one, those that stay.
func (m *membership) voters() []ReplicaID {
	ids := make([]ReplicaID, len(m.conf.GetVoters()))
	for i, id := range m.conf.GetVoters() {
		ids[i] = ReplicaID(id)
	}
	slices.Sort(ids)
	return ids
}

// unseated are those who are no voters after a change.
func unseated(changes []*raftpb.ConfChangeSingle) (ids []ReplicaID) {
	for _, c := range changes {
		if t := c.GetType(); t == raftpb.ConfChangeRemoveNode || t == raftpb.ConfChangeAddLearnerNode {
			ids = append(ids, ReplicaID(c.GetNodeId()))
		}
	}
	return ids
}

// move is one step of a change of replicas.
type move struct {
	step ChangeStep
	// propose is the change to be proposed (StepProposed).
	propose []*raftpb.ConfChangeSingle
	// learner is to be waited for, and then takes the place of leaving
	// (StepCatchingUp).
	learner, leaving ReplicaID
}

// names tells whether a configuration has that replica.
func names(cs *raftpb.ConfState, id uint64) bool {
	return slices.Contains(cs.GetVoters(), id) || slices.Contains(cs.GetLearners(), id) || slices.Contains(cs.GetVotersOutgoing(), id)
}

// next decides the one step that leads from the applied configuration towards one
// whose voters are target, at the leader self.
func (m *membership) next(target []ReplicaID, self ReplicaID) move {
	if len(m.conf.GetVotersOutgoing()) > 0 || len(m.conf.GetLearnersNext()) > 0 {
		return move{step: StepLeaving}
	}
	voters, learners := m.conf.GetVoters(), m.conf.GetLearners()
	unwanted := func(id uint64) bool { return !slices.Contains(target, ReplicaID(id)) }
	if i := slices.IndexFunc(learners, unwanted); i >= 0 {
		return propose(raftpb.ConfChangeRemoveNode, learners[i])
	}
	gone := slices.IndexFunc(voters, func(id uint64) bool { return unwanted(id) && id != uint64(self) })
	for _, id := range target {
		switch {
		case slices.Contains(learners, uint64(id)):
			mv := move{step: StepCatchingUp, learner: id}
			if gone >= 0 {
				mv.leaving = ReplicaID(voters[gone])
			}
			return mv
		case !slices.Contains(voters, uint64(id)):
			return propose(raftpb.ConfChangeAddLearnerNode, uint64(id))
		}
	}
	switch {
	case gone >= 0:
		return propose(raftpb.ConfChangeRemoveNode, voters[gone])
	case slices.ContainsFunc(voters, unwanted):
		return move{step: StepHandingOver} // only this leader is left to go
	}
	return move{step: StepDone}
}

func propose(t raftpb.ConfChangeType, id uint64) move {
	return move{step: StepProposed, propose: []*raftpb.ConfChangeSingle{{Type: t.Enum(), NodeId: new(id)}}}
}

// await makes a learner the candidate, from a tick on.
func (m *membership) await(learner, leaving ReplicaID, tick uint64) {
	if m.candidate != learner {
		m.since = tick
	}
	m.candidate, m.leaving, m.dismissed, m.until = learner, leaving, 0, tick+candidateTicks
}

// promotion is the change that makes the candidate a voter, if it is known to hold,
// durably, all that is committed at this moment; else nil.
func (m *membership) promotion(rn *node, at *standing, set *inSync) []*raftpb.ConfChangeSingle {
	if m.candidate == 0 || at.tick > m.until || m.proposed == at.term {
		return nil
	}
	pr, ok := progress(rn, m.candidate)
	if !ok || !pr.IsLearner || pr.State != tracker.StateReplicate || !pr.RecentActive || pr.Match < at.commit {
		return nil
	}
	list := propose(raftpb.ConfChangeAddNode, uint64(m.candidate)).propose
	if m.leaving != 0 && !set.waitsFor(m.leaving) {
		list = append(list, propose(raftpb.ConfChangeRemoveNode, uint64(m.leaving)).propose...)
	}
	return list
}

// pause stops intake for at most so many ticks when a learner follows closely, and
// under load still never has everything at one moment. last is the log's last index.
func (m *membership) pause(rn *node, tick, last uint64, ticks int) {
	if m.candidate == 0 || tick > m.until || tick < m.pauseNext || tick < m.since+pauseAfterTicks {
		return
	}
	pr, ok := progress(rn, m.candidate)
	if !ok || pr.State != tracker.StateReplicate || !pr.RecentActive || pr.Match+pauseLagMax < last {
		return
	}
	m.pausedUntil = tick + uint64(ticks)
	m.pauseNext = m.pausedUntil + pauseAgainTicks
}

// progress is how far a leader knows a replica to be.
func progress(rn *node, id ReplicaID) (found tracker.Progress, ok bool) {
	rn.WithProgress(func(at uint64, _ raft.ProgressType, pr tracker.Progress) {
		if at == uint64(id) {
			found, ok = pr, true
		}
	})
	return found, ok
}

// successor is the voter with the longest log, among those that answer and may lead;
// 0 without one.
func successor(rn *node, may func(ReplicaID) bool) (best ReplicaID) {
	var match uint64
	rn.WithProgress(func(id uint64, typ raft.ProgressType, pr tracker.Progress) {
		if typ == raft.ProgressTypePeer && may(ReplicaID(id)) && pr.RecentActive && (best == 0 || pr.Match > match) {
			best, match = ReplicaID(id), pr.Match
		}
	})
	return best
}

// heir is the successor of a leader that leaves: the first of target, if that has all up to hw.
// None whose volume is full is handed over to.
func heir(rn *node, target []ReplicaID, hw uint64, full func(ReplicaID) bool) ReplicaID {
	if pr, _ := progress(rn, target[0]); !full(target[0]) && pr.RecentActive && !pr.IsLearner && pr.Match >= hw {
		return target[0]
	}
	return successor(rn, func(id ReplicaID) bool { return slices.Contains(target, id) && !full(id) })
}

// Approach takes one step towards a configuration whose voters are target, and
// tells where that stands. It is called again and again, by whoever leads, until
// it answers StepDone: every step is decided from the present configuration.
// A leader that is not in target hands over, if it can to the first that is.
func (c *Core) Approach(target []ReplicaID) ChangeProgress {
	p := ChangeProgress{Step: StepIdle, Commit: c.at.commit}
	switch m := &c.members; {
	case c.proposals.refusal() != nil || c.outbound.transfer.asked || len(target) == 0:
	case m.proposed == c.at.term:
		p.Step = StepProposed
	default:
		mv := m.next(target, c.o.ID)
		p.Step = mv.step
		switch mv.step {
		case StepProposed:
			if id := c.inSync.retains(mv.propose); id != 0 {
				p.Step, m.candidate, m.dismissed, m.until = StepDismissing, 0, id, c.at.tick+candidateTicks
				break
			}
			c.changeReplicas(mv.propose)
		case StepCatchingUp:
			m.await(mv.learner, mv.leaving, c.at.tick)
			pr, _ := progress(c.rn, mv.learner)
			p.Learner, p.Match = mv.learner, pr.Match
		case StepHandingOver:
			if to := heir(c.rn, target, c.at.hw, c.links.unfit); to != 0 {
				c.TransferLeader(to)
			} else {
				p.Step = StepIdle
			}
		case StepDone:
			m.candidate = 0
		}
	}
	c.advance()
	return p
}

// changeReplicas proposes a change of replicas; its fate is seen in the configuration.
func (c *Core) changeReplicas(list []*raftpb.ConfChangeSingle) {
	m, term := &c.members, c.at.term
	m.candidate, m.pausedUntil, m.proposed = 0, 0, term
	c.o.Logger.Info("changing replicas", "shard", c.o.Shard, "change", list)
	c.offer(c.proposals.change(list, m.bar(list, func(error) {
		if m.proposed == term {
			m.proposed = 0
		}
	})))
}

// bar keeps those whom a change unseats out of the in-sync set, until the function that it
// returns learns the change's fate and passes it on to done.
func (m *membership) bar(changes []*raftpb.ConfChangeSingle, done func(error)) func(error) {
	ids := unseated(changes)
	m.removing = append(m.removing, ids...)
	return func(err error) {
		for _, id := range ids {
			i := slices.Index(m.removing, id)
			m.removing = slices.Delete(m.removing, i, i+1)
		}
		done(err)
	}
}

// ProposeConfChange proposes a change of replicas; done learns its fate. A member of the
// in-sync set is not removed (ErrInSync): Approach takes it out first.
func (c *Core) ProposeConfChange(changes []*raftpb.ConfChangeSingle, done func(error)) {
	if err := c.proposals.refusal(); err != nil {
		done(err)
		return
	}
	if c.inSync.retains(changes) != 0 {
		done(ErrInSync)
		return
	}
	c.offer(c.proposals.change(changes, c.members.bar(changes, done)))
	c.advance()
}

// ConfState is the replica set as of the applied index.
func (c *Core) ConfState() *raftpb.ConfState { return proto.CloneOf(c.members.conf) }

// Approach takes one step towards a configuration with these voters; see Core.
func (r *Runner) Approach(ctx context.Context, target []ReplicaID) (ChangeProgress, error) {
	return ask(ctx, r.queues, func() ChangeProgress { return r.core.Approach(target) })
}
