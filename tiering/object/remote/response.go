package remote

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"net/http"
	"regexp"
	"strings"
)

// fromTheStore refuses a response that a login page, a proxy or a web server has given in the
// store's place. The libraries would take it for a successful write, or for an empty listing.
// The request fails as one that may pass, like any other that does not reach the store.
func (c *Connections) fromTheStore(r *http.Request, resp *http.Response) error {
	var found string
	switch status := resp.StatusCode; {
	case status == http.StatusFound || status == http.StatusSeeOther || status == http.StatusMovedPermanently && resp.Header.Get("Location") != "",
		leadsToAnotherPath(r, resp):
		// Following it would turn a PUT into a GET. S3's own 301, for another region, has no Location.
		found = fmt.Sprintf("a redirect (HTTP %d) to %q", status, resp.Header.Get("Location"))
	case c.isStaticFile(r, resp):
		found = fmt.Sprintf("a web server's file of the type %q", resp.Header.Get("Content-Type"))
	case status == http.StatusNotFound && c.foreignNotFound(r, resp):
		found = "HTTP 404 without an error code of S3, as a proxy gives it whose store is down"
	case status == http.StatusRequestedRangeNotSatisfiable:
		c.noteRange(resp)
		return nil
	case status/100 != 2:
		return nil
	case strings.HasPrefix(resp.Header.Get("Content-Type"), "text/html") && !mislabeled(resp):
		found = "a web page"
	case r.URL.Query().Has("list-type") && resp.ContentLength == 0:
		found = "a listing without a body"
	case r.URL.Query().Has("list-type") && isOtherXML(peek(resp, errorBytes)):
		found = "XML that is no listing"
	case isForeignSuccess(r, resp):
		found = fmt.Sprintf("HTTP %d with neither the headers nor the XML of S3, as a proxy gives it that has no route to the store", status)
	case r.Method == http.MethodPut && resp.Header.Get("ETag") != "":
		c.tagged.Store(true)
		return nil
	case isUpload(r) && c.tagged.Load():
		found = "success without the ETag that this store gives to uploads"
	default:
		return nil
	}
	return fmt.Errorf("expected a response of the object store, found %s: check that store.url names the S3 API, and that no proxy or login page answers in its place", found)
}

// leadsToAnotherPath tells a 307 or 308 of a proxy. One that only changes the scheme or the host may lead to the store.
func leadsToAnotherPath(r *http.Request, resp *http.Response) bool {
	if resp.StatusCode != http.StatusTemporaryRedirect && resp.StatusCode != http.StatusPermanentRedirect || hasAnyHeader(resp, storeHeaders...) {
		return false
	}

	target, err := r.URL.Parse(resp.Header.Get("Location"))
	return err != nil || target.Path != r.URL.Path
}

// fileETag is the form that nginx and Apache make of a file's time and size. S3's begin with 32 digits.
var fileETag = regexp.MustCompile(`"[0-9a-f]{1,16}-[0-9a-f]{1,16}"`)

// isStaticFile tells a maintenance notice that a proxy serves for every path. It would pass for a damaged object.
func (c *Connections) isStaticFile(r *http.Request, resp *http.Response) bool {
	if !readsObject(r) {
		return false
	}

	// A store may send its headers only with errors, listings and a bucket's HEAD, so those prove nothing of its objects.
	if hasAnyHeader(resp, storeHeaders...) {
		c.identified.CompareAndSwap(false, r.Method == http.MethodGet && resp.StatusCode/100 == 2)
		return false
	}

	kind := resp.Header.Get("Content-Type")
	if resp.StatusCode == http.StatusRequestedRangeNotSatisfiable { // The notice is shorter than the object.
		return strings.HasPrefix(kind, "text/html")
	}

	// A tool may have guessed an object's type, a cache may strip its headers, and a store may give it such an ETag. So it takes two signs.
	mayBeNotice := kind != "" && !strings.Contains(kind, "octet-stream") || resp.ContentLength == 0
	lacksID, hasFileETag := c.identified.Load(), fileETag.MatchString(resp.Header.Get("ETag"))
	return resp.StatusCode/100 == 2 && (mayBeNotice && (lacksID || hasFileETag) || lacksID && hasFileETag)
}

func readsObject(r *http.Request) bool {
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	return reads && (r.URL.RawQuery == "" || r.URL.Query().Get("x-id") == "GetObject")
}

// isUpload tells the PUT of an object or a part from that of a bucket.
func isUpload(r *http.Request) bool {
	return r.Method == http.MethodPut && r.Header.Get("X-Amz-Content-Sha256") == "UNSIGNED-PAYLOAD"
}

// results are the roots of the XML with which stores respond to a deletion, or to a step of an upload.
var results = regexp.MustCompile(`^(Delete|Initiate|Create|Complete).*(Result|Response|Output)$`)

// isForeignSuccess tells a 2xx that has nothing of a store. Caddy responds so to every request for a site that it
// does not know. That would pass for an empty object, a stored upload or a deletion.
// A notice that answers a write may have an ETag, or begin like XML.
func isForeignSuccess(r *http.Request, resp *http.Response) bool {
	if !isAboutObjects(r) || r.Method == http.MethodPut && !isUpload(r) || hasAnyHeader(resp, storeHeaders...) {
		return false
	}

	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	isDeletion := r.Method == http.MethodDelete && resp.StatusCode != http.StatusOK
	bare := !isDeletion && !hasAnyHeader(resp, "ETag", "Last-Modified", "Content-Range")
	if reads && !bare {
		return false
	}

	var beginning []byte
	if resp.ContentLength != 0 {
		beginning = peek(resp, errorBytes)
	}
	text := bytes.TrimLeft(beginning, "\ufeff \t\r\n")
	isWhole := len(beginning) < errorBytes

	switch {
	case len(beginning) == 0:
		return bare || r.Method == http.MethodPost
	case len(text) == 0: // A store that takes long to complete an upload sends white space first.
		return isWhole
	case reads:
		return readsObject(r) || !bytes.HasPrefix(text, []byte("<"))
	}

	if root, found := rootOf(beginning); found {
		failsLate := root == "Error" && r.Method == http.MethodPost && r.URL.Query().Has("uploadId") // The libraries notice only that one.
		return !results.MatchString(root) && !failsLate
	}
	return isWhole || !bytes.HasPrefix(text, []byte("<?xml"))
}

// isOtherXML tells a document that does not begin as a listing. minio-go takes any for one. The library refuses what is no XML.
func isOtherXML(beginning []byte) bool {
	root, found := rootOf(beginning)
	return found && !strings.HasPrefix(root, "List")
}

func rootOf(beginning []byte) (name string, found bool) {
	decoder := xml.NewDecoder(bytes.NewReader(beginning))
	for {
		token, err := decoder.RawToken()
		if err != nil {
			return "", false
		}
		if root, found := token.(xml.StartElement); found {
			return root.Name.Local, true
		}
	}
}

// mislabeled tells a store's response that only has the type of a web page. Google Cloud Storage
// and OpenStack Swift give that type to responses without a body, such as the one to an upload.
// An object can have it too, if a tool that copied the bucket has guessed.
func mislabeled(resp *http.Response) bool {
	h := resp.Header
	return resp.StatusCode == http.StatusNoContent || resp.ContentLength == 0 && h.Get("ETag") != "" ||
		h.Get("X-Amz-Request-Id") != "" || h.Get("X-Guploader-Uploadid") != ""
}
