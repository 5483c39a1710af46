package firstrun

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"thermocline/tiering/object/remote"
)

func TestKeysThatMayNotMakeTheBucketGetARemedy(t *testing.T) {
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, code := http.StatusNotFound, "NoSuchBucket"
		if r.Method == http.MethodPut {
			status, code = http.StatusForbidden, "AccessDenied"
		}
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(status)
		_, _ = io.WriteString(w, "<Error><Code>"+code+"</Code><Message>no</Message></Error>")
	}))
	defer store.Close()
	p := plan{
		hosts: strings.Split(threeHosts, ","), dir: t.TempDir(), dataDir: defaultDataDir, plaintext: true, createBucket: true,
		store: "s3://events/prod?region=us-east-1&endpoint=" + store.URL, keys: remote.Keys{Access: "key", Secret: "secret"},
	}
	if said := fmt.Sprint(p.checkStore(t.Context())); !strings.Contains(said, "s3:CreateBucket") || !strings.Contains(said, "events/prod") {
		t.Errorf("expected the store and the missing permission to be named, found %s", said)
	}
}
