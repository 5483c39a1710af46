package survey

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"

	"thermocline/metadata"
	"thermocline/wal/transport"
)

// A broker without a member of the embedded etcd needs only one member's port for clients.
// So nobody notices that it reaches no other, until that one stops.
var askEtcdWithout = newQuestion("etcd without", slow, tryEtcdWithout)

// etcdLostWith describes the brokers that would lose the embedded etcd with one of its members.
func etcdLostWith(s *Station, c *Cluster, id metadata.BrokerID) (reasons []string) {
	if !slices.Contains(votersOf(c.etcdMembers), id) {
		return nil
	}

	failures, silent := askEtcdWithout.askAll(s.ctx, s, id)
	for _, from := range slices.Sorted(maps.Keys(silent)) {
		if err := silent[from]; !isUnsupported(err) && c.misses(from) {
			reasons = append(reasons, fmt.Sprintf("broker %d has not said whether it reaches etcd without it: %v", from, err))
		}
	}

	for _, from := range slices.Sorted(maps.Keys(failures)) {
		if why := failures[from]; why != "" && c.misses(from) {
			reasons = append(reasons, fmt.Sprintf("broker %d reaches no other member of the embedded etcd on the port for clients (%s)", from, why))
		}
	}
	return reasons
}

// tryEtcdWithout says why this broker reaches none of the members that remain. It is empty if it does, or has its own.
func tryEtcdWithout(s *Station, ctx context.Context, stopping metadata.BrokerID) (why string) {
	if s.o.EtcdMembers == nil {
		return ""
	}
	members := s.o.EtcdMembers()
	if slices.Contains(votersOf(members), s.o.Self) {
		return ""
	}

	ctx, cancel := context.WithTimeout(ctx, quick)
	defer cancel()

	results, dials := make(chan error, len(members)), 0
	for _, m := range members {
		if m.Broker != stopping && !m.Learner && m.ClientAddr != "" {
			dials++
			go func() { results <- tryPort(ctx, m.ClientAddr) }()
		}
	}

	for range dials {
		err := <-results
		if err == nil {
			return ""
		}
		why = max(why, err.Error()) // The same each time, or `--wait` would print it anew.
	}
	return why
}

// tryName asks the name servers as etcd does. Unlike the transport, that remembers no address.
func tryName(ctx context.Context, addr string) error {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}

	if _, err := net.DefaultResolver.LookupHost(ctx, host); err != nil {
		return fmt.Errorf("the name server (DNS) has given no address for %s within %v", host, quick)
	}
	return nil
}

// tryPort tells whether etcd could connect to a member. Its dial also finds out a silent name server for the next try.
func tryPort(ctx context.Context, addr string) error {
	conn, err := transport.DialTCP(ctx, addr)
	if err != nil {
		return err
	}
	return cmp.Or(conn.Close(), tryName(ctx, addr))
}
