package login

import (
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	saslplain "github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"thermocline/ingest/login/logintest"
	"thermocline/ingest/wire"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/metadata/memory"
	"thermocline/metadata/settings"
)

// The rig's user has what SCRAM must escape in its name, and what SASLprep would change in
// its password.
const alice, password = "al,ice=", "open\u00a0sesame"

const session = time.Hour

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type viewRows struct {
	*metadata.View
	store metadata.Store
}

func newRows(t testing.TB, store metadata.Store) viewRows {
	view, err := metadata.OpenView(t.Context(), store, metadata.ViewOptions{})
	must(t, err)
	t.Cleanup(view.Close)
	return viewRows{view, store}
}

func (r viewRows) DynamicConfig(k metadata.ConfigKind, name string) metadata.DynamicConfig {
	return r.Config(k, name)
}

func (r viewRows) DynamicConfigs(k metadata.ConfigKind) []metadata.DynamicConfig { return r.Configs(k) }

func (r viewRows) AlterConfig(ctx context.Context, c metadata.DynamicConfig) error {
	revision, err := metadata.AlterConfig(ctx, r.store, c)
	if err != nil {
		return err
	}
	return r.Wait(ctx, revision)
}

// rig is a SASL listener that answers Metadata with the principal as the cluster's id.
type rig struct {
	*Logins
	server *wire.Server
	rows   viewRows
	issuer *logintest.Issuer
	addr   string
	log    wiretest.Log
	later  atomic.Int64 // how far the server's clock is ahead
	served atomic.Int64
}

const mostConnections = 200

func newRig(t testing.TB) *rig {
	r := &rig{rows: newRows(t, memory.New()), issuer: logintest.NewIssuer(t, "one")}
	log := slog.New(slog.NewTextHandler(&r.log, nil))
	_, err := EnsureFirstAdmin(t.Context(), r.rows, alice, func() (string, error) { return password, nil })
	must(t, err)
	r.Logins = New(Options{Rows: r.rows, Secret: []byte("secret"), Tokens: newTokens(t, r.issuer.Settings()), Logger: log})
	r.server = wire.New(wire.Options{
		MaxRequestBytes: 100 << 20, RequestMemory: wire.LeastRequestMemory, MaxIdle: time.Hour, NewSession: func() any { return nil }, Logger: log,
		Limits: func(_, _ string) wire.Limits {
			most := wire.Unlimited
			most.OnListener = mostConnections
			return most
		},
		Now: func() time.Time { return time.Now().Add(time.Duration(r.later.Load())) },
	})
	r.server.Register(append(APIs(r.rows), wire.Handle(wire.API{Key: 3, Name: "Metadata", Max: 13}, kmsg.NewPtrMetadataRequest, func(req *wire.Request, _ *kmsg.MetadataRequest) {
		r.served.Add(1)
		req.Finish(&kmsg.MetadataResponse{ClusterID: &req.Principal.Name})
	})))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	r.addr = l.Addr().String()
	go r.server.Serve(l, wire.Listener{Name: "TEST", SASL: r.SASL(Mechanisms), MaxSession: session})
	t.Cleanup(func() {
		if err := r.server.Close(context.Background()); err != nil || !r.server.Idle() {
			t.Errorf("after the end: %v, idle: %v", err, r.server.Idle())
		}
	})
	return r
}

func newTokens(t testing.TB, file map[string]string) *Tokens {
	tokens, err := NewTokens(t.Context(), settings.NewValues(nil, nil, file), slog.New(slog.DiscardHandler))
	must(t, err)
	return tokens
}

// withPassword lists the clients of the mechanisms that take one.
func withPassword(actAs, user, password string) []sasl.Mechanism {
	a := scram.Auth{Zid: actAs, User: user, Pass: password}
	return []sasl.Mechanism{a.AsSha256Mechanism(), a.AsSha512Mechanism(), saslplain.Auth{Zid: actAs, User: user, Pass: password}.AsMechanism()}
}

func withToken(token string) sasl.Mechanism {
	return oauth.Auth{Token: token, Extensions: map[string]string{"trace": "1"}}.AsMechanism()
}

// bare stands for the version of SaslAuthenticate where there is none: after SaslHandshake v0.
const bare = -1

// logIn returns the session's lifetime, or the refusal.
func logIn(c *wiretest.Client, m sasl.Mechanism, version int16) (lifetime time.Duration, _ error) {
	c.T.Helper()
	if code := handshake(c, m.Name(), min(version+1, 1)); code != 0 {
		return 0, kerr.ErrorForCode(code)
	}
	exchange, message, err := m.Authenticate(c.T.Context(), "")
	for done := false; err == nil && !done; {
		var reply []byte
		if version == bare {
			c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...))
			var size int32
			if binary.Read(c.Conn, binary.BigEndian, &size) != nil {
				return 0, kerr.SaslAuthenticationFailed
			}
			reply, _ = io.ReadAll(io.LimitReader(c.Conn, int64(size)))
		} else {
			resp := wiretest.Ask[*kmsg.SASLAuthenticateResponse](c, &kmsg.SASLAuthenticateRequest{Version: version, SASLAuthBytes: message})
			if resp.ErrorCode != 0 {
				return 0, kerr.ErrorForCode(resp.ErrorCode)
			}
			reply, lifetime = resp.SASLAuthBytes, time.Duration(resp.SessionLifetimeMillis)*time.Millisecond
		}
		done, message, err = exchange.Challenge(reply)
	}
	return lifetime, err
}

func handshake(c *wiretest.Client, mechanism string, version int16) int16 {
	return wiretest.Ask[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Version: version, Mechanism: mechanism}).ErrorCode
}

// dial returns a connection that has logged in.
func (r *rig) dial(t testing.TB, m sasl.Mechanism) *wiretest.Client {
	t.Helper()
	c := wiretest.Dial(t, r.addr)
	_, err := logIn(c, m, 2)
	must(t, err)
	return c
}

var whoAmI = &kmsg.MetadataRequest{Version: 4}

func principal(c *wiretest.Client) string {
	return *wiretest.Ask[*kmsg.MetadataResponse](c, whoAmI).ClusterID
}

func frames(all ...kmsg.Request) (b []byte) {
	for _, req := range all {
		b = append(b, kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)...)
	}
	return b
}

// unanswered demands that the connection ends without another byte.
func unanswered(c *wiretest.Client, req kmsg.Request) {
	c.T.Helper()
	c.Conn.Write(frames(req)) // it may be closed already
	if n, _ := c.Conn.Read(make([]byte, 1)); n > 0 {
		c.T.Fatalf("%s is answered", kmsg.NameForKey(req.Key()))
	}
	wiretest.ClosedByPeer(c.T, c.Conn)
}
