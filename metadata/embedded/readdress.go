package embedded

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/storage/schema"
)

// newAddresses maps the names of members to the addresses that this one is to dial in place of those
// in its database. A member that has moved tells the others, who then reach it; but when all have
// moved, none reaches any. So one that has moved takes the others to have moved as well, where its
// settings say so and they are not found where they were.
func (c *Config) newAddresses(ctx context.Context, m *memory) map[string]string {
	if !m.log {
		return nil
	}
	stored := storedAddresses(c.DataDir)
	if was := stored[c.Name]; was == "" || was == c.InitialCluster[c.Name] || len(stored) == 1 {
		return nil
	}
	configured := slices.Collect(maps.Values(c.InitialCluster))
	var former []*peer
	var wg sync.WaitGroup
	for name, was := range stored {
		if now := c.InitialCluster[name]; name != c.Name && now != "" && now != was {
			p := &peer{name: name, addr: was}
			if former = append(former, p); !slices.Contains(configured, was) { // else another member has it now
				wg.Go(func() { p.ask(ctx, &c.TLS) })
			}
		}
	}
	wg.Wait()
	moved := map[string]string{}
	for _, p := range former {
		if p.cluster != m.Cluster || len(p.members) == 0 {
			moved[p.name] = c.InitialCluster[p.name]
		}
	}
	if len(moved) > 0 {
		moved[c.Name] = c.InitialCluster[c.Name]
		c.Logger.Warn("etcd: several members have new addresses, which are taken from etcd.initial.cluster", "before", stored, "now", moved)
	}
	return moved
}

// storedAddresses maps names to host:port, as the database of a member that does not run has them.
func storedAddresses(dir string) map[string]string {
	var members []remoteMember
	whole := readDatabase(dir, func(tx *bbolt.Tx) error {
		bucket := tx.Bucket(schema.Members.Name())
		if bucket == nil {
			return nil
		}
		return bucket.ForEach(func(_, row []byte) error {
			members = append(members, remoteMember{})
			return json.Unmarshal(row, &members[len(members)-1])
		})
	})
	if !whole {
		return nil
	}
	return voters(members)
}
