package sim

import (
	"errors"
	"math"
	"slices"
)

// forGood is the downtime of a node that only the scene itself starts again.
const forGood = math.MaxInt32

// A scene is a sequence of failures that chance would rarely bring about. The nodes' roles are drawn.
type scene func(b *rollbacks, first, second, third *node)

var scenes = []scene{
	// In these a majority lives and has all that was acknowledged, so it must write.
	witnessDies, cleanStopBesideOneThatLags, copyBesideOneMember, copyThatHasCaughtUp, oldCopyBesideTwo,
	// In these a majority lives that has forgotten something, so it must wait for the third node.
	rollBackBesideOneThatLags, forgetTheLastEntry, forgetAVote,
}

// finale plays one scene after the other faults have ended. Then all nodes must come together again.
func (b *rollbacks) finale() {
	w := b.w
	b.awaitWhole()
	b.promoteLearners()

	play := w.o.Rollbacks.scene
	if play == nil {
		play = scenes[w.rng.IntN(len(scenes))]
	}
	order := w.rng.Perm(nodes)
	play(b, w.nodes[order[0]], w.nodes[order[1]], w.nodes[order[2]])

	for _, n := range w.nodes {
		if !n.witness.alive() {
			bringBack(n)
		}
	}
	b.frozen = false
	b.awaitWhole()
}

// promoteLearners undoes what clients have changed: scenes need three voters.
func (b *rollbacks) promoteLearners() {
	w := b.w
	for end := w.now + livenessMax; !b.allVote(); b.pass(3 * witnessPoll) {
		if w.now > end {
			w.violate("all-catch-up", "a replica has no vote after %d s of calm: %s", livenessMax/second, w.stuck())
		}

		for s := range shards {
			if r := w.leaderOf(s); r != nil && len(r.core.ConfState().GetLearners()) > 0 {
				w.changeReplicas(s)
			}
		}
	}
}

func bringBack(n *node) {
	n.gen++
	n.restart()
}

// awaitWhole demands that every replica catches up, and lets the witnesses see that.
func (b *rollbacks) awaitWhole() {
	w := b.w
	whole := func() bool {
		return !slices.ContainsFunc(w.nodes[:], func(n *node) bool { return !n.up }) && b.healed() && w.whole() && w.inSync.whole()
	}

	end := w.now + livenessMax
	w.runUntil(func() bool { return whole() || w.now > end })
	if !whole() {
		w.violate("all-catch-up", "a replica is still behind after %d s of calm: %s", livenessMax/second, w.stuck())
	}
	b.pass(5 * witnessPoll)
}

func (b *rollbacks) pass(d int64) {
	end := b.w.now + d
	b.w.runUntil(func() bool { return b.w.now >= end })
}

func (b *rollbacks) demandProgress(when string) { demandProgress(b.w, &b.acknowledged, when) }

// witnessDies has a node tell of entries that are not committed, and die with them.
func witnessDies(b *rollbacks, dying, crashing, lagging *node) {
	if b.w.o.Rollbacks.Strict {
		return // That policy waits for the dead one.
	}

	b.stop(lagging, forGood)
	b.demandProgress("without one node")

	b.stop(crashing, 300*milli)
	b.pass(300*milli + askDeadline/2)
	b.stop(dying, forGood)

	bringBack(lagging)
	b.demandProgress("after a witness has died with uncommitted entries")
}

func cleanStopBesideOneThatLags(b *rollbacks, dying, stopping, lagging *node) {
	b.stop(lagging, forGood)
	b.demandProgress("without one node")

	b.stop(dying, forGood)
	b.stopCleanly(stopping)

	bringBack(lagging)
	b.demandProgress("after a clean stop beside a node that lags")
}

// copyBesideOneMember starts a copy that lacks nothing, and only one peer can vouch for it.
func copyBesideOneMember(b *rollbacks, dying, copied, _ *node) {
	if b.w.inSync == nil {
		return // Without a record, it waits for all.
	}

	b.stop(dying, forGood)
	b.stop(copied, rollbackDowntime/10)
	b.directories[copied.index].copied = true
	b.demandProgress("after a copy has started beside a member of the in-sync set")
}

// copyThatHasCaughtUp starts a copy beside two that run. From then on it is a directory like any other.
func copyThatHasCaughtUp(b *rollbacks, dying, copied, _ *node) {
	if b.w.o.Rollbacks.Strict {
		return // After a crash beside a dead node, that policy may wait.
	}

	b.stop(copied, forGood)
	b.directories[copied.index].copied = true
	bringBack(copied)
	b.awaitWhole()
	b.demandProgress("after a copy has started")
	b.pass(3 * second)

	b.stop(dying, forGood)
	copied.crash(true)
	b.demandProgress("after a crash of a copy that had caught up")
}

// oldCopyBesideTwo puts back a copy that may not know the leader.
func oldCopyBesideTwo(b *rollbacks, copied, leader, _ *node) {
	w := b.w
	if b.copies[copied.index] == nil {
		b.copy(copied)
	}
	if w.plan.loseEvery > 0 {
		leader.loseDisk()
		b.awaitWhole()
	}

	for s := range shards {
		if r := w.leaderOf(s); r != nil {
			r.core.TransferLeader(leader.id())
			w.drain(r)
		}
	}
	b.pass(5 * witnessPoll)

	// A snapshot would hide that it is stuck.
	b.noUploads = true
	b.begin(false)
	b.putBack(copied)

	end := w.now + outageMax
	w.runUntil(func() bool { return b.healed() || w.now > end })
	if !b.healed() {
		w.violate("all-catch-up", "node %d is still behind %d s after its rollback: %s", copied.index, outageMax/second, w.stuck())
	}
	b.noUploads = false
}

// temptation is long enough for an election, also after a peer's end has ceased to count.
const temptation = endsPromised + 2*second

// rollBackBesideOneThatLags leaves the newest records to a node that is away. At most one witness tells of that.
func rollBackBesideOneThatLags(b *rollbacks, holder, copied, lagging *node) {
	const marked, uploaded, wentBack, ways = 0, 1, 2, 4
	way := b.w.rng.IntN(ways)

	b.frozen = true
	b.copy(copied)
	if way == wentBack {
		b.pass(witnessPoll)
		copied.witness.writeProgress(0)
	}
	b.pass(witnessPoll)

	b.stop(lagging, forGood)
	b.pass(witnessPoll)
	b.demandProgress("without one node")
	if !b.stopAllOnceComplete(holder) {
		return
	}

	b.begin(way == marked)
	if way == uploaded {
		b.upload()
	}
	b.putBack(copied)
	bringBack(lagging)
	b.pass(rollbackDowntime + temptation)
}

// forgetTheLastEntry has two forget an entry of which the third does not know that it is committed.
func forgetTheLastEntry(b *rollbacks, holder, one, other *node) {
	if !b.stopAllAfterOneEntry(holder, one, other) {
		return
	}

	b.begin(b.w.rng.IntN(2) == 0)
	b.putBack(one)
	b.putBack(other)
	bringBack(holder)
	b.pass(rollbackDowntime + askDeadline)

	// It has responded, and is away for as long as the promise lasts without it.
	b.stop(holder, forGood)
	if b.marked {
		b.pass(temptation)
	} else {
		b.pass(endsPromised / 2)
	}
}

// forgetBesideAFailedLog is forgetTheLastEntry with a holder that responds, but whose replicas are out of service.
func forgetBesideAFailedLog(b *rollbacks, holder, one, other *node) {
	if !b.stopAllAfterOneEntry(holder, one, other) {
		return
	}

	b.begin(true)
	b.putBack(one)
	b.putBack(other)

	bringBack(holder)
	b.w.runUntil(func() bool { return holder.up })
	for _, r := range holder.reps {
		r.failedByScene = true
		r.core.Fail(errors.New("the scene takes it out of service"))
		b.w.drain(r)
	}

	b.pass(rollbackDowntime + temptation)
	b.stop(holder, forGood)
}

// stopAllAfterOneEntry copies the disks of two nodes, and stops all three once an entry is acknowledged that
// those copies lack; false if the holder never has it.
func (b *rollbacks) stopAllAfterOneEntry(holder, one, other *node) bool {
	w := b.w
	b.frozen = true
	b.copy(one)
	b.copy(other)

	forgotten := max(one.reps[0].durable.last(), other.reps[0].durable.last()) + 1
	end := w.now + outageMax
	w.runUntil(func() bool { return b.acknowledged[0] >= forgotten || w.now > end })
	return b.stopAllOnceComplete(holder)
}

// forgetAVote has a node forget whom it has elected, while that one is away.
func forgetAVote(b *rollbacks, _, _, _ *node) {
	w := b.w
	former := w.leaderOf(0)
	if former == nil {
		return
	}

	b.stop(former.node, forGood)
	b.pass(witnessPoll)
	for _, n := range w.nodes {
		b.copy(n)
	}

	terms, end := len(w.model[0].leaders), w.now+outageMax
	w.runUntil(func() bool { return len(w.model[0].leaders) > terms || w.now > end })
	voter := slices.IndexFunc(w.nodes[:], func(n *node) bool { return n.up && n.reps[0].core.Leadership().Leader != n.id() })
	elected := w.nodes[0+1+2-voter-former.node.index]
	if !b.stopAllOnceComplete(elected) {
		return
	}

	b.begin(false)
	b.upload()
	b.putBack(w.nodes[voter])
	bringBack(former.node)
	b.pass(rollbackDowntime + temptation)
}

// stopAllOnceComplete stops all nodes as soon as one has all that is committed; false if it never has.
func (b *rollbacks) stopAllOnceComplete(holder *node) bool {
	w, end := b.w, b.w.now+second
	w.runUntil(func() bool { return b.complete(holder) || w.now > end })
	if !b.complete(holder) {
		return false
	}

	for _, n := range w.nodes {
		b.stop(n, forGood)
	}
	return true
}
