package quota

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// accountsMax bounds the accounts: clients choose their ids. Beyond it, all newcomers of
	// a default quota share one.
	accountsMax = 50_000
	// sweepEvery is the time between two looks for accounts that can be forgotten.
	sweepEvery = time.Minute
	// WaitMax bounds one wait, during which a connection's end is not noticed. The debt stays.
	WaitMax = 5 * time.Minute
)

// Rates are an entity's quotas by their kind; 0: none.
type Rates [kinds]float64

// Client is who is measured: a user's name without "User:", a client id, an IP address.
type Client struct{ User, ID, Host string }

// Meter has the quotas and the accounts of one broker, for any goroutine. While no quota of a
// kind is set, that kind costs an atomic load. Nil has no quotas.
type Meter struct {
	window, memory time.Duration // one window, and all
	now            func() time.Time
	set            [kinds]atomic.Int32 // how many entities have a quota of a kind

	mu       sync.Mutex
	rates    map[Entity]Rates
	accounts map[account]*Bucket
	swept    time.Time
}

type account struct {
	kind Kind
	of   Entity
}

// NewMeter returns a meter without quotas, whose accounts save up for so many windows.
func NewMeter(window time.Duration, windows int, now func() time.Time) *Meter {
	return &Meter{window: window, memory: window * time.Duration(windows), now: now, rates: map[Entity]Rates{}, accounts: map[account]*Bucket{}}
}

// Set replaces an entity's quotas.
func (m *Meter) Set(e Entity, rates Rates) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for k, before := range m.rates[e] {
		if rates[k] > 0 {
			m.set[k].Add(1)
		}
		if before > 0 {
			m.set[k].Add(-1)
		}
	}
	if m.rates[e] = rates; rates == (Rates{}) {
		delete(m.rates, e)
	}
}

// Quotas returns a copy of all that are set.
func (m *Meter) Quotas() map[Entity]Rates {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.rates)
}

// Len is the number of entities that have quotas.
func (m *Meter) Len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.rates)
}

// Measures tells whether anybody has a quota of a kind.
func (m *Meter) Measures(k Kind) bool { return m != nil && m.set[k].Load() > 0 }

// Charge takes an amount from a client's account, and returns how long it has to wait: for
// RequestTime one window at most, so that a pause of the broker's silences nobody.
func (m *Meter) Charge(k Kind, c Client, amount float64) (wait time.Duration) {
	m.with(k, c, func(b *Bucket) {
		if k == RequestTime {
			amount = min(amount, b.credit+b.rate*m.memory.Seconds())
			wait = min(b.Take(amount), m.window)
		} else {
			wait = b.Take(amount)
		}
	})
	return wait
}

// Try is Charge, unless the client has to wait for longer than patience already.
func (m *Meter) Try(k Kind, c Client, amount float64, patience time.Duration) (wait time.Duration, ok bool) {
	ok = true
	m.with(k, c, func(b *Bucket) {
		wait = b.Take(0)
		if ok = wait <= patience; ok {
			wait = b.Take(amount)
		}
	})
	return wait, ok
}

// Allowance cuts what a client wants at once down to its credit, or what a window earns, so
// that waits stay short. False: it is so deep in debt, as by connecting anew in place of
// waiting, that it gets nothing.
func (m *Meter) Allowance(k Kind, c Client, wanted int) (allowed int, ok bool) {
	allowed, ok = wanted, true
	m.with(k, c, func(b *Bucket) {
		allowed = int(min(float64(wanted), max(b.credit, b.rate*m.window.Seconds())))
		if b.Take(0) > m.memory {
			allowed, ok = 0, false
		}
	})
	return allowed, ok
}

// with calls fn with a client's account, if it has a quota.
func (m *Meter) with(k Kind, c Client, fn func(*Bucket)) {
	if !m.Measures(k) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	e, rate := m.quotaOf(k, c)
	if rate == 0 {
		return
	}
	now := m.now()
	if now.Sub(m.swept) >= sweepEvery {
		m.swept = now
		maps.DeleteFunc(m.accounts, func(_ account, b *Bucket) bool { return now.Sub(b.at) > b.Take(0)+sweepEvery })
	}
	a := account{k, e}
	for i, name := range [...]string{user: c.User, clientID: c.ID, ip: c.Host} {
		if e[i].Set {
			a.of[i] = Part{Set: true, Name: name}
		}
	}
	if len(m.accounts) >= accountsMax && m.accounts[a] == nil {
		a.of = e
	}
	b := m.accounts[a]
	if b == nil {
		// A new client id brings one window's worth, not all that can be saved up.
		if b = new(Bucket); k != Mutations {
			b.Earn(now, rate, m.window)
		}
		m.accounts[a] = b
	}
	b.Earn(now, rate, m.memory)
	fn(b)
}

// quotaOf finds the quota that holds for a client; the rate is 0 if none does.
func (m *Meter) quotaOf(k Kind, c Client) (Entity, float64) {
	choices := func(name string) [3]Part { return [...]Part{{Set: true, Name: name}, PartOf(nil), {}} }
	first, name := user, c.User
	if k == Connections {
		first, name = ip, c.Host
	}
	var e Entity
	for _, e[first] = range choices(name) {
		for _, e[clientID] = range choices(c.ID) {
			if rate := m.rates[e][k]; rate > 0 {
				return e, rate
			}
		}
	}
	return e, 0
}

// Bucket is a token bucket that may be overdrawn. The zero value is full. It has no lock.
type Bucket struct {
	credit, rate float64
	at           time.Time
}

// Earn brings the bucket up to now, at a rate a second above 0, of which it holds the worth of
// so long a time.
func (b *Bucket) Earn(now time.Time, rate float64, holds time.Duration) {
	b.credit = min(b.credit+max(now.Sub(b.at), 0).Seconds()*rate, holds.Seconds()*rate)
	b.rate, b.at = rate, now
}

// Take takes an amount after Earn, and returns the time that pays the debt, up to WaitMax, in
// the protocol's whole milliseconds.
func (b *Bucket) Take(amount float64) time.Duration {
	b.credit -= amount
	return time.Duration(min(max(-b.credit/b.rate, 0), WaitMax.Seconds()) * float64(time.Second)).Round(time.Millisecond)
}
