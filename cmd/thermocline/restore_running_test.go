package main

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kfake"

	"thermocline/cmd/certs"
	"thermocline/ingest/restore"
	"thermocline/metadata"
)

// knockOn knocks at a broker of the cluster "ours" whose second listener is at addr. Its first is closed.
func knockOn(t *testing.T, r *restoring, addr string) error {
	t.Helper()
	at := netip.MustParseAddrPort(addr)
	second := metadata.Endpoint{Listener: "SECOND", Host: at.Addr().String(), Port: int32(at.Port())}
	broker := &metadata.Broker{ID: 1, KafkaHost: "127.0.0.1", Listeners: []metadata.Endpoint{second}}

	k, err := r.newKnocking(t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	k.within = time.Minute
	return r.knock(t.Context(), &restore.Plan{Cluster: "ours", Brokers: []*metadata.Broker{broker}}, k)
}

// serverTLS returns a broker's side of TLS, and the file of its authority.
func serverTLS(t *testing.T) (config *tls.Config, authorityFile string) {
	t.Helper()
	authority, err := certs.NewAuthority()
	if err != nil {
		t.Fatal(err)
	}
	pem, err := authority.Broker(time.Hour, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(pem, pem)
	if err != nil {
		t.Fatal(err)
	}

	authorityFile = filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(authorityFile, authority.Certificate(), 0o600); err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}}, authorityFile
}

func TestRestoreNoticesARunningClusterBehindEveryKindOfListener(t *testing.T) {
	t.Setenv("THERMOCLINE_PASSWORD", "secret")
	secure, authority := serverTLS(t)
	mutual := secure.Clone()
	mutual.ClientAuth = tls.RequireAnyClientCert

	sasl := []kfake.Opt{kfake.EnableSASL(), kfake.Superuser("SCRAM-SHA-512", "admin", "secret")}
	saslTLS := append([]kfake.Opt{kfake.TLS(secure)}, sasl...)
	login := []string{"--tls-ca", authority, "--user", "admin"}

	for name, tt := range map[string]struct {
		listener []kfake.Opt
		flags    []string
		// identified tells that the command can learn the cluster's id.
		identified bool
	}{
		"plaintext":                  {identified: true},
		"plaintext, with a login":    {flags: login, identified: true},
		"TLS":                        {listener: []kfake.Opt{kfake.TLS(secure)}, identified: true},
		"client certificates":        {listener: []kfake.Opt{kfake.TLS(mutual)}},
		"SASL":                       {listener: sasl},
		"SASL and TLS":               {listener: saslTLS},
		"SASL and TLS, with a login": {listener: saslTLS, flags: login, identified: true},
		"SASL and TLS, a wrong user": {listener: saslTLS, flags: []string{"--tls-ca", authority, "--user", "nobody"}},
	} {
		for _, cluster := range []string{"ours", "another"} {
			t.Run(name+"/"+cluster, func(t *testing.T) {
				fake, err := kfake.NewCluster(append([]kfake.Opt{kfake.NumBrokers(1), kfake.ClusterID(cluster)}, tt.listener...)...)
				if err != nil {
					t.Fatal(err)
				}
				defer fake.Close()

				var r restoring
				var cmd cobra.Command
				r.cluster.AddFlag(&cmd)
				if err := cmd.ParseFlags(tt.flags); err != nil {
					t.Fatal(err)
				}

				if !tt.identified {
					err = knockOn(t, &r, fake.ListenAddrs()[0])
					if err == nil || !strings.Contains(err.Error(), "--ignore-unidentified") {
						t.Errorf("expected a refusal that names the way out, found %v", err)
					}
				}

				var want error
				if tt.identified && cluster == "ours" {
					want = restore.ErrLives
				}
				r.ignoreUnidentified = !tt.identified || cluster == "ours"
				err = knockOn(t, &r, fake.ListenAddrs()[0])
				if !errors.Is(err, want) {
					t.Errorf("expected %v, found %v", want, err)
				}
			})
		}
	}
}

// A load balancer without brokers behind it accepts connections, and may complete the TLS handshake.
func TestRestoreIsNotStoppedByWhatIsNoBroker(t *testing.T) {
	secure, _ := serverTLS(t)

	for name, config := range map[string]*tls.Config{"plaintext": nil, "TLS": secure} {
		t.Run(name, func(t *testing.T) {
			socket, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			if config != nil {
				socket = tls.NewListener(socket, config)
			}

			stopped := make(chan struct{})
			go func() {
				defer close(stopped)
				for conn, err := socket.Accept(); err == nil; conn, err = socket.Accept() {
					_, _ = conn.Read(make([]byte, 1)) // completes the handshake
					_ = conn.Close()
				}
			}()

			err = knockOn(t, &restoring{}, socket.Addr().String())
			if err != nil {
				t.Error(err)
			}
			_ = socket.Close()
			<-stopped
		})
	}
}

func TestRestoreAsksAtTheAddressesOfOneLookUp(t *testing.T) {
	fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.ClusterID("ours"))
	if err != nil {
		t.Fatal(err)
	}
	defer fake.Close()

	// Names with an empty label fail in any other look-up, without a name server.
	second := metadata.Endpoint{Host: "known..test", Port: int32(netip.MustParseAddrPort(fake.ListenAddrs()[0]).Port())}
	broker := &metadata.Broker{ID: 1, KafkaHost: "gone..test", Listeners: []metadata.Endpoint{second}}

	warnings := 0
	k := knocking{within: time.Minute, say: func(string, ...any) { warnings++ }}
	k.lookUp = func(_ context.Context, host string) ([]string, error) {
		if host != second.Host {
			return nil, errors.New("no such host")
		}
		return []string{"127.0.0.1"}, nil
	}

	err = new(restoring).knock(t.Context(), &restore.Plan{Cluster: "ours", Brokers: []*metadata.Broker{broker}}, k)
	if !errors.Is(err, restore.ErrLives) || warnings != 1 {
		t.Errorf("expected a refusal and one warning, found %v and %d", err, warnings)
	}
}
