package embedded

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.uber.org/zap"
)

// newAddresses maps the names of members to the addresses that this one is to dial in place of those
// in its database. A member that has moved tells the others, who then reach it; but when all have
// moved, none reaches any. So one that has moved takes the others to have moved as well, where its
// settings say so and they are not found where they were.
// hasMoved: the database has this member's new address from an earlier call.
func (c *Config) newAddresses(ctx context.Context, m *memory, hasMoved bool) map[string]string {
	if !m.log {
		return nil
	}

	stored := voters(readMembers(c.DataDir))
	if was := stored[c.Name]; was == "" || was == c.InitialCluster[c.Name] && !hasMoved || len(stored) == 1 {
		return nil
	}

	configured := slices.Collect(maps.Values(c.InitialCluster))
	var former []*peer
	var wg sync.WaitGroup
	for name, was := range stored {
		if now := c.InitialCluster[name]; name != c.Name && now != "" && now != was {
			p := &peer{name: name, addr: was}
			// else another member has it now
			former = append(former, p)
			if !slices.Contains(configured, was) {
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

// errFormerURLs: the log has given a member a URL that changeURLs has not seen, and there is no leader.
var errFormerURLs = errors.New("the log names a member by a former URL")

// restartsMax bounds the restarts for errFormerURLs, which leave no time for an election. Some URLs
// return at every start and never reach the database: etcd replays even a change that it has refused.
const restartsMax = 3

// storedMembers are those in etcd's database. That follows the log, so after a crash it may lack
// the last changes of members. A stop writes them there.
type storedMembers []remoteMember

// lackFormerURL reports whether e has learned a URL since its start that is not the configured one.
func (stored storedMembers) lackFormerURL(c *Config, e *embed.Etcd) bool {
	for _, m := range e.Server.Cluster().Members() {
		for _, u := range m.PeerURLs {
			seen := slices.ContainsFunc(stored, func(o remoteMember) bool {
				return o.Name == m.Name && o.Learner == m.IsLearner && slices.Contains(o.PeerURLs, u)
			})
			if !seen && u != c.TLS.url(cmp.Or(c.InitialCluster[m.Name], u)) {
				return true
			}
		}
	}
	return false
}

// readMembers reads the database of a member that does not run.
func readMembers(dir string) storedMembers {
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
	return members
}

// skipFormerURLs has a member that does not run begin after the changes of members that its
// database holds already. At a start etcd replays its log from the last snapshot record, and would
// dial the URLs of an earlier change again, whatever the database says. A log or a database that
// cannot be read is left to etcd, which repairs it or says why not.
func skipFormerURLs(dir string) (err error) {
	var applied uint64
	var record walpb.Snapshot
	whole := readDatabase(dir, func(tx *bbolt.Tx) error {
		meta := tx.Bucket(schema.Meta.Name())
		applied = binary.BigEndian.Uint64(meta.Get(schema.MetaConsistentIndexKeyName))
		return json.Unmarshal(meta.Get(schema.MetaConfStateName), &record.ConfState)
	})

	dir = filepath.Join(dir, dataDir, "wal")
	snapshots, err := wal.ValidSnapshotEntries(zap.NewNop(), dir)
	if !whole || err != nil || len(snapshots) == 0 {
		return nil
	}

	log, err := wal.Open(zap.NewNop(), dir, snapshots[len(snapshots)-1])
	if err != nil {
		return nil
	}
	defer func() { err = errors.Join(err, log.Close()) }()

	_, state, entries, err := log.ReadAll()
	if err != nil {
		return nil
	}

	for _, e := range slices.Backward(entries) {
		if e.GetType().String() == "EntryConfChange" && e.GetIndex() <= min(applied, state.GetCommit()) {
			record.Index = e.Index
			record.Term = e.Term
			return log.SaveSnapshot(&record)
		}
	}
	return nil
}
