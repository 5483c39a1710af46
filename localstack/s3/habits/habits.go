// Package habits makes the local S3 server behave as other stores do. It is a proxy that answers
// or changes requests and signs them anew, so it accepts any credentials.
package habits

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"thermocline/localstack/s3"
)

// Habits are the ways in which a store differs from AWS S3. The zero value has none.
type Habits struct {
	// Quota, if above 0, refuses an upload that would take the bucket to so many bytes, as MinIO does.
	Quota int64
	// CompositeChecksums refuses a full-object CRC32C when a multipart upload is completed, and
	// DeleteNeedsMD5 a DELETE of many objects without Content-MD5: MinIO until 2024-12.
	CompositeChecksums, DeleteNeedsMD5 bool
	// IgnoresIfNoneMatch overwrites in spite of If-None-Match: *, and LaxIfMatch evaluates If-Match
	// only for an object that exists: MinIO before 2024-05-07.
	IgnoresIfNoneMatch, LaxIfMatch bool
	// UnconditionalCompletion ignores both headers when a multipart upload is completed.
	UnconditionalCompletion bool
	// IgnoresCRC neither verifies nor keeps x-amz-checksum-* headers; RefusesCRC answers them with 501.
	IgnoresCRC, RefusesCRC bool
	// StrictStartAfter refuses a listing that starts after a key without its prefix: MinIO of 2023.
	StrictStartAfter bool
	// InclusiveStartAfter lists the key after which a listing is to start: SeaweedFS with versioning.
	InclusiveStartAfter bool
	// NoMultiDelete refuses a DELETE of many objects.
	NoMultiDelete bool
	// RewritesAcceptEncoding breaks a signature that covers that header, as some proxies do.
	RewritesAcceptEncoding bool
	// OmitsIsTruncated leaves that element out of a listing if it is false.
	OmitsIsTruncated bool
	// OmitsIsLatest leaves that element out of a listing of versions if it is false.
	OmitsIsLatest bool
	// AlwaysNamesVersion gives uploads a version id in a bucket without versioning.
	AlwaysNamesVersion bool
	// Lifecycle and ObjectLock are the bucket's configurations in XML. They are shown, not applied.
	Lifecycle, ObjectLock string
	// Denied are the methods (PUT) and query parameters (versions) that the policy forbids.
	Denied []string
}

// Proxy is an http.Handler in front of a server.
type Proxy struct {
	server s3.Config
	habits atomic.Pointer[Habits]
}

// New returns a proxy for the server with that address, keys, directory and bucket.
func New(server s3.Config, h Habits) *Proxy {
	p := &Proxy{server: server}
	p.Set(h)
	return p
}

// Set changes the habits for the requests that follow.
func (p *Proxy) Set(h Habits) { p.habits.Store(&h) }

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}

	h := p.habits.Load()
	if h.Quota > 0 {
		w.Header().Set("Server", "MinIO")
	}
	if status, code := p.refusal(h, r); status != 0 {
		fail(w, status, code)
		return
	}
	if text := h.configuration(r); text != "" {
		_, _ = io.WriteString(w, text)
		return
	}

	h.rewrite(r)
	resp, err := p.forward(r, body)
	if err != nil {
		fail(w, http.StatusServiceUnavailable, "ServiceUnavailable")
		return
	}
	defer func() { _ = resp.Body.Close() }()
	if body, err = io.ReadAll(resp.Body); err != nil {
		fail(w, http.StatusServiceUnavailable, "ServiceUnavailable")
		return
	}

	resp.Header.Del("Server")
	if h.AlwaysNamesVersion && r.Method == http.MethodPut {
		resp.Header.Set("X-Amz-Version-Id", "1")
	}
	if h.OmitsIsLatest && r.URL.Query().Has("versions") {
		body = bytes.ReplaceAll(body, []byte("<IsLatest>false</IsLatest>"), nil)
		resp.Header.Del("Content-Length")
	}
	if h.OmitsIsTruncated && r.URL.Query().Has("list-type") {
		body = bytes.ReplaceAll(body, []byte("<IsTruncated>false</IsTruncated>"), nil)
		resp.Header.Del("Content-Length")
	}

	maps.Copy(w.Header(), resp.Header)
	w.WriteHeader(resp.StatusCode)
	_, _ = w.Write(body) // the client notices a short body
}

// configuration returns the response to a request for a configuration that the habits have.
func (h *Habits) configuration(r *http.Request) string {
	switch query := r.URL.Query(); {
	case query.Has("lifecycle"):
		return h.Lifecycle
	case query.Has("object-lock"):
		return h.ObjectLock
	case r.URL.Path == "/minio/admin/v3/get-bucket-quota":
		return fmt.Sprintf(`{"quota":%d,"size":0,"quotatype":"hard"}`, h.Quota)
	}
	return ""
}

func fail(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, http.StatusText(status))
}

func completes(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Query().Has("uploadId")
}

// checksumHeaders returns the names of a request's x-amz-checksum-* headers.
func checksumHeaders(r *http.Request) (names []string) {
	for name := range r.Header {
		if strings.HasPrefix(name, "X-Amz-Checksum-") || name == "X-Amz-Sdk-Checksum-Algorithm" {
			names = append(names, name)
		}
	}
	return names
}

// refusal returns the error response that a request gets, or status 0.
func (p *Proxy) refusal(h *Habits, r *http.Request) (status int, code string) {
	switch query := r.URL.Query(); {
	case slices.Contains(h.Denied, r.Method) || slices.ContainsFunc(h.Denied, query.Has):
		return http.StatusForbidden, "AccessDenied"
	case h.RewritesAcceptEncoding && strings.Contains(r.Header.Get("Authorization"), "accept-encoding"):
		return http.StatusForbidden, "SignatureDoesNotMatch"
	case h.Quota > 0 && r.Method == http.MethodPut && p.used()+r.ContentLength >= h.Quota:
		return http.StatusBadRequest, "XMinioAdminBucketQuotaExceeded"
	case h.CompositeChecksums && completes(r) && r.Header.Get("X-Amz-Checksum-Crc32c") != "":
		return http.StatusBadRequest, "XAmzContentChecksumMismatch"
	case h.DeleteNeedsMD5 && query.Has("delete") && r.Header.Get("Content-Md5") == "":
		return http.StatusBadRequest, "MissingContentMD5"
	case h.RefusesCRC && len(checksumHeaders(r)) > 0, h.NoMultiDelete && query.Has("delete"),
		h.StrictStartAfter && query.Get("start-after") != "" && !strings.HasPrefix(query.Get("start-after"), query.Get("prefix")):
		return http.StatusNotImplemented, "NotImplemented"
	}
	return 0, ""
}

// rewrite takes out of a request what the store would ignore.
func (h *Habits) rewrite(r *http.Request) {
	if h.IgnoresIfNoneMatch {
		r.Header.Del("If-None-Match")
	}
	// No test sends the ETag of an object with an upload, so the condition holds only for a free key.
	if h.LaxIfMatch && (r.Method == http.MethodPut || completes(r)) && r.Header.Get("If-Match") != "" {
		r.Header.Del("If-Match")
		r.Header.Set("If-None-Match", "*")
	}
	if h.UnconditionalCompletion && completes(r) {
		r.Header.Del("If-None-Match")
	}
	if query := r.URL.Query(); h.InclusiveStartAfter && query.Get("start-after") != "" {
		key := query.Get("start-after")
		query.Set("start-after", key[:len(key)-1]+string(rune(key[len(key)-1]-1))+"~")
		r.URL.RawQuery = query.Encode()
	}
	if h.IgnoresCRC {
		for _, name := range checksumHeaders(r) {
			r.Header.Del(name)
		}
	}
}

// used is the size of the bucket's files.
func (p *Proxy) used() (size int64) {
	_ = filepath.WalkDir(filepath.Join(p.server.Dir, p.server.Bucket), func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil // files come and go meanwhile
		}
		if info, err := d.Info(); err == nil {
			size += info.Size()
		}
		return nil
	})
	return size
}

// forward sends a request to the server.
func (p *Proxy) forward(r *http.Request, body []byte) (*http.Response, error) {
	hash := "UNSIGNED-PAYLOAD"
	if r.Method != http.MethodPut {
		sum := sha256.Sum256(body)
		hash = hex.EncodeToString(sum[:])
	}

	out, err := http.NewRequestWithContext(r.Context(), r.Method, "http://"+p.server.Addr+r.URL.RequestURI(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}

	out.Header = r.Header.Clone()
	out.Header.Del("Content-Length")
	out.Header.Set("X-Amz-Content-Sha256", hash)

	keys := aws.Credentials{AccessKeyID: p.server.AccessKey, SecretAccessKey: p.server.SecretKey}
	if err := v4.NewSigner().SignHTTP(r.Context(), keys, out, hash, "s3", "us-east-1", time.Now()); err != nil {
		return nil, err
	}
	return http.DefaultTransport.RoundTrip(out)
}
