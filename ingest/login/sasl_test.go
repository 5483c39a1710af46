package login

import (
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"thermocline/ingest/login/logintest"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata/memory"
)

func TestEveryMechanismInEveryVersion(t *testing.T) {
	r := newRig(t)
	forged := logintest.NewIssuer(t, "one").Token(alice, nil)
	right := slices.Concat(withPassword("", alice, password), withPassword(alice, alice, password), []sasl.Mechanism{withToken(r.issuer.Token(alice, nil))})
	wrong := slices.Concat(withPassword("", alice, "sesame"), withPassword("", password, password), []sasl.Mechanism{withToken(forged)},
		withPassword("root", alice, password), []sasl.Mechanism{oauth.Auth{Zid: "root", Token: r.issuer.Token(alice, nil)}.AsMechanism()})
	for version := int16(bare); version <= 2; version++ {
		for _, m := range right {
			c := wiretest.Dial(t, r.addr)
			if _, err := logIn(c, m, version); err != nil || principal(c) != "User:"+alice {
				t.Errorf("%s v%d: not logged in as %s: %v", m.Name(), version, alice, err)
			}
		}
		for i, m := range wrong {
			c := wiretest.Dial(t, r.addr)
			if _, err := logIn(c, m, version); !errors.Is(err, kerr.SaslAuthenticationFailed) {
				t.Errorf("%s v%d, wrong credentials %d: %v", m.Name(), version, i, err)
			}
			unanswered(c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: plain}) // one try for each connection
		}
	}
	if passed, failed := r.Counts(plain); passed != 2*4 || failed != 3*4 {
		t.Errorf("PLAIN: %d passed, %d failed", passed, failed)
	}
	if log := r.log.String(); !strings.Contains(log, alice) || strings.Contains(log, "sesame") || strings.Contains(log, forged[:20]) {
		t.Errorf("expected the user's name and no secret:\n%s", log)
	}
}

func TestNothingBeforeTheLogin(t *testing.T) {
	r := newRig(t)
	steps := []kmsg.Request{
		&kmsg.ApiVersionsRequest{}, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "SCRAM-SHA-256"},
		&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("n,,n=al=2Cice=3D,r=abc")},
	}
	for n := range len(steps) + 1 {
		for _, req := range []kmsg.Request{
			whoAmI, &kmsg.DescribeUserSCRAMCredentialsRequest{}, &kmsg.AlterUserSCRAMCredentialsRequest{},
			&kmsg.SASLAuthenticateRequest{SASLAuthBytes: make([]byte, 33<<10)},
		} {
			c := wiretest.Dial(t, r.addr)
			for _, step := range steps[:n] {
				wiretest.Ask[kmsg.Response](c, step)
			}
			unanswered(c, req)
		}
	}
	c := wiretest.Dial(t, r.addr)
	if code := handshake(c, "GSSAPI", 1); code != kerr.UnsupportedSaslMechanism.Code {
		t.Errorf("an unknown mechanism: code %d", code)
	}
	unanswered(c, steps[0])
	c = wiretest.Dial(t, r.addr)
	if code := wiretest.Ask[*kmsg.SASLAuthenticateResponse](c, steps[2]).ErrorCode; code != kerr.IllegalSaslState.Code {
		t.Errorf("without a handshake: code %d", code)
	}
	unanswered(c, steps[0])
}

func TestSessionsEndAndAreRenewed(t *testing.T) {
	r := newRig(t)
	m := withPassword("", alice, password)[0]
	renews, sleeps, pretends := r.dial(t, m), r.dial(t, m), r.dial(t, m)
	brief := wiretest.Dial(t, r.addr)
	lifetime, err := logIn(brief, withToken(r.issuer.Token(alice, map[string]any{"exp": time.Now().Add(session / 2).Unix()})), 1)
	if err != nil || lifetime <= 0 || lifetime > session/2 {
		t.Errorf("a token that ends before the session would: %v, %v", lifetime, err)
	}
	r.later.Add(int64(session * 3 / 4))
	unanswered(brief, whoAmI)
	if lifetime, err := logIn(renews, m, 2); lifetime != session {
		t.Errorf("renewed for %v: %v", lifetime, err)
	}
	handshake(pretends, m.Name(), 1)
	r.later.Add(int64(session * 3 / 4))
	principal(renews)
	unanswered(sleeps, whoAmI)
	unanswered(pretends, whoAmI)

	for what, second := range map[string]sasl.Mechanism{"user": withToken(r.issuer.Token("root", nil)), "mechanism": m, "token": withToken("x")} {
		c := r.dial(t, withToken(r.issuer.Token(alice, nil)))
		if _, err := logIn(c, second, 2); err == nil {
			t.Errorf("renewed with another %s", what)
		}
		unanswered(c, whoAmI)
	}
}

func TestStrangersKeepNobodyOut(t *testing.T) {
	r := newRig(t)
	m := withPassword("", alice, password)[2]
	in, slow := r.dial(t, m), wiretest.Dial(t, r.addr)
	elsewhere := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	for range 2 * mostConnections {
		nc, err := elsewhere.Dial("tcp", r.addr)
		must(t, err)
		defer nc.Close()
		wiretest.Ask[kmsg.Response](&wiretest.Client{T: t, Conn: nc}, &kmsg.ApiVersionsRequest{})
		nc.Write(frames(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: make([]byte, 30<<10)})[:20<<10])
	}
	wiretest.Eventually(t, "strangers hold none of the memory for requests", r.server.Idle)
	_, err := logIn(slow, m, 2)
	must(t, err)
	principal(in)
	principal(r.dial(t, m))
}

func TestFailuresCostTheirOwnTimeAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rows := newRows(t, memory.New())
		_, err := EnsureFirstAdmin(t.Context(), rows, alice, func() (string, error) { return password, nil })
		must(t, err)
		l, began := New(Options{Rows: rows, Delay: time.Second, Logger: slog.New(slog.DiscardHandler)}), time.Now()
		refused := make(chan error)
		for range 5 {
			go func() { _, err := l.Password(t.Context(), "host", alice, "guess"); refused <- err }()
		}
		synctest.Wait()
		if _, err := l.Password(t.Context(), "host", alice, password); err != nil || time.Since(began) != 0 {
			t.Errorf("beside failures of the same user and host: %v after %v", err, time.Since(began))
		}
		for range 5 {
			if err := <-refused; err == nil || time.Since(began) != time.Second {
				t.Errorf("a guess: %v after %v", err, time.Since(began))
			}
		}
	})
}

func TestUnknownUsersLookLikeOthers(t *testing.T) {
	r := newRig(t)
	factors := func(l *Logins, user string) string {
		reply, _, err := l.SASL(Mechanisms).Begin("SCRAM-SHA-512", "")(t.Context(), []byte("n,,n="+user+",r=abc"))
		must(t, err)
		_, rest, _ := strings.Cut(string(reply), ",")
		return rest
	}
	known, unknown := factors(r.Logins, "al=2Cice=3D"), factors(r.Logins, "bob")
	if len(known) != len(unknown) || unknown != factors(New(r.o), "bob") || unknown == factors(r.Logins, "eve") {
		t.Errorf("%s can be told from %s, or differs between brokers, or not between names", unknown, known)
	}
}

func TestTheNonceOfOldLibrdkafka(t *testing.T) {
	r, v := newRig(t), variants[0]
	stored, _ := v.in(r.rows.Config(userRows, alice).Config)
	for _, tc := range []struct {
		before, password string
		passes           bool
	}{{"", password, true}, {"abc", password, true}, {"abc", "guess", false}, {"xyz", password, false}} {
		const first = "n=al=2Cice=3D,r=abc"
		exchange := r.SASL(Mechanisms).Begin(v.name, "")
		challenge, _, err := exchange(t.Context(), []byte("n,,"+first))
		must(t, err)
		nonce, _, _ := strings.Cut(string(challenge[2:]), ",")
		final := "c=biws,r=" + tc.before + nonce
		salted, err := v.salted(tc.password, stored.KeyFactors)
		must(t, err)
		proof := v.mac(salted, "Client Key")
		subtle.XORBytes(proof, proof, v.mac(v.sum(proof), first+","+string(challenge)+","+final))
		message := []byte(final + ",p=" + base64.StdEncoding.EncodeToString(proof))
		if _, who, err := exchange(t.Context(), message); (who != nil) != tc.passes {
			t.Errorf("%+v: %v, %v", tc, who, err)
		}
		again := r.SASL(Mechanisms).Begin(v.name, "")
		again(t.Context(), []byte("n,,"+first))
		if _, who, _ := again(t.Context(), message); who != nil {
			t.Errorf("%+v: passes when it is replayed", tc)
		}
	}
}

// FuzzHandshake sends any bytes to a SASL listener. Without the password nobody logs in and
// nothing is served, and the connection ends when its bytes do.
func FuzzHandshake(f *testing.F) {
	r := newRig(f)
	scramMessages := []string{"n,,n=al=2Cice=3D,r=abc", "c=biws,r=abc,p=" + strings.Repeat("A", 43) + "="}
	for mechanism, messages := range map[string][]string{
		plain: {"\x00" + alice + "\x00guess"}, "SCRAM-SHA-256": scramMessages, "SCRAM-SHA-512": scramMessages,
		oauthBearer: {"n,,\x01auth=Bearer " + r.issuer.Token(alice, map[string]any{"exp": 1}) + "\x01\x01"},
	} {
		for version := int16(bare); version <= 2; version++ {
			b := frames(&kmsg.ApiVersionsRequest{Version: version + 2}, &kmsg.SASLHandshakeRequest{Version: min(version+1, 1), Mechanism: mechanism})
			for _, m := range messages {
				req := &kmsg.SASLAuthenticateRequest{Version: version, SASLAuthBytes: []byte(m)}
				if version == bare {
					b = req.AppendTo(b)
				} else {
					b = append(b, frames(req)...)
				}
			}
			f.Add(append(b, frames(whoAmI)...))
		}
	}
	f.Add([]byte("\x00\x00\x00\x11\x00\x24\x00\x02\x00\x00\x00\x01\xff\xff\x00\x01\xff\xff\xff\xff\x0f")) // four billion tags
	f.Fuzz(func(t *testing.T, data []byte) {
		c := wiretest.Dial(t, r.addr).Conn.(*net.TCPConn)
		c.Write(data)
		c.CloseWrite()
		if _, err := io.Copy(io.Discard, c); err != nil {
			wiretest.ClosedByPeer(t, c)
		}
		for _, m := range Mechanisms {
			if passed, _ := r.Counts(m); passed+r.served.Load() > 0 {
				t.Fatalf("%d logins by %s, %d requests served", passed, m, r.served.Load())
			}
		}
	})
}
