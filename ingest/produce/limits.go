package produce

import "time"

const (
	// The batches of one request may decompress to decompressBase plus decompressFactor times the
	// request's size. This bounds the processor's time for it to about a second.
	decompressBase   = 256 << 20
	decompressFactor = 64
	// entryBytes is the memory that a topic or partition of a request takes until the response
	// has been sent.
	entryBytes = 200
	// handledEntryBytes is what it may take while the handler runs, garbage included.
	handledEntryBytes = 1792
	// maxBadRecords is how many records a response names before further batches name only their
	// first. Each takes badRecordBytes, and may be a single byte of a compressed batch.
	maxBadRecords  = 8192
	badRecordBytes = 100
	// maxTimeout caps a request's timeout_ms.
	maxTimeout = 5 * time.Minute

	// maxQueued is how many requests of one connection may wait for busy shards, counted once for each
	// shard. Beyond that the connection is not read, which is the back-pressure.
	maxQueued = 8
	// queueWait is how long a lane waits for a busy shard to take its next proposal, and queuePoll the first pause between two tries.
	queueWait = 15 * time.Second
	queuePoll = time.Millisecond
	// queuePollMax is the longest pause. On a full link every busy connection has a lane, and the shard still has its earlier batches.
	queuePollMax = 32 * time.Millisecond
	// queueWaitWithoutAcks takes its place under acks=0, where nobody sends a refused batch again.
	queueWaitWithoutAcks = time.Minute
	// maxRefusals is how many producers with a refused batch a connection remembers.
	maxRefusals = 1_000
	// refusalAge is how long later batches wait for a refused one. Clients that retry do so within seconds.
	refusalAge = 30 * time.Second

	// stuckAfter is how long a connection goes on waiting for a move that has outlasted one wait.
	stuckAfter = 2 * time.Second
	// handOverWait is how long a batch waits for the next leader of a shard that was led here.
	// After such a wait has failed, its connection does not wait again for leaderlessFor.
	handOverWait  = 250 * time.Millisecond
	leaderlessFor = 10 * time.Second
)
