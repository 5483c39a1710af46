package embedded

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// askPeer bounds asking one peer, and askPeerBytes what it may answer.
	askPeer      = time.Second
	askPeerBytes = 1 << 20
	// presentPath is where a member that has not begun says so, on its peer address.
	presentPath = "/thermocline/member"
)

// presence is what a member without data says to the others.
type presence struct {
	Name string `json:"name"`
	// Blank: it has never taken part, so that a new cluster may be founded with it.
	Blank bool `json:"blank"`
	// Members is the initial cluster that it was told.
	Members string `json:"members"`
	// Index is that of its log's last entry, if it has a log and is held back.
	Index uint64 `json:"index,omitempty"`
}

// remoteMember is a member as a peer tells of it (etcd's GET /members).
type remoteMember struct {
	ID         uint64   `json:"id"`
	PeerURLs   []string `json:"peerURLs"`
	Name       string   `json:"name"`
	ClientURLs []string `json:"clientURLs"`
	Learner    bool     `json:"isLearner"`
}

// peer is what was found at one member's address.
type peer struct {
	name, addr string
	// present is set for a member that has not begun.
	present *presence
	// cluster and members are set for one that runs etcd.
	cluster string
	members []remoteMember
	// err: nobody answers there, or something else does.
	err error
}

// String names the peer, and why it cannot be reached, if so.
func (p *peer) String() string {
	if why := unreachable(p.err); why != "" {
		return fmt.Sprintf("%s=%s (%s)", p.name, p.addr, why)
	}
	return p.name + "=" + p.addr
}

// unreachable says why a request got no response; it is empty if there was one.
func unreachable(err error) string {
	var failed *url.Error
	if !errors.As(err, &failed) {
		return ""
	}

	var lookup *net.DNSError
	var op *net.OpError
	switch {
	case errors.As(failed, &lookup):
		return "its name does not resolve: " + lookup.Err
	case errors.Is(failed, syscall.ECONNREFUSED):
		return "connection refused: its broker is down, or listens elsewhere"
	case failed.Timeout():
		return fmt.Sprintf("no response within %v: check its machine, the network to it, and DNS", askPeer)
	case errors.As(failed, &op) && op.Op == "dial":
		return op.Err.Error()
	}
	// It takes connections and cannot be spoken to: its certificates, most likely.
	return fmt.Sprintf("%v: all brokers need certificates of one authority, or none", failed.Err)
}

// answers tells that somebody uses the address.
func (p *peer) answers() bool { return p.present != nil || len(p.members) > 0 }

// look asks all other members at once, in the order of their names.
func (c *Config) look(ctx context.Context) []peer {
	var peers []peer
	for name, addr := range c.InitialCluster {
		if name != c.Name {
			peers = append(peers, peer{name: name, addr: addr})
		}
	}
	slices.SortFunc(peers, func(a, b peer) int { return strings.Compare(a.name, b.name) })
	var wg sync.WaitGroup
	for i := range peers {
		wg.Go(func() { peers[i].ask(ctx, &c.TLS) })
	}
	wg.Wait()
	return peers
}

// ask finds out who is at the peer's address.
func (p *peer) ask(ctx context.Context, t *TLS) {
	client := t.httpClient()
	client.Timeout = askPeer
	var found presence
	_, err := get(ctx, client, t.url(p.addr)+presentPath, &found)
	if err == nil {
		p.present = &found
		return
	}
	if p.err = err; errors.Is(err, errStatus) {
		p.cluster, p.err = get(ctx, client, t.url(p.addr)+"/members", &p.members)
	}
}

// errStatus: there is a server, which does not know the path.
var errStatus = errors.New("expected 200")

// errForbidden is a response that no member gives, and that stops etcd as if it were removed.
var errForbidden = errors.New("403 Forbidden")

// forbidding says at which peer's address errForbidden was found, and what to do; it is empty if at none.
func forbidding(found []peer) string {
	for i := range found {
		if p := &found[i]; errors.Is(p.err, errForbidden) {
			return fmt.Sprintf("a proxy or another server responds with %v at %s, which stops etcd: take it off that address", errForbidden, p)
		}
	}
	return ""
}

// get decodes an answer; cluster is etcd's id of it, if it is one of etcd.
func get(ctx context.Context, client *http.Client, url string, into any) (cluster string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	resp, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	if resp.StatusCode == http.StatusForbidden {
		return "", fmt.Errorf("GET %s: %w", url, errForbidden)
	}
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("GET %s: %w, found %s", url, errStatus, resp.Status)
	}
	return resp.Header.Get("X-Etcd-Cluster-Id"), json.NewDecoder(io.LimitReader(resp.Body, askPeerBytes)).Decode(into)
}

// present answers the other members on the peer address, until it is closed.
func (c *Config) present(blank bool, index uint64) (io.Closer, error) {
	l, err := listenWhenFree(func() (net.Listener, error) { return net.Listen("tcp", c.PeerAddr) })
	if err != nil {
		return nil, fmt.Errorf("etcd: the address for the other members: %w", err)
	}
	if c.TLS.Server != nil {
		l = tls.NewListener(l, c.TLS.Server)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+presentPath, func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(presence{Name: c.Name, Blank: blank, Members: c.members(), Index: index}) // or the peer asks again
	})
	srv := &http.Server{Handler: mux, ReadTimeout: askPeer, WriteTimeout: askPeer, ErrorLog: slog.NewLogLogger(c.Logger.Handler(), slog.LevelDebug)}
	go func() { _ = srv.Serve(l) }() // until it is closed
	return srv, nil
}

// members is the initial cluster as etcd writes it.
func (c *Config) members() string {
	list := make([]string, 0, len(c.InitialCluster))
	for name, addr := range c.InitialCluster {
		list = append(list, name+"="+c.TLS.url(addr))
	}
	slices.Sort(list)
	return strings.Join(list, ",")
}

// endpoints are where the member serves clients. One that listens on every
// address says no more than that: then it is the host of its peer URL.
func (m *remoteMember) endpoints() (out []string) {
	for _, raw := range m.ClientURLs {
		u, err := url.Parse(raw)
		if err != nil {
			continue
		}
		if ip := net.ParseIP(u.Hostname()); ip != nil && ip.IsUnspecified() && len(m.PeerURLs) > 0 {
			if peer, err := url.Parse(m.PeerURLs[0]); err == nil {
				u.Host = net.JoinHostPort(peer.Hostname(), u.Port())
			}
		}
		out = append(out, u.String())
	}
	return out
}
