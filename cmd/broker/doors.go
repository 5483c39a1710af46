package broker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"

	"thermocline/cmd/certs"
	"thermocline/cmd/config"
	"thermocline/ingest/audit"
	"thermocline/ingest/login"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/wal/transport"
	"thermocline/wal/vfs"
)

// doors are a broker's ports for Kafka clients, and what decides who comes in.
type doors struct {
	certs  *certs.Keeper
	logins *login.Logins
	ports  []port
}

type port struct {
	config.Listener
	socket net.Listener
}

// Logins checks passwords and tokens.
func (d *doors) Logins() *login.Logins { return d.logins }

// KafkaAddr is where clients of the first listener connect.
func (d *doors) KafkaAddr() string { return d.ports[0].socket.Addr().String() }

// peerTLS is spoken between brokers.
func (d *doors) peerTLS() transport.TLS {
	return transport.TLS{Server: d.certs.ForBrokers(), Client: d.certs.ToBrokers()}
}

// listen takes the ports. Nobody is served yet.
func (d *doors) listen(c *config.Config, log *slog.Logger) error {
	all, err := c.KafkaListeners(hostname())
	if err != nil {
		return err
	}
	var exposed []string
	for _, l := range all {
		if l.Protocol.TLS() && d.certs.Listener(l.Name).TLS == nil {
			return fmt.Errorf("listener %s speaks TLS, and its certificates have not been opened", l.Name)
		}
		socket, err := net.Listen("tcp", l.Bind.String())
		if err != nil {
			return fmt.Errorf("listeners: %w", err)
		}
		at := socket.Addr().(*net.TCPAddr)
		if l.Advertised.Port == 0 {
			l.Advertised.Port = int32(at.Port)
		}
		if !l.Protocol.TLS() && !at.IP.IsLoopback() {
			exposed = append(exposed, fmt.Sprintf("%s://%s", l.Protocol, l.Bind))
		}
		d.ports = append(d.ports, port{l, socket})
	}
	if len(exposed) > 0 {
		log.Warn("a PLAINTEXT listener is open to the network: its traffic can be read, and without SASL anybody may connect. "+
			"Run thermocline certs init and write SASL_SSL in listeners, or listen on 127.0.0.1", "listeners", strings.Join(exposed, ","))
	}
	for _, e := range config.Exposures(c) {
		log.Warn(e.Risk + ": " + e.Remedy)
	}
	return nil
}

// closePorts gives back those that were never served.
func (d *doors) closePorts() {
	for _, p := range d.ports {
		_ = p.socket.Close() // the server has closed the others
	}
}

// endpoints are what clients are told.
func (d *doors) endpoints() (all []metadata.Endpoint) {
	for _, p := range d.ports {
		all = append(all, metadata.Endpoint{Listener: p.Name, Host: p.Advertised.Host, Port: p.Advertised.Port})
	}
	return all
}

// protection is how a port is served.
func (d *doors) protection(p port, c *config.Config) wire.Listener {
	v, secure := c.Security(p.Name), d.certs.Listener(p.Name)
	l := wire.Listener{Name: p.Name, TLS: secure.TLS, Identify: secure.Identify}
	if p.Protocol.SASL() {
		l.SASL, l.MaxSession = d.logins.SASL(v.List("sasl.enabled.mechanisms")), v.Millis("connections.max.reauth.ms")
	}
	return l
}

// openLogins comes before any client is served, so that the first administrator is there
// from the first moment on.
func (d *doors) openLogins(ctx context.Context, c *config.Config, rows *cluster, trail *audit.Log, log *slog.Logger) error {
	v := c.Security("")
	tokens, err := login.NewTokens(ctx, v, log)
	if err != nil {
		return err
	}
	o := login.Options{Rows: rows, Tokens: tokens, Delay: v.Millis("connection.failed.authentication.delay.ms"), Logger: log, Audit: trail}
	err = metadata.Retry(ctx, log, func(ctx context.Context) (err error) {
		if o.Secret, err = metadata.EnsureSecret(ctx, rows.store, []byte(rand.Text())); err != nil {
			return err
		}
		return ensureFirstAdmin(ctx, rows, v.String("first.admin.name"), v.String("first.admin.password.file"), log)
	})
	if err != nil {
		return err
	}
	d.logins = login.New(o)
	for _, p := range d.ports {
		if p.Protocol.SASL() && tokens == nil && !d.logins.AnyUser() {
			log.Warn("the cluster has no users, and nobody can log in: set first.admin.password.file", "listener", p.Name)
		}
	}
	return nil
}

func ensureFirstAdmin(ctx context.Context, rows login.Rows, name, file string, log *slog.Logger) error {
	if file == "" {
		return nil
	}
	made, err := login.EnsureFirstAdmin(ctx, rows, name, func() (string, error) {
		raw, err := vfs.ReadSecret(file)
		password := strings.TrimRight(string(raw), "\r\n")
		if err == nil && (password == "" || name == "") {
			err = errors.New("the name or the password is empty")
		}
		return password, err
	})
	if err != nil {
		return fmt.Errorf("first.admin.password.file: %w", err)
	}
	if made {
		log.Info("the first administrator is made", "user", name)
	}
	return nil
}

var loginMetrics = []metric{
	{name: "thermocline.logins", unit: "{login}", attrs: []string{"mechanism", "result"}, about: "Logins that have passed or failed; those of HTTP count as PLAIN and OAUTHBEARER", read: func(s *figures, emit emitter) {
		for _, mechanism := range login.Mechanisms {
			passed, failed := s.b.logins.Counts(mechanism)
			emit(float64(passed), mechanism, "passed")
			emit(float64(failed), mechanism, "failed")
		}
	}},
	{name: "thermocline.sessions.expired", unit: "{connection}", about: "Client connections closed since they went on after their login had ended", read: one(func(s *figures) float64 { return float64(s.ingest.SessionsExpired) })},
	{name: "thermocline.tls.handshakes.failed", unit: "{connection}", about: "Client connections that did not pass TLS", read: one(func(s *figures) float64 { return float64(s.ingest.HandshakesFailed) })},
	{name: "thermocline.tls.certificate.expiry", unit: "s", kind: gauge, attrs: []string{"use"}, about: "Time until a certificate in use, or its authority's, expires; absent without certificates", read: func(s *figures, emit emitter) {
		for _, e := range s.b.certs.Expiries() {
			emit(e.At.Sub(s.now).Seconds(), e.Use)
		}
	}},
}
