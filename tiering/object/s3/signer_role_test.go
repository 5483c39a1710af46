package s3

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// isSignedWith checks a request's signature as STS does.
func isSignedWith(r *http.Request, secret string) bool {
	body, _ := io.ReadAll(r.Body)
	at, _ := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date"))
	keys := aws.Credentials{AccessKeyID: "key", SecretAccessKey: secret}

	again := r.Clone(r.Context())
	again.Header.Del("Accept-Encoding") // net/http adds it after the signing.
	err := v4.NewSigner().SignHTTP(r.Context(), keys, again, fmt.Sprintf("%x", sha256.Sum256(body)), "sts", defaultRegion, at)
	return err == nil && again.Header.Get("Authorization") == r.Header.Get("Authorization")
}

func TestARoleIsAssumedWithANewSecretOfTheSameAccessKey(t *testing.T) {
	var current atomic.Pointer[string]
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isSignedWith(r, *current.Load()) {
			failWith(http.StatusForbidden, "SignatureDoesNotMatch")(w, r)
			return
		}

		// These keys have expired, so each use asks again.
		_, _ = io.WriteString(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials>
<AccessKeyId>role</AccessKeyId><SecretAccessKey>secret</SecretAccessKey><SessionToken>session</SessionToken>
<Expiration>2000-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>`)
	}))
	defer sts.Close()

	asProcess(t, `printf '{"Version":1,"AccessKeyId":"key","SecretAccessKey":"%s"}' "$TEST_SECRET"`)
	t.Setenv("AWS_PROFILE", "role")
	t.Setenv("AWS_ENDPOINT_URL_STS", sts.URL)
	cfg, err := loadConfig(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}

	for _, secret := range []string{"former", "new"} {
		current.Store(&secret)
		t.Setenv("TEST_SECRET", secret)

		if _, err := cfg.Credentials.Retrieve(t.Context()); err != nil {
			t.Errorf("the %s secret: expected the role's keys, found %v", secret, err)
		}
	}
}

// The SDK reads a profile's keys once, so nothing is wrong with the role when they are replaced.
func TestARefusalOfTheKeysThatAskForARoleNamesThem(t *testing.T) {
	for code, want := range map[string]string{
		"SignatureDoesNotMatch": "the keys that ask for the role",
		"InvalidClientTokenId":  "the keys that ask for the role",
		"AccessDenied":          "the role and its token",
	} {
		sts := httptest.NewServer(failWith(http.StatusForbidden, code))
		t.Cleanup(sts.Close)

		asProcess(t, `printf '{"Version":1,"AccessKeyId":"key","SecretAccessKey":"secret"}'`)
		t.Setenv("AWS_PROFILE", "role")
		t.Setenv("AWS_ENDPOINT_URL_STS", sts.URL)
		cfg, err := loadConfig(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}

		_, err = withKeySource(cfg.Credentials, nil).Retrieve(t.Context())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: expected an error with %q, found %v", code, want, err)
		}
	}
}
