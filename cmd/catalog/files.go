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
		f.status = http.StatusForbidden
		f.name = "InvalidAccessKeyId"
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

	t, err := call{Request: r, Source: source, caller: caller}.topic(parts[1])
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

	d := download{w: w, store: source.Store, key: key, info: info, from: from, to: to, partial: partial}
	if r.Method == http.MethodHead {
		d.writeHeader()
		return nil
	}
	return c.sendPieces(r.Context(), caller, &d)
}

// download is the part of a file that one request asks for.
type download struct {
	w        http.ResponseWriter
	store    stored.Store
	key      string
	info     stored.Info
	from, to int64
	partial  bool
}

// sendPieces holds one of the buffers for each piece, so that a slow client keeps none for long.
func (c *Catalog) sendPieces(ctx context.Context, caller *gate.Caller, d *download) error {
	// Only the first piece can still be refused, so only its wait has a deadline.
	waitCtx, cancel := context.WithTimeout(ctx, beginWithin)
	defer cancel()

	for at := d.from; at < d.to; at += pieceBytes {
		release, err := c.buffers.Take(waitCtx, caller)
		if err != nil && at == d.from {
			message := fmt.Sprintf("a broker sends %d files at a time to one user, and %d in all: try again", maxOwnDownloads, maxDownloads)
			return &failure{http.StatusServiceUnavailable, "SlowDown", message}
		}
		if err != nil {
			panic(http.ErrAbortHandler) // Anything else could pass for the whole file.
		}
		waitCtx = ctx

		whole, err := d.sendPiece(ctx, at)
		release()
		if !whole {
			return err
		}
	}
	return nil
}

// sendPiece returns an error only before the response has begun. After that, a client sees a failure
// by a body that is short.
func (d *download) sendPiece(ctx context.Context, at int64) (whole bool, _ error) {
	piece := make([]byte, min(pieceBytes, d.to-at))
	n, readErr := d.store.GetRange(ctx, d.key, at, piece)

	if at == d.from {
		if readErr != nil {
			return false, readErr
		}
		d.writeHeader()
	}

	_ = http.NewResponseController(d.w).SetWriteDeadline(time.Now().Add(pieceWithin)) // Else the port's own holds.
	_, writeErr := d.w.Write(piece[:n])
	return readErr == nil && writeErr == nil && n == len(piece), nil
}

func (d *download) writeHeader() {
	h := d.w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Length", fmt.Sprint(d.to-d.from))
	h.Set("Accept-Ranges", "bytes")
	h.Set("ETag", fmt.Sprintf(`"%x-%x"`, d.info.Size, d.info.ModifiedUnixMilli))
	h.Set("Last-Modified", time.UnixMilli(d.info.ModifiedUnixMilli).UTC().Format(http.TimeFormat))

	if d.partial {
		h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", d.from, d.to-1, d.info.Size))
		d.w.WriteHeader(http.StatusPartialContent)
	}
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
