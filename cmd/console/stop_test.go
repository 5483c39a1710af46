package console

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

func TestWaitWaitsOnlyForWhatPasses(t *testing.T) {
	for name, c := range map[string]struct {
		status int
		first  string // the next response is a yes
		local  bool
		fails  string
	}{
		"another broker is not ready":  {http.StatusOK, `{"reasons": ["broker 2 is not ready"]}`, false, ""},
		"the one that is asked starts": {http.StatusServiceUnavailable, `{"error": "starting"}`, false, ""},
		"this machine's broker starts": {http.StatusServiceUnavailable, `{"error": "starting"}`, true, "starting"},
		"it has the only replica":      {http.StatusOK, `{"reasons": ["the only replica"], "lasting": true}`, false, "the only replica"},
		"the broker is of 0.2.0":       {http.StatusNotFound, `{"error": "there is no such operation"}`, false, "ask an upgraded one"},
		"the user lacks rights":        {http.StatusForbidden, `{"error": "needs an ACL"}`, false, "needs an ACL"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var asked atomic.Bool
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/healthz" {
					return
				}
				if asked.Swap(true) {
					http.Error(w, `{"ok": true}`, http.StatusOK)
					return
				}
				http.Error(w, c.first, c.status)
			}))
			defer server.Close()

			addr := server.Listener.Addr().String()
			args := []string{"1", "--wait", "--http", addr}
			if c.local {
				args = []string{"--wait", "--config", brokerFile(t, addr)}
			}

			cmd := OKToStopCommand()
			cmd.SetOut(io.Discard)
			cmd.SetErr(io.Discard)
			cmd.SetArgs(args)
			err := cmd.ExecuteContext(t.Context())
			if (err == nil) != (c.fails == "") || !strings.Contains(fmt.Sprint(err), c.fails) {
				t.Errorf("expected the failure %q, found %v", c.fails, err)
			}
		})
	}
}

func brokerFile(t *testing.T, httpListener string) string {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "broker.yaml")
	settings := fmt.Sprintf("node.id: 1\nhttp.listener: %s\ndata.dir: %s/data\nstore.url: file://%[2]s/store\netcd.endpoints: http://127.0.0.1:1\n", httpListener, dir)
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
