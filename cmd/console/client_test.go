package console

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestAFrozenBrokerIsPassedOverBeforeALongRequest(t *testing.T) {
	t.Parallel() // mostly waiting
	frozen := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Error("the frozen broker has got the request that has no deadline")
			return
		}
		<-r.Context().Done()
	}))
	defer frozen.Close()

	well := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "true") }))
	defer well.Close()

	var done bool
	c := client{hosts: []string{frozen.Listener.Addr().String(), well.Listener.Addr().String()}}
	if err := c.call(t.Context(), http.MethodPost, "/scrub", nil, &done); err != nil || !done {
		t.Errorf("expected the second broker's response, found %v and %v", done, err)
	}
}
