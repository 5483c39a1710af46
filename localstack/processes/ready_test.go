package processes

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestReadinessIsAskedWithAndWithoutTLS(t *testing.T) {
	for _, secure := range []bool{false, true} {
		for status, want := range map[int]string{http.StatusOK: "", http.StatusServiceUnavailable: "503 the reason"} {
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				http.Error(w, "the reason", status)
			}))
			server.Config.ErrorLog = log.New(io.Discard, "", 0)
			if secure {
				server.StartTLS()
			} else {
				server.Start()
			}
			t.Cleanup(server.Close)

			// A TLS server hangs up on plain HTTP, and the reset may overtake its response. Callers ask again too.
			const attempts = 100
			matches := func(err error) bool {
				return err == nil && want == "" || err != nil && want != "" && strings.Contains(err.Error(), want)
			}
			address := "http://" + server.Listener.Addr().String()
			err := askReady(address)
			for i := 0; i < attempts && !matches(err); i++ {
				err = askReady(address)
			}
			if !matches(err) {
				t.Errorf("TLS %v, status %d: expected %q, found %v", secure, status, want, err)
			}
		}
	}
}
