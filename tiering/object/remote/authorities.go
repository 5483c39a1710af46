package remote

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
)

// Trust has the connections trust the authorities of a PEM file, if one is named, beside the system's.
func (c *Connections) Trust(file string) error {
	if file == "" {
		return nil
	}
	pem, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("the store's certificate authorities: %w", err)
	}
	pool, err := x509.SystemCertPool()
	if err != nil { // a machine may have none
		pool = x509.NewCertPool()
	}
	if !pool.AppendCertsFromPEM(pem) {
		return fmt.Errorf("the store's certificate authorities: expected certificates in PEM form in %s, found none", file)
	}
	c.TLSClientConfig = &tls.Config{RootCAs: pool}
	return nil
}
