package embedded

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"syscall"
	"testing"
	"time"

	"thermocline/localstack/ports"
)

func TestALossIsAdvisedOnlyWhenAllHaveAnswered(t *testing.T) {
	failing := func(err error) peer { return peer{err: &url.Error{Op: "Get", Err: err}} }
	dialing := func(err error) peer { return failing(&net.OpError{Op: "dial", Err: err}) }

	for want, third := range map[string]peer{
		"m3=b3:1 (its name does not resolve: no such host)": dialing(&net.DNSError{Err: "no such host"}),
		"m3=b3:1 (connection refused":                       dialing(syscall.ECONNREFUSED),
		"m3=b3:1 (no route to host)":                        dialing(syscall.EHOSTUNREACH),
		"m3=b3:1 (no response within 1s":                    failing(context.DeadlineExceeded),
		"certificates of one authority":                     failing(x509.UnknownAuthorityError{}),
		"m3=b3:1 (a member of another cluster":              {members: []remoteMember{{}}},
		"It starts after m3":                                {present: &presence{Index: 9}},
		"--accept-loss":                                     {present: &presence{Index: 8}},
	} {
		third.name, third.addr = "m3", "b3:1"
		second := peer{name: "m2", present: &presence{Index: 5}}

		said := heldBack(5, 9, []peer{second, third}).Error()
		if !strings.Contains(said, want) || strings.Contains(said, "--accept-loss") != (want == "--accept-loss") {
			t.Errorf("expected %q and no other advice, found %q", want, said)
		}
	}
}

// A member that has started and has yet to elect responds to no client. It must not keep a member
// from an older copy from hearing the third, or the first two elect each other.
func TestASilentMemberDoesNotHideWhatAnotherHasCommitted(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	port, err := ports.Take(2)
	if err != nil {
		t.Fatal(err)
	}
	addr := func(port int) string { return (&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port}).String() }

	third, err := Start(ctx, Config{Name: "m3", DataDir: t.TempDir(), PeerAddr: addr(port), ClientAddr: addr(port + 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = third.Close() }()
	if err := third.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	cluster, index := third.Committed()

	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = silent.Close() }()
	mux := http.NewServeMux()
	mux.HandleFunc("/members", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Etcd-Cluster-Id", cluster)
		_ = json.NewEncoder(w).Encode([]remoteMember{{Name: "m1", ClientURLs: []string{"http://" + silent.Addr().String()}}})
	})
	first := httptest.NewServer(mux)
	defer first.Close()

	members := map[string]string{"m1": first.Listener.Addr().String(), "m2": "127.0.0.1:0", "m3": addr(port)}
	second := &Server{c: Config{Name: "m2", InitialCluster: members}, memory: &memory{Cluster: cluster}}
	for second.committed(ctx) < index { // on a busy machine the third may miss its own deadline
		if ctx.Err() != nil {
			t.Fatalf("expected to learn of index %d", index)
		}
	}
}
