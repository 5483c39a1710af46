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

// pages reads them, and holds a broker's "ready" against what it lacks.
type pages struct {
	w      *World
	client *http.Client
	// owed has, for each broker that has yet to be ready after a start, what was committed before.
	owed map[int]commits
}

// HTTP is a broker's HTTP address.
func (w *World) HTTP(broker int) string {
	if w.certs.authorities == 0 {
		return w.Cluster.HTTP(broker)
	}
	return strings.Replace(w.Cluster.HTTP(broker), "http:", "https:", 1)
}

// page fetches one. Any status but 200 is an error.
func (p *pages) page(ctx context.Context, broker int, path string) (string, error) {
	return fetch(ctx, p.client, p.w.HTTP(broker)+path)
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

func (p *pages) status(ctx context.Context, broker int) (observe.Status, error) {
	var s observe.Status
	body, err := p.page(ctx, broker, "/status")
	if err == nil {
		err = json.Unmarshal([]byte(body), &s)
	}
	return s, err
}

// ready is nil if a broker's /readyz says so.
func (p *pages) ready(ctx context.Context, broker int) error {
	_, err := p.page(ctx, broker, "/readyz")
	return err
}

func (p *pages) awaitReady(ctx context.Context, broker int) error {
	return await(ctx, fmt.Sprintf("broker %d is ready", broker+1), func() error {
		if err := p.checkStarted(ctx); err != nil {
			return verdict{err}
		}
		return p.ready(ctx, broker)
	})
}

// shardsOfOthers are the replicas of all other brokers that respond at once.
func (p *pages) shardsOfOthers(ctx context.Context, broker int) (replicas []observe.ShardStatus) {
	for _, other := range p.w.members {
		if other == broker {
			continue
		}
		glance, cancel := context.WithTimeout(ctx, glanceWithin)
		s, _ := p.status(glance, other) // one that is hurt tells nothing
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
	for _, s := range w.pages.shardsOfOthers(context.Background(), broker) {
		before[s.Shard] = max(before[s.Shard], s.Commit)
	}
	w.pages.owed[broker] = before

	return w.Cluster.RestartBroker(broker)
}

// checkStarted fails if a broker says that it is ready, and lacks what was committed before it started.
// Logs only grow, so no delay between the looks can make it fail.
func (p *pages) checkStarted(ctx context.Context) (found error) {
	for broker, before := range p.owed {
		if p.ready(ctx, broker) != nil {
			continue
		}
		own, err := p.status(ctx, broker)
		if err != nil {
			continue
		}
		delete(p.owed, broker)

		for _, s := range own.Shards {
			has := max(s.LastIndex, s.Applied)
			if s.Failed == "" && has < before[s.Shard] && p.votes(ctx, broker, own.Replica, s.Shard) {
				found = errors.Join(found, fmt.Errorf("broker %d says that it is ready, and its log of shard %d ends at %d: %d was committed before it started",
					broker+1, s.Shard, has, before[s.Shard]))
			}
		}
	}
	return found
}

// votes tells whether a shard's leader counts on a broker's replica. One that comes or goes may lag.
func (p *pages) votes(ctx context.Context, broker int, replica string, shard uint32) bool {
	return slices.ContainsFunc(p.shardsOfOthers(ctx, broker), func(s observe.ShardStatus) bool {
		listed := slices.ContainsFunc(s.Voters, func(v observe.ReplicaStatus) bool { return v.Replica == replica })
		return s.Shard == shard && s.Serving && s.Replacing == nil && listed
	})
}

func (p *pages) whole(broker int) error {
	if p.w.ended(broker) {
		return errors.New("it has ended by itself")
	}
	s, err := p.status(context.Background(), broker)
	if err != nil {
		return err
	}
	if s.Ready != "yes" {
		return errors.New(s.Ready)
	}
	for _, shard := range s.Shards {
		if shard.Replacing != nil && len(p.w.members) == founders { // among more, replicas move for balance
			return fmt.Errorf("the replicas of shard %d are changing: %+v", shard.Shard, *shard.Replacing)
		}
	}
	return errors.Join(p.expect(broker, 0, "thermocline_partitions_underreplicated"), p.expect(broker, 1, "thermocline_metadata_healthy"))
}

// expect is nil if a broker's Metric has that value.
func (p *pages) expect(broker int, want float64, name string, labels ...string) error {
	got, err := p.w.Metric(broker, name, labels...)
	if err == nil && got != want {
		err = fmt.Errorf("%s%v: expected %v, found %v", name, labels, want, got)
	}
	return err
}

// leads tells whether a broker says that it leads a shard.
func (p *pages) leads(broker int) bool {
	n, _ := p.w.Metric(broker, "thermocline_shard_leader")
	return n > 0
}
