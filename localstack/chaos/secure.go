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

// certs is a path in the folder of all keys and certificates.
func (w *World) certs(path ...string) string {
	return filepath.Join(append([]string{w.dir, "certs"}, path...)...)
}

// trusted is the file of all authorities, operatorKey that of the key and certificate that the HTTP ports are shown.
func (w *World) trusted() string     { return w.certs("trusted.pem") }
func (w *World) operatorKey() string { return w.certs("authority1", "clients", "operator.pem") }

// secure gives names and certificates to brokers that have yet to start.
func (w *World) secure(ctx context.Context) error {
	names := hosts.Names(w.dir)
	if err := names.Mount(); err != nil {
		return err
	}
	w.closers = append(w.closers, names.Unmount)

	for b, settings := range w.settings {
		settings["ssl.truststore.location"] = w.trusted()
		settings["ssl.keystore.location"] = w.certs(hostName(b) + ".pem")
	}
	if err := w.trustNewAuthority(ctx); err != nil {
		return err
	}
	return errors.Join(w.installCertificates(w.authorities), w.publishNames())
}

func (w *World) publishNames() error {
	named := map[string]*hosts.Host{}
	for b := range maxBrokers {
		named[hostName(b)] = w.host(b)
	}
	return hosts.Names(w.dir).Set(named)
}

// trustNewAuthority makes an authority with certificates for all, and has everybody trust it beside the others.
func (w *World) trustNewAuthority(ctx context.Context) error {
	w.authorities++
	dir := w.certs(fmt.Sprint("authority", w.authorities))

	var names []string
	for b := range maxBrokers {
		names = append(names, hostName(b)+"+127.0.0.1+"+w.host(b).IP())
	}
	for _, command := range [][]string{{"init", "--hosts", strings.Join(names, ",")}, {"client", "operator"}} {
		if _, err := processes.Command(ctx, w.binary, append([]string{"certs", "--dir", dir}, command...)...); err != nil {
			return err
		}
	}

	var all []byte
	for n := range w.authorities {
		one, err := os.ReadFile(w.certs(fmt.Sprint("authority", n+1), "ca.pem"))
		if err != nil {
			return err
		}
		all = append(all, one...)
	}
	if err := replaceFile(w.trusted(), all); err != nil {
		return err
	}

	var err error
	w.client, err = w.clientWith(w.operatorKey())
	return err
}

// clientWith trusts all authorities, and shows the certificate in a file.
func (w *World) clientWith(file string) (*http.Client, error) {
	pair, err := tls.LoadX509KeyPair(file, file)
	if err != nil {
		return nil, err
	}
	authorities, err := os.ReadFile(w.trusted())
	if err != nil {
		return nil, err
	}

	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authorities)
	return &http.Client{Timeout: pageWithin, Transport: &http.Transport{TLSClientConfig: config}}, nil
}

// installCertificates gives each broker its certificate of the n-th authority.
func (w *World) installCertificates(n int) error {
	for b := range maxBrokers {
		pair, err := os.ReadFile(w.certs(fmt.Sprint("authority", n), "brokers", hostName(b), "broker.pem"))
		if err == nil {
			err = replaceFile(w.settings[b]["ssl.keystore.location"], pair)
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

func (in *injury) forgetNames() error {
	in.say("no host name resolves")
	in.cure(in.publishNames)
	return hosts.Names(in.dir).Set(nil)
}

// changeAuthority does as certificate agents do: it changes the files, and restarts nothing.
func (in *injury) changeAuthority() error {
	in.say("all brokers trust a new authority too, and then get its certificates")
	if err := in.trustNewAuthority(in.ctx); err != nil {
		return err
	}
	pass(in.ctx, reloaded)

	err := in.installCertificates(in.authorities)
	pass(in.ctx, reloaded)
	return err
}
