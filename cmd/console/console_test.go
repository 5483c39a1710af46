package console

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestCommandsSayWhatIsWrong(t *testing.T) {
	const scrubbed = `{"shards": [{"shard": 1, "report": {"damaged": 1, "damage": [{"object": "lost.seg"}]}}, {"shard": 7, "error": "nobody leads it"}]}`
	const cluster = `{"at_ms": 91000, "health": {"level": "critical", "what": "Nobody leads shard 7."}, "restore": {"cut": 31, "written_ms": 1000},
		"brokers": [{"id": 2, "address": "b2:9092", "state": "away"}], "shards": [{"id": 3, "term": 1, "pending_bytes": 4711, "pending_age_seconds": 12}]}`
	for _, tc := range []struct {
		command       func() *cobra.Command
		status        int
		answer        string
		prints, fails []string
	}{
		{ScrubCommand, 200, scrubbed, []string{"lost.seg"}, []string{"1 damaged object found", "shard 7 was not checked completely: nobody leads it"}},
		{ScrubCommand, 403, `{"error": "for administrators"}`, nil, []string{"for administrators"}},
		{StatusCommand, 200, cluster, []string{"checkpoint 31, written 90 s ago", "b2:9092", "down", "4711 bytes, 12 s"}, []string{"Nobody leads shard 7"}},
		{StatusCommand, 401, `{}`, nil, []string{"--user"}},
		{StatusCommand, 400, "Client sent an HTTP request to an HTTPS server.", nil, []string{"--tls-ca"}},
		{StatusCommand, 404, "not found", nil, []string{"unlike a broker of this version", "no broker responds at 127.0.0.1:1"}},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, tc.answer, tc.status) }))
		var out strings.Builder
		cmd := tc.command()
		cmd.SilenceUsage, cmd.SilenceErrors = true, true
		cmd.SetOut(&out)
		cmd.SetArgs([]string{"--http", "127.0.0.1:1," + server.Listener.Addr().String()})
		err := cmd.ExecuteContext(t.Context())
		server.Close()
		for text, parts := range map[string][]string{out.String(): tc.prints, fmt.Sprint(err): tc.fails} {
			for _, part := range parts {
				if !strings.Contains(text, part) {
					t.Errorf("%s, answered %d: expected %q in\n%s", cmd.Use, tc.status, part, text)
				}
			}
		}
	}
}

func TestReclaimSaysWhenRecordsAreGone(t *testing.T) {
	for response, want := range map[string]string{
		`{"shards": [{"shard": 1}]}`:                             "thermocline_erasure_oldest_age_seconds is 0",
		`{"shards": [{"shard": 1, "error": "nobody leads it"}]}`: "run this again",
		`{"dry_run": true}`:                                      "Nothing was reclaimed",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, response, http.StatusOK) }))
		var out strings.Builder
		cmd := ScrubCommand()
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		cmd.SetArgs([]string{"--reclaim", "--http", server.Listener.Addr().String()})
		err := cmd.ExecuteContext(t.Context())
		server.Close()
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s: expected %q, found %v and\n%s", response, want, err, out.String())
		}
	}
}

func TestUntrustedBrokerIsNotCalledSilent(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()

	cmd := StatusCommand()
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	cmd.SetArgs([]string{"--http", server.URL})

	err := cmd.ExecuteContext(t.Context())
	if !strings.Contains(fmt.Sprint(err), "is not trusted") {
		t.Errorf("expected that the certificate is not trusted, found %v", err)
	}
}

func TestBrokerThatRefusesTheClientIsNotCalledSilent(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MaxVersion: tls.VersionTLS12}
	server.StartTLS()
	defer server.Close()

	err := probe(*server.Client(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, server.URL, nil))
	if !strings.Contains(fmt.Sprint(err), "refuses the TLS connection") {
		t.Errorf("expected a refusal, found %v", err)
	}
}
