package chaos

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"thermocline/localstack/hosts"
	"thermocline/localstack/processes"
)

// Clusters whose brokers have host names and certificates. Kafka clients still use addresses and no TLS.

const (
	// domain exists nowhere else (RFC 2606).
	domain = "test"
	// reloaded is ample time for brokers to notice a changed certificate: the manual says a second.
	reloaded = 3 * time.Second
)

func hostName(broker int) string { return processes.BrokerName(broker) + "." + domain }

// certificates are those of a World.
type certificates struct {
	w *World
	// authorities counts those that were made. It is 0 in a cluster without TLS and host names.
	authorities int
}

// path is a name in the folder of all keys and certificates.
func (c *certificates) path(path ...string) string {
	return filepath.Join(append([]string{c.w.dir, "certs"}, path...)...)
}

// trusted is the file of all authorities, operatorKey that of the key and certificate that the HTTP ports are shown.
func (c *certificates) trusted() string     { return c.path("trusted.pem") }
func (c *certificates) operatorKey() string { return c.path("authority1", "clients", "operator.pem") }

// secure gives names and certificates to brokers that have yet to start.
func (c *certificates) secure(ctx context.Context) error {
	names := hosts.Names(c.w.dir)
	if err := names.Mount(); err != nil {
		return err
	}
	c.w.closers = append(c.w.closers, names.Unmount)

	for b, settings := range c.w.settings {
		settings["ssl.truststore.location"] = c.trusted()
		settings["ssl.keystore.location"] = c.path(hostName(b) + ".pem")
	}
	if err := c.trustNewAuthority(ctx); err != nil {
		return err
	}
	return errors.Join(c.installCertificates(c.authorities), c.publishNames())
}

func (c *certificates) publishNames() error {
	named := map[string]*hosts.Host{}
	for b := range maxBrokers {
		named[hostName(b)] = c.w.host(b)
	}
	return hosts.Names(c.w.dir).Set(named)
}

// trustNewAuthority makes an authority with certificates for all, and has everybody trust it beside the others.
func (c *certificates) trustNewAuthority(ctx context.Context) error {
	c.authorities++
	dir := c.path(fmt.Sprint("authority", c.authorities))

	var names []string
	for b := range maxBrokers {
		names = append(names, hostName(b)+"+127.0.0.1+"+c.w.host(b).IP())
	}
	for _, command := range [][]string{{"init", "--hosts", strings.Join(names, ",")}, {"client", "operator"}} {
		if _, err := processes.Command(ctx, c.w.binary, append([]string{"certs", "--dir", dir}, command...)...); err != nil {
			return err
		}
	}

	var all []byte
	for n := range c.authorities {
		one, err := os.ReadFile(c.path(fmt.Sprint("authority", n+1), "ca.pem"))
		if err != nil {
			return err
		}
		all = append(all, one...)
	}
	if err := replaceFile(c.trusted(), all); err != nil {
		return err
	}

	var err error
	c.w.pages.client, err = c.clientWith(c.operatorKey())
	return err
}

// clientWith trusts all authorities, and shows the certificate in a file.
func (c *certificates) clientWith(file string) (*http.Client, error) {
	pair, err := tls.LoadX509KeyPair(file, file)
	if err != nil {
		return nil, err
	}
	authorities, err := os.ReadFile(c.trusted())
	if err != nil {
		return nil, err
	}

	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authorities)
	return &http.Client{Timeout: pageWithin, Transport: &http.Transport{TLSClientConfig: config}}, nil
}

// installCertificates gives each broker its certificate of the n-th authority.
func (c *certificates) installCertificates(n int) error {
	for b := range maxBrokers {
		pair, err := os.ReadFile(c.path(fmt.Sprint("authority", n), "brokers", hostName(b), "broker.pem"))
		if err == nil {
			err = replaceFile(c.w.settings[b]["ssl.keystore.location"], pair)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// replaceFile never lets a reader see half of the content.
func replaceFile(name string, content []byte) error {
	if err := os.WriteFile(name+".new", content, 0o600); err != nil {
		return err
	}
	return os.Rename(name+".new", name)
}

func forgetNames(in *injury) error {
	in.say("no host name resolves")
	in.cure(in.certs.publishNames)
	return hosts.Names(in.dir).Set(nil)
}

// changeAuthority does as certificate agents do: it changes the files, and restarts nothing.
func changeAuthority(in *injury) error {
	in.say("all brokers trust a new authority too, and then get its certificates")
	if err := in.certs.trustNewAuthority(in.ctx); err != nil {
		return err
	}
	pass(in.ctx, reloaded)

	err := in.certs.installCertificates(in.certs.authorities)
	pass(in.ctx, reloaded)
	return err
}
