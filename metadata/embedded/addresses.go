package embedded

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A member that joins finds each member's id by its resolved address. Say that pod 3 has got the former address of
// pod 1, and DNS still gives that for both. Member 3 may then take the id of member 1, and keeps it on its disk.

// checkDistinct returns an error while the names of two members, this one included, lead to one address.
func (c *Config) checkDistinct(ctx context.Context, members []*pb.Member) error {
	addrs := []string{c.InitialCluster[c.Name]}
	for _, m := range members {
		if len(m.PeerURLs) > 0 && !c.mine(m.Name, m.PeerURLs) {
			addrs = append(addrs, withoutScheme(m.PeerURLs[0]))
		}
	}

	resolved := make([]string, len(addrs))
	var lookups sync.WaitGroup
	for i, addr := range addrs {
		lookups.Go(func() { resolved[i] = resolveAsEtcd(ctx, addr) })
	}
	lookups.Wait()

	for i, address := range resolved {
		if first := slices.Index(resolved, address); first < i {
			return fmt.Errorf("expected an address for each member, found %s for both %s and %s: check DNS, if that lasts", address, addrs[first], addrs[i])
		}
	}
	return nil
}

// resolveAsEtcd prefers the first IPv4 address. It returns a host:port unchanged if that has none at all.
func resolveAsEtcd(ctx context.Context, addr string) string {
	ctx, cancel := context.WithTimeout(ctx, askMajority)
	defer cancel()

	host, port, _ := net.SplitHostPort(addr) // The look-up fails without a host.
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return addr
	}

	first4 := slices.IndexFunc(ips, func(ip netip.Addr) bool { return ip.Unmap().Is4() })
	return net.JoinHostPort(ips[max(first4, 0)].Unmap().String(), port)
}
