package remote

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"thermocline/tiering/object"
)

// Signer is a Client that can sign any request. Those about versions and the bucket's configuration are
// made here for both adapters, since neither library has all of them.
type Signer interface {
	// BucketURL is the URL of the bucket itself.
	BucketURL(ctx context.Context) (url.URL, error)
	// Sign signs a request that has its X-Amz-Content-Sha256 header.
	Sign(r *http.Request) (*http.Request, error)
}

// responseBytesMax bounds a response: a page of 1,000 versions with the longest keys.
const responseBytesMax = 4 << 20

// request is one about the bucket, or about key if that is set.
type request struct {
	op, method string
	key        string // with the prefix
	path       string // replaces the bucket's
	query      url.Values
	body       []byte
}

// call sends a request with the usual attempts, and returns the body of a successful response.
func (s *Store) call(ctx context.Context, r request) (body []byte, err error) {
	signer, ok := s.c.(Signer)
	if !ok || s.http == nil {
		return nil, object.NewError(r.op, "", object.ErrRefused, errors.ErrUnsupported)
	}

	err = s.retry(ctx, r.op, strings.TrimPrefix(r.key, s.prefix), func(ctx context.Context, _ func(), _ int) error {
		signed, err := r.signed(ctx, signer)
		if err != nil {
			return err
		}

		resp, err := s.http.RoundTrip(signed)
		if err != nil {
			return err
		}
		defer func() { _ = resp.Body.Close() }()

		if body, err = io.ReadAll(io.LimitReader(resp.Body, responseBytesMax)); err != nil || resp.StatusCode/100 == 2 {
			return err
		}

		var said struct{ Code, Message string }
		_ = xml.Unmarshal(body, &said) // the status does without
		return &Failure{Status: resp.StatusCode, Code: said.Code, Err: errors.New(said.Message)}
	})
	return body, err
}

// callXML is call for a response in XML.
func (s *Store) callXML(ctx context.Context, r request, response any) error {
	body, err := s.call(ctx, r)
	if err != nil {
		return err
	}
	if err := xml.Unmarshal(body, response); err != nil {
		return object.NewError(r.op, "", object.ErrRefused, fmt.Errorf("unexpected response: %w", err))
	}
	return nil
}

func (r request) signed(ctx context.Context, signer Signer) (*http.Request, error) {
	u, err := signer.BucketURL(ctx)
	if err != nil {
		return nil, err
	}

	switch {
	case r.path != "":
		u.Path = r.path
	case r.key != "" || u.Path == "":
		u.Path += "/" + r.key
	}
	u.RawPath = ""
	u.RawQuery = strings.ReplaceAll(r.query.Encode(), "+", "%20")

	out, err := http.NewRequestWithContext(ctx, r.method, u.String(), bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}

	hash := sha256.Sum256(r.body)
	out.Header.Set("X-Amz-Content-Sha256", hex.EncodeToString(hash[:]))
	if r.body != nil {
		sum := md5.Sum(r.body)
		out.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	}
	return signer.Sign(out)
}
