package minio

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"net/http"
)

// emptyPageBytesMax is more than a page without keys takes, with the longest prefix and tokens.
const emptyPageBytesMax = 32 << 10

var errUndecidedPage = errors.New("expected the keys of a listing or its end, found an empty page without IsTruncated: " +
	"name the store by an s3:// URL, which follows such a page's continuation token")

// checkedListings refuses an empty page that is not shown to be the last. The library ends a listing
// wherever IsTruncated is left out, so the objects behind that page would seem not to exist.
type checkedListings struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (c checkedListings) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := c.RoundTripper.RoundTrip(r)
	if err != nil || resp.StatusCode != http.StatusOK || !r.URL.Query().Has("list-type") {
		return resp, err
	}

	beginning, err := io.ReadAll(io.LimitReader(resp.Body, emptyPageBytesMax))
	if err == nil && len(beginning) < emptyPageBytesMax && isUndecided(beginning) {
		err = errUndecidedPage
	}
	if err != nil {
		return nil, errors.Join(err, resp.Body.Close())
	}

	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(beginning), resp.Body), resp.Body}
	return resp, nil
}

// isUndecided follows the adapter for S3: a listing that names its bucket, and has no token, may leave out what is false.
func isUndecided(body []byte) bool {
	if bytes.Contains(body, []byte("<IsTruncated>")) {
		return false
	}

	var page struct {
		Name                  *string
		IsTruncated           *bool
		NextContinuationToken string
		Contents              []struct{}
	}
	if xml.Unmarshal(body, &page) != nil {
		return false // The library refuses it.
	}
	return len(page.Contents) == 0 && page.IsTruncated == nil && (page.Name == nil || page.NextContinuationToken != "")
}
