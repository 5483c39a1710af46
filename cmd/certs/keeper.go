package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/cmd/config"
	"thermocline/wal/sleep"
)

const (
	// lookEvery is the pause between readings of the files. Their contents are compared:
	// times and events miss the links that Kubernetes swaps.
	lookEvery = time.Second
	// warnBefore its end a certificate is told of, once in warnEvery.
	warnBefore = 30 * 24 * time.Hour
	warnEvery  = 24 * time.Hour
)

// Keeper has the certificates of one broker, and follows their files with a goroutine that
// Close ends. A nil Keeper has none. It is safe for concurrent use.
type Keeper struct {
	log       *slog.Logger
	all       []*followed
	broker    *brokerIdentity // nil where the brokers' own traffic is plain
	listeners map[string]Listener
	misnamed  []error
	etcd      *tls.Config

	// looking is held while the files are read. closed tells that nothing may be taken from them any more.
	looking sync.Mutex
	closed  bool

	stop context.CancelFunc
	work sync.WaitGroup
}

// followed is the last material of a Source that was fit for use.
type followed struct {
	use    string // "broker", "etcd", or a listener's name
	source Source
	adopt  func(*material) error // if set, has the last word on new material
	now    atomic.Pointer[material]
	// trouble is why what the files have now is not in use.
	trouble atomic.Pointer[error]
}

// Open reads all certificates that a broker's settings name, and checks that they are fit for
// their use. It returns nil if there are none.
func Open(c *config.Config, log *slog.Logger) (*Keeper, error) {
	ctx, stop := context.WithCancel(context.Background())
	k := &Keeper{log: log, listeners: map[string]Listener{}, stop: stop}
	var err error
	for _, open := range []func(*config.Config) error{k.openBroker, k.openListeners, k.openEtcd} {
		if err = open(c); err != nil {
			break
		}
	}
	if err != nil || len(k.all) == 0 {
		k.Close()
		return nil, err
	}
	k.work.Go(func() { k.run(ctx) })
	return k, nil
}

// Close stops following the files. Close the embedded etcd first.
func (k *Keeper) Close() {
	if k == nil {
		return
	}
	k.stop()
	k.work.Wait()

	k.looking.Lock()
	defer k.looking.Unlock()
	k.closed = true
	if k.broker != nil {
		k.broker.pair.close()
		k.broker.roots.close()
	}
}

// follow reads a source for the first time, unless another use has the same.
func (k *Keeper) follow(use string, s Source, adopt func(*material) error) (*followed, error) {
	if i := slices.IndexFunc(k.all, func(f *followed) bool { return f.source == s }); i >= 0 {
		return k.all[i], nil
	}
	f := &followed{use: use, source: s, adopt: adopt}
	k.all = append(k.all, f)
	_, err := f.reload()
	return f, err
}

func (f *followed) reload() (changed bool, err error) {
	c, err := f.source.read()
	if old := f.now.Load(); err != nil || old != nil && old.contents == c {
		return false, err
	}
	m, err := f.source.parse(c)
	if err != nil {
		return false, err
	}
	if err := f.checkDates(m); err != nil {
		return false, err
	}
	if f.adopt != nil {
		if err := f.adopt(m); err != nil {
			return false, err
		}
	}
	f.now.Store(m)
	return true, nil
}

func (f *followed) checkDates(m *material) error {
	if leaf, now := m.pair.Leaf, time.Now(); leaf != nil && (now.After(leaf.NotAfter) || now.Before(leaf.NotBefore)) {
		return fmt.Errorf("%s has expired or is not valid yet (%s to %s): renew it, or set the clock",
			shown(f.source.Chain), leaf.NotBefore.Format(time.RFC3339), leaf.NotAfter.Format(time.RFC3339))
	}
	return nil
}

// clientCertificate is tls.Config.GetClientCertificate.
func (f *followed) clientCertificate(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	return &f.now.Load().pair, nil
}

// server returns base, with the certificate and authorities of each handshake's time.
func (f *followed) server(base *tls.Config) *tls.Config {
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		m, c := f.now.Load(), base.Clone()
		c.Certificates, c.ClientCAs = []tls.Certificate{m.pair}, m.pool
		c.SessionTicketsDisabled, c.DynamicRecordSizingDisabled = true, true
		return c, nil
	}}
}

func (k *Keeper) run(ctx context.Context) {
	tick := sleep.NewTicker(lookEvery)
	defer tick.Stop()
	var said []string
	for at := time.Now(); ; {
		if now := k.Remarks(); !slices.Equal(now, said) || time.Since(at) >= warnEvery {
			said, at = now, time.Now()
			for _, remark := range now {
				k.log.Warn(remark)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			k.look()
		}
	}
}

// Reload reads the files now, and returns why some of them are not in use, or no longer valid.
func (k *Keeper) Reload() error {
	if k == nil {
		return nil
	}

	k.look()
	for _, f := range k.all {
		if why := f.trouble.Load(); why != nil {
			return *why
		}
		if err := f.checkDates(f.now.Load()); err != nil {
			return err
		}
	}
	return nil
}

func (k *Keeper) look() {
	k.looking.Lock()
	defer k.looking.Unlock()
	if k.closed {
		return
	}

	for _, f := range k.all {
		changed, err := f.reload()
		if err != nil {
			f.trouble.Store(&err)
			continue
		}
		if f.trouble.Store(nil); changed {
			k.log.Info("reloaded the TLS certificates", "of", f.use)
		}
	}
}

// Expiry is when a certificate stops being accepted.
type Expiry struct {
	// Use is "broker", "etcd", or the name of a listener with a certificate of its own.
	Use string
	// Subject is of the first in its chain to end, which may be the authority.
	Subject string
	At      time.Time
}

// Expiries lists those of the certificates in use.
func (k *Keeper) Expiries() (all []Expiry) {
	if k == nil {
		return nil
	}
	byEnd := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	for _, f := range k.all {
		m := f.now.Load()
		if len(m.own) == 0 {
			continue
		}
		chain, top := slices.Clone(m.own), m.own[len(m.own)-1]
		issuers := slices.DeleteFunc(slices.Clone(m.trusted), func(c *x509.Certificate) bool { return !slices.Equal(c.RawSubject, top.RawIssuer) })
		if len(issuers) > 0 {
			chain = append(chain, slices.MaxFunc(issuers, byEnd))
		}
		first := slices.MinFunc(chain, byEnd)
		all = append(all, Expiry{f.use, first.Subject.String(), first.NotAfter})
	}
	return all
}

// Remarks are what the operator has to see to: certificates that end within 30 days, and
// new files that are of no use.
func (k *Keeper) Remarks() (all []string) {
	if k == nil {
		return nil
	}
	for _, e := range k.Expiries() {
		if time.Until(e.At) < warnBefore {
			all = append(all, fmt.Sprintf("certificate %s (%s) expires at %s: put a new one into its file (thermocline certs renew); no restart is needed",
				e.Subject, e.Use, e.At.UTC().Format(time.RFC3339)))
		}
	}
	for _, f := range k.all {
		switch why := f.trouble.Load(); {
		case why == nil:
		case errors.Is(*why, errNeedsRestart):
			all = append(all, fmt.Sprintf("the previous certificates (%s) stay in use: %v", f.use, *why))
		default:
			all = append(all, fmt.Sprintf("the previous certificates (%s) stay in use, and the next start would fail: %v", f.use, *why))
		}
	}
	if k.broker != nil && k.broker.awaitsRestart() {
		all = append(all, "a new certificate authority is trusted, and the embedded etcd reads it only at the start: restart this broker, while all others run, before the certificates are switched")
	}
	return all
}

// openEtcd prepares for an etcd that is not this broker's own member: with etcd.ssl.*, or
// else as a broker where etcd.endpoints say https.
func (k *Keeper) openEtcd(c *config.Config) error {
	both := c.Get("etcd.ssl.keystore.location")
	s := Source{Key: both, Chain: both, Authorities: c.Get("etcd.ssl.truststore.location")}
	plain := slices.ContainsFunc(c.EtcdEndpoints, func(e string) bool { return !strings.HasPrefix(e, "https://") })
	switch {
	case len(c.EtcdEndpoints) == 0:
		k.etcd = k.ToBrokers()
		return nil
	case plain && s != Source{}:
		return fmt.Errorf("etcd.ssl.* is set, and etcd.endpoints are %s: begin each with https://", strings.Join(c.EtcdEndpoints, ","))
	case s == Source{} && k.broker == nil:
		return nil
	case plain:
		k.log.Warn("the brokers use TLS, but connect to etcd without it: anyone who can reach etcd can create users. Write https:// in etcd.endpoints")
		return nil
	case s == Source{}:
		s = k.broker.source
	}
	f, err := k.follow("etcd", s, nil)
	if err != nil {
		return fmt.Errorf("etcd.ssl: %w", err)
	}
	k.etcd = &tls.Config{RootCAs: f.now.Load().pool, GetClientCertificate: f.clientCertificate}
	return nil
}

// ToEtcd is for the connection to etcd; nil: it needs nothing of ours.
func (k *Keeper) ToEtcd() *tls.Config {
	if k == nil {
		return nil
	}
	return k.etcd
}
