package main

import (
	"log/slog"
	"os"
	"testing"

	"thermocline/cmd/config"
)

func TestBrokersReachEachOtherPastTheProxy(t *testing.T) {
	t.Setenv("http_proxy", "http://127.0.0.1:1")
	t.Setenv("NO_PROXY", "")
	t.Setenv("no_proxy", ".example")
	c := config.Defaults()
	c.EtcdInitialCluster = "1=http://b1:2380,2=http://b2:2380,3=http://[::1]:2380"
	if err := bypassProxy(&c, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"NO_PROXY", "no_proxy"} {
		if found := os.Getenv(name); found != ".example,b1,b2,::1" {
			t.Errorf("%s: expected the operator's hosts and the members, found %q", name, found)
		}
	}
}
