package kerberos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	gssapi "github.com/twmb/franz-go/pkg/sasl/kerberos"

	"thermocline/wal/sleep"
)

const (
	// Patience is how long a connection waits for its ticket. gokrb5 gives each KDC 5 s, by UDP and again by TCP.
	Patience = 30 * time.Second
	// pause is how long a failure stands. A client tries many times a second, and a KDC counts wrong keys against the account.
	pause = 5 * time.Second
)

// Login is who logs in to which service, and with what.
type Login struct {
	// Service is the first part of the brokers' principals.
	Service string
	// Principal may lack its realm. Without a Keytab it may be "": whoever the cache is of.
	Principal string
	// Keytab is a file. If it is "", the ticket cache is used.
	Keytab string
	// Cache is the ticket cache; "" for the usual one.
	Cache string
}

// mechanism gives connections their tickets.
type mechanism struct {
	login Login
	open  context.Context
	close context.CancelFunc

	// turn is a lock for the rest, for which a connection can stop waiting.
	turn     chan struct{}
	tgt      *tgt
	failures map[string]failure // the last, by host; "" for the TGT
}

type failure struct {
	err error
	at  time.Time
}

// Mechanism returns the login for one client. From the first connection on it renews its ticket, until the client is closed.
func (l Login) Mechanism() (sasl.Mechanism, error) {
	if l.Keytab != "" && l.Principal == "" {
		return nil, fmt.Errorf("the keytab %s needs a principal: give principal in sasl.jaas.config, or sasl.kerberos.principal", l.Keytab)
	}

	m := &mechanism{login: l, turn: make(chan struct{}, 1), failures: map[string]failure{}}
	m.open, m.close = context.WithCancel(context.Background())
	return m, nil
}

// Name implements sasl.Mechanism.
func (*mechanism) Name() string { return "GSSAPI" }

// Close implements sasl.ClosingMechanism.
func (m *mechanism) Close() { m.close() }

// Authenticate implements sasl.Mechanism.
func (m *mechanism) Authenticate(ctx context.Context, address string) (sasl.Session, []byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, Patience, errors.New(kdcAway))
	defer cancel()

	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, nil, err
	}
	host = principalHost(ctx, host)

	var session sasl.Session
	var token []byte
	err = m.inTurn(ctx, func() error {
		if !m.tgt.valid() {
			if err := m.unlessFailed("", m.refresh); err != nil {
				return err
			}
		}
		return m.unlessFailed(host, func() (err error) {
			auth := gssapi.Auth{Client: m.tgt.client, Service: m.login.Service}
			if session, token, err = auth.AsMechanism().Authenticate(ctx, net.JoinHostPort(host, port)); err != nil {
				return m.login.explain(err, m.login.Service+"/"+host)
			}
			return nil
		})
	})
	if err != nil {
		return nil, nil, Error{err}
	}
	return session, token, nil
}

// principalHost is a broker's host as its principal has it. Like Java's client, it asks DNS only about an address or a short name.
func principalHost(ctx context.Context, host string) string {
	if net.ParseIP(host) != nil {
		if names, _ := net.DefaultResolver.LookupAddr(ctx, host); len(names) > 0 {
			host = names[0]
		}
	} else if !strings.Contains(host, ".") {
		if full, _ := net.DefaultResolver.LookupCNAME(ctx, host); strings.HasPrefix(full, host+".") {
			host = full
		}
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// inTurn runs do under the lock, and waits until ctx ends at most. gokrb5 cannot be
// interrupted, so do may go on after that; it keeps the lock until it has ended.
func (m *mechanism) inTurn(ctx context.Context, do func() error) error {
	select {
	case m.turn <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	done := make(chan error, 1)
	go func() {
		done <- do()
		<-m.turn
	}()

	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// unlessFailed runs do, or gives its last failure again during the pause.
func (m *mechanism) unlessFailed(host string, do func() error) error {
	if last := m.failures[host]; last.err != nil && time.Since(last.at) < pause {
		return last.err
	}

	err := do()
	m.failures[host] = failure{err, time.Now()}
	return err
}

// refresh gets a TGT that lasts longer, if there is one. It reads all files anew: keytabs are rotated, and kinit runs again.
func (m *mechanism) refresh() error {
	conf, err := loadConfig()
	if err != nil {
		return err
	}

	var fresh *tgt
	if m.login.Keytab != "" {
		fresh, err = m.login.fromKeytab(conf)
	} else {
		fresh, err = m.login.fromCache(conf, m.tgt)
	}
	if err != nil {
		return err
	}

	if m.tgt == nil {
		go m.keepFresh(fresh.EndTime)
	} else if m.tgt != fresh {
		m.tgt.client.Destroy() // ends its renewal of other realms' tickets
	}
	m.tgt = fresh
	return nil
}

// keepFresh refreshes the TGT whenever half of its remaining time has passed. Connections may last for days,
// and a cache's ticket cannot be renewed once it has expired. A failure shows when a connection finds it so.
func (m *mechanism) keepFresh(expires time.Time) {
	for {
		wait := max(time.Until(expires)/2, time.Second)
		if time.Now().After(expires) {
			wait = time.Minute
		}
		if !sleep.For(m.open, wait) {
			return
		}

		m.turn <- struct{}{}
		_ = m.unlessFailed("", m.refresh)
		expires = m.tgt.EndTime
		<-m.turn
	}
}
