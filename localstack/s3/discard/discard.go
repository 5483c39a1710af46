// Package discard is an S3 server for benchmarks that takes almost no processor time, as a store
// on other machines would. It reads a segment from the socket, believes its checksum and keeps only its
// end, where the index is. Other objects stay whole, in memory. It checks no signature, and
// knows only the requests that the s3 adapter sends.
package discard

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"thermocline/tiering/object"
)

const (
	// keptBytes is how much of the end of a segment can be read again.
	keptBytes = 1 << 20
	// maxWholeBytes bounds the objects that are kept whole.
	maxWholeBytes = 1 << 30
	// scratchBytes is the size of the reads that are discarded.
	scratchBytes   = 256 << 10
	checksumHeader = "X-Amz-Checksum-Crc32c"
)

// stored is an object or a part of one. It never changes.
type stored struct {
	size     int64
	tail     []byte
	checksum string
	modified time.Time
}

// failure is an error response.
type failure struct {
	XMLName xml.Name `xml:"Error"`
	Code    string
	status  int
}

func (f *failure) Error() string { return f.Code }

func fail(status int, code string) error { return &failure{Code: code, status: status} }

// Server is an http.Handler for one bucket of any name.
type Server struct {
	mu      sync.Mutex
	objects map[string]*stored
	uploads map[string]map[int]*stored
	scratch sync.Pool
}

// New returns a server with an empty bucket.
func New() *Server {
	return &Server{
		objects: map[string]*stored{},
		uploads: map[string]map[int]*stored{},
		scratch: sync.Pool{New: func() any { return new([scratchBytes]byte) }},
	}
}

// Serve runs a server at addr until ctx ends.
func Serve(ctx context.Context, addr string) error {
	server := &http.Server{Addr: addr, Handler: New(), ReadHeaderTimeout: time.Minute}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })() // ListenAndServe reports what matters
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// All results here have one XML root. Without a request id, a broker would take them for a proxy's notice.
	w.Header().Set("X-Amz-Request-Id", "discard")

	response, err := s.handle(w, r)
	if err != nil {
		f := &failure{Code: "InvalidRequest", status: http.StatusBadRequest}
		errors.As(err, &f)
		w.WriteHeader(f.status)
		response = f
	}

	if response != nil {
		_ = xml.NewEncoder(w).Encode(response) // the client notices a broken connection
	}
}

// handle returns the response's XML body, if it has one.
func (s *Server) handle(w http.ResponseWriter, r *http.Request) (response any, err error) {
	bucket, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	query := r.URL.Query()

	var body *stored
	if r.Method == http.MethodPut {
		if body, err = s.receive(r, key); err != nil {
			return nil, err
		}
		w.Header().Set("ETag", `"`+body.checksum+`"`)
	} else if key != "" && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		return nil, s.read(w, r, key)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case query.Has("uploadId"):
		return s.continueUpload(r, key, body)
	case query.Has("uploads") && key != "":
		id := rand.Text()
		s.uploads[id] = map[int]*stored{}
		return result{UploadID: id}, nil
	case query.Has("uploads"):
		return result{}, nil
	case query.Has("list-type"):
		limit, err := strconv.Atoi(query.Get("max-keys"))
		return s.list(bucket, query.Get("prefix"), query.Get("start-after"), limit), err
	case query.Has("delete"):
		var request struct{ Object []struct{ Key string } }
		err := xml.NewDecoder(r.Body).Decode(&request)
		for _, o := range request.Object {
			delete(s.objects, o.Key)
		}
		return result{}, err
	case key == "" && body != nil: // CreateBucket
		return nil, nil
	case body != nil:
		return nil, s.publish(r, key, body)
	}
	return nil, fail(http.StatusNotImplemented, "NotImplemented")
}

// result has the elements of all successful responses. The adapter checks the root's name only in a listing.
type result struct {
	XMLName     xml.Name `xml:"ListBucketResult"`
	Name        string   `xml:",omitempty"`
	UploadID    string   `xml:"UploadId,omitempty"`
	IsTruncated bool
	Contents    []listed
}

type listed struct {
	Key          string
	Size         int64
	LastModified time.Time
}

func (s *Server) receive(r *http.Request, key string) (*stored, error) {
	o := &stored{size: r.ContentLength, checksum: r.Header.Get(checksumHeader), modified: time.Now().UTC()}
	skip := int64(0)
	if strings.HasSuffix(key, ".seg") {
		skip = max(0, o.size-keptBytes)
	}
	if o.size < 0 || o.size-skip > maxWholeBytes {
		return nil, fail(http.StatusBadRequest, "EntityTooLarge")
	}

	scratch := s.scratch.Get().(*[scratchBytes]byte)
	defer s.scratch.Put(scratch)
	for left := skip; left > 0; left -= int64(len(scratch)) {
		if _, err := io.ReadFull(r.Body, scratch[:min(left, int64(len(scratch)))]); err != nil {
			return nil, err
		}
	}

	o.tail = make([]byte, o.size-skip)
	if _, err := io.ReadFull(r.Body, o.tail); err != nil {
		return nil, err
	}
	if skip == 0 && o.checksum != "" && o.checksum != base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, object.CRC32C(o.tail))) {
		return nil, fail(http.StatusBadRequest, "BadDigest")
	}
	return o, nil
}

func (s *Server) publish(r *http.Request, key string, o *stored) error {
	if s.objects[key] != nil && r.Header.Get("If-None-Match") == "*" {
		return fail(http.StatusPreconditionFailed, "PreconditionFailed")
	}
	s.objects[key] = o
	return nil
}

// continueUpload adds a part to a multipart upload, completes it or aborts it.
func (s *Server) continueUpload(r *http.Request, key string, part *stored) (response any, err error) {
	id := r.URL.Query().Get("uploadId")
	parts := s.uploads[id]
	if parts == nil {
		return nil, fail(http.StatusNotFound, "NoSuchUpload")
	}

	if part != nil {
		number, err := strconv.Atoi(r.URL.Query().Get("partNumber"))
		parts[number] = part
		return nil, err
	}

	delete(s.uploads, id)
	if r.Method == http.MethodDelete {
		return nil, nil
	}

	whole := &stored{checksum: r.Header.Get(checksumHeader), modified: time.Now().UTC()}
	for _, number := range slices.Sorted(maps.Keys(parts)) {
		p := parts[number]
		whole.size += p.size
		if int64(len(p.tail)) < p.size {
			whole.tail = p.tail
		} else {
			whole.tail = append(slices.Clip(whole.tail), p.tail...)
		}
	}
	return result{}, s.publish(r, key, whole)
}

func (s *Server) list(bucket, prefix, after string, limit int) result {
	page := result{Name: bucket}
	for key, o := range s.objects {
		if key > after && strings.HasPrefix(key, prefix) {
			page.Contents = append(page.Contents, listed{key, o.size, o.modified})
		}
	}

	slices.SortFunc(page.Contents, func(a, b listed) int { return strings.Compare(a.Key, b.Key) })
	if limit >= 0 && len(page.Contents) > limit {
		page.Contents = page.Contents[:limit]
		page.IsTruncated = true
	}
	return page
}

func (s *Server) read(w http.ResponseWriter, r *http.Request, key string) error {
	s.mu.Lock()
	o := s.objects[key]
	s.mu.Unlock()
	if o == nil {
		return fail(http.StatusNotFound, "NoSuchKey")
	}

	w.Header().Set("ETag", `"`+o.checksum+`"`)
	w.Header().Set("Last-Modified", o.modified.Format(http.TimeFormat))
	if r.Method == http.MethodHead {
		w.Header().Set(checksumHeader, o.checksum)
		w.Header().Set("Content-Length", fmt.Sprint(o.size))
		return nil
	}

	var first, last int64
	if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last); err != nil || first > last || first >= o.size {
		return fail(http.StatusRequestedRangeNotSatisfiable, "InvalidRange")
	}
	last = min(last, o.size-1)
	discarded := o.size - int64(len(o.tail))
	if first < discarded {
		return fail(http.StatusBadRequest, "DiscardedByTheBenchmark")
	}

	w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", first, last, o.size))
	w.Header().Set("Content-Length", fmt.Sprint(last-first+1))
	w.WriteHeader(http.StatusPartialContent)
	_, _ = w.Write(o.tail[first-discarded : last-discarded+1]) // the client notices a broken connection
	return nil
}
