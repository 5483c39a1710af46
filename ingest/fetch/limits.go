package fetch

import "time"

// Requests and sessions.
const (
	// maxRack bounds the name of a consumer's rack, which a waiting fetch keeps.
	maxRack = 1 << 10
	// maxWait caps max_wait_ms, because a long poll holds a goroutine.
	maxWait = 5 * time.Minute
	// maxOrders is for how many sets of partitions a connection remembers which came first.
	maxOrders = 256
	// maxPartitionsPerSession bounds one session's memory.
	maxPartitionsPerSession = 200_000
	// maxSessionPartitions bounds the memory of all sessions, at about 250 bytes for each
	// partition. It is below partition.MaxSubscriptions.
	maxSessionPartitions = 500_000
	// sessionLockWait is how long a fetch waits for another one of its session, with its
	// decoded request in memory.
	sessionLockWait = 2 * time.Second
	// sessionIdle is Kafka's min.incremental.fetch.session.eviction.ms. A session that was unused
	// for so long may be evicted for any new one, and one that is so old for a larger one.
	sessionIdle = 2 * time.Minute
)

// Waiting.
const (
	// replanInterval is how often a waiting fetch plans again although nothing has woken it.
	// It stays below a second even when the timer is late.
	replanInterval = 800 * time.Millisecond
	// maxPollMemory bounds what waiting fetches keep outside of sessions, at pollBytesPerPartition.
	// When it is used up, fetches get their responses at once.
	maxPollMemory         = 256 << 20
	pollBytesPerPartition = 512
	// fewPartitions is how many a fetch without a session plans for without being charged.
	fewPartitions = 256
	// creationWait is how long a fetch waits for a partition that is being created or moved.
	// It is short, because the other partitions wait too.
	creationWait = 200 * time.Millisecond
	// storageErrorPause delays the response for records that cannot be read, because the
	// client retries at once.
	storageErrorPause = 100 * time.Millisecond
	// checkWait is how long a fetch waits for a check even if max_wait_ms is shorter, and
	// checkTimeout bounds the check itself.
	checkWait    = time.Second
	checkTimeout = 5 * time.Second
	// storePatience is how long a fetch that must not be empty waits for the store, even if max_wait_ms is shorter.
	storePatience = 5 * time.Second
	// backgroundGrace is how long a fetch that could respond waits for reads and checks under
	// way. What is cached arrives within it.
	backgroundGrace = 10 * time.Millisecond
	// slowConsumer is how long a response may take to be sent while others need its memory.
	slowConsumer = 10 * time.Second
)

// Cold reads.
const (
	// maxChecksPerFetch is how many checks one fetch has at a time.
	maxChecksPerFetch = 8
	// A response has up to coldResponseBytes from the store, or coldBytesPerPartition for each such partition
	// if that is more. Larger ones are no faster, and let the partitions drift further apart.
	coldResponseBytes     = 8 << 20
	coldBytesPerPartition = 8 << 10
	// maxColdReads is among how many fetches the memory for cold responses is divided at the most.
	maxColdReads = 64
	// minColdBytes is the least memory that a cold read starts with.
	minColdBytes = 64 << 10
	// Under a throttle a read takes the bytes of minThrottledRead, so that it delays no producer for long. It also
	// takes what has gone unused, up to as much again or distantCredit, or a distant consumer would get only a part of the rate.
	minThrottledRead = time.Second / 32
	distantCredit    = 1 << 20
	// throttledBytesPerPartition makes the reads of thousands of partitions larger, and so rarer. Each read costs
	// some microseconds for every partition of its fetch, also for those that get nothing. So a large one is charged as much again,
	// and a small one at least as much.
	throttledBytesPerPartition = 512
	// The reads that overtake get up to one part in so many of the throttle's rate.
	smallLaneShare = 2
	largeLaneShare = 4
	// stalledRetry is the pause of a fetch whose records are all late. It holds no memory meanwhile.
	stalledRetry = 100 * time.Millisecond
	// minColdRetry is the least pause of a fetch that found no room for its cold read, and maxColdRetry
	// the longest of one that is throttled.
	minColdRetry = 20 * time.Millisecond
	maxColdRetry = 200 * time.Millisecond
	// coldStartWait is how long such a fetch waits even if max_wait_ms is shorter, because the
	// client would retry at once.
	coldStartWait = 100 * time.Millisecond
	// coldFailureInterval is how often the failed reads of one object are logged, and
	// maxColdFailures bounds the objects that are named in that time. When a store is down all
	// of them fail, and a few tell enough.
	coldFailureInterval = time.Minute
	maxColdFailures     = 32
)

// Redirects and readers.
const (
	// redirectMemory is how long a connection remembers a redirect, for up to maxRedirects
	// partitions. Further partitions are redirected only if they have a drift.
	redirectMemory = time.Minute
	maxRedirects   = 10_000
	// redirectRepeat is for how long a consumer that comes back is just redirected again, since it
	// is still fetching its metadata.
	redirectRepeat = 500 * time.Millisecond
	// With a drift, each partition of the connection adds repeatPerPartition to that, up to maxRepeat.
	// librdkafka goes on fetching from the leader for seconds while it moves thousands of them.
	repeatPerPartition = 5 * time.Millisecond
	maxRepeat          = 20 * time.Second
	// firstRecordsWait replaces redirectRepeat once a consumer is at the reader, where its replay begins with a wait.
	firstRecordsWait = 3 * time.Second
	// firstStay is how long a consumer is served at the wrong broker the first time. By then
	// brokers and clients know of a new reader.
	firstStay = 2 * time.Second
	// inStepWait bounds a long poll while partitions with a drift are at a reader. One that returns has to wait
	// for the end of that poll, and the reader takes it for paused after two seconds.
	inStepWait = 500 * time.Millisecond
	// maxReportAge is how old the leaders' report may be when a reader responds.
	maxReportAge = time.Second
)

// Share groups.
const (
	maxShareMemberID = 255
	// maxSharePartitions bounds the pairs of group and partition that are open on a broker, and
	// shareIdle is how long one stays open without a lock or a request.
	maxSharePartitions = 200_000
	shareIdle          = time.Minute
	// maxGivenUpCounts bounds the pairs of group and partition whose given-up records a broker counts.
	maxGivenUpCounts = 4096
	// shareFailedIdle takes the place of shareIdle after a failure to open, so that fetches for groups
	// which do not exist leave room for the others.
	shareFailedIdle = 500 * time.Millisecond
	// maxAckRuns bounds a request's runs of one acknowledgement type in a partition. It is well
	// above the records that can be acquired there at once.
	maxAckRuns = 32 << 10
	// maxShareOpenings bounds the pairs that are being opened.
	maxShareOpenings = 256
	// maxShareSpans bounds the spans of all of them, at 48 bytes each. Beyond it only those without a
	// span acquire more.
	maxShareSpans = 2 << 20
	// shareColdFactor times the bytes of the wanted records are read from the store, since other members take some meanwhile.
	shareColdFactor = 4
	// shareWriteWait is how long a write of a share may take.
	shareWriteWait = 10 * time.Second
	// blockerWait bounds the wait of a fetch whose own member keeps the window full. A client that
	// fetches ahead cannot acknowledge until that fetch has returned, and the whole group would wait.
	blockerWait = 10 * time.Millisecond
)
