// Package client is how commands reach a schema registry: ours, or another with the same API.
package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"thermocline/cmd/cli"
	"thermocline/cmd/config"
	"thermocline/metadata/schema"
	"thermocline/wal/sleep"
)

const (
	usualPort = "8081"
	// requestWithin bounds one request. One that may succeed later is repeated for retryFor.
	requestWithin = 30 * time.Second
	retryFor      = 5 * time.Second
	retryPause    = 250 * time.Millisecond
	maxResponse   = 1 << 30
)

// Address is the flag that says where a registry is.
type Address struct {
	flag string
	// URLs has commas between them.
	URLs string
}

// AddFlag adds it under a name.
func (a *Address) AddFlag(f *pflag.FlagSet, name, usage string) {
	a.flag = "--" + name
	f.StringVar(&a.URLs, name, "", usage+" (or $"+config.EnvName(name)+")")
	a.URLs = os.Getenv(config.EnvName(name))
}

// AddOwnFlag adds --registry, for that of the cluster which a command works with.
func (a *Address) AddOwnFlag(f *pflag.FlagSet) {
	a.AddFlag(f, "registry", "the schema registry's `URLs`; by default port "+usualPort+" of the bootstrap servers")
}

// Client sends requests to one registry. Any goroutine may use it.
type Client struct {
	// ThrottledFor, if set before the first request, is for how long one is repeated after a 429.
	ThrottledFor time.Duration

	flag     string
	urls     []string
	security *cli.Security
	http     *http.Client
}

// Open returns a client with a cluster's credentials, without sending a request.
func (a *Address) Open(c *cli.Cluster) (*Client, error) {
	secure, err := c.Security.TLS()
	if err != nil {
		return nil, err
	}

	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = secure
	transport.MaxIdleConnsPerHost = 16
	transport.HTTP2 = &http.HTTP2Config{SendPingTimeout: requestWithin} // A time-out alone does not end a dead connection.
	cl := &Client{flag: a.flag, security: &c.Security, http: &http.Client{Transport: transport, Timeout: requestWithin, CheckRedirect: keepsMethod}}

	for addr := range strings.SplitSeq(cmp.Or(a.URLs, c.Bootstrap), ",") {
		addr = strings.TrimSpace(addr)
		host, _, err := net.SplitHostPort(addr)
		if !strings.Contains(addr, "://") && (err != nil || a.URLs == "") {
			addr = net.JoinHostPort(cmp.Or(host, strings.Trim(addr, "[]")), usualPort)
		}

		base := cli.BaseURL(addr, secure != nil)
		if u, err := url.Parse(base); err != nil || u.Hostname() == "" || u.User != nil || u.Scheme != "http" && u.Scheme != "https" {
			return nil, fmt.Errorf("%s: expected URLs such as http://host:%s, without a password", a.flag, usualPort)
		}
		cl.urls = append(cl.urls, base)
	}
	return cl, nil
}

// keepsMethod does not follow a redirect that makes a GET of a write, since its response would pass for a success.
func keepsMethod(next *http.Request, via []*http.Request) error {
	const redirectsMax = 10 // the library's own limit
	if next.Method != via[0].Method || len(via) >= redirectsMax {
		return http.ErrUseLastResponse
	}
	return nil
}

// Close ends its connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Do sends a request, with in as its JSON unless that is nil, and reads the response into out unless that is
// nil. It tries each URL. A refusal is a schema.Error.
func (c *Client) Do(ctx context.Context, method, path string, in, out any) (err error) {
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}

	for began := time.Now(); ; {
		for _, base := range c.urls {
			err = c.send(ctx, method, base, path, body, out)
			op, _ := errors.AsType[*net.OpError](err)
			status := schema.CodeOf(err).Status()
			// A deletion that may have been carried out is not repeated: "latest" would take another version.
			unclear := errors.Is(err, ErrNoResponse) || status >= http.StatusInternalServerError
			unsent := op != nil && op.Op == "dial" || status == http.StatusTooManyRequests
			if !unsent && (!unclear || method == http.MethodDelete) {
				return err
			}
		}

		limit, pause := c.retriesAfter(err)
		if time.Since(began) > limit || !sleep.For(ctx, pause) {
			return err
		}
	}
}

// retriesAfter says for how long a request is repeated after a failure, and with which pause.
func (c *Client) retriesAfter(err error) (limit, pause time.Duration) {
	if c.ThrottledFor > 0 && schema.CodeOf(err).Status() == http.StatusTooManyRequests {
		return c.ThrottledFor, time.Second
	}
	return retryFor, retryPause
}

// ErrNoResponse means that a request has got no HTTP response, or only a proxy's page that says so.
var ErrNoResponse = errors.New("no schema registry responds")

func (c *Client) send(ctx context.Context, method, base, path string, body []byte, out any) error {
	r, err := http.NewRequestWithContext(ctx, method, base+path, bytes.NewReader(body))
	if err == nil {
		r.Header.Set("Content-Type", "application/vnd.schemaregistry.v1+json")
		err = c.security.Authorize(r)
	}
	if err != nil {
		return err
	}

	response, err := c.http.Do(r)
	if err == nil {
		body, err = io.ReadAll(io.LimitReader(response.Body, maxResponse))
		_ = response.Body.Close() // it was only read
	}

	refusal := &schema.Error{}
	switch {
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return fmt.Errorf("the certificate of %s is not trusted; give its authority's file: %w", base, errors.Unwrap(err))
	case err != nil:
		return fmt.Errorf("%w at %s (brokers serve it where schema.registry.listener is set; %s names another address): %w", ErrNoResponse, base, c.flag, cmp.Or(errors.Unwrap(err), err))
	case response.StatusCode == http.StatusOK && decodes(body, out):
		return nil
	case json.Unmarshal(body, refusal) == nil && refusal.Code != 0:
		return refusal
	case response.StatusCode == http.StatusTooManyRequests: // A proxy's limit has no error code of the registry.
		return schema.Errorf(http.StatusTooManyRequests, "%s limits the rate of requests: %.100q", base, body)
	case response.StatusCode/100 == 3:
		location, _, _ := strings.Cut(response.Header.Get("Location"), "?") // A sign-in page's query may have a token.
		return fmt.Errorf("expected a schema registry at %s, found the redirect %s to %.200q: give %s the registry's own address", base, response.Status, location, c.flag)
	case response.StatusCode >= http.StatusInternalServerError && response.StatusCode != http.StatusNotImplemented:
		return fmt.Errorf("%w at %s (%s names another address): found the response %s: %.100q", ErrNoResponse, base, c.flag, response.Status, body)
	}
	return fmt.Errorf("expected a schema registry at %s (%s names another address), found the response %s: %.100q", base, c.flag, response.Status, body)
}

// decodes reads a response into out, which may be nil. A sign-in page has the status 200 too.
func decodes(body []byte, out any) bool {
	if out == nil {
		return len(body) == 0 || json.Valid(body)
	}
	return json.Unmarshal(body, out) == nil
}

// Version is a schema under a subject.
type Version struct {
	Subject string `json:"subject,omitempty"`
	Version int32  `json:"version,omitempty"`
	ID      int32  `json:"id,omitempty"`
	GUID    string `json:"guid,omitempty"`
	schema.Schema
	Deleted bool `json:"deleted,omitempty"`
}

// Path is that of a subject, and of what follows it.
func Path(subject, rest string) string { return "/subjects/" + url.PathEscape(subject) + rest }

// TagPath is that of the schema which a record names.
func TagPath(t schema.Tag) string {
	if t.GUID != "" {
		return "/schemas/guids/" + url.PathEscape(t.GUID)
	}
	return fmt.Sprint("/schemas/ids/", t.ID)
}

// Get returns the schema at a path.
func (c *Client) Get(ctx context.Context, path string) (v Version, _ error) {
	err := c.Do(ctx, http.MethodGet, path, nil, &v)
	return v, err
}

// Parse parses a schema with its references.
func (c *Client) Parse(ctx context.Context, s schema.Schema) (*schema.Parsed, error) {
	return schema.Parse(s, func(r schema.Reference) (schema.Schema, error) {
		v, err := c.Get(ctx, Path(r.Subject, fmt.Sprintf("/versions/%d?deleted=true&format=serialized", r.Version)))
		return v.Schema, err
	})
}

// Decoder returns one that loads its schemas from the registry.
func (c *Client) Decoder(ctx context.Context) *schema.Decoder {
	return &schema.Decoder{Load: func(t schema.Tag) (*schema.Parsed, error) {
		v, err := c.Get(ctx, TagPath(t)+"?format=serialized")
		if err != nil {
			return nil, err
		}
		return c.Parse(ctx, v.Schema)
	}}
}
