package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
)

// errNeedsRestart marks files that are fit for a start, and that a running broker must not take.
var errNeedsRestart = errors.New("the embedded etcd reads its authorities only at the start")

// checkAuthority refuses a certificate that the embedded etcd would not trust. The other members have
// most likely started with the same authorities as this one.
func (b *brokerIdentity) checkAuthority(m *material) error {
	if b.atStart == nil || b.verify(b.atStart, m.own, x509.ExtKeyUsageServerAuth) == nil {
		return nil
	}
	return fmt.Errorf("the new certificate is issued by %s, and %w. Put the previous certificate back, have all brokers trust both authorities, "+
		"restart them one after the other, and only then install the new certificate", m.pair.Leaf.Issuer, errNeedsRestart)
}

// awaitsRestart tells whether `certs authority add` has added an authority that the embedded etcd has
// not read. Other authorities may be there for clients alone, and need no restart.
func (b *brokerIdentity) awaitsRestart() bool {
	if b.atStart == nil {
		return false
	}

	read := b.atStart.brokerRoots()
	if !slices.ContainsFunc(read, madeHere) {
		return false
	}
	return slices.ContainsFunc(b.now.Load().trusted, func(c *x509.Certificate) bool {
		return madeHere(c) && !slices.ContainsFunc(read, c.Equal)
	})
}
