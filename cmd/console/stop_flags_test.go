package console

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// refusingSecond starts a server that lets every broker stop but broker 2, and returns its address.
func refusingSecond(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		verdict := `{"ok": true}`
		if strings.HasSuffix(r.URL.Path, "/brokers/2/ok-to-stop") {
			verdict = `{"reasons": ["it is needed"]}`
		}
		_, _ = io.WriteString(w, verdict)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func expectANoForSecond(t *testing.T, args ...string) {
	t.Helper()
	cmd := OKToStopCommand()
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	cmd.SetArgs(args)

	const want = "do not stop broker 2 now: it is needed"
	if err := cmd.ExecuteContext(t.Context()); err == nil || err.Error() != want {
		t.Errorf("expected the failure %q, found %v", want, err)
	}
}

func TestAWaitEndsAtItsTimeoutWithTheReasons(t *testing.T) {
	expectANoForSecond(t, "2", "--wait", "--timeout", "1ns", "--http", refusingSecond(t))
}

// The file is that of broker 1. A script would take its yes for that of broker 2.
func TestAStopIsJudgedForTheGivenIDAndNotThatOfTheFile(t *testing.T) {
	expectANoForSecond(t, "2", "--config", brokerFile(t, refusingSecond(t)))
}
