package wire

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/wire/wiretest"
)

// Package login tests whole logins, with the real mechanisms.

func TestStrangersHaveLittleTime(t *testing.T) {
	for _, on := range []*Listener{{TLS: &tls.Config{}}, {SASL: struct{ SASL }{}}} {
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			s, began := New(testOptions()), time.Now()
			s.accept(server, on)
			if io.Copy(io.Discard, client); time.Since(began) != loginWait {
				t.Errorf("closed after %v", time.Since(began))
			}
			if s.Close(t.Context()); len(s.strangers.byHost) > 0 {
				t.Error("the stranger is remembered")
			}
		})
	}
}

func TestSaslWhereNoneIsWanted(t *testing.T) {
	c := wiretest.Dial(t, start(t, nil).addr)
	first := wiretest.Ask[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	second := wiretest.Ask[*kmsg.SASLAuthenticateResponse](c, &kmsg.SASLAuthenticateRequest{})
	if want := kerr.IllegalSaslState.Code; first.ErrorCode != want || second.ErrorCode != want {
		t.Errorf("codes %d and %d, expected %d", first.ErrorCode, second.ErrorCode, want)
	}
	wiretest.Ask[kmsg.Response](c, metadataOf(0))
}
