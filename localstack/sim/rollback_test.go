package sim

import (
	"errors"
	"flag"
	"testing"

	"thermocline/ingest/insync/witness"
	"thermocline/wal/shard"
)

var rollbackSeeds = flag.Uint64("sim.rollback", 30, "number of seeds in which disks are rolled back")

// rollingBack draws the policy from the seed: quorum, insync or strict. Every fourth run asks for lost disks.
func rollingBack(o *Options) {
	o.InSync = o.Seed%3 > 0
	o.Rollback, o.Rollbacks.Strict = true, o.Seed%3 == 2
	if o.Seed%4 == 0 {
		o.tune = losing
	}
}

// playing asks for an ack.policy and a scene, and for no other faults than rollbacks.
func playing(o *Options, policy string, s scene) {
	o.InSync = policy != "quorum"
	o.Rollback = true
	o.Rollbacks = RollbackOptions{Strict: policy == "strict", scene: s}
	o.tune = faultless
}

func faultless(p *plan) {
	*p = plan{cacheBytes: p.cacheBytes, payloadBytes: p.payloadBytes, sealBytes: p.sealBytes, snapshotMin: p.snapshotMin, fileBytes: p.fileBytes, maxBytes: p.maxBytes}
}

func onlyLosing(p *plan) {
	faultless(p)
	losing(p)
}

// electionHunts are the planted bugs of docs/internals/elections.md.
var electionHunts = []hunt{
	{"shard.ElectWhileBehind", func(o *Options) { playing(o, "quorum", rollBackBesideOneThatLags); o.Shard.ElectWhileBehind = true }, "elected-has-acked", 2},
	{"VoteAgain", func(o *Options) { playing(o, "quorum", forgetAVote); o.Rollbacks.VoteAgain = true }, "one-leader-per-term", 2},
	{"shard.KeepLeaderAfterRollback", func(o *Options) { playing(o, "insync", oldCopyBesideTwo); o.Shard.KeepLeaderAfterRollback = true }, "all-catch-up", 2},
	{"shard.ForceByResponse", func(o *Options) {
		playing(o, "insync", oldCopyBesideTwo)
		o.tune = onlyLosing
		o.Shard.ForceByResponse = true
	}, "all-catch-up", 1},
	{"witness.IgnoreStore", func(o *Options) { playing(o, "quorum", rollBackBesideOneThatLags); o.Rollbacks.Bugs.IgnoreStore = true }, "elected-has-acked", 2},
	{"witness.IgnoreEnds", func(o *Options) { playing(o, "insync", forgetTheLastEntry); o.Rollbacks.Bugs.IgnoreEnds = true }, "elected-has-acked", 1},
	{"witness.KeepEnds", func(o *Options) { playing(o, "insync", witnessDies); o.Rollbacks.Bugs.KeepEnds = true }, "quorum-writes", 3},
	{"witness.SuspectForgetsEnds", func(o *Options) { playing(o, "insync", forgetTheLastEntry); o.Rollbacks.Bugs.SuspectForgetsEnds = true }, "elected-has-acked", 8},
	{"witness.TrustCopy", func(o *Options) { playing(o, "insync", rollBackBesideOneThatLags); o.Rollbacks.Bugs.TrustCopy = true }, "elected-has-acked", 4},
	{"witness.TrustCrash", func(o *Options) { playing(o, "strict", rollBackBesideOneThatLags); o.Rollbacks.Bugs.TrustCrash = true }, "elected-has-acked", 3},
	{"witness.TrustWentBack", func(o *Options) {
		playing(o, "insync", rollBackBesideOneThatLags)
		o.Rollbacks.Bugs.TrustWentBack = true
	}, "elected-has-acked", 6},
	{"witness.AnyoneVouches", func(o *Options) {
		playing(o, "strict", rollBackBesideOneThatLags)
		o.Rollbacks.Bugs.AnyoneVouches = true
	}, "elected-has-acked", 3},
	{"witness.VouchWithoutEnd", func(o *Options) {
		playing(o, "insync", forgetBesideAFailedLog)
		o.Rollbacks.Bugs.VouchWithoutEnd = true
	}, "elected-has-acked", 1},
	{"witness.SuspectCleanStop", func(o *Options) {
		playing(o, "strict", cleanStopBesideOneThatLags)
		o.Rollbacks.Bugs.SuspectCleanStop = true
	}, "quorum-writes", 1},
	{"witness.SuspectForEver", func(o *Options) { playing(o, "quorum", copyThatHasCaughtUp); o.Rollbacks.Bugs.SuspectForEver = true }, "quorum-writes", 2},
	{"witness.WaitForAll", func(o *Options) { playing(o, "insync", copyBesideOneMember); o.Rollbacks.Bugs.WaitForAll = true }, "quorum-writes", 2},
	{"witness.WaitForMember", func(o *Options) { playing(o, "quorum", forgetTheLastEntry); o.Rollbacks.Bugs.WaitForMember = true }, "all-catch-up", 1},
}

// TestScenesWithoutTheirBugs shows that it is the planted bug which makes each of those runs fail.
func TestScenesWithoutTheirBugs(t *testing.T) {
	for _, h := range electionHunts {
		o := Options{Seed: h.seed}
		h.plant(&o)
		o.Shard, o.Rollbacks.Bugs, o.Rollbacks.VoteAgain = shard.Bugs{}, witness.Bugs{}, false

		if _, err := Run(o); err != nil {
			t.Errorf("without %s: %v", h.name, err)
		}
	}
}

// TestRollbacks: with all other faults, disks go back to earlier copies, and no checker fires.
func TestRollbacks(t *testing.T) {
	seen, cutShort := map[string]int{}, uint64(0)
	for seed := *fromFlag; seed < *fromFlag+*rollbackSeeds; seed++ {
		o := Options{Seed: seed}
		rollingBack(&o)

		res, err := Run(o)
		if f, ok := errors.AsType[*Failure](err); ok && f.Checker == excused {
			cutShort++
		} else if err != nil {
			t.Error(err)
		}

		seen["rollbacks of one disk"] += res.Rollbacks.One
		seen["rollbacks of two disks"] += res.Rollbacks.Two
		if res.Rollbacks.One+res.Rollbacks.Two > 0 {
			seen["disks lost in runs with rollbacks"] += res.Counts.DisksLost
		}
	}

	requireAll(t, seen)
	t.Logf("%d runs were cut short by a rollback that no witness could tell of", cutShort)
	if cutShort > 1+*rollbackSeeds/5 {
		t.Errorf("expected that at most a fifth of the runs are cut short, found %d of %d", cutShort, *rollbackSeeds)
	}
}
