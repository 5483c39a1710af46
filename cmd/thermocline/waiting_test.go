package main

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"thermocline/cmd/config"
	"thermocline/cmd/datadir"
	"thermocline/wal/sleep"
)

// A broker that is restarted after the other two were lost waits for etcd, and has not opened its log.
func TestABrokerThatWaitsForEtcdSaysSoAndCountsAsRunning(t *testing.T) {
	port := devPorts(t)
	url := func(i int) string { return fmt.Sprintf("http://127.0.0.1:%d", port+i) }
	settings := map[string]string{
		"node.id": "1", "data.dir": t.TempDir(), "store.url": "file://" + t.TempDir(),
		"etcd.initial.cluster": "1=" + url(0) + ",2=" + url(2) + ",3=" + url(3), "etcd.listen.peer": url(0), "etcd.listen.client": url(1),
	}
	c, err := config.Load("", func(string) (string, bool) { return "", false }, settings)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	log, ended := slog.New(slog.DiscardHandler), make(chan error, 1)
	p := parts{next: &successor{}}
	go func() { ended <- p.openMetadata(ctx, c, datadir.Directory{}, nil, log) }()
	defer func() { cancel(); _, _ = <-ended, p.close() }()
	for p.next.member.Load() == nil {
		if !sleep.For(ctx, waitingFirst/100) || len(ended) > 0 {
			t.Fatal("the embedded etcd has not started")
		}
	}
	if why := p.next.starting(); !strings.Contains(why.Error(), "the embedded etcd") {
		t.Errorf("expected /readyz to name what the broker waits for, found %q", why)
	}
	if _, err := survivorsMetadata(ctx, c, datadir.Directory{}, log); !strings.Contains(fmt.Sprint(err), "stop it first") {
		t.Errorf("expected the advice to stop the broker, found %v", err)
	}
}
