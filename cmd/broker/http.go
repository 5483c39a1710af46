package broker

import (
	"cmp"
	"crypto/tls"
	"errors"
	"sync"
	"time"

	"thermocline/cmd/admin"
	"thermocline/cmd/admin/gate"
	"thermocline/cmd/catalog"
	"thermocline/cmd/console/survey"
	"thermocline/cmd/observe"
)

// Admin is the process's HTTP port with the figures of its brokers.
type Admin struct {
	*admin.Server

	mu      sync.Mutex
	brokers []Running
}

// Running is what has a broker: a Service, or the Broker itself.
type Running interface{ current() *Broker }

func (b *Broker) current() *Broker { return b }

// StartAdmin listens on addr, with TLS if secure is set. ready decides /readyz; status is
// served as JSON on /status.
func StartAdmin(addr string, secure *tls.Config, ready func() error, status func() any) (*Admin, error) {
	a := &Admin{}
	s, err := admin.Start(addr, admin.Options{
		TLS: secure, Metrics: &observe.Metrics{Brokers: a.observed, Started: time.Now()}, Ready: ready, Remarks: a.remarks, Status: status,
		Rules: func() *gate.Rules {
			if b := a.speaker(); b != nil {
				return b.listeners.HTTPRules(b.settings.Values(), b.server.Guard())
			}
			return nil
		},
		Tables: func() *catalog.Source {
			if b := a.speaker(); b != nil && b.ctx.Err() == nil {
				return &catalog.Source{Bucket: b.station.Tables(), Topics: b.view, Secrets: b.lines.Secrets}
			}
			return nil
		},
		Station: func() (*survey.Station, error) {
			if b := a.speaker(); b != nil && b.ctx.Err() == nil {
				return b.station, nil
			}
			return nil, cmp.Or(ready(), errors.New("this broker is stopping"))
		},
	})
	if err != nil {
		return nil, err
	}
	a.Server = s
	return a, nil
}

// Export adds a broker's figures to what the process exports. The broker must
// have started; after Close its last figures stay.
func (a *Admin) Export(b Running) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.brokers = append(a.brokers, b)
}

// running lists the brokers as they are now.
func (a *Admin) running() (brokers []*Broker) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, b := range a.brokers {
		brokers = append(brokers, b.current())
	}
	return brokers
}

func (a *Admin) observed() (all []*observe.Broker) {
	for _, b := range a.running() {
		all = append(all, &b.observed)
	}
	return all
}

func (a *Admin) remarks() (all []string) {
	for _, b := range a.running() {
		all = append(all, b.observed.Remarks()...)
		all = append(all, b.observed.FallenBehind()...)
	}
	return all
}

// speaker is the broker that answers for the process: one in service, else one that was;
// nil before any has started.
func (a *Admin) speaker() (b *Broker) {
	for _, b = range a.running() {
		if b.ctx.Err() == nil {
			break
		}
	}
	return b
}
