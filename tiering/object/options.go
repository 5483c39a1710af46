package object

import (
	"context"
	"log/slog"
	"time"
)

// Options tunes an adapter that talks to a remote store. The zero value is
// usable; WithDefaults says what it means. Each Store has HTTP connections of
// its own, so that cold reads and uploads opened apart cannot starve each other.
type Options struct {
	// MaxConns bounds connections and requests in flight.
	MaxConns int
	// Attempts bounds how often one request is sent (a part of a multipart
	// upload and the missing rest of a read are requests of their own).
	Attempts int
	// Timeout ends an attempt that has made no progress for so long.
	Timeout time.Duration
	// Backoff is waited before the second attempt, doubled before each
	// further one up to BackoffMax, and spread over half to the whole of that.
	Backoff, BackoffMax time.Duration
	// PartBytes is the size of a multipart upload's parts and the largest body
	// that goes by a single PUT, unless it is unhurried. Stores refuse parts below 5 MiB.
	PartBytes int64
	// PartsInFlight bounds the parallelism of one upload.
	PartsInFlight int
	// Logger, if set, is told once of each fallback (see Adaptive), and of each failed renewal of keys.
	Logger *slog.Logger
	// KeysOf, if set, is an open store with the same address. Both then use one set of temporary keys,
	// so that those of an idle client do not expire unnoticed.
	KeysOf Store
}

// Limits of the protocol, and defaults.
const (
	// PartBytesMin is S3's smallest part other than the last.
	PartBytesMin = 5 << 20
	// PartsMax is S3's largest number of parts.
	PartsMax = 10_000
	// BatchKeysMax is S3's largest number of keys in one DELETE or one page.
	BatchKeysMax = 1000

	defaultMaxConns      = 16
	defaultAttempts      = 5
	defaultTimeout       = 15 * time.Second
	defaultBackoff       = 100 * time.Millisecond
	defaultBackoffMax    = 3 * time.Second
	defaultPartBytes     = 16 << 20
	defaultPartsInFlight = 4
)

// WithDefaults fills what is unset and lifts what no store would take.
func (o Options) WithDefaults() Options {
	set := func(v *int, d int) {
		if *v <= 0 {
			*v = d
		}
	}
	wait := func(v *time.Duration, d time.Duration) {
		if *v <= 0 {
			*v = d
		}
	}
	set(&o.MaxConns, defaultMaxConns)
	set(&o.Attempts, defaultAttempts)
	set(&o.PartsInFlight, defaultPartsInFlight)
	wait(&o.Timeout, defaultTimeout)
	wait(&o.Backoff, defaultBackoff)
	wait(&o.BackoffMax, defaultBackoffMax)
	if o.PartBytes <= 0 {
		o.PartBytes = defaultPartBytes
	}
	o.PartBytes = max(o.PartBytes, PartBytesMin)
	return o
}

// Clock is what adapters offer beyond Store whose store tells the time.
type Clock interface {
	// Time is the time by the store's clock, reckoned from its answers; false before the
	// first one.
	Time() (time.Time, bool)
}

// Adaptive is what adapters offer beyond Store that find out what their store can do.
type Adaptive interface {
	// Fallbacks says, a sentence each, what the store was found to lack so far, and what is done instead.
	Fallbacks() []string
}

// Buckets is what adapters offer beyond Store whose bucket may have to be made.
type Buckets interface {
	// CreateBucket makes the store's bucket; one that is there, and belongs to the
	// same account, is fine.
	CreateBucket(ctx context.Context) error
}

// Uploads is what adapters with multipart uploads or temporary files offer beyond Store:
// to get rid of what a crash has left half uploaded, which is listed nowhere else, costs
// money, and keeps erased records. Aborting another broker's upload under way fails that
// upload, so age must be longer than any.
type Uploads interface {
	AbortUploads(ctx context.Context, age time.Duration) (int, error)
}
