package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"thermocline/tiering/object"
	"thermocline/tiering/object/remote"
)

func giveKeys(w http.ResponseWriter, _ *http.Request) {
	_, _ = fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
<AccessKeyId>key</AccessKeyId><SecretAccessKey>secret</SecretAccessKey><SessionToken>session</SessionToken><Expiration>%s</Expiration>
</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`, time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
}

func failWith(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, `<ErrorResponse><Error><Code>%s</Code><Message>no</Message></Error></ErrorResponse>`, code)
	}
}

func neverRespond(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // Only then does the server notice that the client has left.
	<-r.Context().Done()
}

// webIdentity has the SDK ask sts for keys, and nothing else. It returns that server.
func webIdentity(t *testing.T, sts http.HandlerFunc) *httptest.Server {
	server := httptest.NewServer(sts)
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})

	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("token"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_MAX_ATTEMPTS", "1")
	t.Setenv("AWS_ENDPOINT_URL_STS", server.URL)
	t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::000000000000:role/test")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", token)
	return server
}

// asContainer has the SDK take the server for the container's credentials endpoint.
func asContainer(t *testing.T, server *httptest.Server) {
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", server.URL)
}

// openEmpty opens a store that has no objects, and makes one attempt for each request.
func openEmpty(t *testing.T, timeout time.Duration) *remote.Store {
	server := httptest.NewServer(failWith(http.StatusNotFound, "NoSuchKey"))
	t.Cleanup(server.Close)

	c := Config{Bucket: "bucket", Region: defaultRegion, Endpoint: server.URL, PathStyle: true}
	store, err := Open(t.Context(), c, object.Options{Attempts: 1, Timeout: timeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return store
}

func TestARenewalWithoutResponseIsGivenUp(t *testing.T) {
	var requests atomic.Int32
	webIdentity(t, func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 1 {
			neverRespond(w, r)
			return
		}
		giveKeys(w, r)
	})
	store := openEmpty(t, time.Minute)

	_, err := store.Head(t.Context(), "a")
	if !errors.Is(err, object.ErrUnavailable) || !strings.Contains(err.Error(), "STS, which gives the keys") {
		t.Errorf("expected that STS is not available, found %v", err)
	}
	if _, err := store.Head(t.Context(), "a"); !errors.Is(err, object.ErrNotFound) {
		t.Errorf("expected the store's response, found %v", err)
	}
}

func TestErrorsNameTheSourceOfKeys(t *testing.T) {
	const away, refuses = "STS, which gives the keys", "STS gives no keys"
	cases := map[string]struct {
		sts     http.HandlerFunc
		prepare func(*testing.T, *httptest.Server)
		timeout time.Duration
		kind    error
		words   string
	}{
		"throttled":                      {sts: failWith(400, "Throttling"), kind: object.ErrUnavailable, words: away},
		"failing":                        {sts: failWith(503, "ServiceUnavailable"), kind: object.ErrUnavailable, words: away},
		"an empty response":              {sts: func(http.ResponseWriter, *http.Request) {}, kind: object.ErrUnavailable, words: away},
		"behind a proxy":                 {sts: http.NotFound, kind: object.ErrUnavailable, words: away},
		"slower than all":                {sts: neverRespond, timeout: 200 * time.Millisecond, kind: object.ErrUnavailable, words: away},
		"without its IdP":                {sts: failWith(400, "IDPCommunicationError"), kind: object.ErrUnavailable, words: away},
		"a container's endpoint fails":   {sts: failWith(503, "x"), prepare: asContainer, kind: object.ErrUnavailable, words: "container's credentials endpoint, which"},
		"a container's endpoint refuses": {sts: failWith(403, "x"), prepare: asContainer, kind: object.ErrDenied, words: "container's credentials endpoint gives no keys"},
		"a container's endpoint is down": {
			prepare: func(t *testing.T, server *httptest.Server) {
				asContainer(t, server)
				server.Close()
			},
			kind: object.ErrUnavailable, words: "container's credentials endpoint, which",
		},
		"a container without its token": {
			prepare: func(t *testing.T, server *httptest.Server) {
				asContainer(t, server)
				t.Setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", filepath.Join(t.TempDir(), "none"))
			},
			kind: object.ErrDenied, words: "container's credentials endpoint gives no keys",
		},
		"the source of a chained role fails": {
			sts: failWith(503, "x"),
			prepare: func(t *testing.T, server *httptest.Server) {
				asContainer(t, server)

				config := filepath.Join(t.TempDir(), "config")
				profile := "[default]\nrole_arn = arn:aws:iam::000000000000:role/test\ncredential_source = EcsContainer\n"
				if err := os.WriteFile(config, []byte(profile), 0o600); err != nil {
					t.Fatal(err)
				}
				t.Setenv("AWS_CONFIG_FILE", config)
			},
			kind: object.ErrUnavailable, words: "STS or the container's",
		},
		"a container's endpoint gives nothing": {
			sts:     func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") },
			prepare: asContainer, kind: object.ErrDenied, words: "container's credentials endpoint gives no keys",
		},
		"without the keys of its IdP": {
			sts: func(w http.ResponseWriter, _ *http.Request) {
				http.Error(w, `<ErrorResponse><Error><Code>InvalidIdentityToken</Code><Message>Couldn't retrieve verification key</Message></Error></ErrorResponse>`, http.StatusBadRequest)
			},
			kind: object.ErrUnavailable, words: away,
		},
		"untrusted": {sts: failWith(403, "AccessDenied"), kind: object.ErrDenied, words: refuses},
		"bad token": {sts: failWith(400, "InvalidIdentityToken"), kind: object.ErrDenied, words: refuses},
		"down": {
			prepare: func(_ *testing.T, sts *httptest.Server) { sts.Close() },
			kind:    object.ErrUnavailable, words: away,
		},
		"no token": {
			prepare: func(t *testing.T, _ *httptest.Server) {
				t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", filepath.Join(t.TempDir(), "none"))
			},
			kind: object.ErrDenied, words: refuses,
		},
		"nothing set": {
			prepare: func(t *testing.T, _ *httptest.Server) { t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "") },
			kind:    object.ErrDenied, words: "set AWS_ACCESS_KEY_ID",
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			sts := webIdentity(t, c.sts)
			if c.prepare != nil {
				c.prepare(t, sts)
			}

			_, err := openEmpty(t, c.timeout).Head(t.Context(), "a")
			if !errors.Is(err, c.kind) || !strings.Contains(err.Error(), c.words) {
				t.Errorf("expected %v and %q, found %v", c.kind, c.words, err)
			}
		})
	}
}

// Keys last an hour, and STS is away from the 20th to the 50th minute.
func TestKeysAreRenewedBeforeTheyEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var requests atomic.Int32
		sts := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			requests.Add(1)
			<-time.After(keysTimeout)
			if at := time.Since(began); at > 20*time.Minute && at < 50*time.Minute {
				return aws.Credentials{}, os.ErrDeadlineExceeded
			}
			return aws.Credentials{AccessKeyID: "key", SecretAccessKey: "secret", CanExpire: true, Expires: time.Now().Add(time.Hour)}, nil
		})
		var log strings.Builder
		source := &keySource{cache: aws.NewCredentialsCache(sts), service: serviceSTS, logger: slog.New(slog.NewTextHandler(&log, nil))}
		if _, err := source.Retrieve(t.Context()); err != nil {
			t.Fatal(err)
		}

		for time.Since(began) < 2*time.Hour {
			before := time.Now()
			keys, err := source.Retrieve(t.Context())
			if waited := time.Since(before); err != nil || keys.Expired() || waited > 0 {
				t.Fatalf("after %v: expected valid keys at once, found %v after %v", before.Sub(began), err, waited)
			}
			<-time.After(time.Second)
		}
		if n := requests.Load(); n > 8 {
			t.Errorf("expected a few requests to STS in two hours, found %d", n)
		}

		synctest.Wait()
		if n := strings.Count(log.String(), "renewing the store's keys failed"); n != 2 {
			t.Errorf("expected a warning after 30 minutes and one after 45, found %q", log.String())
		}
	})
}

func TestASilentNameServerIsNamedForSTS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unresolved := aws.CredentialsProviderFunc(func(ctx context.Context) (aws.Credentials, error) {
			httptrace.ContextClientTrace(ctx).DNSStart(httptrace.DNSStartInfo{Host: "sts.test"})
			<-time.After(keysTimeout)
			return aws.Credentials{}, &aws.RequestCanceledError{Err: context.DeadlineExceeded}
		})
		source := &keySource{cache: aws.NewCredentialsCache(unresolved), service: serviceSTS}

		if _, err := source.Retrieve(t.Context()); err == nil || !strings.Contains(err.Error(), "(DNS) has given no address for sts.test") {
			t.Errorf("expected an error that names the name server, found %v", err)
		}
	})
}

func TestAMissingRegionIsNoOutage(t *testing.T) {
	_, err := sts.NewDefaultEndpointResolverV2().ResolveEndpoint(t.Context(), sts.EndpointParameters{})
	source := keySource{service: serviceSTS}

	if f := source.failure(err, false); f.Code != remote.CodeNoKeys || !strings.Contains(f.Err.Error(), "AWS_REGION") {
		t.Errorf("expected the advice to set a region, found %v", f)
	}
}
