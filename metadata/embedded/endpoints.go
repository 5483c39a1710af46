package embedded

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// endpointsWithin bounds the question to one member.
const endpointsWithin = 2 * time.Second

// endpointsAgain is the pause between two looks for members that have yet to join.
const endpointsAgain = 2 * time.Second

// Endpoints asks the members at these peer URLs, one after the other, where clients of
// their etcd connect: for processes without a member of their own.
func Endpoints(ctx context.Context, peers []string, t TLS) ([]string, error) {
	var errs []error
	for _, peer := range peers {
		endpoints, err := endpoints(ctx, t.httpClient(), t.url(peer))
		if err == nil {
			return endpoints, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// MoreEndpoints asks again until it knows as many as there are peers, or ctx ends, and gives use
// each longer list. Members join one by one, when a cluster begins and after a recovery: who
// has heard of the first alone would lose etcd with that one.
//
// Deprecated: a Node follows the members also when they are replaced.
func MoreEndpoints(ctx context.Context, peers []string, t TLS, known []string, use func([]string)) {
	tick := time.NewTicker(endpointsAgain)
	defer tick.Stop()
	for len(known) < len(peers) {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if found, _ := Endpoints(ctx, peers, t); len(found) > len(known) {
			known = found
			use(known)
		}
	}
}

func endpoints(ctx context.Context, client *http.Client, peer string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, endpointsWithin)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(peer, "/")+"/members", nil)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var members []struct {
		Peers   []string `json:"peerURLs"`
		Clients []string `json:"clientURLs"`
	}
	if err := json.NewDecoder(http.MaxBytesReader(nil, resp.Body, 1<<20)).Decode(&members); err != nil {
		return nil, fmt.Errorf("%s has no list of members yet", req.URL) // as while a cluster begins
	}
	var found []string
	for _, m := range members {
		for _, client := range m.Clients {
			if at := reachable(client, m.Peers); at != "" && !slices.Contains(found, at) {
				found = append(found, at)
			}
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("%s names no address for clients", req.URL)
	}
	return found, nil
}

// reachable is a member's client URL, with the host of its peer URL where it listens on
// all of its machine's addresses.
func reachable(client string, peers []string) string {
	u, err := url.Parse(client)
	if err != nil || u.Host == "" {
		return ""
	}
	if ip := net.ParseIP(u.Hostname()); ip == nil || !ip.IsUnspecified() {
		return client
	}
	for _, p := range peers {
		if at, err := url.Parse(p); err == nil && at.Hostname() != "" {
			u.Host = net.JoinHostPort(at.Hostname(), u.Port())
			return u.String()
		}
	}
	return ""
}
