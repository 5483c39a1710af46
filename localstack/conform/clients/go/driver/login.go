package driver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"
	"strconv"
	"strings"
	"time"
)

// Login is one attempt to write with some credentials; scenarios.md has its file.
type Login struct {
	Bootstrap, Topic, Group string
	Protocol, CA, Pair      string
	Mechanism, User, Secret string
	// TLS is made of CA and Pair; nil where the protocol has none.
	TLS     *tls.Config
	Records int
	Wait    time.Duration
}

// Each calls send for each record, with a pause between.
func (l Login) Each(ctx context.Context, send func(context.Context) error) error {
	for range l.Records {
		within, cancel := context.WithTimeout(ctx, l.Wait)
		err := send(within)
		if cancel(); err != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
	return nil
}

func logIn(ctx context.Context, c Client, file string) error {
	l, err := readLogin(file)
	if err != nil {
		return err
	}
	return c.LogIn(ctx, l)
}

func readLogin(file string) (Login, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return Login{}, err
	}
	v := map[string]string{}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		v[key] = value
	}
	l := Login{Bootstrap: v["bootstrap"], Topic: v["topic"], Group: v["group"], Protocol: v["protocol"], CA: v["ca"], Pair: v["pair"], Mechanism: v["mechanism"], User: v["user"], Secret: v["secret"]}
	l.Records, _ = strconv.Atoi(v["records"]) // a relay has neither
	l.Wait, _ = time.ParseDuration(v["seconds"] + "s")
	if strings.HasSuffix(l.Protocol, "SSL") {
		ca, err := os.ReadFile(l.CA)
		if err != nil {
			return Login{}, err
		}
		l.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		l.TLS.RootCAs.AppendCertsFromPEM(ca)
	}
	if l.Pair != "" {
		l.TLS.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			pair, err := tls.LoadX509KeyPair(l.Pair, l.Pair)
			return &pair, err
		}
	}
	return l, nil
}
