package quota

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

type rig struct {
	*Meter
	t  *testing.T
	at time.Time
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, at: time.Unix(1e9, 0)}
	r.Meter = NewMeter(time.Second, 11, func() time.Time { return r.at })
	return r
}

func (r *rig) limit(entity string, rate float64) {
	e, err := ParseEntity(entity)
	if err != nil || e.String() != entity {
		r.t.Fatalf("%s is read as %v, %v", entity, e, err)
	}
	r.Set(e, Rates{Produce: rate})
}

var levels = []string{
	"user=CN%3Du%2CO%3Do,client-id=c", "user=CN%3Du%2CO%3Do,client-id=<default>", "user=CN%3Du%2CO%3Do",
	"user=<default>,client-id=c", "user=<default>,client-id=<default>", "user=<default>", "client-id=c", "client-id=<default>",
}

var client = Client{User: "CN=u,O=o", ID: "c"}

func TestWhichQuotaHoldsAndWhoSharesIt(t *testing.T) {
	for i, level := range levels {
		r := newRig(t)
		for _, later := range levels[i:] {
			r.limit(later, 1e6)
		}
		r.limit(level, 100)
		if wait := r.Charge(Produce, client, 300); wait != 2*time.Second {
			t.Errorf("%s: waits %v", level, wait)
		}
		for part, other := range map[string]Client{"user": {User: "other", ID: "c"}, "client-id": {User: client.User, ID: "other"}} {
			if shares := r.Charge(Produce, other, 0) > 0; shares == strings.Contains(level, part) {
				t.Errorf("%s, another %s: shares it: %v", level, part, shares)
			}
		}
	}
}

func TestWhoWaitsGetsTheRate(t *testing.T) {
	r := newRig(t)
	r.limit("user=<default>", 1000)
	began := r.at
	for range 1000 {
		r.at = r.at.Add(r.Charge(Produce, client, 301))
	}
	if took := r.at.Sub(began); took != 300*time.Second {
		t.Errorf("301,000 took %v", took)
	}
	r.at = r.at.Add(30 * time.Second)
	if wait := r.Charge(Produce, client, 12_000); wait != time.Second {
		t.Errorf("after a pause, expected 11 s saved up; 12 s worth wait %v", wait)
	}
}

func TestAccountsAreBounded(t *testing.T) {
	r := newRig(t)
	r.limit("client-id=<default>", 100)
	r.Charge(Produce, client, 1e9)
	var wait time.Duration
	for i := range accountsMax + 10 {
		wait = r.Charge(Produce, Client{ID: strconv.Itoa(i)}, 100)
	}
	if len(r.accounts) > accountsMax+1 || wait == 0 {
		t.Errorf("%d accounts, the last id waits %v", len(r.accounts), wait)
	}
	r.at = r.at.Add(3 * sweepEvery)
	if wait := r.Charge(Produce, client, 0); len(r.accounts) != 1 || wait != WaitMax {
		t.Errorf("expected the debtor alone to be remembered: %d accounts, he waits %v", len(r.accounts), wait)
	}
}

func TestDebtorsAreRefused(t *testing.T) {
	r := newRig(t)
	r.limit("user=<default>", 100)
	if allowed, ok := r.Allowance(Produce, client, 5000); allowed != 100 || !ok {
		t.Errorf("expected a window's worth, found %d, %v", allowed, ok)
	}
	r.Charge(Produce, client, 1300)
	if allowed, ok := r.Allowance(Produce, client, 5000); allowed != 0 || ok {
		t.Errorf("deep in debt: %d, %v", allowed, ok)
	}
	if wait, ok := r.Try(Produce, client, 100, time.Second); wait != 12*time.Second || ok {
		t.Errorf("expected a refusal that adds nothing to 12 s of debt, found %v, %v", wait, ok)
	}
}

func TestTheBrokersTroubleIsNotTheClients(t *testing.T) {
	r := newRig(t)
	r.Set(Entity{user: PartOf(nil)}, Rates{Produce: 100, RequestTime: 100})
	if wait := r.Charge(RequestTime, client, 1e9); wait != time.Second {
		t.Errorf("after a long request: waits %v", wait)
	}
	r.Charge(Produce, client, 1)
	r.at = r.at.Add(-time.Hour)
	if wait := r.Charge(Produce, client, 1); wait != 0 {
		t.Errorf("after the clock went back: waits %v", wait)
	}
}
