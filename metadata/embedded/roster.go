package embedded

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"thermocline/metadata"
	"thermocline/metadata/membership"
	"thermocline/wal/vfs"
)

const (
	// rosterFile lies beside a member's directory, since brokers without one have it too.
	rosterFile    = "etcd-members.json"
	rosterVersion = 1
)

// roster is the members as a broker last knew them. They may no longer be those of its settings.
type roster struct {
	Version int    `json:"version"`
	Cluster string `json:"cluster"`
	// Members are those with a vote, and Configured is what the settings said at that time. Both
	// map names to host:port.
	Members    map[string]string `json:"members"`
	Configured map[string]string `json:"configured"`
}

// MemberName is the name of a broker's member.
func MemberName(id metadata.BrokerID) string { return fmt.Sprint("etcd", id) }

// readRoster returns the zero roster where there is none.
func readRoster(dir string) (r roster, _ error) {
	if dir == "" {
		return r, nil
	}

	path := filepath.Join(dir, rosterFile)
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return r, fmt.Errorf("etcd: %w", err)
	}

	if err := json.Unmarshal(raw, &r); err != nil || r.Version != rosterVersion {
		return roster{}, fmt.Errorf("etcd: %s is damaged or of a newer release: remove it, and write the present members in etcd.initial.cluster", path)
	}
	return r, nil
}

func (r roster) write(dir string) error {
	raw, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return vfs.Replace(vfs.OS(dir), rosterFile, append(raw, '\n'))
}

func (r roster) equal(o roster) bool {
	return r.Cluster == o.Cluster && maps.Equal(r.Members, o.Members) && maps.Equal(r.Configured, o.Configured)
}

// with returns the members, and in their place what the operator has changed in the settings since.
func (r roster) with(configured map[string]string) map[string]string {
	members := map[string]string{}
	maps.Copy(members, r.Members)
	for name, addr := range configured {
		if r.Configured[name] != addr {
			members[name] = addr
		}
	}
	return members
}

// KnownMembers maps the members' names to their host:port, as far as the broker with that data
// directory and those settings knows without asking.
func KnownMembers(dir string, configured map[string]string) map[string]string {
	r, _ := readRoster(dir) // StartNode reports a damaged one
	return r.with(configured)
}

// voters maps the names of the members that have a vote to their host:port.
func voters(members []remoteMember) map[string]string {
	found := map[string]string{}
	for _, m := range members {
		if !m.Learner && m.Name != "" && len(m.PeerURLs) > 0 {
			found[m.Name] = withoutScheme(m.PeerURLs[0])
		}
	}
	return found
}

func (m *remoteMember) member() membership.Member {
	out := membership.Member{ID: m.ID, Broker: metadata.NoBroker, Learner: m.Learner}
	if id, err := strconv.ParseInt(strings.TrimPrefix(m.Name, "etcd"), 10, 32); err == nil {
		out.Broker = metadata.BrokerID(id)
	}
	if len(m.PeerURLs) > 0 {
		out.Addr = withoutScheme(m.PeerURLs[0])
	}
	if urls := m.endpoints(); len(urls) > 0 {
		out.ClientAddr = withoutScheme(urls[0])
	}
	return out
}

// survey asks at all known and configured addresses for the members, and returns the list that
// most of them give. Another cluster may have taken over an address that is only remembered.
func (r roster) survey(ctx context.Context, configured map[string]string, t *TLS) (peer, error) {
	inSettings := slices.Collect(maps.Values(configured))
	addrs := slices.AppendSeq(slices.Clone(inSettings), maps.Values(r.Members))
	slices.Sort(addrs)
	addrs = slices.Compact(addrs)

	peers := make([]peer, len(addrs))
	client := t.httpClient()
	client.Timeout = askPeer

	var wg sync.WaitGroup
	for i, addr := range addrs {
		p := &peers[i]
		wg.Go(func() { p.cluster, p.err = get(ctx, client, t.url(addr)+"/members", &p.members) })
	}
	wg.Wait()

	var best peer
	var errs []error
	votes := map[string]int{}
	most := 0
	for i, p := range peers {
		if p.err != nil || len(p.members) == 0 || p.cluster != r.Cluster && !slices.Contains(inSettings, addrs[i]) {
			errs = append(errs, cmp.Or(p.err, fmt.Errorf("%s has no members of this cluster", addrs[i])))
			continue
		}

		list := fmt.Sprint(p.members)
		votes[list]++
		if votes[list] > most {
			best = p
			most = votes[list]
		}
	}

	if most == 0 {
		return peer{}, errors.Join(errs...)
	}
	return best, nil
}
