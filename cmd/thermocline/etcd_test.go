package main

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/cmd/config"
	"thermocline/cmd/datadir"
	"thermocline/metadata"
	"thermocline/metadata/embedded"
)

// A broker without a member that starts while the embedded etcd is founded hears of the first
// member alone. It must not lose the metadata with that one.
func TestMembersThatJoinLaterAreUsed(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	second, err := embedded.Start(ctx, embedded.Config{DataDir: t.TempDir(), ClientAddr: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	if err := second.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	var joined atomic.Bool
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		members := []string{`{"clientURLs": ["http://127.0.0.1:1"]}`} // which has died since
		if joined.Load() {
			members = append(members, fmt.Sprintf(`{"clientURLs": ["http://%s"]}`, second.Endpoint()))
		}
		fmt.Fprintf(w, "[%s]", strings.Join(members, ","))
	}))
	defer peer.Close()

	var p parts
	defer p.close()
	log := slog.New(slog.DiscardHandler)
	c := config.Config{Role: config.Reader, NodeID: 4, EtcdInitialCluster: "1=http://127.0.0.1:1,2=" + peer.URL + ",3=http://127.0.0.1:2"}
	if err := p.openMetadata(ctx, c, datadir.Directory{}, nil, log); err != nil {
		t.Fatal(err)
	}
	joined.Store(true)
	err = metadata.Retry(ctx, log, func(ctx context.Context) error {
		_, err := p.metadata.List(ctx, "")
		return err
	})
	if err != nil {
		t.Errorf("the member that has joined is not used: %v", err)
	}
}
