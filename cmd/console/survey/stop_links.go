package survey

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"thermocline/metadata"
)

// Followers do not talk to each other, so nobody notices that the link between them is broken. Let broker 4
// lead a shard with followers on 5 and 6. All are in sync, but without 4 there is a leader only if 5 and 6
// reach each other. So before a stop, the brokers try the links that they would need.

// paddingBytes is more than a jumbo frame, so that a wrong MTU shows.
const paddingBytes = 16 << 10

// neededLinks lists, by broker, the brokers that it must reach.
type neededLinks struct {
	Peers map[metadata.BrokerID][]metadata.BrokerID `json:"peers"`
	// Etcd are the brokers that must also reach each other's member of the embedded etcd.
	Etcd []metadata.BrokerID `json:"etcd"`
}

var (
	askPing  = newQuestion("ping", quick, func(*Station, context.Context, string) bool { return true })
	askLinks = newQuestion("links", slow, tryLinks)
)

// linksNeededWithout has the links between the other members of each Raft group that a broker is in.
func linksNeededWithout(c *Cluster, id metadata.BrokerID) neededLinks {
	needed := neededLinks{Peers: map[metadata.BrokerID][]metadata.BrokerID{}}

	var groups [][]metadata.BrokerID
	for _, s := range c.Shards {
		groups = append(groups, brokersOf(s))
	}
	if voters := votersOf(c.etcdMembers); slices.Contains(voters, id) {
		needed.Etcd = voters
		groups = append(groups, voters)
	}

	for _, group := range groups {
		if !slices.Contains(group, id) {
			continue
		}
		for _, from := range group {
			for _, to := range group {
				if from != to && from != id && to != id && !slices.Contains(needed.Peers[from], to) {
					needed.Peers[from] = append(needed.Peers[from], to)
				}
			}
		}
	}
	return needed
}

// brokenLinks has the brokers try links, and describes those that fail. A release before 0.4.0 tries none of its own.
func brokenLinks(s *Station, needed neededLinks) (reasons []string) {
	if len(needed.Peers) == 0 {
		return nil
	}
	failures, silent := askLinks.askAll(s.ctx, s, needed)

	for _, id := range slices.Sorted(maps.Keys(needed.Peers)) {
		reasons = append(reasons, failures[id]...)
		if err := silent[id]; err != nil && !isUnsupported(err) {
			reasons = append(reasons, fmt.Sprintf("broker %d has not said whether it reaches the others: %v", id, err))
		}
	}
	return reasons
}

// tryLinks tries this broker's links, all at once.
func tryLinks(s *Station, ctx context.Context, needed neededLinks) []string {
	ctx, cancel := context.WithTimeout(ctx, quick)
	defer cancel()

	peers := needed.Peers[s.o.Self]
	failures := make([]string, len(peers))

	var all sync.WaitGroup
	for i, peer := range peers {
		all.Go(func() {
			err := ping(ctx, s, peer)
			if err == nil && slices.Contains(needed.Etcd, s.o.Self) && slices.Contains(needed.Etcd, peer) {
				err = dialEtcd(ctx, s, peer)
			}
			if err != nil {
				failures[i] = fmt.Sprintf("broker %d does not reach broker %d, which it would need then (%v)", s.o.Self, peer, err)
			}
		})
	}
	all.Wait()

	return slices.DeleteFunc(failures, func(failure string) bool { return failure == "" })
}

func ping(ctx context.Context, s *Station, peer metadata.BrokerID) error {
	row := s.o.View.Cluster().Broker(peer)
	if row == nil {
		return fmt.Errorf("the address of broker %d is unknown", peer)
	}

	// An older release refuses the request, but only after all of it has arrived.
	_, err := askPing.ask(ctx, s, row, strings.Repeat(" ", paddingBytes))
	if isUnsupported(err) {
		return nil
	}
	return err
}

func dialEtcd(ctx context.Context, s *Station, peer metadata.BrokerID) error {
	if s.o.EtcdMembers == nil {
		return nil
	}

	for _, member := range s.o.EtcdMembers() {
		if member.Broker != peer {
			continue
		}

		if err := tryPort(ctx, member.Addr); err != nil {
			return fmt.Errorf("its etcd: %w", err)
		}
		return nil
	}
	return nil
}
