package sim

import (
	"errors"
	"slices"
	"testing"
)

// huntSeeds is how many seeds a planted bug may take to be found.
const huntSeeds = 200

// harderSeeds is how many seeds TestHarderSeeds runs.
const harderSeeds = 60

// hunt is a planted bug: a switch in production code, the checker that must
// fire, and the seed at which it last did.
type hunt struct {
	name    string
	plant   func(*Options)
	checker string
	seed    uint64
}

var hunts = []hunt{
	{"around.AnswerEarly", func(o *Options) { o.Around.AnswerEarly = true }, "vote-is-durable", 1},
	{"shard.AnswerNoSync", func(o *Options) { o.Shard.AnswerNoSync = true }, "ack-is-durable", 5},
	{"shard.StampLate", func(o *Options) { o.tune = holding; o.Shard.StampLate = true }, "apply-agrees", 5},
	{"shard.ServeBeforeOwnEntry", func(o *Options) { o.Shard.ServeBeforeOwnEntry = true }, "apply-agrees", 24},
	{"around.AckAtLocalSync", func(o *Options) { o.Around.AckAtLocalSync = true }, "acked-is-there", 1},
	{"shard.AcknowledgeUncommitted", func(o *Options) { o.Shard.AcknowledgeUncommitted = true }, "durable-majority", 1},
	{"shard.CountOwnCopyEarly", func(o *Options) { o.Shard.CountOwnCopyEarly = true }, "durable-majority", 1},
	{"shard.HWFromOwnLog", func(o *Options) { o.Shard.HWFromOwnLog = true }, "hw-monotone", 1},
	{"shard.LatestBeforeOwnEntry", func(o *Options) { o.tune = deposing; o.Shard.LatestBeforeOwnEntry = true }, "client-hw-monotone", 168},
	{"around.DuplicateBeforeFate", func(o *Options) { o.Around.DuplicateBeforeFate = true }, "acked-is-there", 35},
	{"around.ReadWithoutQuorum", func(o *Options) { o.tune = deposing; o.Around.ReadWithoutQuorum = true }, "read-is-linear", 178},
	{"shard.KeepProposedOnDrop", func(o *Options) { o.tune = dropping; o.Shard.KeepProposedOnDrop = true }, "apply-agrees", 1},
	{"around.TrimBeforeTiered", func(o *Options) { o.Around.TrimBeforeTiered = true }, "trim-after-tiering", 2},
	{"around.TrimLateTiered", func(o *Options) { o.Around.TrimLateTiered = true }, "trim-after-tiering", 16},
	{"around.PointerBeforeFile", func(o *Options) { o.Around.PointerBeforeFile = true }, "snapshot-before-pointer", 2},
	{"shard.StreamWithoutEntries", func(o *Options) { o.Shard.StreamWithoutEntries = true }, "trim-after-tiering", 4},
	{"shard.AnswerSnapshot", func(o *Options) { o.Shard.AnswerSnapshot = true }, "ack-is-durable", 3},
	{"shard.CommitBelowSnapshot", func(o *Options) { o.Shard.CommitBelowSnapshot = true }, "no-panic", 3},
	{"around.BelievePayloads", func(o *Options) { o.Around.BelievePayloads = true }, "committed-agrees", 53},
	{"shard.WaiterByIndex", func(o *Options) { o.Shard.WaiterByIndex = true }, "acked-is-there", 71},
	{"shard.PromoteBeforeCaughtUp", func(o *Options) { o.tune = losing; o.Shard.PromoteBeforeCaughtUp = true }, "promoted-has-commit", 1},
	{"shard.RemoveBeforePromotion", func(o *Options) { o.tune = losing; o.Shard.RemoveBeforePromotion = true }, "quorum-kept", 1},
	{"around.AnswerRefused", func(o *Options) { o.tune = filling; o.Around.AnswerRefused = true }, "ack-is-durable", 2},
	{"around.ForgetGeneration", func(o *Options) { o.tune = choking; o.Around.ForgetGeneration = true }, "liveness", 244},
	{"KeepStaged", func(o *Options) { o.tune = breaking; o.KeepStaged = true }, "nothing-left-over", 15},
	{"KeepReplicaID", func(o *Options) { o.tune = losing; o.KeepReplicaID = true }, "committed-agrees", 25},

	{"shard.NewLeaderChooses", func(o *Options) { o.InSync, o.Shard.NewLeaderChooses = true, true }, "recorded-has-acked", 2},
	{"shard.ShrinkBeforeRecord", func(o *Options) { o.InSync, o.Shard.ShrinkBeforeRecord = true, true }, "recorded-has-acked", 1},
	{"shard.RecordWhoIsBehind", func(o *Options) { o.InSync, o.Shard.RecordWhoIsBehind = true, true }, "recorded-has-acked", 3},
	{"shard.GrowAfterRecord", func(o *Options) { o.InSync, o.Shard.GrowAfterRecord = true, true }, "recorded-has-acked", 1},
	{"shard.ForgetUnclear", func(o *Options) { o.InSync, o.Shard.ForgetUnclear = true, true }, "recorded-has-acked", 8},
	{"shard.RemoveWhileRecorded", func(o *Options) { o.InSync, o.Shard.RemoveWhileRecorded = true, true }, "recorded-has-acked", 4},
	{"shard.IgnoreLease", func(o *Options) { o.InSync, o.Leases, o.Shard.IgnoreLease = true, true, true }, "recorded-has-acked", 4},
	{"shard.WaitForRecord", func(o *Options) { o.InSync, o.Leases, o.Shard.WaitForRecord = true, true, true }, "quorum-writes", 1},
	{"credulous.SilenceIsDeath", func(o *Options) { o.InSync, o.Leases, o.Credulous.SilenceIsDeath = true, true, true }, "recorded-has-acked", 35},
	{"credulous.AcrossGaps", func(o *Options) { o.InSync, o.Leases, o.Credulous.AcrossGaps = true, true, true }, "recorded-has-acked", 2},
	{"shard.ReceiptsOfAMajority", func(o *Options) { o.tune, o.Memory, o.Shard.ReceiptsOfAMajority = unsynced, true, true }, "memory-survives-one", 302},
	{"hasty.WithoutProof", func(o *Options) { o.InSync, o.Survivor, o.Hasty.WithoutProof = true, true, true }, "survivor-has-acked", 6},
	{"hasty.WithoutClaim", func(o *Options) { o.InSync, o.Survivor, o.Hasty.WithoutClaim = true, true, true }, "survivor-has-acked", 1},
	{"hasty.IgnoreClaim", func(o *Options) { o.InSync, o.Survivor, o.Hasty.IgnoreClaim = true, true, true }, "recorded-has-acked", 1},
	{"hasty.CommittedOnly", func(o *Options) { o.InSync, o.Survivor, o.Hasty.CommittedOnly = true, true, true }, "survivor-has-acked", 1},
	{"hasty.SameIncarnation", func(o *Options) { o.InSync, o.Survivor, o.Hasty.SameIncarnation = true, true, true }, "epochs-rise", 88},

	{"partition.SkipSequenceCheck", func(o *Options) { o.Partition.SkipSequenceCheck = true }, "idempotent-order", 1},
	{"partition.SkipOffsetCheck", func(o *Options) {
		o.tune = holding
		o.Partition.SkipOffsetCheck = true
		o.Shard.StampLate = true
	}, "epoch-is-term", 19},
	{"partition.TierAnywhere", func(o *Options) { o.Partition.TierAnywhere = true }, "segments-contiguous", 11},
	{"partition.KeepTieredEnd", func(o *Options) { o.Partition.KeepTieredEnd = true }, "no-hole", 10},
	{"partition.HWFromApplied", func(o *Options) { o.Partition.HWFromApplied = true }, "hw-within-bound", 1},
	{"partition.LatestAlwaysKnown", func(o *Options) { o.tune = deposing; o.Partition.LatestAlwaysKnown = true }, "client-hw-monotone", 168},
	{"partition.AckInFlightDuplicate", func(o *Options) { o.Partition.AckInFlightDuplicate = true }, "acked-is-there", 35},
	{"partition.SealAboveHW", func(o *Options) { o.Partition.SealAboveHW = true }, "seal-within-bound", 3},
	{"partition.KeepProposed", func(o *Options) { o.Partition.KeepProposed = true }, "apply-agrees", 8},
	{"partition.MapOrder", func(o *Options) { o.Partition.MapOrder = true }, "state-agrees", 1},
	{"partition.AcceptStaleRows", func(o *Options) { o.Partition.AcceptStaleRows = true }, "runs-consistent", 32},

	{"partition.SkipWriteNumberCheck", func(o *Options) { o.Partition.SkipWriteNumberCheck = true }, "slot-write-once", 1},
	{"partition.ImageWithoutSlots", func(o *Options) { o.Partition.ImageWithoutSlots = true }, "apply-agrees", 3},
	{"partition.DropGarbage", func(o *Options) { o.tune = cleaning; o.Partition.DropGarbage = true }, "garbage-kept", 4},
	{"partition.ImageWithoutGarbage", func(o *Options) { o.tune = cleaning; o.Partition.ImageWithoutGarbage = true }, "garbage-kept", 4},
	{"partition.LogStartGoesBack", func(o *Options) { o.tune = cleaning; o.Partition.LogStartGoesBack = true }, "log-start-monotone", 258},
	{"LoadUnconfirmed", func(o *Options) { o.tune = deposing; o.LoadUnconfirmed = true }, "slot-has-acked", 1},

	{"reckless.WithoutSnapshot", func(o *Options) { o.tune = living; o.Reckless.WithoutSnapshot = true }, "snapshot-stays-whole", 1},
	{"reckless.WithoutGrace", func(o *Options) { o.tune = living; o.Reckless.WithoutGrace = true }, "readers-have-time", 1},
	{"reckless.OwnTerm", func(o *Options) {
		o.tune = living
		o.Reckless.OwnTerm = true
		o.Reckless.OneLook = true // else uploads are committed before the second
	}, "store-covers", 2},
	{"reckless.Forget", func(o *Options) { o.tune = living; o.Reckless.Forget = true }, "garbage-goes", 12},
	{"reckless.OneLook", func(o *Options) { o.tune = living; o.Reckless.OneLook = true }, "readers-have-time", 12},
	{"reckless.PassOver", func(o *Options) { o.tune = living; o.Reckless.PassOver = true }, "deleted-stays-deleted", 13},
	{"compact.DropNewest", func(o *Options) { o.tune = living; o.Compact.DropNewest = true }, "newest-stays", 1},
	{"reckless.UpToHW", func(o *Options) { o.tune = living; o.Reckless.UpToHW = true }, "no-hole", 1},

	{"txn.EndBeforeWritten", func(o *Options) { o.Transactions = true; o.Txn.EndBeforeWritten = true }, "all-or-nothing", 170},
	{"txn.NoFencing", func(o *Options) { o.Transactions = true; o.Txn.NoFencing = true }, "fenced-stays-out", 84},
	{"txn.ForgetAdditions", func(o *Options) { o.Transactions = true; o.Txn.ForgetAdditions = true }, "all-or-nothing", 61},
	{"txn.ReplyBeforeWritten", func(o *Options) { o.Transactions = true; o.Txn.ReplyBeforeWritten = true }, "told-is-committed", 216},
	{"group.ForgetPending", func(o *Options) { o.Transactions, o.Group.ForgetPending = true, true }, "offsets-follow", 8},
	{"group.ReplyBeforeWritten", func(o *Options) { o.Transactions, o.Group.ReplyBeforeWritten = true, true }, "offsets-follow", 24},
	{"group.StableWhilePending", func(o *Options) { o.Transactions, o.Group.StableWhilePending = true, true }, "offsets-follow", 10},
	{"group.CommitAborted", func(o *Options) { o.Transactions, o.Group.CommitAborted = true, true }, "all-or-nothing", 1},
	{"group.ForgetEnded", func(o *Options) { o.Transactions, o.Group.ForgetEnded = true, true }, "offsets-follow", 29},
	{"LoseAborted", func(o *Options) { o.Transactions = true; o.LoseAborted = true }, "committed-only", 1},
	{"partition.StableIsHW", func(o *Options) { o.Transactions = true; o.Partition.StableIsHW = true }, "stable-is-decided", 2},

	{"rash.AdoptAtLocalSync", func(o *Options) { o.Moves, o.Rash.AdoptAtLocalSync = true, true }, "copy-stays", 18},
	{"rash.TellUncommitted", func(o *Options) { o.Moves, o.Rash.TellUncommitted = true, true }, "one-owner", 4},
	{"rash.ServeUndecided", func(o *Options) { o.Moves, o.Rash.ServeUndecided = true, true }, "one-owner", 2},
	{"rash.DropUnasked", func(o *Options) { o.Moves, o.Rash.DropUnasked = true, true }, "copy-stays", 34},
	{"rash.SameEpochs", func(o *Options) { o.Moves, o.Rash.SameEpochs = true, true }, "epochs-rise", 3},
	{"rash.ReleaseAll", func(o *Options) { o.Moves, o.Rash.ReleaseAll = true, true }, "loans-stay", 23},
	{"partition.WriteWhileFrozen", func(o *Options) { o.Moves, o.Partition.WriteWhileFrozen = true, true }, "slot-write-once", 4},
	{"partition.AdoptWithoutSequences", func(o *Options) { o.Moves, o.Partition.AdoptWithoutSequences = true, true }, "idempotent-order", 2},

	{"shares.Unconfirmed", func(o *Options) { o.tune, o.Shares = deposing, ShareOptions{On: true, Unconfirmed: true} }, "accepted-stays", 100},
	{"shares.AnswerEarly", func(o *Options) { o.Shares = ShareOptions{On: true, AnswerEarly: true} }, "accepted-stays", 1},
	{"shares.KeepMachine", func(o *Options) { o.Shares = ShareOptions{On: true, KeepMachine: true} }, "accepted-stays", 11},
	{"shares.CountUnsent", func(o *Options) { o.Shares = ShareOptions{On: true, CountUnsent: true} }, "none-skipped", 5},
	{"partition.Shares.NotFenced", func(o *Options) { o.Shares.On, o.Partition.Shares.NotFenced = true, true }, "accepted-stays", 14},
	{"partition.Shares.NotInImage", func(o *Options) { o.Shares.On, o.Partition.Shares.NotInImage = true, true }, "accepted-stays", 9},
	{"partition.Shares.NotAdopted", func(o *Options) { o.Shares.On, o.Moves, o.Partition.Shares.NotAdopted = true, true, true }, "accepted-stays", 1},

	{"wal.AckBeforeSync", func(o *Options) { o.WAL.AckBeforeSync = true }, "vote-is-durable", 1},
	{"wal.RecycleWithoutRewrite", func(o *Options) { o.WAL.RecycleWithoutRewrite = true }, "no-hole", 7},
	{"wal.IgnoreSyncError", func(o *Options) { o.tune = failing; o.WAL.IgnoreSyncError = true }, "ack-is-durable", 1},
	{"wal.ShareBlocks", func(o *Options) { o.tune = tearing; o.WAL.ShareBlocks = true }, "log-recovers", 75},
	{"wal.SkipRecoverySync", func(o *Options) { o.tune = tearing; o.WAL.SkipRecoverySync = true }, "log-recovers", 45},
}

// What some bugs need more of than a seed usually draws.
func deposing(p *plan) { p.deposed, p.crashEvery, p.loss = true, 0, 0 }
func holding(p *plan)  { p.hold, p.transferEvery = 0.3, 900 }
func dropping(p *plan) { p.raftBytes = 56 * 2 }
func tearing(p *plan)  { p.tornCommit = 0.01 }
func failing(p *plan)  { p.syncError = 0.01 }
func losing(p *plan)   { p.loseEvery = 1500 }
func living(p *plan)   { p.life, p.sealEvery = true, 200 }
func filling(p *plan)  { p.logFull = 0.05 }
func cleaning(p *plan) { p.cleanEvery = 100 }
func breaking(p *plan) { p.streamCut, p.cutEvery, p.sealEvery = 0.5, 900, 600 }

// choking leaves nothing but leaders that come back to a full log.
func choking(p *plan) {
	p.chokeEvery = 2000
	p.cutEvery, p.crashEvery, p.loseEvery, p.deposed, p.syncError, p.tornCommit, p.logFull = 0, 0, 0, false, 0, 0, 0
	p.fileBytes, p.maxBytes, p.payloadBytes, p.bigBatches = 32<<10, 512<<10, 2000, false
}

// lifeSeeds is how many seeds TestObjectsLeaveTheStore runs.
const lifeSeeds = 25

// TestObjectsLeaveTheStore runs seeds in which log starts move and topics are made
// anew: what is needed stays, and the store has nothing else in the end.
func TestObjectsLeaveTheStore(t *testing.T) {
	var total Counts
	for seed := uint64(1); seed <= lifeSeeds; seed++ {
		res, err := Run(Options{Seed: seed, tune: living})
		if err != nil {
			t.Fatal(err)
		}
		total.Add(res.Counts)
	}
	t.Logf("%d seeds: %d log starts moved, %d objects collected, %d of them orphans, %d rounds of compaction", lifeSeeds, total.Expired, total.Collected, total.Orphans, total.Compacted)
	if total.Expired == 0 || total.Compacted == 0 || total.Orphans == 0 || total.Collected <= total.Orphans {
		t.Error("nothing happened: the simulator does not test it")
	}
}

// TestHarderSeeds asks every seed for what only some draw: lost disks, logs
// without room and broken streams, together with whatever else the seed brings.
func TestHarderSeeds(t *testing.T) {
	var total Counts
	for seed := uint64(1); seed <= harderSeeds; seed++ {
		res, err := Run(Options{Seed: seed, tune: func(p *plan) {
			losing(p)
			cleaning(p)
			p.logFull, p.chokeEvery, p.streamCut = 0.02, 3000, 0.2
		}})
		if err != nil {
			t.Fatal(err)
		}
		total.Add(res.Counts)
	}
	t.Logf("%d seeds: %d disks lost, %d replicas replaced, %d appends refused, %d crashes", harderSeeds, total.DisksLost, total.Replaced, total.Full, total.Crashes)
	if total.DisksLost == 0 || total.Replaced == 0 || total.Full == 0 || total.Crashes == 0 {
		t.Error("nothing happened: the simulator does not test it")
	}
}

// TestInSyncSeeds sees that sets change, also beside lost disks and transactions, and that
// survivors come in both kinds.
func TestInSyncSeeds(t *testing.T) {
	seen := map[string]int{}
	for seed := uint64(1); seed <= 24; seed++ {
		o := Options{Seed: seed, InSync: true, Survivor: seed%2 == 0, Transactions: seed%4 == 1}
		if seed%3 == 0 {
			o.tune = losing
		}
		res, err := Run(o)
		if err != nil {
			t.Fatal(err)
		}
		c := res.InSync
		for what, n := range map[string]int{
			"shrinks": c.Shrinks, "expands": c.Expands, "unclear writes": c.Unclear, "voters drained": c.Drained,
			"replicas replaced": res.Counts.Replaced, "shards rebuilt": c.Rebuilt, "survivors unproven": c.Unproven,
		} {
			seen[what] += n
		}
	}
	requireAll(t, seen)
}

// TestLeaseSeeds sees that leaders go on unrecorded, and that replicas see majorities go down.
func TestLeaseSeeds(t *testing.T) {
	seen := map[string]int{}
	for seed := uint64(1); seed <= 12; seed++ {
		res, err := Run(Options{Seed: seed, InSync: true, Leases: true, Transactions: seed%4 == 1})
		if err != nil {
			t.Fatal(err)
		}
		seen["replicas left out unrecorded"] += res.InSync.Unrecorded
		seen["majorities seen to go down"] += res.InSync.SeenLost
	}
	requireAll(t, seen)
}

// requireAll sees that each thing has happened.
func requireAll(t *testing.T, seen map[string]int) {
	t.Log(seen)
	for what, n := range seen {
		if n == 0 {
			t.Errorf("no %s: the simulator does not test it", what)
		}
	}
}

func TestPlantedBugs(t *testing.T) {
	for _, h := range slices.Concat(hunts, electionHunts) {
		t.Run(h.name, func(t *testing.T) {
			other := map[string]int{}
			for i := range uint64(huntSeeds) {
				o := Options{Seed: h.seed + i}
				h.plant(&o)
				_, err := Run(o)
				var f *Failure
				if !errors.As(err, &f) {
					continue
				}
				if f.Checker == h.checker {
					t.Logf("found at seed %d: %s", o.Seed, f.What)
					return
				}
				other[f.Checker]++
				if other[f.Checker] == 1 {
					t.Logf("seed %d: %s: %s", o.Seed, f.Checker, f.What)
				}
			}
			t.Errorf("not found by checker %s within %d seeds; others: %v", h.checker, huntSeeds, other)
		})
	}
}

// TestSeedIsARun proves that a seed decides everything, raft's own randomness
// included.
func TestSeedIsARun(t *testing.T) {
	hashes := map[uint64]uint64{}
	for round := range 3 {
		for seed := uint64(1); seed <= 8; seed++ {
			res, err := Run(Options{Seed: seed})
			if err != nil {
				t.Fatal(err)
			}
			if round > 0 && hashes[seed] != res.Hash {
				t.Fatalf("seed %d: run %d has hash %016x, the first %016x", seed, round, res.Hash, hashes[seed])
			}
			hashes[seed] = res.Hash
		}
	}
	seen := map[uint64]bool{}
	for _, h := range hashes {
		if seen[h] {
			t.Fatal("two seeds are the same run")
		}
		seen[h] = true
	}
}
