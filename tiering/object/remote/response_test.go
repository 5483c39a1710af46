package remote

import (
	"context"
	"encoding/xml"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"thermocline/tiering/object"
)

func TestStoresThatLabelResponsesAsWebPages(t *testing.T) {
	for _, c := range []struct {
		name, method, header string
		status               int
		length               int64
		accepted             bool
	}{
		{"an upload", http.MethodPut, "ETag", 200, 0, true},
		{"an aborted upload", http.MethodDelete, "Server", 204, 0, true},
		{"a new bucket", http.MethodPut, "X-Amz-Request-Id", 200, 0, true},
		{"a begun upload", http.MethodPost, "X-GUploader-UploadID", 200, 300, true},
		{"a web server's file", http.MethodPut, "ETag", 200, 300, false},
		{"an object with a guessed type", http.MethodGet, "X-Amz-Request-Id", 200, 300, true},
		{"a page for an object", http.MethodGet, "ETag", 206, 300, false},
		{"the head of a page", http.MethodHead, "ETag", 200, 300, false},
		{"an empty page", http.MethodPut, "Server", 200, 0, false},
	} {
		resp := &http.Response{StatusCode: c.status, ContentLength: c.length, Header: http.Header{}}
		resp.Header.Set("Content-Type", "text/html; charset=UTF-8")
		resp.Header.Set(c.header, "x")
		err := Transport(object.Options{}).fromTheStore(httptest.NewRequest(c.method, "/bucket/key", nil), resp)
		if (err == nil) != c.accepted {
			t.Errorf("%s: expected accepted = %v, found %v", c.name, c.accepted, err)
		}
	}
}

func TestAProxysFileOrRedirectIsNoObject(t *testing.T) {
	const ofNginx, ofS3 = `"659f0a1b-19"`, `"9e107d9d372bb6826bd81d3542a419d6-2"`

	for name, c := range map[string]struct {
		status   int
		headers  []string
		accepted bool
	}{
		"a notice in JSON":              {200, []string{"Content-Type", "application/json", "ETag", ofNginx}, false},
		"a part of a notice":            {206, []string{"Content-Type", "text/plain", "ETag", ofNginx}, false},
		"a range beyond a notice":       {416, []string{"Content-Type", "text/html"}, false},
		"a range beyond an object":      {416, []string{"Content-Type", "application/xml"}, true},
		"an object with a guessed type": {200, []string{"Content-Type", "application/json", "ETag", ofS3}, true},
		"an object with another ETag":   {200, []string{"Content-Type", "application/octet-stream", "ETag", ofNginx}, true},
		"both, from a store":            {200, []string{"Content-Type", "text/plain", "ETag", ofNginx, "X-Amz-Request-Id", "1"}, true},
		"a redirect to a notice":        {308, []string{"Location", "/down?from=key"}, false},
		"a redirect to TLS":             {308, []string{"Location", "https://example.com/bucket/key"}, true},
		"a redirect of S3":              {307, []string{"Location", "https://bucket.example.com/key", "X-Amz-Request-Id", "1"}, true},
	} {
		resp := &http.Response{StatusCode: c.status, ContentLength: -1, Header: http.Header{}, Body: http.NoBody}
		for i := 0; i < len(c.headers); i += 2 {
			resp.Header.Set(c.headers[i], c.headers[i+1])
		}

		err := Transport(object.Options{}).fromTheStore(httptest.NewRequest(http.MethodGet, "/bucket/key", nil), resp)
		if (err == nil) != c.accepted {
			t.Errorf("%s: expected accepted = %v, found %v", name, c.accepted, err)
		}
	}
}

func TestASuccessWithoutAnyHeaderIsOnlyThatOfADeletion(t *testing.T) {
	for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodPut, http.MethodDelete} {
		for _, status := range []int{http.StatusAccepted, http.StatusNoContent} {
			r := httptest.NewRequest(method, "/bucket/key", nil)
			r.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")

			err := Transport(object.Options{}).fromTheStore(r, &http.Response{StatusCode: status, Header: http.Header{}, Body: http.NoBody})
			if (err == nil) != (method == http.MethodDelete) {
				t.Errorf("%s with HTTP %d: found %v", method, status, err)
			}
		}
	}
}

func TestANoticeOfAnyTypeIsNoObject(t *testing.T) {
	connections := Transport(object.Options{})
	get := func(header http.Header) error {
		resp := &http.Response{StatusCode: http.StatusOK, ContentLength: -1, Header: header, Body: io.NopCloser(strings.NewReader("<html/>"))}
		return connections.fromTheStore(httptest.NewRequest(http.MethodGet, "/bucket/key", nil), resp)
	}

	if get(http.Header{}) == nil {
		t.Error("expected a page without headers to count as an outage")
	}
	if err := get(http.Header{"X-Amz-Request-Id": {"1"}}); err != nil {
		t.Error(err)
	}
	if get(http.Header{"Content-Type": {"application/xhtml+xml"}, "Etag": {`"659f0a1b-19"`}}) == nil {
		t.Error("expected a web server's file to count as an outage, once the store has sent a request id")
	}

	for kind, accepted := range map[string]bool{"application/xml": false, "application/problem+json": false, "binary/octet-stream": true, "": true} {
		if err := get(http.Header{"Content-Type": {kind}, "Etag": {`"1234567"`}}); (err == nil) != accepted {
			t.Errorf("the type %q: expected accepted = %t, found %v", kind, accepted, err)
		}
	}
}

func TestAWebServersEmptyFileIsNoObject(t *testing.T) {
	for tag, accepted := range map[string]bool{`"659f0a1b-0"`: false, `"d41d8cd98f00b204e9800998ecf8427e"`: true} {
		header := http.Header{"Content-Type": {"application/octet-stream"}, "Etag": {tag}}
		resp := &http.Response{StatusCode: http.StatusOK, Header: header, Body: http.NoBody}

		err := Transport(object.Options{}).fromTheStore(httptest.NewRequest(http.MethodGet, "/bucket/key", nil), resp)
		if (err == nil) != accepted {
			t.Errorf("%s: expected accepted = %v, found %v", tag, accepted, err)
		}
	}
}

func TestTextWithoutARequestIDIsNotFromAStoreThatSendsOne(t *testing.T) {
	connections := Transport(object.Options{})

	for i, step := range []struct {
		id       string
		accepted bool
	}{{"", true}, {"1", true}, {"", false}} {
		header := http.Header{"Content-Type": {"text/plain"}, "Etag": {`"s3k2lx1a"`}, "X-Amz-Request-Id": {step.id}}
		resp := &http.Response{StatusCode: http.StatusOK, Header: header, Body: http.NoBody}

		if err := connections.fromTheStore(httptest.NewRequest(http.MethodGet, "/bucket/key", nil), resp); (err == nil) != step.accepted {
			t.Errorf("response %d: expected accepted = %v, found %v", i, step.accepted, err)
		}
	}
}

func TestOnlyAListingPassesForOne(t *testing.T) {
	for body, accepted := range map[string]bool{
		`<?xml version="1.0" encoding="UTF-8"?>` + "\n" + `<ListBucketResult xmlns="x"></ListBucketResult>`: true,
		`<Error><Code>InternalError</Code></Error>`:                                                         false,
		`<?xml version="1.0"?><status>down</status>`:                                                        false,
	} {
		resp := &http.Response{StatusCode: http.StatusOK, ContentLength: -1, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body))}
		err := Transport(object.Options{}).fromTheStore(httptest.NewRequest(http.MethodGet, "/bucket?list-type=2", nil), resp)

		if left, _ := io.ReadAll(resp.Body); (err == nil) != accepted || string(left) != body {
			t.Errorf("%s: expected accepted = %v, found %v and the body %s", body, accepted, err, left)
		}
	}
}

func TestANoticeIsNoResultOfAWrite(t *testing.T) {
	for _, request := range [][2]string{
		{http.MethodPost, "/bucket?delete"}, {http.MethodPost, "/bucket/key?uploads"}, {http.MethodPost, "/bucket/key?uploadId=1"},
		{http.MethodDelete, "/bucket/key"}, {http.MethodPut, "/bucket/key"},
	} {
		notices := []string{`{"status":"maintenance"}`, "<html><body>Back soon</body></html>", `<?xml version="1.0"?><status>down</status>`, "Back soon",
			"<ErrorPage/>", xml.Header, "\n"}
		if request[0] == http.MethodPost {
			notices = append(notices, "")
		}
		if !strings.Contains(request[1], "uploadId") {
			notices = append(notices, "<Error><Code>ServiceUnavailable</Code></Error>")
		}

		for _, notice := range notices {
			r := httptest.NewRequest(request[0], request[1], nil)
			r.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")

			header := http.Header{"Content-Type": {"text/plain"}, "Etag": {`"1234567"`}}
			resp := &http.Response{StatusCode: http.StatusOK, ContentLength: -1, Header: header, Body: io.NopCloser(strings.NewReader(notice))}
			if Transport(object.Options{}).fromTheStore(r, resp) == nil {
				t.Errorf("%v: expected %q to count as an outage", request, notice)
			}
		}
	}
}

func TestAStoreWithoutRequestIDsSucceeds(t *testing.T) {
	for name, c := range map[string]struct{ method, target, header, body string }{
		"an empty object":       {http.MethodHead, "/bucket/key", "Last-Modified", ""},
		"an object":             {http.MethodGet, "/bucket/key", "ETag", "body"},
		"a new bucket":          {http.MethodPut, "/bucket", "Server", ""},
		"a setting that is off": {http.MethodGet, "/bucket?versioning", "Server", ""},
		"a deletion":            {http.MethodPost, "/bucket?delete", "Server", "<DeleteResult/>"},
		"a slow, declared one":  {http.MethodPost, "/bucket/key?uploadId=1", "Server", xml.Header + strings.Repeat(" ", errorBytes) + "<CompleteMultipartUploadResult/>"},
		"a slow completion":     {http.MethodPost, "/bucket/key?uploadId=1", "Server", strings.Repeat(" ", errorBytes) + "<CompleteMultipartUploadResult/>"},
	} {
		resp := &http.Response{StatusCode: http.StatusOK, ContentLength: int64(len(c.body)), Header: http.Header{}, Body: io.NopCloser(strings.NewReader(c.body))}
		resp.Header.Set(c.header, "x")
		err := Transport(object.Options{}).fromTheStore(httptest.NewRequest(c.method, c.target, nil), resp)

		if left, _ := io.ReadAll(resp.Body); err != nil || string(left) != c.body {
			t.Errorf("%s: expected it to pass unchanged, found %v and the body %q", name, err, left)
		}
	}
}

// shortPages is a server that lists one key at a time, however many are asked for.
type shortPages struct{ *fake }

func (s shortPages) ListPage(ctx context.Context, prefix, after string, _ int) ([]object.Info, error) {
	return s.fake.ListPage(ctx, prefix, after, 1)
}

func TestShortPageDoesNotEndAListing(t *testing.T) {
	f, listed := newFake(), ""
	f.objects = map[string][]byte{"a": nil, "b": nil, "c": nil}
	err := New(Config{Client: shortPages{f}, Options: quick()}).List(t.Context(), "", "", func(i object.Info) bool { listed += i.Key; return true })
	if err != nil || listed != "abc" {
		t.Errorf("expected the keys a, b and c, found %q, %v", listed, err)
	}
}

// S3 reports a completion that fails late with a 200. Its error must reach the library.
func TestEachResultOfAWritePassesWithoutARequestID(t *testing.T) {
	for root, target := range map[string]string{
		"InitiateMultipartUploadResult":   "/bucket/key?uploads",
		"CreateMultipartUploadOutput":     "/bucket/key?uploads",
		"CompleteMultipartUploadResponse": "/bucket/key?uploadId=1",
		"Error":                           "/bucket/key?uploadId=1",
	} {
		body := xml.Header + "<" + root + "/>"
		resp := &http.Response{StatusCode: http.StatusOK, ContentLength: int64(len(body)), Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body))}

		if err := Transport(object.Options{}).fromTheStore(httptest.NewRequest(http.MethodPost, target, nil), resp); err != nil {
			t.Errorf("%s: expected it to pass, found %v", root, err)
		}
	}
}
