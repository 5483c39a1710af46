package catalog

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"thermocline/cmd/admin/gate"
	stored "thermocline/tiering/object"
)

const (
	// A download holds up to pieceBytes at a time, and at most maxDownloads do, maxOwnDownloads of one user. Others wait.
	pieceBytes      = 2 << 20
	maxDownloads    = 32
	maxOwnDownloads = 8
	// beginWithin bounds the wait for the first piece's turn. S3 clients repeat a request that is refused so.
	beginWithin = 20 * time.Second
	// pieceWithin bounds how long a client may take for one piece.
	pieceWithin = 30 * time.Second
)

// filePath is the end of a file's URL. The bucket and the prefix before it do not count: a table that was
// copied from another bucket still names that one.
var filePath = regexp.MustCompile(`/tables/([\w.-]+)/([0-9a-f]{32})/((?:data|metadata)/\w[\w.-]{0,99})$`)

var errNoFile = &failure{http.StatusNotFound, "NoSuchKey", "no table has this file; its snapshot may have expired"}

func (c *Catalog) serveFile(w http.ResponseWriter, r *http.Request) {
	err := c.sendFile(w, r)
	if err == nil {
		return
	}
	f := &failure{http.StatusServiceUnavailable, "ServiceUnavailable", err.Error()}
	if refused, ok := errors.AsType[*gate.Refusal](err); ok && refused.Status != f.status {
		f.status, f.name = http.StatusForbidden, "InvalidAccessKeyId"
	} else if errors.Is(err, stored.ErrNotFound) {
		f = errNoFile
	}
	errors.As(err, &f)
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(f.status)
	_ = xml.NewEncoder(w).Encode(struct { // The client went away, or wants no body.
		XMLName       xml.Name `xml:"Error"`
		Code, Message string
	}{Code: f.name, Message: f.message})
}

// find returns the key of a file that the request may read, and its sender.
func (c *Catalog) find(r *http.Request, source *Source) (key string, _ *gate.Caller, err error) {
	s := signatureOf(r)
	caller, secret, err := c.gate.AdmitTicket(r, s.accessKey, forAccessKey, source.Secrets)
	if err == nil {
		err = s.verify(r, gate.Sign(secret, forSecretKey, s.accessKey))
	}
	if err != nil {
		return "", nil, err
	}
	parts := filePath.FindStringSubmatch(r.URL.Path)
	if !readsObject(r) || parts == nil {
		return "", nil, &failure{http.StatusForbidden, "AccessDenied", "this endpoint only serves GET and HEAD of the files of tables"}
	}
	t, err := call{r, source, caller}.topic(parts[1])
	if f, ok := errors.AsType[*failure](err); ok && f.status == http.StatusForbidden {
		return "", nil, &failure{f.status, "AccessDenied", f.message}
	}
	if err != nil || fmt.Sprintf("%x", t.ID[:]) != parts[2] { // It may be of an earlier topic of that name.
		return "", nil, errNoFile
	}
	return source.Prefix(t) + parts[3], caller, nil
}

// readsObject tells GetObject and HeadObject from S3's other operations, which a parameter of the query selects.
func readsObject(r *http.Request) bool {
	for name := range r.URL.Query() {
		// Some SDKs name the operation in x-id, and a presigned URL has its headers in the query.
		if name != "x-id" && !strings.HasPrefix(strings.ToLower(name), "x-amz-") {
			return false
		}
	}
	return r.Method == http.MethodGet || r.Method == http.MethodHead
}

// sendFile returns an error only before the response has begun.
func (c *Catalog) sendFile(w http.ResponseWriter, r *http.Request) error {
	source := c.source()
	if source == nil {
		return errStarting
	}
	key, caller, err := c.find(r, source)
	if err != nil {
		return err
	}
	info, err := source.Store.Head(r.Context(), key)
	if err != nil {
		return err
	}
	from, to, partial := byteRange(r.Header.Get("Range"), info.Size)
	if from >= to {
		return &failure{http.StatusRequestedRangeNotSatisfiable, "InvalidRange", fmt.Sprintf("the file has %d bytes", info.Size)}
	}
	begin := func() {
		h := w.Header()
		h.Set("Content-Type", "application/octet-stream")
		h.Set("Accept-Ranges", "bytes")
		h.Set("ETag", fmt.Sprintf(`"%x-%x"`, info.Size, info.ModifiedUnixMilli))
		h.Set("Last-Modified", time.UnixMilli(info.ModifiedUnixMilli).UTC().Format(http.TimeFormat))
		if h.Set("Content-Length", fmt.Sprint(to-from)); partial {
			h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", from, to-1, info.Size))
			w.WriteHeader(http.StatusPartialContent)
		}
	}
	if r.Method == http.MethodHead {
		begin()
		return nil
	}
	turn, cancel := context.WithTimeout(r.Context(), beginWithin)
	defer cancel()
	for at := from; at < to; at, turn = at+pieceBytes, r.Context() {
		release, err := c.buffers.Take(turn, caller)
		if err != nil && at == from {
			return &failure{http.StatusServiceUnavailable, "SlowDown", fmt.Sprintf("a broker sends %d files at a time to one user, and %d in all: try again", maxOwnDownloads, maxDownloads)}
		} else if err != nil {
			panic(http.ErrAbortHandler) // Anything else could pass for the whole file.
		}
		piece := make([]byte, min(pieceBytes, to-at))
		n, err := source.Store.GetRange(r.Context(), key, at, piece)
		if err != nil && at == from {
			release()
			return err
		}
		if at == from {
			begin()
		}
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(pieceWithin)) // Else the port's own holds.
		_, writeErr := w.Write(piece[:n])
		if release(); err != nil || writeErr != nil || n < len(piece) {
			return nil // The client sees that the body is short.
		}
	}
	return nil
}

var oneRange = regexp.MustCompile(`^bytes=(\d*)-(\d*)$`)

// byteRange returns the bytes that a Range header asks for. As S3 does, it takes anything but one range for all.
func byteRange(header string, size int64) (from, to int64, partial bool) {
	m := oneRange.FindStringSubmatch(header)
	if m == nil || m[1]+m[2] == "" {
		return 0, size, false
	}
	// What is too large becomes the largest number.
	first, _ := strconv.ParseInt(m[1], 10, 64)
	last, _ := strconv.ParseInt(m[2], 10, 64)
	switch {
	case m[1] == "":
		return max(size-last, 0), size, true
	case m[2] == "":
		return first, size, true
	}
	return first, min(last, size-1) + 1, true
}
