package remote

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
)

// ErrAuthorities is wrapped by errors about the file of authorities.
var ErrAuthorities = errors.New("the store's certificate authorities")

// Trust has the connections trust the authorities of a PEM file, if one is named, beside the system's.
func (c *Connections) Trust(file string) error {
	if file == "" {
		return nil
	}
	pem, err := readAuthorities(file)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrAuthorities, err)
	}
	pool, err := x509.SystemCertPool()
	if err != nil { // a machine may have none
		pool = x509.NewCertPool()
	}
	if !pool.AppendCertsFromPEM(pem) {
		return fmt.Errorf("%w: expected certificates in PEM form in %s, found none", ErrAuthorities, file)
	}
	c.TLSClientConfig = &tls.Config{RootCAs: pool}
	return nil
}

// readAuthorities stops far beyond the size of any bundle, since the file may be a wrong or endless one.
func readAuthorities(file string) ([]byte, error) {
	const bytesMax = 16 << 20

	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it is only read

	pem, err := io.ReadAll(io.LimitReader(f, bytesMax+1))
	if len(pem) > bytesMax {
		return nil, fmt.Errorf("%s: expected at most %d MiB, found more: is it the right file?", file, bytesMax>>20)
	}

	return pem, err
}
