package wire

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/audit"
	"thermocline/ingest/quota"
)

// Meter counts one request against its sender's quotas.
//
// A request is served although its sender is beyond a quota. Its answer tells how long he has to
// wait, and for so long nothing more is read of the connection (KIP-219).
type Meter struct {
	// Throttle mutes the connection for so long once the answer leaves, and is told
	// in it.
	Throttle time.Duration

	sender   *Sender
	handling time.Time // since when the reader works for the request; see Working
}

// requestWork is charged for each request beside what is measured: two system calls, and
// handing it from goroutine to goroutine.
const requestWork = 20 * time.Microsecond

func (m *Meter) client() quota.Client {
	return quota.Client{User: strings.TrimPrefix(m.sender.Principal.Name, "User:"), ID: m.sender.ClientID, Host: m.sender.ClientHost()}
}

// Charge counts an amount against a quota of the sender's, and throttles the request by what he
// owes. It is for whoever is going to answer, before he does.
func (m *Meter) Charge(k quota.Kind, amount float64) {
	if quotas := m.sender.conn.srv.o.Quotas; quotas.Measures(k) {
		m.throttle(quotas.Charge(k, m.client(), amount))
	}
}

func (m *Meter) throttle(wait time.Duration) {
	if wait > 0 {
		m.Throttle = max(m.Throttle, wait)
		m.sender.conn.mute(wait) // at once: further requests do not wait for this one's answer
	}
}

// Afford is Charge, unless the sender owes more than the longest wait pays, as by connecting anew
// in place of waiting. Then he is throttled, nothing is counted, and he is to be refused. A lower
// bound would hit clients that do wait, and are many on one account.
func (m *Meter) Afford(k quota.Kind, amount float64) bool {
	quotas := m.sender.conn.srv.o.Quotas
	if !quotas.Measures(k) {
		return true
	}
	wait, ok := quotas.Try(k, m.client(), amount, quota.WaitMax-time.Millisecond)
	m.throttle(wait)
	return ok
}

// Allowance is quota.Meter.Allowance for the sender.
func (m *Meter) Allowance(k quota.Kind, wanted int) (allowed int, ok bool) {
	if quotas := m.sender.conn.srv.o.Quotas; quotas.Measures(k) {
		return quotas.Allowance(k, m.client(), wanted)
	}
	return wanted, true
}

// Mutate counts partitions that are about to be created or deleted, from any goroutine; a Charge
// of nothing tells the time. refusable: the request's version lets it be refused while in
// debt (KIP-599).
func (m *Meter) Mutate(partitions int, refusable bool) error {
	patience := quota.WaitMax
	if refusable {
		patience = 0
	}
	if _, ok := m.sender.conn.srv.o.Quotas.Try(quota.Mutations, m.client(), float64(partitions), patience); !ok {
		return kerr.ThrottlingQuotaExceeded
	}
	return nil
}

// Working begins a stretch of work for the request that waits for nothing, and Worked ends it:
// it counts against request_percentage. Decoding, the handler's time on the reader and the
// writer's are counted without that. No clock is read while nobody has such a quota.
func (m *Meter) Working() (since time.Time) {
	if m.sender.conn.srv.o.Quotas.Measures(quota.RequestTime) && !greeting(m.sender.api.Key) {
		return time.Now()
	}
	return since
}

// Worked: see Working. The sender's next request is throttled by it.
func (m *Meter) Worked(since time.Time) {
	if !since.IsZero() {
		m.sender.conn.srv.o.Quotas.Charge(quota.RequestTime, m.client(), percent(time.Since(since)))
	}
}

// Waiting ends what is counted of the handler's time: from here on it may wait for others. It
// is called on the reader.
func (m *Meter) Waiting() {
	m.Worked(m.handling)
	m.handling = time.Time{}
}

func percent(d time.Duration) float64 { return 100 * d.Seconds() }

// inheritDebt holds a connection's first request back for what its sender owes of
// request_percentage, one window at most: who connects anew waits as if he had stayed.
func (c *reader) inheritDebt(r *Request) error {
	if c.charged || r.handling.IsZero() {
		return nil
	}
	c.charged = true
	c.mute(c.srv.o.Quotas.Charge(quota.RequestTime, r.client(), 0))
	r.Waiting()
	err := c.pause()
	r.handling = r.Working()
	return err
}

// handle runs the request's handler.
func (c *reader) handle(r *Request) {
	if !r.handling.IsZero() {
		r.Charge(quota.RequestTime, percent(requestWork))
	}
	if audit.Concerns(r.Message) {
		r.unaudited.Store(new(r.Message))
	}
	r.api.Handle(r)
	r.Message = nil // the answer may wait for minutes behind others
	r.Waiting()
}

// mute has nothing read for so long, at least.
func (c *conn) mute(d time.Duration) {
	until := int64(time.Since(c.opened) + d)
	for was := c.muted.Load(); was < until && !c.muted.CompareAndSwap(was, until); {
		was = c.muted.Load()
	}
}
