package storeurl

import (
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"thermocline/tiering/object"
)

func TestPrivateAuthority(t *testing.T) {
	store := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	}))
	defer store.Close()
	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: store.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	s3, minio := "s3://bucket?endpoint="+store.URL, "minio://"+store.Listener.Addr().String()+"/bucket?secure=true"
	for _, c := range []struct {
		url, bundle string
		trusted     bool
	}{{s3, "", false}, {minio, "", false}, {s3 + "&ca=" + file, "", true}, {minio + "&ca=" + file, "", true}, {s3, file, true}} {
		t.Setenv("AWS_CA_BUNDLE", c.bundle)
		s, err := Open(t.Context(), c.url, object.Options{Attempts: 1})
		if err != nil {
			t.Fatal(err)
		}
		_, err = s.Head(t.Context(), "x")
		if c.trusted && !errors.Is(err, object.ErrNotFound) || !c.trusted && !strings.Contains(err.Error(), "store.ssl.truststore.location") {
			t.Errorf("%s with the bundle %q: %v", c.url, c.bundle, err)
		}
		if err := object.Close(s); err != nil {
			t.Error(err)
		}
	}
}
