package remote

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"thermocline/tiering/object"
)

// countedReads tells in how many pieces a body has left.
type countedReads struct {
	from  io.Reader
	reads atomic.Int64
}

func (c *countedReads) Read(p []byte) (int, error) {
	c.reads.Add(1)
	return c.from.Read(p)
}

func TestABodyLeavesInLargePieces(t *testing.T) {
	const pieces = 20
	want := make([]byte, pieces*paceBytes+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want) // It never fails.

	store := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if got, err := io.ReadAll(r.Body); err != nil || !bytes.Equal(got, want) {
			t.Errorf("expected the %d bytes that were sent, found %d: %v", len(want), len(got), err)
		}
	}))
	defer store.Close()

	body := &countedReads{from: bytes.NewReader(want)}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, store.URL, body)
	if err != nil {
		t.Fatal(err)
	}
	req.ContentLength = int64(len(want))

	connections := Transport(object.Options{})
	defer connections.CloseIdleConnections()
	resp, err := connections.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close() // It is empty.

	// Some more are for the write buffer that has the headers, for the last byte, and for the end.
	if reads := body.reads.Load(); reads > pieces+4 {
		t.Errorf("expected about %d reads of the body, found %d", pieces, reads)
	}
}
