package mirror

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/certs"
	"thermocline/cmd/cli"
)

func TestOnlySilenceOrACancellationEndsAResponse(t *testing.T) {
	const deadline, bytes = 10 * time.Second, 5

	for name, c := range map[string]struct {
		// pause comes before each byte.
		pause, cancelAfter time.Duration
		want               error
	}{
		"slow":      {pause: 9 * time.Second, cancelAfter: time.Hour},
		"silent":    {pause: 11 * time.Second, cancelAfter: time.Hour, want: os.ErrDeadlineExceeded},
		"cancelled": {pause: 9 * time.Second, cancelAfter: 20 * time.Second, want: os.ErrDeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			conn := &patientConn{Conn: near}

			sent := make(chan error)
			go func() {
				var err error
				for n := 0; n < bytes && err == nil; n++ {
					<-time.After(c.pause)
					_, err = far.Write([]byte{1})
				}
				sent <- err
			}()

			cancelling := time.AfterFunc(c.cancelAfter, func() { _ = conn.SetReadDeadline(time.Now()) })
			defer cancelling.Stop()

			setting := conn.SetReadDeadline(time.Now().Add(deadline))
			if _, err := io.ReadFull(conn, make([]byte, bytes)); setting != nil || !errors.Is(err, c.want) {
				t.Errorf("%s: expected %v, found %v and %v", name, c.want, setting, err)
			}

			_ = conn.Close()
			if err := <-sent; (err == nil) != (c.want == nil) {
				t.Errorf("%s: the sender has ended with %v", name, err)
			}
		})
	}
}

func TestOnlyAStallEndsARequest(t *testing.T) {
	const pieces = 5

	for pause, want := range map[time.Duration]error{9 * time.Second: nil, 11 * time.Second: os.ErrDeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			conn := &patientConn{Conn: near}

			var receiver sync.WaitGroup
			receiver.Go(func() {
				for err := error(nil); err == nil; {
					<-time.After(pause)
					_, err = io.ReadFull(far, make([]byte, writeBytes))
				}
			})

			setting := conn.SetWriteDeadline(time.Now().Add(10 * time.Second))
			n, err := conn.Write(make([]byte, pieces*writeBytes))
			if setting != nil || !errors.Is(err, want) || (n == pieces*writeBytes) != (want == nil) {
				t.Errorf("a piece every %v: expected %v, found %v and %v after %d bytes", pause, want, setting, err, n)
			}

			_ = conn.Close()
			receiver.Wait()
		})
	}
}

// The library takes the deadline away after each response.
func TestAConnectionWithoutADeadlineGetsNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		conn := &patientConn{Conn: near}
		defer func() { _ = conn.Close() }()

		send := func() { _, _ = far.Write([]byte{1}) }
		time.AfterFunc(time.Second, send)
		time.AfterFunc(time.Hour, send)

		setting := errors.Join(conn.SetReadDeadline(time.Now().Add(time.Minute)), conn.SetReadDeadline(time.Time{}))
		if _, err := io.ReadFull(conn, make([]byte, 2)); setting != nil || err != nil {
			t.Errorf("expected both bytes, found %v and %v", setting, err)
		}
	})
}

func TestAPatientClientUsesTheTLSSettings(t *testing.T) {
	authority, err := certs.NewAuthority()
	if err != nil {
		t.Fatal(err)
	}

	trusted := filepath.Join(t.TempDir(), "ca.pem")
	pem, issuing := authority.Broker(24*time.Hour, "127.0.0.1")
	pair, parsing := tls.X509KeyPair(pem, pem)
	if err := errors.Join(issuing, parsing, os.WriteFile(trusted, authority.Certificate(), 0o600)); err != nil {
		t.Fatal(err)
	}

	source, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.TLS(&tls.Config{Certificates: []tls.Certificate{pair}}))
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()

	from, flags := cli.Cluster{Bootstrap: source.ListenAddrs()[0]}, pflag.NewFlagSet("mirror", pflag.ContinueOnError)
	from.Security.AddFlags(flags, "from-")
	if err := flags.Set("from-tls-ca", trusted); err != nil {
		t.Fatal(err)
	}

	client, err := patientClient(t.Context(), &from)
	if err != nil {
		t.Fatalf("expected a connection to a broker whose authority is trusted, found %v", err)
	}
	client.Close()
}

// The library finds the names of ids in a cache, which requests for thousands of groups prune under each other.
func TestOffsetsAreFetchedByTheNamesOfTopics(t *testing.T) {
	source, err := kfake.NewCluster(kfake.NumBrokers(1))
	must(t, err)
	defer source.Close()

	client, err := patientClient(t.Context(), &cli.Cluster{Bootstrap: source.ListenAddrs()[0]})
	must(t, err)
	defer client.Close()

	req := kmsg.NewPtrOffsetFetchRequest()
	req.Groups = []kmsg.OffsetFetchRequestGroup{{Group: "g"}}
	resp, err := req.RequestWith(t.Context(), client.SeedBrokers()[0])
	if must(t, err); resp.Version != 9 {
		t.Errorf("expected the last version with names, 9, found %d", resp.Version)
	}
}
