package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/youmark/pkcs8"

	"thermocline/cmd/config"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// brokerConfig has these settings (name, value, …) beside what any broker needs.
func brokerConfig(settings ...string) *config.Config {
	all := map[string]string{"node.id": "1", "etcd.initial.cluster": "1=http://b1:1,2=http://b2:1", "store.url": "memory:x", "listeners": "SSL://:1,SASL_SSL://:2"}
	for pair := range slices.Chunk(settings, 2) {
		all[pair[0]] = pair[1]
	}
	return new(must(config.Load("", func(string) (string, bool) { return "", false }, all)))
}

// open returns a keeper that looks at its files only when the test says so.
func open(t *testing.T, settings ...string) *Keeper {
	k := must(Open(brokerConfig(settings...), slog.New(slog.DiscardHandler)))
	t.Cleanup(k.Close)
	k.stop()
	k.work.Wait()
	return k
}

// showing is a client that shows a key's certificate, and trusts anybody.
func showing(pair []byte) *tls.Config {
	c := must(Source{Key: string(pair), Chain: string(pair)}.ClientConfig())
	c.InsecureSkipVerify = true
	return c
}

// meet makes a handshake, and returns what the server and the client know of it.
func meet(server, client *tls.Config) (atServer, atClient *tls.ConnectionState, _ error) {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	c, s := tls.Client(must(net.Dial("tcp", l.Addr().String())), client), tls.Server(must(l.Accept()), server)
	defer c.Close()
	defer s.Close()
	done := make(chan error)
	go func() { done <- c.Handshake() }()
	err := errors.Join(s.Handshake(), <-done)
	return new(s.ConnectionState()), new(c.ConnectionState()), err
}

var bothUses = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}

func TestWhoIsABroker(t *testing.T) {
	d := must(Init(t.TempDir(), day, "b1"))
	a := d.authority
	ofHost := func(host string) []byte {
		return must(a.issue(&x509.Certificate{DNSNames: []string{host}, ExtKeyUsage: bothUses}, day))
	}
	made := open(t, "certs.dir", d.BrokerDir("b1"))
	operators := open(t, "certs.dir", d.BrokerDir("b1"), "ssl.keystore.location", string(ofHost("b1")))
	for _, k := range []*Keeper{made, operators} {
		for _, tc := range []struct {
			who    string
			pair   []byte
			broker bool
		}{
			{"a broker", must(a.Broker(day, "b2")), true},
			{"a later broker", must(a.Broker(day, "b4")), k == made},
			{"a member's host", ofHost("b2"), k == operators},
			{"another server", ofHost("mail"), false},
			{"a client with a broker's name", must(a.Client(day, BrokerName)), false},
			{"an expired broker", must(a.Broker(-time.Hour, "b2")), false},
			{"another cluster's broker", must(must(NewAuthority()).Broker(day, "b2")), false},
			{"nobody", nil, false},
		} {
			pair, _ := tls.X509KeyPair(tc.pair, tc.pair)
			_, _, dials := meet(k.ForBrokers(), showing(tc.pair))
			_, _, listens := meet(&tls.Config{Certificates: []tls.Certificate{pair}}, k.ToBrokers())
			state, _, _ := meet(k.ForHTTP(), showing(tc.pair))
			if (dials == nil) != tc.broker || (listens == nil) != tc.broker || k.IsBroker(state) != tc.broker {
				t.Errorf("%s, by %v: dials: %v; listens: %v; on HTTP: %v", tc.who, k.broker.names, dials, listens, k.IsBroker(state))
			}
		}
	}
}

func TestClientCertificates(t *testing.T) {
	d := must(Init(t.TempDir(), day, "b1"))
	clients := [][]byte{must(d.authority.Client(day, "Bob")), nil, must(d.authority.Client(-time.Hour, "Bob")), must(must(NewAuthority()).Client(day, "Bob"))}
	const nobody = "ANONYMOUS ANONYMOUS ANONYMOUS ANONYMOUS"
	for _, tc := range []struct{ listener, settings, want string }{
		{"SSL", "", nobody},
		{"SSL", "ssl.client.auth required", "CN=Bob - - -"},
		{"SSL", "ssl.client.auth requested ssl.enabled.protocols TLSv1.2", "CN=Bob ANONYMOUS - -"},
		{"SSL", "ssl.client.auth required listener.name.ssl.ssl.client.auth none", nobody},
		{"SSL", "ssl.client.auth required ssl.principal.mapping.rules RULE:CN=(.*)/$1/L", "bob - - -"},
		{"SSL", "ssl.client.auth requested ssl.principal.mapping.rules RULE:O=(.*)/$1/", "- ANONYMOUS - -"},
		{"SASL_SSL", "ssl.client.auth required", nobody},
		{"SASL_SSL", "listener.name.sasl_ssl.ssl.client.auth required", "CN=Bob - - -"},
	} {
		l := open(t, append(strings.Fields(tc.settings), "certs.dir", d.BrokerDir("b1"))...).Listener(tc.listener)
		got := slices.Repeat([]string{"-"}, len(clients))
		for i, pair := range clients {
			state, _, refused := meet(l.TLS, showing(pair))
			if who, err := l.Identify(state); refused == nil && err == nil {
				got[i] = strings.TrimPrefix(who.Name, "User:")
			}
			if (state.Version == tls.VersionTLS12) != strings.Contains(tc.settings, "TLSv1.2") {
				t.Errorf("%+v: %s", tc, tls.VersionName(state.Version))
			}
		}
		if strings.Join(got, " ") != tc.want {
			t.Errorf("%+v: a right, a missing, an expired and a foreign certificate give %v", tc, got)
		}
	}
}

func TestOnlyGoodFilesAreTaken(t *testing.T) {
	d := must(Init(t.TempDir(), 29*day, "b1"))
	k, file := open(t, "certs.dir", d.BrokerDir("b1")), filepath.Join(d.BrokerDir("b1"), config.BrokerFile)
	etcds, _, _ := k.EtcdFiles()
	inUse := func(want []byte, remark string) {
		t.Helper()
		if err := k.Reload(); (err == nil) == strings.Contains(fmt.Sprint(k.Remarks()), "the previous") {
			t.Errorf("%s: the reload returns %v", remark, err)
		}
		_, state, err := meet(k.Listener("SSL").TLS, showing(nil))
		if err != nil || !bytes.HasSuffix(want, certificatesPEM(state.PeerCertificates...)) || !bytes.Equal(must(os.ReadFile(etcds)), want) {
			t.Errorf("%s: clients or etcd have another certificate: %v", remark, err)
		}
		if said := fmt.Sprint(k.Remarks()); !strings.Contains(said, remark) {
			t.Errorf("expected %q, found %s", remark, said)
		}
	}
	first, next := must(os.ReadFile(file)), must(d.authority.Broker(day, "b1"))
	inUse(first, "expires at")
	keyEnd := bytes.Index(next, []byte("-----BEGIN CERT"))
	for remark, bad := range map[string][]byte{
		"no certificate in PEM": next[:len(next)-100],
		"does not match":        slices.Concat(next[:keyEnd], first[keyEnd:]),
		"has expired":           must(d.authority.Broker(-time.Hour, "b1")),
		"is not a broker's":     must(d.authority.Client(day, "b1")),
		"unknown authority":     must(must(NewAuthority()).Broker(day, "b1")),
	} {
		must(0, write(file, bad, secret))
		inUse(first, remark)
	}
	must(0, write(file, next, public))
	inUse(first, "chmod 600")
	must(0, os.Chmod(file, secret))
	must(must(OpenDirectory(d.Path, 31*day)).Renew())
	inUse(must(os.ReadFile(file)), "[]")
	if _, err := Init(d.Path, day, "b1"); err == nil {
		t.Error("the authority was replaced")
	}
}

func TestKeysInTheSettings(t *testing.T) {
	pair := string(must(must(NewAuthority()).Broker(day, "b1")))
	m := must(Source{Key: pair, Chain: pair}.load())
	sealed := pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: must(pkcs8.MarshalPrivateKey(m.pair.PrivateKey, []byte("sesame"), nil))})
	key := strings.ReplaceAll(string(sealed), "\n", " ") // as in Kafka's documentation
	for _, tc := range []struct{ key, password, want string }{
		{key, "sesame", "<nil>"}, {key, "sesame2", "does not open"}, {key, "", "is encrypted"}, {key[38:160], "", "PEM"},
	} {
		c := brokerConfig("ssl.keystore.key", tc.key, "ssl.keystore.certificate.chain", string(certificatesPEM(m.own...)), "ssl.key.password", tc.password,
			"listener.name.ssl.ssl.key.password", "sesame")
		k, err := Open(c, slog.New(slog.DiscardHandler))
		if k.Close(); !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("expected %s, found %v", tc.want, err)
		}
		told := bytes.NewBufferString(fmt.Sprint(err, c.Values()))
		if must(0, c.Show(told)); strings.Contains(told.String(), "sesame") || strings.Contains(told.String(), key[50:80]) {
			t.Errorf("a secret is shown: %v", err)
		}
	}
}

func TestAnotherBrokersCertificateIsNoticed(t *testing.T) {
	d := must(Init(t.TempDir(), day, "b1"))
	k := open(t, "node.id", "4", "certs.dir", d.BrokerDir("b1"), "advertised.listeners", "SSL://b1:1,SASL_SSL://b4:2")
	if found := k.Misnamed(); len(found) != 1 || !strings.Contains(found[0].Error(), "not b4") {
		t.Errorf("expected the listener at b4 alone, found %v", found)
	}
}
