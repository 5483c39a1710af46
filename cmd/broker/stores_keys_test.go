package broker

import (
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"thermocline/cmd/config"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// keysForEachRun has the SDK take its keys from a credential_process that never gives the same access key twice.
func keysForEachRun(t *testing.T) {
	dir := t.TempDir()
	script, file := filepath.Join(dir, "keys.sh"), filepath.Join(dir, "config")
	const process = `printf x >>"$0.runs"; printf '{"Version":1,"AccessKeyId":"%s","SecretAccessKey":"secret"}' "$(cat "$0.runs")"`
	err := errors.Join(os.WriteFile(script, []byte(process), 0o600), os.WriteFile(file, []byte("[default]\ncredential_process = sh "+script), 0o600))
	if err != nil {
		t.Fatal(err)
	}

	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_CONFIG_FILE", file)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
}

// bucketOfFirstKey returns the URL of a bucket that takes only the process's first key. A move has arrived there.
func bucketOfFirstKey(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !strings.Contains(r.Header.Get("Authorization"), "Credential=x/"):
			http.Error(w, "<Error><Code>InvalidAccessKeyId</Code></Error>", http.StatusForbidden)
		case r.URL.Query().Get("start-after") != "":
			_, _ = io.WriteString(w, "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>")
		case r.URL.Query().Has("prefix"):
			_, _ = io.WriteString(w, "<ListBucketResult><Contents><Key>"+marker.StepPrefix+"0000000001.json</Key></Contents></ListBucketResult>")
		default:
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader(`{"v":1,"state":"arrived"}`))
		}
	}))
	t.Cleanup(server.Close)
	return "s3://bucket?region=us-east-1&endpoint=" + server.URL
}

// With keys of its own, the first cold read would wait for their source, which may be away by then.
func TestColdReadsUseTheKeysOfUploads(t *testing.T) {
	for _, setting := range []string{"store.url", "store.next.url"} {
		t.Run(setting, func(t *testing.T) {
			keysForEachRun(t)
			c := config.Defaults()
			c.Role, c.StoreURL = config.Reader, bucketOfFirstKey(t) // A reader runs no self-check.
			if err := c.Set(setting, bucketOfFirstKey(t)); err != nil {
				t.Fatal(err)
			}

			stores, err := OpenStores(t.Context(), c, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = stores.Close() }()

			for _, store := range []object.Store{stores.Uploads, stores.Cold} {
				if _, err := marker.LastStep(t.Context(), store); err != nil {
					t.Errorf("expected both clients to use the first key, found %v", err)
				}
			}
		})
	}
}
