package index

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"thermocline/tiering/format"
)

// What this package's errors wrap, beside object's and format's sentinels.
var (
	// ErrOffset: the offset is not in [LogStart, TieredEnd).
	ErrOffset = errors.New("index: offset is not in the store")
	// ErrClosed: the reader has been closed.
	ErrClosed = errors.New("index: reader is closed")
)

// ObjectError tells which object could not be read. It wraps object.ErrNotFound
// when it is missing, format.ErrCorrupt when it is damaged, and
// object.ErrUnavailable when a later try may succeed.
type ObjectError struct {
	Key string
	// At and Bytes are the range that was asked for.
	At    int64
	Bytes int
	Err   error
}

// Error implements error.
func (e *ObjectError) Error() string {
	return fmt.Sprintf("index: %s, %d bytes at %d: %v", e.Key, e.Bytes, e.At, e.Err)
}

// Unwrap returns the cause.
func (e *ObjectError) Unwrap() error { return e.Err }

// waitError ends the wait for a load that goes on.
type waitError struct {
	key string
	// since is when the load began.
	since time.Time
	cause error
}

func (e *waitError) Error() string { return fmt.Sprintf("index: %s: %v", e.key, e.cause) }

func (e *waitError) Unwrap() error { return e.cause }

// noWait has ended. A call with it succeeds if all is cached, and otherwise starts the load that it would wait for.
var noWait = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

func closed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// Partition names what to read: a partition inside one version of its shard's manifest.
type Partition struct {
	Manifest *format.Manifest
	Ref      format.PartitionRef
	// LogStart and TieredEnd bound the offsets that may be returned: [LogStart, TieredEnd).
	LogStart, TieredEnd int64
	// Cleaned is the first offset that compaction cannot have come to, not even in a round
	// that is unfinished: a gap between offsets below it is no loss.
	Cleaned int64
	// Loans are where older offsets lie, if the partition has moved. Lenders has the manifests of
	// their shards; for those that it lacks Options.Lender is asked. Unless nil it keeps the answers,
	// so that the calls of one goroutine all see the same log.
	Loans   []format.Loan
	Lenders map[uint32]*format.Manifest
	// Unlisted has EachExtent also tell of the segments that a run lacks: of their extents if they
	// are back, and else by a lost one where the partition has a gap.
	Unlisted bool
	// Patience, unless 0, takes the place of Options.Patience.
	Patience time.Duration
}

// ReadRequest asks for whole batches from the one that holds Offset on.
type ReadRequest struct {
	Partition Partition
	Offset    int64
	MaxBytes  int
	// MinOne returns the first batch even if it is larger than MaxBytes.
	MinOne bool
	// UpTo ends the answer: no batch that begins at or after it. Zero: TieredEnd.
	UpTo int64
	// Committed asks for Data.Aborted.
	Committed bool
	// HideGaps leaves out batches that only cover offsets (batch.Gap), but for one that
	// reaches UpTo: without that, a reader would never get there.
	HideGaps bool
	// Tentative: the answer may never reach a consumer, or only its beginning. Nothing counts
	// as read before Data.Sent.
	Tentative bool
	// FromStore passes over the cache on the local disk, for a caller that must know what the store
	// has. Such a read takes one extent at a time, and begins no read-ahead.
	FromStore bool
	// Files allows an answer that stays in files (Data.InFiles).
	Files bool

	// planned tells that a Fetcher reads ahead for this request, and resume is where its last answer ended.
	planned bool
	resume  place
}

// Data is an answer: verbatim batches, in pieces of cached blocks. Release it
// when the last byte has been used.
type Data struct {
	Pieces [][]byte
	Bytes  int
	// NextOffset is the offset after the last batch; without a batch it is the
	// request's offset.
	NextOffset int64
	// Aborted are the aborted transactions that the batches may belong to, by marker:
	// those whose markers are in the store. The tail's are the caller's to add: AddAborted.
	Aborted []format.AbortedTransaction
	taker   *taker
	files   *fileAnswer
}

// Sent tells of a tentative answer that a consumer has got its first bytes, and goes on at
// next: read-ahead follows, and what lies before is the first to leave the cache. Each
// consumer's goroutine may call it, until Release.
func (d *Data) Sent(bytes int, next int64) {
	if d.taker != nil {
		d.taker.sent(bytes, next)
	}
	if d.files != nil {
		d.files.sent(bytes)
	}
}

// Release gives the cached blocks back. It may be called once.
func (d *Data) Release() {
	if d.taker != nil {
		d.taker.release()
		d.taker = nil
	}
	if d.files != nil {
		d.files.release()
		d.files = nil
	}
}

// Found is a record found by time.
type Found struct {
	Offset, Timestamp int64
	Epoch             int32
}

// Options say how a Reader works. Zero values mean the defaults.
type Options struct {
	// Cluster is the prefix of the cluster's objects.
	Cluster string
	// Lender returns a manifest of a shard that partitions have left, all of whose objects are there.
	Lender func(ctx context.Context, shard uint32) (*format.Manifest, error)
	// Missing, if set, is told the key of an object that was not found, without the cluster's prefix. It must not block.
	Missing func(key string)
	// DataBytes bounds the data cache with everything under way
	// (cold.cache.bytes), BlockBytes the index blocks, DirectoryBytes the
	// level-0 directories.
	DataBytes, BlockBytes, DirectoryBytes int64
	// ReadAheadMax is the largest read-ahead of one stream (cold.read.ahead.max.bytes).
	ReadAheadMax int64
	// Connections bounds GETs at the same time (cold.connections).
	Connections int
	// LoadTimeout bounds how long a GET for a caller that has left goes on, retries
	// included, while nothing comes; AttemptTimeout bounds one attempt, and grows
	// with its size on a slow link.
	LoadTimeout, AttemptTimeout time.Duration
	// Patience is how long a read waits for the directory of a recent segment
	// before it does without: only what lies in that segment needs it.
	Patience time.Duration
	// BackoffMin and BackoffMax bound the waits between retries.
	BackoffMin, BackoffMax time.Duration
	Logger                 *slog.Logger
	// Disk is the cache on the local disk. There is none while its Bytes are 0.
	Disk DiskOptions
}

// Defaults and limits.
const (
	defaultDataBytes      = 256 << 20
	defaultBlockBytes     = 64 << 20
	defaultDirectoryBytes = 128 << 20
	defaultReadAhead      = 32 << 20
	defaultConnections    = 32
	// defaultLoad is long enough for a throttling store, short enough that
	// what nobody waits for any more ends.
	defaultLoad       = 60 * time.Second
	defaultAttempt    = 20 * time.Second
	defaultPatience   = 3 * time.Second
	defaultBackoffMin = 20 * time.Millisecond
	defaultBackoffMax = time.Second

	// firstReadAhead is the least size of a replay's GETs, where that much lies together.
	firstReadAhead = 512 << 10
	// A stream reads aheadFactor times as much ahead as it has read lately. What it has read fades with
	// the time constant recentTime. So a steady one is 8 s ahead, and one that stops wastes little.
	aheadFactor = 4
	recentTime  = 2 * time.Second
	// relistShare is the part of its read-ahead after which a consumer lists that again.
	relistShare = 8
	// neededObjects bounds the objects that one read of a partition waits for.
	neededObjects = 8
	// A GET bridges gaps of up to gapMax between pieces, which cost less than a second GET. Beyond the
	// first, its gaps are at most gapsPerByte times its pieces.
	gapMax      = 128 << 10
	gapsPerByte = 7
	// gatherWait is how long a read waits for connections before it decides on its GETs.
	gatherWait = 500 * time.Millisecond
	// sliceMin is the least that is fetched of an extent, and extentMax the most that an extent of several batches has.
	sliceMin  = 32 << 10
	extentMax = 1 << 20
	// failureKept is how long a failed GET's error is given to fetches before the store is asked again.
	failureKept = time.Second
	// getUsual is the size of a replay's GETs: a connection then spends most of its time
	// with data, and what it brings is not late for the reader. One has up to getMax, so
	// that no remainder is left for a small one.
	getUsual = 4 << 20
	getMax   = getUsual * 3 / 2
	// pacedGetsPerSecond is into how many GETs the bytes of one second are split under a Pace.
	pacedGetsPerSecond = 32
	// pacedAheadSeconds is for how long the streams' read-ahead lasts under a Pace.
	pacedAheadSeconds = 2
	// The first use of memory costs more than a read of the local disk. So what that disk has is read
	// ahead by localReadAhead only, and spareMax spans of it are kept for readers that follow closely.
	localReadAhead = 8 << 20
	spareMax       = 4
	// chargeMin is the least that a span counts for, so that tiny ones are
	// bounded in number as well.
	chargeMin = 16 << 10
	// aheadPieces bounds how many pieces a stream looks ahead, listedMax all together.
	aheadPieces = 512
	listedMax   = 64 << 10
	// aheadStale is when read-ahead that nobody came for may be dropped for other read-ahead.
	aheadStale = 15 * time.Second
	// streamsMax bounds the sequential callers of Read that are recognised.
	streamsMax = 32 << 10
	// streamActive is how long a stream counts in the sharing of read-ahead.
	streamActive = 10 * time.Second
	// indexLoads bounds index blocks being loaded at the same time.
	indexLoads = 64
	// corruptAttempts bounds GETs of bytes that do not verify.
	corruptAttempts = 3
)

func (o *Options) withDefaults() Options {
	d := *o
	def(&d.DataBytes, defaultDataBytes)
	def(&d.BlockBytes, defaultBlockBytes)
	def(&d.DirectoryBytes, defaultDirectoryBytes)
	def(&d.ReadAheadMax, defaultReadAhead)
	def(&d.Connections, defaultConnections)
	def(&d.LoadTimeout, defaultLoad)
	def(&d.AttemptTimeout, defaultAttempt)
	def(&d.Patience, defaultPatience)
	def(&d.BackoffMin, defaultBackoffMin)
	def(&d.BackoffMax, defaultBackoffMax)
	if d.Logger == nil {
		d.Logger = slog.New(slog.DiscardHandler)
	}
	return d
}

// aheadBytes of the data cache may hold what nobody has read yet.
func (o *Options) aheadBytes() int64 { return o.DataBytes * 3 / 4 }

func def[T int | int64 | time.Duration](v *T, value T) {
	if *v == 0 {
		*v = value
	}
}

// Stats is a snapshot of a Reader's counters.
type Stats struct {
	// Gets and GetBytes are GETs that succeeded, Failures those that did not.
	Gets, GetBytes, Failures int64
	// Hedged GETs were late, and asked for once more.
	Hedged int64
	// Delivered is what has reached readers.
	Reads, Delivered int64
	// Hits found their data in the cache, Shared waited for another's GET,
	// Misses made one.
	Hits, Shared, Misses int64
	// Ahead counts bytes fetched ahead, AheadUnused those dropped unread.
	Ahead, AheadUnused int64
	// IndexHits and IndexMisses are of directories, fences, pages and partition indexes.
	IndexHits, IndexMisses int64
	// DataBytes, BlockBytes and DirectoryBytes are held now; Streams are known now.
	DataBytes, BlockBytes, DirectoryBytes int64
	Streams                               int64
	// Waiting reads have no room in the data cache yet.
	Waiting int64
	// Pace is what cold work is held to, bytes a second; 0: nothing.
	Pace int64
	// Disk is of the cache on the local disk.
	Disk DiskStats
}

type counters struct {
	gets, getBytes, failures, reads, delivered atomic.Int64
	hedged                                     atomic.Int64
	hits, shared, misses, ahead, aheadUnused   atomic.Int64
	indexHits, indexMisses                     atomic.Int64
}
