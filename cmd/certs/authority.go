package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"regexp"
	"slices"
	"time"
)

const (
	// DefaultValidity is how long certificates last; some systems refuse more than 825 days.
	DefaultValidity   = 730 * 24 * time.Hour
	authorityValidity = 20 * 365 * 24 * time.Hour
	// clocksDiffer is how long before its making a certificate begins.
	clocksDiffer = 24 * time.Hour
	// authorityName begins the common name of every Authority.
	authorityName = "Thermocline authority "
)

// Authority is a private certificate authority, for one cluster. Its keys are ECDSA P-256,
// which every Kafka client reads.
type Authority struct {
	certificate *x509.Certificate
	key         any
}

// NewAuthority makes one, which lasts twenty years.
func NewAuthority() (*Authority, error) {
	a := &Authority{}
	var err error
	a.certificate, a.key, err = a.sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: authorityName + rand.Text()[:8]},
		IsCA:    true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}, authorityValidity)
	return a, err
}

// Certificate is what brokers and clients trust, as PEM.
func (a *Authority) Certificate() []byte { return certificatesPEM(a.certificate) }

// Key is the authority's secret, as PEM.
func (a *Authority) Key() ([]byte, error) { return keyPEM(a.key) }

var hostName = regexp.MustCompile(`^(\*\.)?[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$`)

// Broker returns a new key and its certificate, as PEM, for a broker with these host names
// and addresses, and those of loopback.
func (a *Authority) Broker(validity time.Duration, host string, aliases ...string) ([]byte, error) {
	c := &x509.Certificate{
		Subject:     pkix.Name{CommonName: host, OrganizationalUnit: []string{"brokers"}},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	names := append([]string{host, BrokerName, "localhost", "127.0.0.1", "::1"}, aliases...)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		switch ip := net.ParseIP(name); {
		case ip != nil:
			c.IPAddresses = append(c.IPAddresses, ip)
		case hostName.MatchString(name):
			c.DNSNames = append(c.DNSNames, name)
		default:
			return nil, fmt.Errorf("%q is not a host name or address: write it without scheme and port", name)
		}
	}
	return a.issue(c, validity)
}

// Client returns a new key and its certificate, as PEM, with the subject CN=name. It can
// neither serve nor pass for a broker.
func (a *Authority) Client(validity time.Duration, name string) ([]byte, error) {
	return a.issue(&x509.Certificate{Subject: pkix.Name{CommonName: name}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}, validity)
}

// issue makes a key, and a certificate with the names and uses of like.
func (a *Authority) issue(like *x509.Certificate, validity time.Duration) ([]byte, error) {
	c, key, err := a.sign(&x509.Certificate{
		Subject: like.Subject, DNSNames: like.DNSNames, IPAddresses: like.IPAddresses, ExtKeyUsage: like.ExtKeyUsage, KeyUsage: x509.KeyUsageDigitalSignature,
	}, validity)
	if err != nil {
		return nil, err
	}
	text, err := keyPEM(key)
	return append(text, certificatesPEM(c)...), err
}

func (a *Authority) sign(c *x509.Certificate, validity time.Duration) (*x509.Certificate, any, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	c.NotBefore, c.NotAfter, c.BasicConstraintsValid = time.Now().Add(-clocksDiffer), time.Now().Add(validity), true
	parent, signer := a.certificate, a.key
	if c.IsCA {
		parent, signer = c, key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, key.Public(), signer)
	if err != nil {
		return nil, nil, fmt.Errorf("certificate for %s: %w", c.Subject, err)
	}
	c, err = x509.ParseCertificate(der)
	return c, key, err
}
