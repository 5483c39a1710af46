package group

// Bugs break a rule each, so that tests can show that they would notice.
type Bugs struct {
	ConsumerBugs

	ReplyBeforeWritten  bool // answers do not wait for writes
	CommitAnyGeneration bool // a commit's generation is not checked
	ForgetRebalance     bool // that a rebalance has begun is not stored
	TornGeneration      bool // a generation is several writes
	AnswerOldAssignment bool // a sync is answered before the leader assigned
	NoSessionsOnLoad    bool // sessions do not begin with a new leader
	ExpireWaiting       bool // sessions end while members wait for an answer
	KeepSilentMembers   bool // who does not join the next generation is in it all the same
	NoTombstones        bool // deleted offsets are deleted in memory only
	KeepOldStaticID     bool // a replaced member id is not stored
	ForgetPending       bool // offsets of open transactions are kept in memory only
	CommitAborted       bool // an aborted transaction's offsets are committed
	StableWhilePending  bool // offsets are said to be stable while transactions may change them
	ForgetEnded         bool // a transaction that has ended takes offsets
	CommitByEnd         bool // the offset counts whose transaction ended last
}

// Plant is New with bugs, for simulators in other packages.
func Plant(o Options, t Topics, bugs Bugs) *Coordinator {
	c := New(o, t)
	c.bugs = bugs
	return c
}
