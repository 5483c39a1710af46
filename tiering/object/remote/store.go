package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

// Config is what an adapter builds a Store from.
type Config struct {
	Client Client
	// Prefix is put before every key, with a slash between; empty for none.
	Prefix string
	// Verify makes the store itself compare a body with the caller's checksum
	// before it is sent, for stores that are not told the checksum.
	Verify    bool
	Transport *Connections // closed by Close; may be nil
	Options   object.Options
	// Versions is VersionsKeep, VersionsDelete or empty.
	Versions string
}

// Store implements object.Store over a Client.
type Store struct {
	c      Client
	prefix string
	verify bool
	o      object.Options
	conns  chan struct{} // one token per request in flight
	http   *Connections
	// learned and bucket are shared with the copies that in makes; dialect is that of c.
	learned *learned
	bucket  *bucket
	dialect Dialect
}

// KeysAtStart is how long a start waits in LoadKeys. Programs in Python take seconds on a busy machine.
const KeysAtStart = 10 * time.Second

// LoadKeys waits a bounded time for a store's keys, if a program on this machine gives them. It is for those who
// allow the store only a moment to respond. Whatever fails here is left for the next request to report.
func LoadKeys(ctx context.Context, store object.Store, within time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	if loader, ok := ClientOf(store).(interface{ LoadKeys(context.Context) }); ok {
		loader.LoadKeys(ctx)
	}
}

// ClientOf returns the adapter's client behind a store, or nil if that is not a remote one.
func ClientOf(store object.Store) Client {
	if s, isRemote := object.As[*Store](store); isRemote {
		return s.c
	}
	return nil
}

// New returns a Store.
func New(c Config) *Store {
	o := c.Options.WithDefaults()
	prefix := c.Prefix
	if prefix != "" {
		prefix = strings.Trim(prefix, "/") + "/"
	}
	return &Store{
		c: c.Client, prefix: prefix, verify: c.Verify, o: o, conns: make(chan struct{}, o.MaxConns), http: c.Transport,
		learned: &learned{turn: make(chan struct{}, 1)},
		bucket:  &bucket{versions: c.Versions, overwrites: map[string]int{}},
	}
}

// Close closes idle connections.
func (s *Store) Close() error {
	if s.http != nil {
		s.http.CloseIdleConnections()
	}
	return nil
}

// Time implements object.Clock.
func (s *Store) Time() (time.Time, bool) {
	if s.http == nil {
		return time.Time{}, false
	}
	s.http.mu.Lock()
	defer s.http.mu.Unlock()
	return s.http.time(), !s.http.date.IsZero()
}

// String implements object.Store.
func (s *Store) String() string { return s.c.String() }

var errStalled = errors.New("no progress within the timeout")

// once sends one request under the limit of connections and the watchdog:
// touch must be called when bytes have moved.
func (s *Store) once(ctx context.Context, op, key string, fn func(ctx context.Context, touch func()) error) error {
	select {
	case s.conns <- struct{}{}:
	case <-ctx.Done():
		return object.Ended(ctx, op, key)
	}
	defer func() { <-s.conns }()
	attempt, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(s.o.Timeout, func() { cancel(errStalled) })
	defer watchdog.Stop()

	err := fn(attempt, func() { watchdog.Reset(s.o.Timeout) })
	if err == nil {
		return nil
	}

	if attempt.Err() != nil && s.http != nil && !errors.As(err, new(*Failure)) {
		if unresolved := s.http.lookups.Failure(); unresolved != nil {
			err = errors.Join(unresolved, err)
		}
	}
	return classify(ctx, attempt, op, key, err)
}

// retry sends a request until it succeeds, fails for good, or has been sent
// Attempts times. n counts from 0.
func (s *Store) retry(ctx context.Context, op, key string, fn func(ctx context.Context, touch func(), n int) error) error {
	for n := 0; ; n++ {
		if err := object.Ended(ctx, op, key); err != nil {
			return err
		}
		err := s.once(ctx, op, key, func(ctx context.Context, touch func()) error { return fn(ctx, touch, n) })
		if err == nil || !object.Retryable(err) || n+1 >= s.o.Attempts {
			return err
		}
		if werr := s.backOff(ctx, n); werr != nil {
			return object.NewError(op, key, object.ErrUnavailable, fmt.Errorf("%w: %w", werr, err))
		}
	}
}

// backOff waits before attempt n+2, between half of its time and the whole.
func (s *Store) backOff(ctx context.Context, n int) error {
	t := time.NewTimer(sleep.Backoff{Min: s.o.Backoff, Max: s.o.BackoffMax}.Jittered(n))
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// CreateBucket implements object.Buckets.
func (s *Store) CreateBucket(ctx context.Context) error {
	return s.retry(ctx, "create bucket", "", func(ctx context.Context, _ func(), _ int) error {
		err := s.c.CreateBucket(ctx)
		var f *Failure
		if errors.As(err, &f) && f.Code == "BucketAlreadyOwnedByYou" {
			return nil
		}
		return err
	})
}

// progressShare: a read that broke off counts as an attempt unless an eighth
// of the whole came with it, so that a read ends after 8 × Attempts requests.
const progressShare = 8

// GetRange implements object.Store.
func (s *Store) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	if err := object.CheckKey(key); err != nil {
		return 0, object.NewError("get", key, object.ErrRefused, err)
	}
	if offset < 0 {
		return 0, object.NewError("get", key, object.ErrRefused, fmt.Errorf("offset %d", offset))
	}
	if len(p) == 0 {
		return 0, object.Ended(ctx, "get", key)
	}
	r := &read{s: s, key: key, offset: offset, p: p}
	for fails := 0; ; {
		if err := object.Ended(ctx, "get", key); err != nil {
			return r.got, err
		}
		before, unproven := r.got, s.http.unproven()
		err := s.once(ctx, "get", key, r.attempt)
		if errors.Is(err, object.ErrRange) && s.http.unproven() != unproven {
			err = confirmEnd(ctx, s, key, offset, err)
		}
		if err == nil {
			return r.got, nil
		}
		if !object.Retryable(err) {
			return r.got, err
		}
		if (r.got-before)*progressShare >= len(p) {
			continue // it goes on at once: the store is well, a connection was not
		}
		if fails++; fails >= s.o.Attempts {
			return r.got, err
		}
		if werr := s.backOff(ctx, fails-1); werr != nil {
			return r.got, object.NewError("get", key, object.ErrUnavailable, fmt.Errorf("%w: %w", werr, err))
		}
	}
}

// read is one GetRange under way.
type read struct {
	s      *Store
	key    string
	offset int64
	p      []byte
	got    int    // bytes of p that have come
	etag   string // of the version that they are from
}

func (r *read) attempt(ctx context.Context, touch func()) error {
	from := r.offset + int64(r.got)
	resp, err := r.s.c.Get(ctx, r.s.prefix+r.key, from, int64(len(r.p)-r.got), r.etag)
	if err != nil {
		var f *Failure
		if errors.As(err, &f) && r.etag != "" && errors.Is(f.kind(), object.ErrExists) {
			// Overwritten while it was read: from the start, with the new one.
			r.got, r.etag = 0, ""
			return object.NewError("get", r.key, object.ErrUnavailable, text("the object was replaced during the read"))
		}
		return err
	}
	defer resp.Body.Close()
	first, total, err := parseRange(resp)
	if err == nil && first != from {
		err = text("it begins elsewhere")
	}
	if err != nil {
		return object.NewError("get", r.key, object.ErrRefused, fmt.Errorf("asked for bytes from %d on, got the range %q: %w", from, resp.Range, err))
	}
	r.etag = resp.ETag
	want := int(min(int64(len(r.p)), total-r.offset))
	if want <= 0 {
		return object.NewError("get", r.key, object.ErrRange, fmt.Errorf("offset %d of %d bytes", r.offset, total))
	}
	for r.got < want {
		n, err := resp.Body.Read(r.p[r.got:want])
		if (r.got+n)/progressBytes > r.got/progressBytes {
			touch()
		}
		r.got += n
		if err != nil && r.got < want {
			if err == io.EOF {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
	}
	return nil
}

// progressBytes of a response count as progress, so that one which only trickles has a deadline too.
const progressBytes = 1 << 10

// parseRange reads "bytes first-last/total".
func parseRange(r *Response) (first, total int64, err error) {
	if r.Range == "" { // the whole object: right only if it was asked for from 0 on
		return 0, r.Length, nil
	}
	span, all, ok := strings.Cut(strings.TrimPrefix(r.Range, "bytes "), "/")
	from, _, ok2 := strings.Cut(span, "-")
	if !ok || !ok2 {
		return 0, 0, errors.New("malformed Content-Range")
	}
	first, err = strconv.ParseInt(from, 10, 64)
	if err != nil {
		return 0, 0, err
	}
	total, err = strconv.ParseInt(all, 10, 64)
	return first, total, err
}

// Head implements object.Store.
func (s *Store) Head(ctx context.Context, key string) (object.Info, error) {
	if err := object.CheckKey(key); err != nil {
		return object.Info{}, object.NewError("head", key, object.ErrRefused, err)
	}

	for range headsMax {
		unproven := s.http.unproven()
		info, err := s.headInDialect(ctx, key)
		if !errors.Is(err, object.ErrNotFound) || s.http.unproven() == unproven {
			return info, err
		}

		if err := confirmAbsent(ctx, s, key, err); err != nil {
			return info, err
		}
	}
	return object.Info{}, object.NewError("head", key, object.ErrUnavailable, errHeadDisagrees)
}

func (s *Store) headInDialect(ctx context.Context, key string) (object.Info, error) {
	_, d := s.learned.get()
	info, err := s.in(d).head(ctx, key)
	if errors.Is(err, object.ErrRefused) && !d.MD5 { // some stores refuse to be asked for a checksum
		return s.in(Dialect{MD5: true}).head(ctx, key)
	}
	return info, err
}

func (s *Store) head(ctx context.Context, key string) (info object.Info, err error) {
	err = s.retry(ctx, "head", key, func(ctx context.Context, _ func(), _ int) (err error) {
		info, err = s.c.Head(ctx, s.prefix+key)
		return err
	})
	info.Key = key
	return info, err
}

// List implements object.Store.
func (s *Store) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	return s.ListInPages(ctx, prefix, after, object.BatchKeysMax, fn)
}

// ListInPages implements object.Probe.
func (s *Store) ListInPages(ctx context.Context, prefix, after string, pageKeys int, fn func(object.Info) bool) error {
	last := after
	if !strings.HasPrefix(after, prefix) { // which MinIO of 2023 refuses
		if after > prefix {
			return object.Ended(ctx, "list", prefix)
		}
		last = ""
	}
	from := ""
	if last != "" {
		from = s.prefix + last
	}

	for {
		var page []object.Info
		err := s.retry(ctx, "list", prefix, func(ctx context.Context, touch func(), _ int) (err error) {
			page, err = s.c.ListPage(touchingPerResponse(ctx, touch), s.prefix+prefix, from, pageKeys)
			return err
		})
		if err != nil {
			return err
		}
		for _, info := range page {
			key, ok := strings.CutPrefix(info.Key, s.prefix)
			if !ok || !strings.HasPrefix(key, prefix) || info.Key <= from {
				return object.NewError("list", prefix, object.ErrRefused, s.misordered(info.Key, last))
			}

			// Consoles and gateways write an empty object for each folder. No key of ours ends with a slash.
			from = info.Key
			info.Key, last = key, key
			if !strings.HasSuffix(from, "/") && !fn(info) {
				return nil
			}
		}
		// A short page proves nothing: S3 allows them, and a proxy may cut one.
		if len(page) == 0 {
			return nil
		}
	}
}

// responsesPerPageMax bounds the responses that count as progress, so that a listing which never ends has a deadline too.
const responsesPerPageMax = 10_000

// touchingPerResponse makes each response count as progress. An adapter may need many for one page,
// since S3 sends empty ones while it passes over deleted keys, and the next attempt would begin with the first.
func touchingPerResponse(ctx context.Context, touch func()) context.Context {
	var responses atomic.Int64

	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotFirstResponseByte: func() {
		if responses.Add(1) <= responsesPerPageMax {
			touch()
		}
	}})
}

func (s *Store) misordered(key, last string) error {
	err := fmt.Errorf("the store lists %q after %q: not in byte order, or not what was asked for", key, last)
	if s.http.versioned() { // SeaweedFS 4.18 sorts them by the name of their versions' folder
		return fmt.Errorf("%w; some stores do so only with versioning: use a bucket without it", err)
	}
	return err
}

// Delete implements object.Store.
func (s *Store) Delete(ctx context.Context, keys []string) (map[string]error, error) {
	failed := map[string]error{}
	full := make([]string, 0, len(keys))
	seen := make(map[string]bool, len(keys))
	for _, key := range keys {
		if err := object.CheckKey(key); err != nil {
			failed[key] = object.NewError("delete", key, object.ErrRefused, err)
		} else if !seen[key] { // some stores refuse a key that is named twice
			seen[key] = true
			full = append(full, s.prefix+key)
		}
	}
	for len(full) > 0 {
		batch := full[:min(len(full), object.BatchKeysMax)]
		err := s.deleteBatch(ctx, batch, failed)
		if errors.Is(err, object.ErrRefused) {
			err = s.deleteEach(ctx, batch, err)
		}
		if err != nil {
			for _, key := range full { // this batch's and those that were not tried
				failed[strings.TrimPrefix(key, s.prefix)] = err
			}
			return failed, err
		}
		full = full[len(batch):]
	}
	err := object.Ended(ctx, "delete", "")
	purger{s}.deleted(ctx, keys)
	return failed, err
}

// deleteEach removes a batch with a request for each key, after the store has refused it as a whole.
func (s *Store) deleteEach(ctx context.Context, batch []string, refusal error) error {
	for _, key := range batch {
		if _, err := s.call(ctx, request{op: "delete", method: http.MethodDelete, key: key}); errors.Is(err, object.ErrUnavailable) {
			return err
		} else if err != nil && !errors.Is(err, object.ErrNotFound) {
			return refusal
		}
	}
	s.fallBack("the store refuses a DELETE of many objects: they are deleted one by one")
	return nil
}

// deleteBatch removes one batch; keys that failed in a way that may pass are
// sent again with the next attempt.
func (s *Store) deleteBatch(ctx context.Context, batch []string, failed map[string]error) error {
	first := strings.TrimPrefix(batch[0], s.prefix)
	var again []string
	err := s.retry(ctx, "delete", first, func(actx context.Context, _ func(), n int) error {
		errs, err := s.c.DeleteBatch(actx, batch)
		if err != nil {
			return err
		}
		again = nil
		for full, err := range errs {
			key := strings.TrimPrefix(full, s.prefix)
			kerr := classify(ctx, actx, "delete", key, err)
			switch {
			case errors.Is(kerr, object.ErrNotFound):
			case object.Retryable(kerr) && n+1 < s.o.Attempts:
				again = append(again, full)
			default:
				failed[key] = kerr
			}
		}
		if batch = again; len(again) > 0 {
			return object.NewError("delete", first, object.ErrUnavailable, fmt.Errorf("%d keys of a batch failed for now", len(again)))
		}
		return nil
	})
	if err != nil && len(again) > 0 { // the context ended between two attempts
		for _, full := range again {
			failed[strings.TrimPrefix(full, s.prefix)] = err
		}
		return object.Ended(ctx, "delete", first)
	}
	return err
}
