package wire

import "time"

// LeastRequestMemory is room for the largest frame without records.
const LeastRequestMemory = maxSmallFrame * decodeFactor

// Every bound of this package, in one place, with its reason.
const (
	// maxSmallFrame bounds a request that carries no records, unless there is memory to decode a larger one. A fetch of
	// 100,000 partitions takes 3.3 MB.
	maxSmallFrame = 8 << 20
	// decodeFactor is charged for each byte of a request's strings, with the body: handlers copy
	// them into keys, messages and the response.
	decodeFactor = 16
	// defaultEntryBytes is API.EntryBytes unless that is set.
	defaultEntryBytes = 768
	// stringBytes is what a decoded string takes beside its bytes, if it is nullable.
	stringBytes = 16
	// tagsBytes is the map that the decoder makes for a structure's tagged fields. tagFactor is
	// charged for each of their bytes, since a field that is known may hold further ones.
	tagsBytes = 400
	tagFactor = 64
	// smallListing is what decoding and handling may take of a request with records that is not
	// charged for them. Most produce requests stay below it, and so save the budget's lock.
	smallListing = 16 << 10
	// smallRequest is the largest request that may use the reserve for small ones.
	smallRequest = 64 << 10
	// minFrame is the smallest request: key, version, correlation id, null client id.
	minFrame = 10
	// maxTags bounds the tagged fields of a request header and of each structure
	// in a request. No client sends more than two.
	maxTags = 64
	// maxClientID bounds what a client may name itself; it appears in logs.
	maxClientID = 1 << 10

	// maxStrangers bounds the connections that have yet to pass TLS or SASL; they get half of
	// max.connections at most. Each has loginWait, and may send maxStrangerFrames frames (a
	// login takes 5) of maxStrangerFrame bytes (tokens with many claims have 16 KiB).
	maxStrangers      = 2048
	loginWait         = 30 * time.Second
	maxStrangerFrames = 8
	maxStrangerFrame  = 32 << 10
	// alertWait is how long a client that TLS has refused is given to read why.
	alertWait = time.Second

	// maxPipelined is how many requests of one connection may be unanswered.
	// Clients send 5 (Java) to about 100; further ones wait in the socket.
	maxPipelined = 128
	// maxGathered is how many answers leave with one system call at most.
	maxGathered = 32
	// maxAsync is how many requests of one connection may wait on goroutines
	// of their own (long polls, metadata writes).
	maxAsync = 16
	// maxFinished is how many bytes of finished answers a connection may
	// hold before the next request is begun: a client that does not read
	// costs this much, and one answer more.
	maxFinished = 4 << 20

	// maxUnread is what the answers of all connections may take that have not left;
	// those of unreadSmall bytes and more wait for room before they are made. When
	// there is none, connections are closed whose answers stand still for unreadStill;
	// unreadLook is the time between two looks at that.
	maxUnread   = 256 << 20
	unreadSmall = 32 << 10
	unreadStill = 2 * time.Second
	unreadLook  = 50 * time.Millisecond
	// writeStep is how much of a large answer is written at once.
	writeStep = 1 << 20

	// maxProduceTopics and maxProducePartitions bound what one produce request
	// may list: each entry costs memory beyond its bytes.
	maxProduceTopics     = 20_000
	maxProducePartitions = 50_000

	// MaxFetchEntries bounds the topics and partitions that one fetch lists, those
	// to forget included.
	MaxFetchEntries = 400_000

	// frameWait and frameRate bound how long a begun frame may take to arrive,
	// since it holds byte budget: key and version frameWait from the first byte
	// on, the rest frameWait and its size at frameRate. A client that stalls in
	// a frame is closed then (Kafka waits for connections.max.idle.ms, ten
	// minutes); a size that no request has closes the connection at once.
	frameWait = 30 * time.Second
	frameRate = 256 << 10 // bytes per second
	// pressedWait and pressedRate take their place while other requests wait for
	// the memory that a half-read frame holds. frameLook is the time between two
	// looks at that.
	pressedWait = 3 * time.Second
	pressedRate = 4 << 20 // bytes per second
	frameLook   = time.Second
	// writeWait and writeRate bound how long an answer may take to leave.
	writeWait = 30 * time.Second
	writeRate = 256 << 10 // bytes per second

	// connBuffer is the reader's buffer: headers and small requests. Large
	// bodies go past it.
	connBuffer = 8 << 10
	// logLinesPerSecond bounds the lines that clients can cause.
	logLinesPerSecond = 20
	// connectPatience is how far an address may be behind with its connection_creation_rate:
	// its connections wait for so long, and beyond that are closed (KIP-612).
	connectPatience = time.Second
	// acceptPause is the pause after a failed accept (no file descriptors left).
	acceptPause = 50 * time.Millisecond
)
