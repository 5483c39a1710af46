package habits

import (
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"thermocline/localstack/s3"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/objecttest"
)

// The least policy does not allow reading the lifecycle rules. MinIO and AWS S3 still name the rule
// that will delete an object in their responses about that object.
func TestExpirationIsNoticedWithTheLeastPolicy(t *testing.T) {
	for _, url := range []func(s3.Config, string) string{s3.Config.S3URL, s3.Config.MinioURL} {
		var expires atomic.Bool
		proxy := New(server, Habits{Denied: []string{"lifecycle"}})
		web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if expires.Load() && (r.Method == http.MethodPut || r.Method == http.MethodHead) {
				w.Header().Set("X-Amz-Expiration", `expiry-date="Tue, 26 Jan 2027 00:00:00 GMT", rule-id="tidy"`)
			}
			proxy.ServeHTTP(w, r)
		}))
		t.Cleanup(web.Close)
		front := server
		front.Addr = web.Listener.Addr().String()
		s := site{proxy, url(front, rand.Text())}.open(t, nil)
		expect := func(when string, want object.Severity) {
			t.Helper()
			found, err := object.Inspect(t.Context(), s)
			if err != nil || want == "" && len(found) > 0 ||
				want != "" && (len(found) != 1 || found[0].Severity != want || !strings.Contains(found[0].Found, `"tidy"`)) {
				t.Errorf("%s: expected severity %q, found %v, %v", when, want, found, err)
			}
		}
		expires.Store(true)
		objecttest.Put(t, s, object.SelfCheckPrefix+"x", nil)
		expect("before there is a cluster", object.Warning)
		expires.Store(false)
		objecttest.Put(t, s, format.MarkerKey, nil)
		expect("without a rule", "")
		expires.Store(true)
		expect("with a rule that was added while nothing is uploaded", object.Danger)
		expires.Store(false)
		expect("after the rule's removal", "")
	}
}
