package backend

import "time"

// These bounds apply to requests of several kinds.
const (
	// CreationWait is how long a request waits for a partition that the metadata has and its
	// shard's state does not have yet.
	CreationWait = time.Second
	// JoinWait is how long a request waits for its transaction's coordinator, which may have to be
	// elected, or to end the previous transaction. A connection's later requests wait behind a produce.
	JoinWait = 3 * time.Second
	// CommandBytes is what a command without records counts in a shard's queue.
	CommandBytes = 256
	// confirmWait bounds the confirmation of a leader by a quorum.
	confirmWait = 5 * time.Second
)
