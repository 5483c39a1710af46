package embedded

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/url"
	"sync"
	"time"

	"go.etcd.io/etcd/server/v3/embed"

	"thermocline/wal/doorway"
	"thermocline/wal/tlsconn"
)

const (
	// strangersMax bounds the connections at a member's ports that have yet to show a broker's
	// certificate, and handshakeWait the time that they have.
	strangersMax  = 256
	handshakeWait = 10 * time.Second
)

// front holds the ports of a member with TLS. etcd itself takes any number of strangers, until
// the process can open no file, and it takes no listener of ours. So for clients it listens on
// loopback, with TLS all the same, and brokers are handed on to there. The port for members is
// served here (peerport.go). Without TLS, that is the only port of a front.
type front struct {
	tls            *TLS
	peers, clients net.Listener // or nil
	door           doorway.Doorway

	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup
}

// openFront takes the ports that ec names, and gives it others.
func openFront(t *TLS, ec *embed.Config) (_ *front, err error) {
	f := &front{tls: t}
	f.ctx, f.stop = context.WithCancel(context.Background())
	if f.peers, err = takePeers(ec); err == nil {
		f.clients, err = f.take(&ec.ListenClientUrls)
	}
	if err != nil {
		f.close()
		return nil, err
	}
	return f, nil
}

func (f *front) take(urls *[]url.URL) (net.Listener, error) {
	if f.tls.Server == nil || len(*urls) == 0 {
		return nil, nil
	}
	public := (*urls)[0].Host
	*urls = []url.URL{{Scheme: f.tls.scheme(), Host: "127.0.0.1:0"}}
	return net.Listen("tcp", public)
}

// serve begins to hand brokers on to e, and returns where its clients connect; empty if nowhere.
func (f *front) serve(e *embed.Etcd) (endpoint string) {
	f.servePeers(e)
	switch {
	case len(e.Clients) == 0:
		return ""
	case f.clients == nil:
		return e.Clients[0].Addr().String()
	}
	relay := func(outer *tlsconn.Conn) { f.relay(outer, e.Clients[0].Addr()) }
	f.running.Go(func() { f.accept(f.clients, withHTTP2(f.tls.Server), relay) })
	return f.clients.Addr().String()
}

// accept gives serve each connection that proves to be a broker's. serve must close it.
func (f *front) accept(l net.Listener, config *tls.Config, serve func(*tlsconn.Conn)) {
	for f.ctx.Err() == nil {
		socket, err := l.Accept()
		if err != nil {
			_ = pause(f.ctx) // closed, or out of files, which passes
			continue
		}
		outer := tlsconn.Server(socket, config)
		f.door.Enter(outer, strangersMax)
		f.running.Go(func() {
			if f.admit(outer) {
				serve(outer)
			}
		})
	}
}

// admit makes the handshake, and closes a connection that fails it.
func (f *front) admit(outer *tlsconn.Conn) bool {
	ctx, cancel := context.WithTimeout(f.ctx, handshakeWait)
	defer cancel()

	err := outer.HandshakeContext(ctx)
	f.door.Leave(outer)
	if err != nil {
		_ = outer.Close() // a stranger has had his alert, and a broker tries again
	}
	return err == nil
}

// withHTTP2 also offers what gRPC insists on.
func withHTTP2(base *tls.Config) *tls.Config {
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (c *tls.Config, err error) {
		if c = base; base.GetConfigForClient != nil {
			if c, err = base.GetConfigForClient(hello); err != nil {
				return nil, err
			}
		}
		c = c.Clone()
		c.NextProtos = []string{"h2"}
		return c, nil
	}}
}

// relay carries a broker's bytes both ways, until either side or the front closes.
func (f *front) relay(outer *tlsconn.Conn, etcd net.Addr) {
	defer outer.Close()
	inner, err := f.introduce(outer, etcd)
	if err != nil {
		return // the broker tries again
	}
	defer inner.Close()
	ctx, ended := context.WithCancel(f.ctx)
	defer ended()
	for _, way := range [][2]net.Conn{{outer, inner}, {inner, outer}} {
		f.running.Go(func() {
			_, _ = io.Copy(way[0], way[1]) // both sides learn of any end by the close
			ended()
		})
	}
	<-ctx.Done()
}

// introduce connects to etcd for a broker, in the protocol that he has chosen.
func (f *front) introduce(outer *tlsconn.Conn, etcd net.Addr) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(f.ctx, handshakeWait)
	defer cancel()
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", etcd.String())
	if err != nil {
		return nil, err
	}
	config := f.tls.Client.Clone()
	if chosen := outer.ConnectionState().NegotiatedProtocol; chosen != "" {
		config.NextProtos = []string{chosen}
	}
	inner := tlsconn.Client(socket, config)
	if err := inner.HandshakeContext(ctx); err != nil {
		inner.Close()
		return nil, err
	}
	return inner, nil
}

// close gives the ports back, and ends all connections.
func (f *front) close() {
	f.stop()
	for _, l := range []net.Listener{f.peers, f.clients} {
		if l != nil {
			l.Close()
		}
	}
	f.running.Wait()
}
