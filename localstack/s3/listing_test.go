package s3

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/tiering/object"
	"thermocline/tiering/object/objecttest"
)

// shortPage answers a listing with up to three of its keys, or with none.
func (n *network) shortPage(w http.ResponseWriter, r *http.Request) {
	var page struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		IsTruncated           bool
		NextContinuationToken string `xml:",omitempty"`
		Contents              []struct{ Key, LastModified string }
	}
	whole := httptest.NewRecorder()
	n.fwd.ServeHTTP(whole, r)
	if err := xml.Unmarshal(whole.Body.Bytes(), &page); err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	n.mu.Lock()
	keep, admits := n.pages.IntN(4), n.pages.IntN(2) == 0
	n.mu.Unlock()
	if keep < len(page.Contents) {
		// The server's token is the key after which it goes on.
		token := max(r.URL.Query().Get("start-after"), r.URL.Query().Get("continuation-token"), r.URL.Query().Get("prefix")) + "!"
		if keep > 0 {
			token = page.Contents[keep-1].Key
		}
		page.Contents, page.IsTruncated, page.NextContinuationToken = page.Contents[:keep], admits || keep == 0, token
	}
	w.Header().Set("Content-Type", "application/xml")
	_ = xml.NewEncoder(w).Encode(&page)
}

func TestShortAndEmptyPagesEndNoListing(t *testing.T) {
	for _, adapter := range adapters {
		s, n := far(t, adapter, time.Minute)
		var want []string
		for i := range 30 {
			want = append(want, fmt.Sprintf("paged/%02d", i))
			objecttest.Put(t, s, want[i], []byte("x"))
		}
		for seed := range uint64(5) {
			n.pages = rand.New(rand.NewPCG(seed, 0))
			n.set("GET", "short pages", 1000)
			var got []string
			err := s.List(t.Context(), "paged/", "", func(i object.Info) bool { got = append(got, i.Key); return true })
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("%s, seed %d: expected %d keys, found %d: %v", adapter, seed, len(want), len(got), err)
			}
		}
	}
}

func TestOnlyTheStoreConfirms(t *testing.T) {
	for _, adapter := range adapters {
		s, n := far(t, adapter, time.Minute)
		body := []byte("a checkpoint")
		objecttest.Put(t, s, "first", body)
		for _, mode := range []string{"redirect", "web page", "empty success"} {
			for verb, try := range map[string]func() error{
				"PUT": func() error {
					return s.Put(t.Context(), "x", bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)})
				},
				"GET": func() error { return s.List(t.Context(), "", "", func(object.Info) bool { return true }) },
			} {
				n.set(verb, mode, 100)
				if err := try(); !object.Retryable(err) || !strings.Contains(err.Error(), "store.url") {
					t.Errorf("%s, %s answered with %s: expected a retryable error that names store.url, found %v", adapter, verb, mode, err)
				}
			}
		}
	}
}
