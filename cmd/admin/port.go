package admin

import (
	"context"
	"crypto/tls"
	"errors"
	"log"
	"net"
	"net/http"
)

// Port is an HTTP server within the bounds of the console's.
type Port struct {
	listener net.Listener
	server   *http.Server
	ended    chan struct{}
	scheme   string
}

// Listen serves a handler on addr, with TLS if secure is set, and with so many connections at most.
func Listen(addr string, secure *tls.Config, connections int, handler http.Handler) (*Port, error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}

	p := &Port{listener: listener, ended: make(chan struct{}), scheme: "http"}
	if secure != nil {
		p.listener = tls.NewListener(listener, secure)
		p.scheme = "https"
	}

	requests, cancel := context.WithCancel(context.Background())
	p.server = &http.Server{
		Handler:        handler,
		BaseContext:    func(net.Listener) context.Context { return requests },
		ConnState:      newConnections(connections).changed,
		ReadTimeout:    httpRead,
		WriteTimeout:   httpWrite,
		IdleTimeout:    httpIdle,
		MaxHeaderBytes: httpHeaderBytes,
		ErrorLog:       log.New(ownErrors{}, "", 0),
	}
	p.server.RegisterOnShutdown(cancel) // exports and scrubs would go on for hours

	go func() {
		defer close(p.ended)
		_ = p.server.Serve(p.listener) // returns when the listener is closed
	}()
	return p, nil
}

// URL is where it serves.
func (p *Port) URL() string { return p.scheme + "://" + p.listener.Addr().String() }

// Close stops serving.
func (p *Port) Close(ctx context.Context) error {
	within, cancel := context.WithTimeout(ctx, httpStop)
	defer cancel()

	err := p.server.Shutdown(within)
	if errors.Is(err, context.DeadlineExceeded) {
		err = p.server.Close() // somebody does not read, or a browser has connected ahead
	}
	<-p.ended
	return err
}
