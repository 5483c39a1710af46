package broker

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"thermocline/cmd/certs"
	"thermocline/cmd/config"
	"thermocline/cmd/console"
)

// With certificates the HTTP port and the tunnels speak TLS, and a certificate is a login,
// not a right.
func TestStatusOverTLS(t *testing.T) {
	t.Parallel()
	dir, err := certs.Init(filepath.Join(t.TempDir(), "certs"), 365*24*time.Hour, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	carol, err := dir.AddClient("carol")
	if err != nil {
		t.Fatal(err)
	}
	b := startBrokers(t, 3, "certs.dir", dir.BrokerDir("127.0.0.1"), "listeners", "SASL_SSL://127.0.0.1:0")[0]
	admin, err := StartAdmin("127.0.0.1:0", b.certs.ForHTTP(), b.Ready, func() any { return nil })
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close(context.Background())
	admin.Export(b)
	authority := "--tls-ca=" + filepath.Join(dir.Path, config.AuthorityFile)
	for want, args := range map[string][]string{
		"seems to speak TLS": nil,
		"asks for a login":   {authority},
		"carol needs an ACL": {authority, "--tls-cert", carol},
		"All is well":        {"--command-config", filepath.Join(dir.Path, certs.AdminFile)},
	} {
		until(t, func() error {
			var out strings.Builder
			cmd := console.StatusCommand()
			cmd.SilenceUsage = true
			cmd.SetOut(&out)
			cmd.SetErr(&out)
			cmd.SetArgs(append(args, "--http", admin.Addr()))
			if _ = cmd.ExecuteContext(t.Context()); !strings.Contains(out.String(), want) {
				return fmt.Errorf("%v: expected %q, found %s", args, want, &out)
			}
			return nil
		})
	}
}

// Who has a certificate and no password does not get by HTTP what SASL keeps from him.
func TestACertificateIsNoWayAroundSASL(t *testing.T) {
	t.Parallel()
	dir, err := certs.Init(filepath.Join(t.TempDir(), "certs"), 365*24*time.Hour, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	eve, err := dir.AddClient("eve")
	if err != nil {
		t.Fatal(err)
	}
	authority := filepath.Join(dir.Path, config.AuthorityFile)
	asEve, err := certs.Source{Key: eve, Chain: eve, Authorities: authority}.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	client := http.Client{Transport: &http.Transport{TLSClientConfig: asEve, DisableKeepAlives: true}}
	for protocol, want := range map[string]int{"SASL_SSL": http.StatusUnauthorized, "SSL": http.StatusOK} {
		b := startBrokers(t, 3, "listeners", protocol+"://127.0.0.1:0", "ssl.client.auth", "required", "ssl.truststore.location", authority,
			"ssl.keystore.location", filepath.Join(dir.BrokerDir("127.0.0.1"), config.BrokerFile))[0]
		admin, err := StartAdmin("127.0.0.1:0", b.certs.ForHTTP(), b.Ready, func() any { return nil })
		if err != nil {
			t.Fatal(err)
		}
		defer admin.Close(context.Background())
		admin.Export(b)
		resp, err := client.Get(admin.URL() + "/api/v1/session")
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != want {
			t.Errorf("beside %s: expected %d, found %s", protocol, want, resp.Status)
		}
	}
}
