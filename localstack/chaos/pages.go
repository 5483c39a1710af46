package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"thermocline/cmd/observe"
)

// What brokers say on their HTTP port.

const (
	// pageWithin keeps a broker that hangs from hanging a look.
	pageWithin = 5 * time.Second
	// glanceWithin bounds a look that may be left out.
	glanceWithin = time.Second
)

// HTTP is a broker's HTTP address.
func (w *World) HTTP(broker int) string {
	if w.authorities == 0 {
		return w.Cluster.HTTP(broker)
	}
	return strings.Replace(w.Cluster.HTTP(broker), "http:", "https:", 1)
}

// page fetches one. Any status but 200 is an error.
func (w *World) page(ctx context.Context, broker int, path string) (string, error) {
	return fetch(ctx, w.client, w.HTTP(broker)+path)
}

func fetch(ctx context.Context, client *http.Client, url string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	resp, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer func() { _ = resp.Body.Close() }()

	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, resp.Status, strings.TrimSpace(string(body)))
	}
	return string(body), err
}

func (w *World) status(ctx context.Context, broker int) (observe.Status, error) {
	var s observe.Status
	body, err := w.page(ctx, broker, "/status")
	if err == nil {
		err = json.Unmarshal([]byte(body), &s)
	}
	return s, err
}

// ready is nil if a broker's /readyz says so.
func (w *World) ready(ctx context.Context, broker int) error {
	_, err := w.page(ctx, broker, "/readyz")
	return err
}

func (w *World) awaitReady(ctx context.Context, broker int) error {
	return await(ctx, fmt.Sprintf("broker %d is ready", broker+1), func() error {
		if err := w.checkStarted(ctx); err != nil {
			return verdict{err}
		}
		return w.ready(ctx, broker)
	})
}

// shardsOfOthers are the replicas of all other brokers that respond at once.
func (w *World) shardsOfOthers(ctx context.Context, broker int) (replicas []observe.ShardStatus) {
	for _, other := range w.members {
		if other == broker {
			continue
		}
		glance, cancel := context.WithTimeout(ctx, glanceWithin)
		s, _ := w.status(glance, other) // one that is hurt tells nothing
		cancel()
		replicas = append(replicas, s.Shards...)
	}
	return replicas
}

// commits are Raft's commit indexes, by shard.
type commits map[uint32]uint64

// RestartBroker starts a broker again, and notes what it must have once it is ready.
func (w *World) RestartBroker(broker int) error {
	before := commits{}
	for _, s := range w.shardsOfOthers(context.Background(), broker) {
		before[s.Shard] = max(before[s.Shard], s.Commit)
	}
	w.owed[broker] = before

	return w.Cluster.RestartBroker(broker)
}

// checkStarted fails if a broker says that it is ready, and lacks what was committed before it started.
// Logs only grow, so no delay between the looks can make it fail.
func (w *World) checkStarted(ctx context.Context) (found error) {
	for broker, before := range w.owed {
		if w.ready(ctx, broker) != nil {
			continue
		}
		own, err := w.status(ctx, broker)
		if err != nil {
			continue
		}
		delete(w.owed, broker)

		for _, s := range own.Shards {
			has := max(s.LastIndex, s.Applied)
			if s.Failed == "" && has < before[s.Shard] && w.votes(ctx, broker, own.Replica, s.Shard) {
				found = errors.Join(found, fmt.Errorf("broker %d says that it is ready, and its log of shard %d ends at %d: %d was committed before it started",
					broker+1, s.Shard, has, before[s.Shard]))
			}
		}
	}
	return found
}

// votes tells whether a shard's leader counts on a broker's replica. One that comes or goes may lag.
func (w *World) votes(ctx context.Context, broker int, replica string, shard uint32) bool {
	return slices.ContainsFunc(w.shardsOfOthers(ctx, broker), func(s observe.ShardStatus) bool {
		listed := slices.ContainsFunc(s.Voters, func(v observe.ReplicaStatus) bool { return v.Replica == replica })
		return s.Shard == shard && s.Serving && s.Replacing == nil && listed
	})
}
