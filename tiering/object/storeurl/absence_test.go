package storeurl

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/tiering/object"
)

// A reverse proxy whose store is down responds with 404 too.
func TestOnlyTheStoreSaysThatAnObjectIsMissing(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	const noSuchKey = `<?xml version="1.0"?><Error><Code>NoSuchKey</Code><Message>no</Message></Error>`

	for name, c := range map[string]struct {
		header, body string
		want         error
	}{
		"a proxy":                      {"X-Content-Type-Options", "404 page not found", object.ErrUnavailable},
		"a web server":                 {"Server", "<html><h1>Not Found</h1></html>", object.ErrUnavailable},
		"a proxy without a page":       {"Server", "", object.ErrUnavailable},
		"a store with request ids":     {"X-Amz-Request-Id", noSuchKey, object.ErrNotFound},
		"a store without such headers": {"Server", noSuchKey, object.ErrNotFound},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(c.header, "x")
			w.WriteHeader(http.StatusNotFound)
			_, _ = io.WriteString(w, c.body)
		}))
		t.Cleanup(server.Close)

		for _, url := range []string{"s3://bucket?region=r&endpoint=" + server.URL, "minio://" + server.Listener.Addr().String() + "/bucket?region=r"} {
			store, err := Open(t.Context(), url, object.Options{Attempts: 1})
			if err != nil {
				t.Fatal(err)
			}

			failures := map[string]error{}
			_, failures["get"] = store.GetRange(t.Context(), "key", 0, make([]byte, 1))
			_, failures["head"] = store.Head(t.Context(), "key")
			if errors.Is(c.want, object.ErrUnavailable) {
				failures["list"] = store.List(t.Context(), "", "", func(object.Info) bool { return true })
			}

			for op, err := range failures {
				if !errors.Is(err, c.want) {
					t.Errorf("%s, %s, %s: expected %v, found %v", name, store, op, c.want, err)
				}
			}
			if err := object.Close(store); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestAProxysPageStaysOutOfTheError(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusProxyAuthRequired)
		_, _ = io.WriteString(w, "<html><h1>Log in</h1></html>")
	}))
	defer server.Close()

	for _, url := range []string{"s3://bucket?region=r&endpoint=" + server.URL, "minio://" + server.Listener.Addr().String() + "/bucket?region=r"} {
		store, err := Open(t.Context(), url, object.Options{Attempts: 1})
		if err != nil {
			t.Fatal(err)
		}

		err = store.List(t.Context(), "", "", func(object.Info) bool { return true })
		if !errors.Is(err, object.ErrUnavailable) || strings.Contains(err.Error(), "<h1>") {
			t.Errorf("%s: expected an outage without the page, found %v", store, err)
		}
		if err := object.Close(store); err != nil {
			t.Error(err)
		}
	}
}

// A balancer takes turns between the store and a proxy whose store is down.
func TestAnObjectThatTheStoreHasJustDeliveredIsNotMissing(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")

	for name, c := range map[string]struct {
		failedHeads int64
		want        error
	}{
		"one HEAD fails":   {1, nil},
		"two HEADs fail":   {2, nil},
		"every HEAD fails": {100, object.ErrUnavailable},
	} {
		var heads atomic.Int64
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodHead && heads.Add(1) <= c.failedHeads {
				http.NotFound(w, r)
				return
			}

			w.Header().Set("ETag", `"1"`)
			http.ServeContent(w, r, "", time.Now(), strings.NewReader("body"))
		}))
		t.Cleanup(server.Close)

		for _, url := range []string{"s3://bucket?region=r&endpoint=" + server.URL, "minio://" + server.Listener.Addr().String() + "/bucket?region=r"} {
			store, err := Open(t.Context(), url, object.Options{Attempts: 1})
			if err != nil {
				t.Fatal(err)
			}

			heads.Store(0)
			if _, err := store.Head(t.Context(), "key"); !errors.Is(err, c.want) {
				t.Errorf("%s, %s: expected %v, found %v", name, store, c.want, err)
			}
			if err := object.Close(store); err != nil {
				t.Error(err)
			}
		}
	}
}

// A proxy that has no route to the store may respond to everything with 200.
func TestOnlyTheStoreSaysThatARequestHasSucceeded(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")

	for _, page := range []string{"", "\n", "OK", `{"status":"maintenance"}`} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, page)
		}))
		t.Cleanup(server.Close)

		for _, url := range []string{"s3://bucket?region=r&endpoint=" + server.URL, "minio://" + server.Listener.Addr().String() + "/bucket?region=r"} {
			store, err := Open(t.Context(), url, object.Options{Attempts: 1})
			if err != nil {
				t.Fatal(err)
			}

			failures := map[string]error{}
			_, failures["get"] = store.GetRange(t.Context(), "key", 0, make([]byte, 1))
			_, failures["head"] = store.Head(t.Context(), "key")
			_, failures["delete"] = store.Delete(t.Context(), []string{"key"})
			failures["put"] = store.Put(t.Context(), "key", strings.NewReader("body"), object.PutOptions{CRC32C: object.CRC32C([]byte("body"))})
			failures["list"] = store.List(t.Context(), "", "", func(object.Info) bool { return true })

			for op, err := range failures {
				if !errors.Is(err, object.ErrUnavailable) {
					t.Errorf("the page %q, %s, %s: expected an outage, found %v", page, store, op, err)
				}
			}
			if err := object.Close(store); err != nil {
				t.Error(err)
			}
		}
	}
}

// A proxy responds so to a range beyond its maintenance page. A small store does the same for an object.
func TestABare416CountsOnlyIfTheObjectEndsBeforeTheRange(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")

	for size, want := range map[string]error{"400": object.ErrRange, "401": object.ErrUnavailable, "gone": object.ErrUnavailable} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method == http.MethodGet:
				http.Error(w, "requested range not satisfiable", http.StatusRequestedRangeNotSatisfiable)
			case size == "gone":
				w.WriteHeader(http.StatusNotFound)
			default:
				w.Header().Set("Content-Length", size)
				w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
			}
		}))
		t.Cleanup(server.Close)

		for _, url := range []string{"s3://bucket?region=r&endpoint=" + server.URL, "minio://" + server.Listener.Addr().String() + "/bucket?region=r"} {
			store, err := Open(t.Context(), url, object.Options{Attempts: 1})
			if err != nil {
				t.Fatal(err)
			}

			if _, err := store.GetRange(t.Context(), "key", 400, make([]byte, 1)); !errors.Is(err, want) {
				t.Errorf("the size %s, %s: expected %v, found %v", size, store, want, err)
			}
			if err := object.Close(store); err != nil {
				t.Error(err)
			}
		}
	}
}
