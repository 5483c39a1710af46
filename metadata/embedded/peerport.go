package embedded

import (
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/etcdhttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"

	"thermocline/wal/tlsconn"
)

// takePeers takes the port for members, and leaves etcd without one. Its own TLS listener never
// recovers from a failed accept, as when the process is out of files, and then cannot be closed.
// And with or without TLS, its streams outlast a network outage by up to as long again.
func takePeers(ec *embed.Config) (net.Listener, error) {
	public := ec.ListenPeerUrls[0].Host
	ec.ListenPeerUrls = nil

	timeouts := transport.WithTimeout(rafthttp.ConnReadTimeout, rafthttp.ConnWriteTimeout)
	bounded := func(o *transport.ListenerOptions) {
		o.ListenConfig.Control = boundUnacknowledged
		o.ListenConfig.SetMultipathTCP(false) // Go's default kind of socket refuses that bound.
	}
	return listenWhenFree(func() (net.Listener, error) {
		return transport.NewListenerWithOpts(public, "http", timeouts, bounded)
	})
}

// portRelease is how long the port for members may still be in use after it was closed.
const portRelease = 2 * time.Second

// listenWhenFree opens the port for members, which a start closes and opens again at once. The old socket can
// outlive its Close: in a child process between fork and exec, or in a server that had not begun to serve.
func listenWhenFree(listen func() (net.Listener, error)) (net.Listener, error) {
	deadline := time.Now().Add(portRelease)
	for {
		listener, err := listen()
		if !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(deadline) {
			return listener, err
		}
		time.Sleep(lookAgain)
	}
}

// servePeers answers the other members with etcd's handler, until the front closes.
func (f *front) servePeers(e *embed.Etcd) {
	peers := f.peers
	if f.tls.Server != nil {
		admitted := &admittedPeers{Listener: f.peers, conns: make(chan net.Conn), closed: f.ctx.Done()}
		f.running.Go(func() { f.accept(f.peers, f.tls.Server, admitted.add) })
		peers = admitted
	}

	server := &http.Server{Handler: etcdhttp.NewPeerHandler(e.GetLogger(), e.Server), ErrorLog: log.New(io.Discard, "", 0)}
	f.running.Go(func() {
		_ = server.Serve(peers) // it only ends with the front
		_ = server.Close()      // which ends the connections
	})
}

// admittedPeers is a listener whose connections have shown a broker's certificate.
type admittedPeers struct {
	net.Listener
	conns  chan net.Conn
	closed <-chan struct{}
}

func (l *admittedPeers) add(conn *tlsconn.Conn) {
	select {
	case l.conns <- conn:
	case <-l.closed:
		_ = conn.Close() // nothing was read from it
	}
}

// Accept implements net.Listener.
func (l *admittedPeers) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}
