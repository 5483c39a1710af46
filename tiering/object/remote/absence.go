package remote

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"

	"thermocline/tiering/object"
)

// An object is missing only if the store itself has said so. A reverse proxy without a backend responds
// with 404 too, and whoever believed it would forget a promotion, or report a loss.

// errorBytes is enough of a body to find S3's error code in it.
const errorBytes = 1 << 10

// headsMax bounds how often a HEAD is sent for an object that a GET has found. A balancer may lead each one to that proxy.
const headsMax = 3

var errHeadDisagrees = errors.New("expected the object that GET delivers, found HTTP 404 for HEAD: check that every backend of a proxy or balancer reaches the store")

var errRangeDisagrees = errors.New("expected a range of the object, found HTTP 416, which HEAD does not confirm: check that no proxy answers in the store's place")

// storeHeaders are set by stores, and by no proxy.
var storeHeaders = []string{"X-Amz-Request-Id", "X-Amz-Id-2", "X-Minio-Error-Code", "X-Guploader-Uploadid"}

// objectQueries mark the requests about objects that have a query. The others are about the bucket's
// configuration, where a small store's router responds to what it does not know.
var objectQueries = []string{"x-id", "list-type", "location", "delete", "uploadId", "uploads"}

// foreignNotFound tells a 404 that does not come from the store. The response to a HEAD has no
// body to tell by, so it is only counted for confirmAbsent.
func (c *Connections) foreignNotFound(r *http.Request, resp *http.Response) bool {
	if !isAboutObjects(r) || hasAnyHeader(resp, storeHeaders...) {
		return false
	}

	if r.Method == http.MethodHead {
		c.unprovenResponses.Add(1)
		return false
	}
	return !bytes.Contains(peek(resp, errorBytes), []byte("<Code>"))
}

// noteRange counts a 416 that has nothing of a store, for confirmEnd. A proxy gives it for a range beyond the end
// of its maintenance page. A small store may give the same for an object, so it is not refused.
func (c *Connections) noteRange(resp *http.Response) {
	if !hasAnyHeader(resp, storeHeaders...) && !bytes.Contains(peek(resp, errorBytes), []byte("<Code>")) {
		c.unprovenResponses.Add(1)
	}
}

func isAboutObjects(r *http.Request) bool {
	return r.URL.RawQuery == "" || slices.ContainsFunc(objectQueries, r.URL.Query().Has)
}

func hasAnyHeader(resp *http.Response, names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return resp.Header.Get(name) != "" })
}

// peek returns the first bytes of a body, and leaves them to be read.
func peek(resp *http.Response, count int64) []byte {
	first, _ := io.ReadAll(io.LimitReader(resp.Body, count)) // A body that breaks off proves nothing.
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(first), resp.Body), resp.Body}
	return first
}

// unproven counts the 404s to HEAD, and the 416s, that may not have come from the store. c may be nil.
func (c *Connections) unproven() uint64 {
	if c == nil {
		return 0
	}
	return c.unprovenResponses.Load()
}

// confirmAbsent asks with a GET, whose response has a body. It returns nil if the object is there after all.
func confirmAbsent(ctx context.Context, s object.Store, key string, notFound error) error {
	_, err := s.GetRange(ctx, key, 0, make([]byte, 1))
	switch {
	case errors.Is(err, object.ErrNotFound):
		return notFound
	case err == nil, errors.Is(err, object.ErrRange): // The store has come back, or the object has just arrived.
		return nil
	}
	return err
}

// confirmEnd asks for an object's size, and returns beyondEnd only if that agrees. The object would pass for a truncated one.
func confirmEnd(ctx context.Context, s *Store, key string, offset int64, beyondEnd error) error {
	info, err := s.headInDialect(ctx, key)
	switch {
	case err == nil && info.Size <= offset:
		return beyondEnd
	case err == nil, errors.Is(err, object.ErrNotFound):
		return object.NewError("get", key, object.ErrUnavailable, errRangeDisagrees)
	}
	return err
}
