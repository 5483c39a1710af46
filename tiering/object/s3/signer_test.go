package s3

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"thermocline/tiering/object/remote"
)

func signature(t testing.TB, signer s3.HTTPSignerV4, secret string) string {
	request := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://127.0.0.1/bucket/a%20key", nil)
	keys := aws.Credentials{AccessKeyID: "key", SecretAccessKey: secret}

	if err := signer.SignHTTP(t.Context(), keys, request, "UNSIGNED-PAYLOAD", "s3", defaultRegion, time.Unix(0, 0)); err != nil {
		t.Fatal(err)
	}
	return request.Header.Get("Authorization")
}

func TestANewSecretOfTheSameAccessKeyIsUsed(t *testing.T) {
	webIdentity(t, giveKeys)
	opened, ok := remote.ClientOf(openEmpty(t, time.Minute)).(*client)
	if !ok {
		t.Fatal("expected a client of this package")
	}

	for _, secret := range []string{"former", "new"} {
		want := signature(t, s3.New(s3.Options{}).Options().HTTPSignerV4, secret)
		if found := signature(t, opened.api.Options().HTTPSignerV4, secret); found != want {
			t.Errorf("the %s secret: expected %s, found %s", secret, want, found)
		}
	}
}

func BenchmarkSigners(b *testing.B) {
	for name, signer := range map[string]s3.HTTPSignerV4{"cached": v4.NewSigner(), "uncached": uncachedSigner{}} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				signature(b, signer, "secret")
			}
		})
	}
}
