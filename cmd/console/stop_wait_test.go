package console

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestAWaitWithoutATimeoutLastsUntilTheYes(t *testing.T) {
	const refusals = int64(2 * verdictWithin / askEvery)

	// The server is outside the bubble, whose clock would stand still while it listens.
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/ok-to-stop") {
			_, _ = fmt.Fprintf(w, `{"ok": %t}`, requests.Add(1) > refusals)
		}
	}))
	defer server.Close()

	synctest.Test(t, func(t *testing.T) {
		cmd := OKToStopCommand()
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		cmd.SetArgs([]string{"2", "--wait", "--http", server.Listener.Addr().String()})

		if err := cmd.ExecuteContext(t.Context()); err != nil || requests.Load() <= refusals {
			t.Errorf("expected a yes after %d refusals, found %v after %d requests", refusals, err, requests.Load())
		}
	})
}
