package embedded

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/embed"

	"thermocline/localstack/ports"
)

// A start closes the port for members and opens it again at once, while a child process may still have the old socket.
func TestThePortForMembersIsAwaitedForAMoment(t *testing.T) {
	t.Parallel()

	for name, open := range map[string]func(addr string) (io.Closer, error){
		"before etcd": func(addr string) (io.Closer, error) {
			return (&Config{PeerAddr: addr, Logger: slog.Default()}).present(true, 0)
		},
		"for etcd": func(addr string) (io.Closer, error) {
			return takePeers(&embed.Config{ListenPeerUrls: []url.URL{{Host: addr}}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			port, err := ports.Take(1)
			if err != nil {
				t.Fatal(err)
			}
			addr := fmt.Sprint("127.0.0.1:", port)
			old, err := net.Listen("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}

			if _, err := open(addr); !errors.Is(err, syscall.EADDRINUSE) {
				t.Fatalf("expected a port that stays in use to be refused, found %v", err)
			}

			time.AfterFunc(lookAgain, func() { _ = old.Close() })
			opened, err := open(addr)
			if err != nil {
				t.Fatalf("expected the port once it is free, found %v", err)
			}
			if err := opened.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}
