package embedded_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// etcd takes a new member's id from the first peer that lists the members. One that is catching up
// lists those of the past, and so gives it an id that the cluster does not have.
func TestAJoinerThatIsToldAWrongIDJoinsAgain(t *testing.T) {
	t.Parallel()
	ctx, c := bounded(t), newTrio(t)
	alone := c.member(2)
	alone.InitialCluster = map[string]string{"m3": c.addrs[2]}
	serves(ctx, t, start(ctx, t, alone))
	leader := start(ctx, t, c.member(2))
	if err := leader.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	cluster := answered(ctx, t, func(ctx context.Context) (*clientv3.MemberAddResponse, error) {
		return leader.Client().MemberAddAsLearner(ctx, []string{"http://" + c.addrs[0]})
	}).Header.ClusterId

	joiner := start(ctx, t, c.member(1)) // which first lets the learner have its turn
	var withheld atomic.Uint64
	mux := http.NewServeMux()
	mux.HandleFunc("GET /members", func(w http.ResponseWriter, r *http.Request) {
		now, err := leader.Client().MemberList(r.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		var list []map[string]any
		for _, m := range now.Members {
			id := m.ID
			if slices.Contains(m.PeerURLs, "http://"+c.addrs[1]) && joiner.MemberID() == "" {
				withheld.Store(id)
				id++
			}
			list = append(list, map[string]any{"id": id, "peerURLs": m.PeerURLs, "isLearner": m.IsLearner})
		}
		w.Header().Set("X-Etcd-Cluster-Id", fmt.Sprintf("%x", cluster))
		_ = json.NewEncoder(w).Encode(list) // or the member asks again
	})
	defer serveAt(t, c.addrs[0], mux)()

	if err := joiner.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	if first := withheld.Load(); first == 0 || joiner.MemberID() == fmt.Sprintf("%x", first) {
		t.Errorf("expected the member to be misled, and to join under a second id, found %x and %s", first, joiner.MemberID())
	}
	serves(ctx, t, joiner, leader)
}

// One peer is behind and does not list the member yet, and another cluster has the other peer's address.
func TestAnotherClusterCannotRemoveAMember(t *testing.T) {
	t.Parallel()
	ctx, c := bounded(t), newTrio(t)
	all := c.startAll(ctx, t)
	own := answered(ctx, t, func(ctx context.Context) (*clientv3.MemberListResponse, error) {
		return all[0].Client().MemberList(ctx)
	}).Header
	for _, s := range all {
		closeServer(t, s)
	}
	alone := c.member(2)
	alone.DataDir, alone.InitialCluster = t.TempDir(), map[string]string{"m3": c.addrs[2]}
	stranger := start(ctx, t, alone)
	defer closeServer(t, stranger)
	if err := stranger.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}

	var looks atomic.Int64
	enough := make(chan struct{})
	mux := http.NewServeMux()
	mux.HandleFunc("GET /members", func(w http.ResponseWriter, _ *http.Request) {
		if looks.Add(1) == 5 {
			close(enough)
		}
		w.Header().Set("X-Etcd-Cluster-Id", fmt.Sprintf("%x", own.ClusterId))
		_ = json.NewEncoder(w).Encode([]map[string]any{{"id": 3, "name": "m3", "clientURLs": []string{"http://" + c.addrs[5]}}}) // or the member asks again
	})
	defer serveAt(t, c.addrs[1], mux)()

	member := start(ctx, t, c.member(0))
	select {
	case <-enough:
	case <-member.Ready():
	case <-ctx.Done():
		t.Error(ctx.Err())
	}
	closeServer(t, member)
	if found := member.MemberID(); found != fmt.Sprintf("%x", own.MemberId) {
		t.Errorf("expected the member to keep its data and the id %x, found the id %q", own.MemberId, found)
	}
}

// serveAt puts a server that is no member at a member's address.
func serveAt(t *testing.T, addr string, handler http.Handler) (stop func()) {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(l) }() // until it is closed
	return func() { _ = server.Close() }
}
