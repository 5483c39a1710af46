package wire

import (
	"context"
	"crypto/tls"
	"net"
	"time"
)

// Listener says how the connections of one port are protected, and how their principal is
// found. The zero Listener is PLAINTEXT.
type Listener struct {
	// Name is the one in the setting listeners.
	Name string
	// TLS, if set, is spoken from the first byte on.
	TLS *tls.Config
	// Identify, if set, names the principal of a connection without SASL, or refuses it. The
	// state is nil without TLS.
	Identify func(*tls.ConnectionState) (Principal, error)
	// SASL, if set, must be passed before anything but ApiVersions is answered.
	SASL SASL
	// MaxSession is connections.max.reauth.ms: how long a login counts. 0: as long as its
	// credentials do.
	MaxSession time.Duration
}

// ServeAs takes over a connection whose principal has been proved elsewhere, and returns at
// once. It is told the addresses of the brokers' first listeners.
func (s *Server) ServeAs(nc net.Conn, who Principal) {
	s.accept(nc, &Listener{Identify: func(*tls.ConnectionState) (Principal, error) { return who, nil }})
}

// SASL is the server's side of some mechanisms (RFC 4422).
type SASL interface {
	// Mechanisms names them.
	Mechanisms() []string
	// Begin starts a login by one of them, of a client at host.
	Begin(mechanism, host string) Exchange
}

// Exchange answers the messages of one login, until it returns who has logged in or an
// error, whose text the client is told. It keeps no part of a message.
type Exchange func(ctx context.Context, message []byte) (reply []byte, who *Identity, err error)

// Identity is what a login has proved.
type Identity struct {
	Principal
	// Expires is when its credentials end; zero if they do not.
	Expires time.Time
}

// Principal is who a connection speaks for.
type Principal struct {
	// Name is as ACLs have it: "User:alice".
	Name string
}

// User is the principal of a user's name.
func User(name string) Principal { return Principal{Name: "User:" + name} }

// Anonymous is who has proved nothing, where nothing has to be proved.
var Anonymous = User("ANONYMOUS")
