package broker

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"thermocline/cmd/config"
	"thermocline/tiering/object"
	"thermocline/tiering/object/remote"
)

func TestReopeningTheStoreTriesTheKeysThatAStartWouldLoad(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, code := http.StatusForbidden, "InvalidAccessKeyId"
		if strings.Contains(r.Header.Get("Authorization"), "Credential=good/") {
			status, code = http.StatusNotFound, "NoSuchKey"
		}
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
	}))
	defer server.Close()

	file := filepath.Join(t.TempDir(), "keys")
	writeKey := func(key string) {
		if err := os.WriteFile(file, []byte("AWS_SECRET_ACCESS_KEY=secret\nAWS_ACCESS_KEY_ID="+key), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	writeKey("good")

	// A reader runs no self-check.
	c := config.Config{Role: config.Reader, StoreURL: "s3://bucket?region=us-east-1&endpoint=" + server.URL + "&credentials=" + file}
	stores, err := OpenStores(t.Context(), c, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = stores.Close() }()

	for key, expected := range map[string]error{"good": nil, "wrong": object.ErrDenied, "": remote.ErrKeys} {
		writeKey(key)
		if err := reopenStore(t.Context(), stores.Uploads); !errors.Is(err, expected) {
			t.Errorf("the key %q: expected %v, found %v", key, expected, err)
		}
	}
}
