package storeurl

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

const (
	pageWithKey = `<ListBucketResult><Name>bucket</Name><Contents><Key>key</Key></Contents></ListBucketResult>`
	lastPage    = `<ListBucketResult><Name>bucket</Name></ListBucketResult>`
)

// listEach lists a bucket with one key through each adapter. page gives the responses up to that key, by their continuation token.
func listEach(t *testing.T, o object.Options, page func(token int) string, check func(store object.Store, keys int, err error)) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := lastPage
		if query := r.URL.Query(); !query.Has("start-after") {
			token, _ := strconv.Atoi(query.Get("continuation-token"))
			body = page(token)
		}
		w.Header().Set("Content-Type", "application/xml")
		_, _ = io.WriteString(w, body)
	}))
	defer server.Close()

	for _, url := range []string{"s3://bucket?region=r&endpoint=" + server.URL, "minio://" + server.Listener.Addr().String() + "/bucket?region=r"} {
		store, err := Open(t.Context(), url, o)
		if err != nil {
			t.Fatal(err)
		}

		keys := 0
		err = store.List(t.Context(), "", "", func(object.Info) bool { keys++; return true })
		check(store, keys, err)

		if err := object.Close(store); err != nil {
			t.Error(err)
		}
	}
}

// S3 sends such pages while it passes over the delete markers of a versioned bucket.
func TestEmptyPagesMayTakeLongerThanTheTimeoutInAll(t *testing.T) {
	const timeout, pages = time.Second, 30

	listEach(t, object.Options{Attempts: 1, Timeout: timeout}, func(token int) string {
		if token == pages {
			return pageWithKey
		}
		sleep.For(t.Context(), timeout*5/4/pages) // The store is slow.
		return fmt.Sprintf(`<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>%d</NextContinuationToken></ListBucketResult>`, token+1)
	}, func(store object.Store, keys int, err error) {
		if keys != 1 || err != nil {
			t.Errorf("%s: expected the key, found %d and %v", store, keys, err)
		}
	})
}

func TestAnEmptyPageEndsAListingOnlyIfItIsTheLast(t *testing.T) {
	for first, isLast := range map[string]bool{
		`<ListBucketResult><Name>bucket</Name><NextContinuationToken>1</NextContinuationToken></ListBucketResult>`: false,
		`<ListBucketResult/>`: false,
		`<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>`: true,
		lastPage: true,
	} {
		listEach(t, object.Options{Attempts: 1}, func(token int) string {
			return []string{first, pageWithKey}[token]
		}, func(store object.Store, keys int, err error) {
			if ended := keys == 0 && err == nil; ended != isLast || err != nil && (isLast || !errors.Is(err, object.ErrUnavailable)) {
				t.Errorf("%s, %s: expected it to end the listing: %v, found %d keys and %v", store, first, isLast, keys, err)
			}
		})
	}
}

// An adapter may read a page's beginning ahead, to see whether it is empty.
func TestALongPageIsListedWhole(t *testing.T) {
	const want = 1000

	page := `<ListBucketResult><Name>bucket</Name>`
	for i := range want {
		page += fmt.Sprintf(`<Contents><Key>%0100d</Key></Contents>`, i)
	}
	page += `</ListBucketResult>`

	listEach(t, object.Options{Attempts: 1}, func(int) string { return page }, func(store object.Store, keys int, err error) {
		if keys != want || err != nil {
			t.Errorf("%s: expected %d keys, found %d and %v", store, want, keys, err)
		}
	})
}
