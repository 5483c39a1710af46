package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"

	"thermocline/cmd/config"
)

// BrokerName is in the certificate of each broker that an Authority signs, and in no other.
const BrokerName = "broker.thermocline.internal"

// brokerIdentity is what a broker shows to the others, and asks of them.
type brokerIdentity struct {
	*followed
	names []string // cluster.ssl.names
	rules rules
	// pair and roots have the material in use, for etcd, which reads files alone.
	pair, roots memoryFile
	// atStart has the authorities that an embedded etcd has read. It is nil where etcd is the
	// operator's, and for a lone broker, which nobody can lock out.
	atStart *material
}

func (k *Keeper) openBroker(c *config.Config) (err error) {
	if !c.HasCertificate("") {
		return nil
	}
	v := c.Security("")
	b := &brokerIdentity{names: v.List("cluster.ssl.names")}
	k.broker = b
	if b.rules, err = parseRules(v.String("ssl.principal.mapping.rules")); err != nil {
		return err
	}
	b.followed, err = k.follow("broker", SourceOf(v.String), func(m *material) error {
		if len(b.names) == 0 { // at the start
			b.names = defaultNames(c, m.pair.Leaf)
		}
		return b.take(c, m)
	})
	if err != nil {
		return fmt.Errorf("the broker's certificate (ssl.keystore.*, ssl.truststore.*): %w", err)
	}
	alone := len(memberHosts(c)) <= 1 && c.ClusterBrokers == 1
	if len(c.EtcdEndpoints) == 0 && !alone {
		b.atStart = b.now.Load()
	}
	return nil
}

// memberHosts are the hosts of the embedded etcd's members, by node.id.
func memberHosts(c *config.Config) map[int32]string {
	hosts := map[int32]string{}
	members, _ := c.InitialCluster() // none where etcd is the operator's
	for _, m := range members {
		if u, err := url.Parse(m.PeerURL); err == nil {
			hosts[m.Node] = u.Hostname()
		}
	}
	return hosts
}

// checkMember finds what would keep the embedded etcd waiting for ever: its members, unlike
// replicas, also check the name that they have dialled.
func checkMember(c *config.Config, own *x509.Certificate) error {
	hosts := memberHosts(c)
	if host, member := hosts[c.NodeID]; member && len(hosts) > 1 && len(c.EtcdEndpoints) == 0 {
		if err := own.VerifyHostname(host); err != nil {
			return fmt.Errorf("the broker's certificate must name its host in etcd.initial.cluster: %w", err)
		}
	}
	return nil
}

// defaultNames is BrokerName where the broker's own certificate has it; else the hosts of the
// brokers that its settings know of.
func defaultNames(c *config.Config, own *x509.Certificate) []string {
	if slices.Contains(own.DNSNames, BrokerName) {
		return []string{BrokerName}
	}
	machine, _ := os.Hostname() // a name less, if it fails
	self, _, _ := net.SplitHostPort(c.PeerAddr(machine))
	names := []string{self}
	for _, host := range memberHosts(c) {
		names = append(names, host)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// brokerRoots sign for brokers: the trusted authorities, or without any the top of the
// broker's own chain.
func (m *material) brokerRoots() []*x509.Certificate {
	if len(m.trusted) > 0 {
		return m.trusted
	}
	return m.own[len(m.own)-1:]
}

// take refuses material with which the others would refuse this broker, and hands the rest to
// etcd.
func (b *brokerIdentity) take(c *config.Config, m *material) error {
	for _, as := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if err := b.verify(m, m.own, as); err != nil {
			return fmt.Errorf("other brokers would refuse it: %w. It must be of a trusted authority, for serverAuth and clientAuth; "+
				"a certificate for clients only goes under listener.name.NAME.ssl.keystore.location", err)
		}
	}
	if err := cmp.Or(checkMember(c, m.pair.Leaf), b.checkAuthority(m)); err != nil {
		return err
	}
	key, err := keyPEM(m.pair.PrivateKey)
	if err != nil {
		return err
	}
	return errors.Join(b.pair.replace(append(key, certificatesPEM(m.own...)...)), b.roots.replace(certificatesPEM(m.brokerRoots()...)))
}

// verify returns nil if a chain is a broker's.
func (b *brokerIdentity) verify(m *material, chain []*x509.Certificate, as x509.ExtKeyUsage) error {
	if len(chain) == 0 {
		return errors.New("no certificate")
	}
	leaf := chain[0]
	if !slices.ContainsFunc(b.names, func(name string) bool { return leaf.VerifyHostname(name) == nil }) {
		return fmt.Errorf("certificate %.200q is not a broker's: it names none of cluster.ssl.names (%s)", leaf.Subject, strings.Join(b.names, ", "))
	}
	_, err := leaf.Verify(x509.VerifyOptions{Roots: poolOf(m.brokerRoots()), Intermediates: poolOf(chain[1:]), KeyUsages: []x509.ExtKeyUsage{as}})
	return err
}

// verifier is tls.Config.VerifyConnection, where the peer must be a broker.
func (b *brokerIdentity) verifier(as x509.ExtKeyUsage) func(tls.ConnectionState) error {
	return func(s tls.ConnectionState) error { return b.verify(b.now.Load(), s.PeerCertificates, as) }
}

func (k *Keeper) plain() bool { return k == nil || k.broker == nil }

// ForBrokers is for a server that only brokers may reach; nil without the broker's
// certificate, as are all that follow.
func (k *Keeper) ForBrokers() *tls.Config {
	if k.plain() {
		return nil
	}
	return k.broker.server(&tls.Config{MinVersion: tls.VersionTLS13, ClientAuth: tls.RequireAnyClientCert, VerifyConnection: k.broker.verifier(x509.ExtKeyUsageClientAuth)})
}

// ToBrokers is for a broker that dials another one, at whatever address.
func (k *Keeper) ToBrokers() *tls.Config {
	if k.plain() {
		return nil
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, GetClientCertificate: k.broker.clientCertificate, DynamicRecordSizingDisabled: true,
		// The verifier takes the place of the library's, whose authorities cannot change.
		InsecureSkipVerify: true, VerifyConnection: k.broker.verifier(x509.ExtKeyUsageServerAuth),
	}
}

// ForHTTP is for a server whose clients show a certificate or log in.
func (k *Keeper) ForHTTP() *tls.Config {
	switch {
	case k.plain():
		return nil
	case k.broker.source.Authorities == "": // the library would trust those of the system
		return k.broker.server(&tls.Config{})
	}
	return k.broker.server(&tls.Config{ClientAuth: tls.VerifyClientCertIfGiven})
}

// IsBroker tells whether the client of a ForHTTP connection is a broker.
func (k *Keeper) IsBroker(s *tls.ConnectionState) bool {
	return !k.plain() && s != nil && k.broker.verifier(x509.ExtKeyUsageClientAuth)(*s) == nil
}

// Principal names the client of a ForHTTP connection, as "User:…"; false if it has shown no
// certificate, or one that no rule matches.
func (k *Keeper) Principal(s *tls.ConnectionState) (string, bool) {
	if k.plain() || s == nil || len(s.VerifiedChains) == 0 {
		return "", false
	}
	who, err := k.broker.rules.identify(s)
	return who.Name, err == nil
}

// EtcdFiles names files that always have what is in use, checked and decrypted: the key with
// its chain, and the authorities. A broker's certificate has one of names.
func (k *Keeper) EtcdFiles() (pair, authorities string, names []string) {
	if k.plain() {
		return "", "", nil
	}
	return k.broker.pair.path(), k.broker.roots.path(), k.broker.names
}
