package config

import (
	"slices"
	"strings"
	"testing"
)

func TestPortsBehindProtectedListenersAreToldOf(t *testing.T) {
	const (
		ofBroker   = "listeners=SSL://:9092 ssl.keystore.location=b.pem "
		ofListener = "listeners=SSL://:9092 listener.name.ssl.ssl.keystore.location=b.pem "
		local      = ofListener + "peer.listener=[::1]:9095 etcd.listen.client=http://localhost:2379 "
	)
	for line, want := range map[string][]string{
		"":         nil,
		ofBroker:   nil,
		ofListener: {"the embedded etcd", "peer.listener"},
		local:      {"the embedded etcd"},

		local + "etcd.listen.peer=http://127.0.0.1:2380":       nil,
		"listeners=SASL_PLAINTEXT://:9092 http.listener=:9644": {"the embedded etcd", "peer.listener", "http.listener"},
		ofBroker + "etcd.endpoints=http://e1:2379":             {"etcd.endpoints"},
		ofListener + "etcd.endpoints=https://e1:2379":          {"peer.listener"},
	} {
		given := map[string]string{"node.id": "1", "store.url": "s3://bucket?region=r"}
		if !strings.Contains(line, "etcd.endpoints") {
			given["etcd.initial.cluster"] = "1=http://b1:2380,2=http://b2:2380,3=http://b3:2380"
		}
		for _, pair := range strings.Fields(line) {
			key, value, _ := strings.Cut(pair, "=")
			given[key] = value
		}
		c, err := Load("", noEnv, given)
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		if got := Exposures(&c); !slices.EqualFunc(got, want, func(e Exposure, port string) bool { return strings.HasPrefix(e.Risk, port) }) {
			t.Errorf("%s: expected %q, found %q", line, want, got)
		}
	}
}
