package ingest

import "time"

// Every bound of this package, in one place, with its reason. What arrives is bounded by
// package wire before; bounds that are settings are in metadata/settings.
const (
	// protocolBytes is what a protocol takes beside its name and metadata in a
	// decoded JoinGroup request.
	protocolBytes = 64

	// maxAsking is how many requests of one connection may ask for groups' offsets,
	// members or names: each may take a coordinator tens of milliseconds.
	maxAsking = 8

	// unpackedBase and unpackedFactor bound what the batches of one request may
	// decompress to in all: so much, and so many times the request's size. It is
	// the time of a core that is bounded here: a second or less.
	unpackedBase   = 256 << 20
	unpackedFactor = 64
	// produceEntryBytes is what a topic or partition of a produce request takes until
	// the answer has left.
	produceEntryBytes = 200
	// maxBadRecords is how many records the refusals of one request name before further ones
	// name only their first. Each takes badRecordBytes, and of a compressed batch one byte.
	maxBadRecords  = 8192
	badRecordBytes = 100
	// maxWaitingGroups is how many proposals of one connection may wait for room
	// in their shards' queues while its later requests are worked on.
	maxWaitingGroups = 8
	// maxRefusals is how many idempotent producers one connection remembers whose
	// batch was refused, each for refusalAge at most: clients that retry do so
	// within seconds.
	maxRefusals = 1_000
	refusalAge  = 30 * time.Second
	// maxGroupsPerRequest bounds what describes, deletes or looks up many
	// groups at once: each becomes a call of its own.
	maxGroupsPerRequest = 10_000
	// listedBytes is what a group or a transactional id takes in a list that is not encoded yet.
	listedBytes = 80
	// maxGroupsAnswer bounds what groups' offsets or members take in one answer.
	maxGroupsAnswer = 48 << 20
	// maxCreateTopics bounds one CreateTopics request, and with
	// maxPartitionsPerTopic the size of a topic row (etcd takes 1.5 MiB).
	maxCreateTopics       = 10_000
	maxPartitionsPerTopic = 100_000
	// maxDeletions is how many partitions one DeleteRecords request works on at once.
	maxDeletions = 16
	// maxMarkers bounds the partitions of one WriteTxnMarkers request, as many as a transaction
	// has: each is a proposal, and other large requests wait for its memory meanwhile.
	maxMarkers = 10_000
	// maxDescribed bounds the resources of one DescribeConfigs request: each
	// answer takes 4 to 12 KiB.
	maxDescribed = 10_000
	// maxDescribedProducers and maxDescribedPartitions bound one DescribeProducers
	// answer, about 100 bytes each.
	maxDescribedProducers  = 500_000
	maxDescribedPartitions = 400_000
	// commandBytes is what a command without records counts in a shard's queue.
	commandBytes = 256
	// maxAutoCreate bounds the topics that one Metadata request may create.
	maxAutoCreate = 100
	// maxConfigValue bounds one topic config value.
	maxConfigValue = 32 << 10

	// maxFetchOrders is for how many sets of partitions a connection remembers how their fetches began.
	maxFetchOrders = 256
	// maxFetchSessionPartitions bounds one session's memory.
	maxFetchSessionPartitions = 200_000
	// sessionTurnWait is how long a fetch waits for another one of its session, with
	// its request in memory.
	sessionTurnWait = 2 * time.Second
	// maxSessionPartitions bounds the memory of all sessions, about 250 bytes
	// each, below partition.MaxSubscriptions.
	maxSessionPartitions = 500_000
	// maxColdPerFetch is how many partitions of one request are read from the
	// store at the same time.
	maxColdPerFetch = 8
	// maxReadyPerFetch is how many more are read whose records are in the cache.
	maxReadyPerFetch = 8
	// maxColdReads bounds the cold reads of all fetches, lingering ones
	// included: a fetch that has timed out keeps its download.
	maxColdReads = 256
	// coldLeast is the least memory that a cold read begins with.
	coldLeast = 64 << 10
	// coldFailureKept is how long a failed read of the store is told to others who
	// ask for the same records, before the store is asked again.
	coldFailureKept = time.Second
	// coldRetry is the pause between two looks of a fetch whose cold read found no room,
	// coldRetryMost the longest one when cold reads are held back.
	coldRetry     = 20 * time.Millisecond
	coldRetryMost = 200 * time.Millisecond
	// coldPatience is how long a fetch waits for such room at least: a client that does not
	// want to wait would ask again at once.
	coldPatience = 100 * time.Millisecond
	// coldSteps is how many reads a second make up a pace that cold reads are held to.
	coldSteps = 16
	// coldGrace is how long a fetch that could be answered waits for a cold
	// read under way: what is cached comes within it.
	coldGrace = 10 * time.Millisecond
	// tailAttempts bounds how often a look-up starts again because segments
	// were committed in between.
	tailAttempts = 4
	// lookAgain is how often a waiting fetch looks at its partitions although
	// nothing has woken it: below a second, whatever the timer's delay.
	lookAgain = 800 * time.Millisecond
	// maxPolls bounds what waiting fetches keep in memory, parkedPartition for each
	// partition, those of sessions apart. When it is used up, fetches are answered
	// at once.
	maxPolls        = 256 << 20
	parkedPartition = 512
	// storageErrorPause is how long a fetch waits before it tells of records that
	// cannot be read: the client asks again at once.
	storageErrorPause = 100 * time.Millisecond
	// questionPause is how long a fetch waits beyond its time for what must be asked
	// before a partition can be judged.
	questionPause = time.Second
	// sentMemory is how long it is remembered that a consumer was sent to a reader, for
	// up to maxSent partitions of a connection; the others stay.
	sentMemory = time.Minute
	maxSent    = 10_000
	// sentAgain is for how long one that comes back is only sent again: it is asking for metadata.
	sentAgain = 500 * time.Millisecond
	// sentStay is how long a consumer is served where it does not belong, the first time:
	// by then brokers and clients have heard of a new reader.
	sentStay = 2 * time.Second
	// StandInFor is how long franz-go goes on asking for a broker that has gone
	// (RecheckPreferredReplicaInterval).
	StandInFor = 30 * time.Minute
	// slowReader is how long an answer may take to leave while others wait for its memory.
	slowReader = 10 * time.Second
	// maxRack bounds the name of a consumer's rack, which a waiting fetch keeps.
	maxRack = 1 << 10
	// maxFetchWait caps max_wait_ms: a long poll holds a goroutine.
	maxFetchWait = 5 * time.Minute

	// creationWait is how long a request waits for a partition that has its
	// row but is not in its shard's state yet.
	creationWait = time.Second
	// stuckAfter is how long a connection goes on waiting for a move that has outlasted that.
	stuckAfter = 2 * time.Second
	// handOverWait is how long a batch waits for the next leader of a shard that was led here, and
	// leaderlessFor how long none of its connection does after that was in vain.
	handOverWait, leaderlessFor = 250 * time.Millisecond, 10 * time.Second
	// fetchCreationWait is creationWait for a fetch, whose other partitions should
	// not wait long.
	fetchCreationWait = 200 * time.Millisecond
	// metadataWait bounds a metadata write on behalf of a client that gives no timeout.
	metadataWait = 15 * time.Second
	// autoCreateWait bounds creation of a topic on first use.
	autoCreateWait = 5 * time.Second
	// readIndexWait bounds a confirmation of leadership.
	readIndexWait = 5 * time.Second
	// coldWait bounds one read of the store on behalf of fetches: whoever asks for the
	// same records waits for it, and a new one may fare better.
	coldWait = 10 * time.Second
	// lookupWait bounds the look-ups by time of one request, validateWait those of
	// epochs, for whose answer a consumer stops reading: both below the 30 s after
	// which clients give up. maxStoredLookups of them run at the same time.
	lookupWait       = 15 * time.Second
	validateWait     = 5 * time.Second
	maxStoredLookups = 32
	// queueWait is how long a produce request waits for room in its shard's
	// queue before it is refused. Once maxWaitingGroups wait, the connection is
	// not read, which is the back-pressure. queuePoll is the pause between two tries.
	queueWait = 5 * time.Second
	queuePoll = time.Millisecond
	// joinWait is how long a request waits for its transaction's coordinator, which may
	// have to be elected, or to end the transaction before. Later requests of the
	// connection wait behind a produce.
	joinWait = 3 * time.Second
	// maxPattern bounds an expression that transactional ids are listed by, and patternWait
	// the time that matching them takes.
	maxPattern  = 4 << 10
	patternWait = 5 * time.Second
	// maxFilterNames bounds the states or types that groups and transactions are listed by, of
	// which there are ten, and maxFilterProducers the producer ids: anybody may ask, and each
	// coordinator works through them.
	maxFilterNames     = 64
	maxFilterProducers = 10_000
	// maxEffective bounds the cache of parsed topic configs.
	maxEffective = 20_000
	// maxProduceWait caps a produce request's timeout_ms.
	maxProduceWait = 5 * time.Minute

	// alterAttempts bounds how often a config change is tried against a row
	// that others change at the same time; viewPoll is the pause between looks
	// at the cached view while it catches up.
	alterAttempts = 5
	viewPoll      = 5 * time.Millisecond
)
