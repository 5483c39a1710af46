package remote

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"thermocline/tiering/object"
)

// Dialect says how uploads differ from what AWS S3 takes. The zero value differs in nothing.
type Dialect struct {
	// MD5 has single PUTs carry Content-MD5 instead of a CRC32C, and PartsMD5 the parts of an upload.
	MD5, PartsMD5 bool
	// IfMatch makes an upload create-only by If-Match with NoETag instead of If-None-Match: *.
	// MinIO before 2024-05-07 ignores the latter. It evaluates the former only if the object
	// exists, and holds the object's lock until the upload ends.
	IfMatch bool
	// wholeCreates is set if the completion of a multipart upload cannot be create-only.
	wholeCreates bool
}

// NoETag is an ETag that no object has.
const NoETag = "thermocline-create-only"

// Adaptable is a Client that can send its requests in other dialects.
type Adaptable interface {
	// In returns a client with the same connections.
	In(Dialect) Client
}

// traits is a set of things to find out about a store.
type traits uint8

const (
	traitChecksum traits = 1 << iota
	traitCreate
	traitParts
	traitCreateInParts
)

// probes are in the order in which they depend on each other. Each takes a few requests with tiny
// bodies, and returns the dialect and, if that is a fallback, what to tell the operator.
var probes = []struct {
	trait traits
	run   func(*probe, context.Context, Dialect) (Dialect, string, error)
}{
	{traitChecksum, (*probe).checksum},
	{traitCreate, (*probe).create},
	{traitParts, (*probe).parts},
	{traitCreateInParts, (*probe).createInParts},
}

// learned is what a store was found to take.
type learned struct {
	turn chan struct{} // holds a token while a probe runs

	mu        sync.Mutex
	known     traits
	dialect   Dialect
	fallbacks []string
}

func (l *learned) get() (traits, Dialect) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.known, l.dialect
}

func (l *learned) set(known traits, d Dialect) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.known, l.dialect = known, d
}

// Fallbacks implements object.Adaptive.
func (s *Store) Fallbacks() []string {
	s.learned.mu.Lock()
	defer s.learned.mu.Unlock()
	return slices.Clone(s.learned.fallbacks)
}

// fallBack records and logs a fallback, once.
func (s *Store) fallBack(what string) {
	s.learned.mu.Lock()
	defer s.learned.mu.Unlock()
	if what == "" || slices.Contains(s.learned.fallbacks, what) {
		return
	}

	s.learned.fallbacks = append(s.learned.fallbacks, what)
	if s.o.Logger != nil {
		s.o.Logger.Info(what, slog.String("store", s.String()))
	}
}

// in returns the store with its requests in a dialect.
func (s *Store) in(d Dialect) *Store {
	adaptable, ok := s.c.(Adaptable)
	if !ok {
		return s
	}

	other := *s
	other.c = adaptable.In(d)
	other.dialect = d
	return &other
}

// write runs an upload in the store's dialect, and first finds out as much of that as the upload needs.
// So no create-only upload is sent before the store has been seen to honor one.
func (s *Store) write(ctx context.Context, key string, o object.PutOptions, inParts bool, upload func(*Store) error) error {
	if err := object.CheckKey(key); err != nil {
		return object.NewError("put", key, object.ErrRefused, err)
	}

	need := traitChecksum
	if o.IfAbsent {
		need |= traitCreate
	}
	if inParts {
		need |= traitParts
	}
	if inParts && o.IfAbsent {
		need |= traitCreateInParts
	}

	d, err := s.learn(ctx, key, need)
	if err != nil {
		return err
	}

	err = upload(s.in(d))

	// The store may have been replaced by another release, in which If-Match fails on a free key.
	if rejected(err) || errors.Is(err, object.ErrNotFound) || d.IfMatch && errors.Is(err, object.ErrExists) {
		s.learned.set(0, Dialect{})
	}

	if err == nil && !o.IfAbsent {
		purger{s}.overwritten(ctx, key)
	}
	return err
}

func (s *Store) learn(ctx context.Context, key string, need traits) (_ Dialect, err error) {
	known, d := s.learned.get()
	if _, adaptable := s.c.(Adaptable); !adaptable || known&need == need {
		return d, nil
	}

	// One probe runs at a time. Whoever has waited for another may find that all is known.
	select {
	case s.learned.turn <- struct{}{}:
	case <-ctx.Done():
		return d, object.Ended(ctx, "put", key)
	}
	defer func() { <-s.learned.turn }()

	p := &probe{s: s}
	defer func() {
		if len(p.keys) > 0 && !object.Retryable(err) {
			_, _ = s.Delete(ctx, p.keys) // what stays is tiny, and may be deleted by anyone
		}
	}()

	known, d = s.learned.get()
	for _, step := range probes {
		if need&^known&step.trait == 0 {
			continue
		}
		found, fallback, err := step.run(p, ctx, d)
		if err != nil {
			return d, err
		}

		known |= step.trait
		d = found
		s.learned.set(known, d)
		s.fallBack(fallback)
	}
	return d, nil
}

// rejected tells whether the store does not take a request in that form.
func rejected(err error) bool {
	return errors.Is(err, object.ErrRefused) || errors.Is(err, object.ErrCorrupt)
}

// probe tries dialects on objects of its own.
type probe struct {
	s    *Store
	keys []string
}

func (p *probe) newKey() string {
	p.keys = append(p.keys, object.SelfCheckPrefix+"probe-"+rand.Text())
	return p.keys[len(p.keys)-1]
}

// sender is one of the two ways to upload.
type sender func(s *Store, ctx context.Context, key string, body object.Body, o object.PutOptions) error

func (send sender) unique(ctx context.Context, s *Store, key string, ifAbsent bool) error {
	body := []byte(rand.Text())
	return send(s, ctx, key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body), IfAbsent: ifAbsent})
}

func inOnePart(s *Store, ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	return s.multipart(ctx, key, body, o, object.PartBytesMin)
}

// checksum looks for a checksum that the store compares. If there is none the dialect stays as it is,
// and object.SelfCheck reports that.
func (p *probe) checksum(ctx context.Context, d Dialect) (Dialect, string, error) {
	if p.s.verify {
		return d, "", nil
	}
	if ok, err := p.compares(ctx, p.s.in(d)); ok || err != nil {
		return d, "", err
	}

	other := d
	other.MD5 = true
	other.PartsMD5 = true
	if ok, err := p.compares(ctx, p.s.in(other)); !ok {
		return d, "", err
	}
	return other, "the store does not verify CRC32C checksums: uploads carry Content-MD5 instead, and are read back once", nil
}

// compares tells whether the store takes an upload with the right checksum, and none with a wrong one.
func (p *probe) compares(ctx context.Context, s *Store) (bool, error) {
	key := p.newKey()
	body := []byte("right")
	sum := md5.Sum(body)
	put := func(sent string) error {
		return s.retry(ctx, "put", key, func(ctx context.Context, _ func(), _ int) error {
			part := Part{ReadSeeker: bytes.NewReader([]byte(sent)), Size: int64(len(sent)), CRC32C: object.CRC32C(body)}
			if s.dialect.MD5 {
				part.MD5 = base64.StdEncoding.EncodeToString(sum[:])
			}
			return s.c.Put(ctx, s.prefix+key, part, false)
		})
	}

	err := put("right")
	if err == nil {
		if err = put("wrong"); errors.Is(err, object.ErrCorrupt) {
			return true, nil
		}
	}
	return false, unlessRejected(err)
}

func unlessRejected(err error) error {
	if rejected(err) {
		return nil
	}
	return err
}

func (p *probe) create(ctx context.Context, d Dialect) (Dialect, string, error) {
	if ok, err := p.createsOnce(ctx, p.s.in(d), (*Store).putWhole); ok || err != nil {
		return d, "", err
	}

	d.IfMatch = true
	ok, err := p.createsOnce(ctx, p.s.in(d), (*Store).putWhole)
	if ok {
		ok, err = p.hasOneWinner(ctx, p.s.in(d))
	}
	if !ok && err == nil {
		err = object.NewError("put", p.keys[0], object.ErrRefused, errNoCreateOnly)
	}
	return d, "the store ignores If-None-Match: create-only uploads use If-Match instead, which it honors", err
}

var errNoCreateOnly = errors.New("the store has no create-only PUT (If-None-Match: *), so two writers could overwrite each other's objects: " +
	"use one that has, such as MinIO from RELEASE.2023-08-23 or SeaweedFS 4.18, and check that no proxy removes the header")

// createsOnce tells whether a create-only upload succeeds on a free key and fails on a taken one.
func (p *probe) createsOnce(ctx context.Context, s *Store, send sender) (bool, error) {
	key := p.newKey()
	err := send.unique(ctx, s, key, true)
	if errors.Is(err, object.ErrExists) || s.dialect.IfMatch && errors.Is(err, object.ErrNotFound) {
		return false, nil // as the standard has it, If-Match fails on a free key
	}

	if err == nil {
		if err = send.unique(ctx, s, key, true); errors.Is(err, object.ErrExists) {
			return true, nil
		}
	}
	return false, unlessRejected(err)
}

// hasOneWinner tells whether exactly one of several simultaneous create-only PUTs succeeds.
func (p *probe) hasOneWinner(ctx context.Context, s *Store) (bool, error) {
	const racers = 8

	key := p.newKey()
	errs := make([]error, racers)

	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { errs[i] = sender((*Store).putWhole).unique(ctx, s, key, true) })
	}
	wg.Wait()

	notLost := slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, object.ErrExists) })
	err := errors.Join(notLost...)
	return len(notLost) == 1 && err == nil, err
}

// parts looks for a checksum that multipart uploads can carry. If there is none the dialect stays as it is.
func (p *probe) parts(ctx context.Context, d Dialect) (Dialect, string, error) {
	if p.s.verify || d.PartsMD5 {
		return d, "", nil
	}
	if err := sender(inOnePart).unique(ctx, p.s.in(d), p.newKey(), false); !rejected(err) {
		return d, "", err
	}

	other := d
	other.PartsMD5 = true
	if err := sender(inOnePart).unique(ctx, p.s.in(other), p.newKey(), false); err != nil {
		return d, "", unlessRejected(err)
	}
	return other, "the store has no full-object CRC32C for multipart uploads: their parts carry Content-MD5 instead, and they are read back once", nil
}

func (p *probe) createInParts(ctx context.Context, d Dialect) (Dialect, string, error) {
	if ok, err := p.createsOnce(ctx, p.s.in(d), inOnePart); ok || err != nil {
		return d, "", err
	}

	d.wholeCreates = true
	return d, "the store has no create-only multipart upload: objects that two writers could create go in one PUT", nil
}

// contentMD5 returns the Content-MD5 of a section of a body. The same pass compares its CRC32C, which
// the store is not told.
func contentMD5(body object.Body, base, n int64, want uint32) (string, error) {
	sum := md5.New()
	crc := uint32(0)
	err := object.EachChunk(body, base, n, func(p []byte) error {
		crc = object.UpdateCRC32C(crc, p)
		_, err := sum.Write(p)
		return err
	})

	if err == nil && crc != want {
		err = fmt.Errorf("expected CRC32C %08x, found %08x", want, crc)
	}
	return base64.StdEncoding.EncodeToString(sum.Sum(nil)), err
}
