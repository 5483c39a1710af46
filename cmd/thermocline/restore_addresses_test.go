package main

import (
	"context"
	"crypto/tls"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestRestoreExpectsTheCertificateOfTheAdvertisedName(t *testing.T) {
	for configured, want := range map[string]string{"": "broker.test", "other.test": "other.test"} {
		k := knocking{secure: &tls.Config{ServerName: configured}}
		client, err := kgo.NewClient(append(k.loginAt("broker.test"), kgo.SeedBrokers("127.0.0.1:0"))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(client.Close)

		secure, ok := client.OptValue(kgo.DialTLSConfig).(*tls.Config)
		if !ok || secure.ServerName != want {
			t.Errorf("expected the name %s, found %+v", want, secure)
		}
	}
}

func TestRestoreHasAResultForEveryAddressOfAName(t *testing.T) {
	ips := []string{"127.0.0.1", "::1"}
	k := knocking{lookUp: func(context.Context, string) ([]string, error) { return ips, nil }}

	if found := k.identifyAll(t.Context(), "broker..test:0"); len(found) != len(ips) {
		t.Errorf("expected %d results, found %d", len(ips), len(found))
	}
}
