package embedded_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"thermocline/metadata"
	"thermocline/metadata/embedded"
	"thermocline/metadata/etcd"
)

// site is brokers 1 to 5 as far as the embedded etcd is concerned. The first ones are in its settings.
type site struct {
	t        *testing.T
	ctx      context.Context
	dir      string
	founders int
	addrs    []string // for members, then for clients

	mu      sync.Mutex
	nodes   map[metadata.BrokerID]*embedded.Node
	stores  map[metadata.BrokerID]*etcd.Store
	drained []metadata.BrokerID
	// committed is Config.Committed for the brokers that are launched next.
	committed func(context.Context, string, []string) uint64
}

const siteBrokers = 5

func newSite(t *testing.T, founders int) *site {
	t.Parallel() // mostly waiting
	s := &site{
		t: t, ctx: bounded(t), dir: t.TempDir(), founders: founders, addrs: freePorts(t, 2*siteBrokers),
		nodes: map[metadata.BrokerID]*embedded.Node{}, stores: map[metadata.BrokerID]*etcd.Store{},
	}
	t.Cleanup(func() { s.stop(1, 2, 3, 4, 5) })
	return s
}

func (s *site) dataDir(id metadata.BrokerID) string { return filepath.Join(s.dir, fmt.Sprint(id)) }

// launch starts those of the brokers that do not run.
func (s *site) launch(ids ...metadata.BrokerID) {
	s.t.Helper()
	for _, id := range ids {
		if s.nodes[id] != nil {
			continue
		}
		configured := map[string]string{}
		for i := range s.founders {
			configured[embedded.MemberName(metadata.BrokerID(i+1))] = s.addrs[i]
		}
		store := etcd.New(nil, etcd.Config{})
		err := os.MkdirAll(s.dataDir(id), 0o700)
		node, started := embedded.StartNode(s.ctx, embedded.NodeConfig{
			Broker: id, Dir: s.dataDir(id), Addr: s.addrs[id-1],
			Member: embedded.Config{PeerAddr: s.addrs[id-1], ClientAddr: s.addrs[siteBrokers+id-1], InitialCluster: configured, Committed: s.committed, GaveUp: func(err error) { panic(err) }},
			Use: func(member *clientv3.Client, endpoints []string) {
				store.SetEndpoints(endpoints)
				store.SetClient(member)
			},
		})
		if err := errors.Join(err, started); err != nil {
			s.t.Fatal(err)
		}
		s.mu.Lock()
		s.nodes[id], s.stores[id] = node, store
		s.mu.Unlock()
	}
}

// start starts brokers, and returns once each has written a row.
func (s *site) start(ids ...metadata.BrokerID) {
	s.t.Helper()
	s.launch(ids...)
	for _, id := range ids {
		if err := s.nodes[id].WaitReady(s.ctx); err != nil {
			s.t.Fatalf("broker %d: %v: %s", id, err, s.nodes[id].Waiting())
		}
		s.nodes[id].Follow(s.cluster, nil)
	}
	s.write(ids...)
}

func (s *site) stop(ids ...metadata.BrokerID) {
	for _, id := range ids {
		s.mu.Lock()
		node, store := s.nodes[id], s.stores[id]
		delete(s.nodes, id)
		s.mu.Unlock()
		if node == nil {
			continue
		}
		if err := errors.Join(store.Close(), node.Close()); err != nil {
			s.t.Error(err)
		}
	}
}

func (s *site) cluster() (*metadata.Cluster, []metadata.BrokerID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := &metadata.Cluster{}
	for id := metadata.BrokerID(1); id <= siteBrokers; id++ {
		// A broker's row keeps its address while it is away.
		c.Brokers = append(c.Brokers, &metadata.Broker{ID: id, Alive: s.nodes[id] != nil, EtcdAddr: s.addrs[id-1]})
	}
	return c, s.drained
}

func (s *site) drain(ids ...metadata.BrokerID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drained = ids
}

// write writes through each broker, and finds what broker 1 wrote at its first start.
func (s *site) write(ids ...metadata.BrokerID) {
	s.t.Helper()
	for _, id := range ids {
		answered(s.ctx, s.t, func(ctx context.Context) (int64, error) {
			return s.stores[id].Commit(ctx, metadata.Txn{Writes: []metadata.Write{{Key: fmt.Sprint(id), Value: []byte("v")}}})
		})
		answered(s.ctx, s.t, func(ctx context.Context) (metadata.Row, error) { return s.stores[id].Get(ctx, "1") })
	}
}

// await returns once every broker that runs has these members on its disk, and no other broker has a member's data.
func (s *site) await(members ...metadata.BrokerID) {
	s.t.Helper()
	for id := range s.nodes {
		answered(s.ctx, s.t, func(context.Context) (any, error) {
			known := embedded.KnownMembers(s.dataDir(id), nil)
			_, noData := os.Stat(filepath.Join(s.dataDir(id), "etcd"))
			lacks := slices.ContainsFunc(members, func(m metadata.BrokerID) bool { return known[embedded.MemberName(m)] != s.addrs[m-1] })
			if lacks || len(known) != len(members) || (noData == nil) != slices.Contains(members, id) {
				return nil, fmt.Errorf("broker %d: expected the members %v, found %v and its data: %w", id, members, known, noData)
			}
			return nil, nil
		})
	}
}

// A lone member grows to three and is then drained, after which no broker's settings name a member.
func TestGrowingAndDrainingTheFounder(t *testing.T) {
	s := newSite(t, 1)
	s.start(1, 2, 3)
	s.await(1, 2, 3)
	s.start(4, 5)
	s.drain(1)
	s.await(2, 3, 4)
	s.write(1, 2, 3, 4, 5)
	s.stop(1, 5, 2, 3, 4)
	s.start(5, 4, 3, 1)
	s.await(2, 3, 4)
}

// A founder that was replaced while it was away comes back as a broker without a member: with its
// data, and with an empty disk.
func TestAFounderIsReplacedWhileItIsAway(t *testing.T) {
	s := newSite(t, 3)
	s.start(1, 2, 3, 4)
	s.await(1, 2, 3)
	s.stop(3)
	if said := strings.Join(s.nodes[4].Warnings(), "\n"); !strings.Contains(said, "broker drain 3") {
		t.Errorf("expected a warning with its remedy, found %q", said)
	}
	s.drain(3)
	s.await(1, 2, 4)
	s.start(3)
	s.await(1, 2, 4)
	s.stop(3, 4)
	if err := errors.Join(os.RemoveAll(s.dataDir(3)), os.RemoveAll(s.dataDir(4))); err != nil {
		t.Fatal(err)
	}
	s.start(3, 4)
	s.await(1, 2, 4)
	s.stop(2)
	s.write(1, 3, 4)
}

// A member that is behind, and went down before it had noted another one's vote, finds that one
// although it starts first.
func TestAMemberFindsOneThatItHasNotHeardOf(t *testing.T) {
	s := newSite(t, 3)
	s.start(1, 2, 3)
	s.await(1, 2, 3)
	s.stop(3)
	s.write(1, 2)
	s.stop(1, 2)
	path := filepath.Join(s.dataDir(3), "etcd-members.json")
	raw, err := os.ReadFile(path)
	var roster map[string]any
	if err := errors.Join(err, json.Unmarshal(raw, &roster)); err != nil {
		t.Fatal(err)
	}
	delete(roster["members"].(map[string]any), "etcd2")
	raw, err = json.Marshal(roster)
	if err := errors.Join(err, os.WriteFile(path, raw, 0o600)); err != nil {
		t.Fatal(err)
	}
	s.committed = func(context.Context, string, []string) uint64 { return 1 << 40 }
	s.launch(3)
	answered(s.ctx, t, func(context.Context) (any, error) {
		if s.nodes[3].Behind() == nil {
			return nil, errors.New("expected broker 3 to be held back")
		}
		return nil, nil
	})
	s.committed = nil
	s.start(3, 2)
}

// A candidate that cannot take its port says so and leaves the members as they are, as does one
// that was added as a learner and has crashed; both join later.
func TestAJoinThatFailsIsTriedAgain(t *testing.T) {
	s := newSite(t, 3)
	s.start(1, 2, 3, 4)
	taken, err := net.Listen("tcp", s.addrs[siteBrokers+3])
	if err != nil {
		t.Fatal(err)
	}
	s.drain(3)
	answered(s.ctx, t, func(context.Context) (any, error) {
		if said := strings.Join(s.nodes[4].Warnings(), "\n"); !strings.Contains(said, "etcd.listen.client: ") {
			return nil, fmt.Errorf("expected a warning that names the setting, found %q", said)
		}
		return nil, nil
	})
	s.await(1, 2, 3)
	s.stop(4)
	client, err := clientv3.New(clientv3.Config{Endpoints: s.addrs[siteBrokers : siteBrokers+1]})
	if err == nil {
		_, err = client.MemberAddAsLearner(s.ctx, []string{"http://" + s.addrs[3]})
	}
	if err := errors.Join(err, client.Close(), taken.Close()); err != nil {
		t.Fatal(err)
	}
	s.start(4)
	s.await(1, 2, 4)
}

// All members get new addresses while they are stopped; then each takes over another one's.
func TestAllAddressesChange(t *testing.T) {
	s := newSite(t, 3)
	s.start(1, 2, 3, 4)
	s.await(1, 2, 3)
	fresh := freePorts(t, 2*siteBrokers)
	for _, addrs := range [][]string{fresh, slices.Concat(fresh[1:3], fresh[:1], fresh[3:])} {
		s.stop(4, 1, 2, 3)
		s.addrs = addrs
		// The first has applied its log, with the addresses of the move before, when the second starts.
		s.launch(1)
		answered(s.ctx, t, func(context.Context) (any, error) {
			if why := s.nodes[1].Waiting(); !strings.Contains(why, "elects a leader") {
				return nil, errors.New(why)
			}
			return nil, nil
		})
		s.start(1, 2, 4)
		s.start(3)
		s.await(1, 2, 3)
	}
}

// etcd stops when a peer's address responds with 403, as a proxy may for a broker that is down.
func TestAnotherServerAtAMembersAddressRemovesNobody(t *testing.T) {
	s := newSite(t, 3)
	s.start(1, 2, 3)
	s.stop(3)
	s.write(1, 2)
	_, before, _ := s.nodes[1].Committed()
	stopProxy := serveAt(t, s.addrs[2], http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer stopProxy()
	answered(s.ctx, t, func(context.Context) (any, error) {
		if found := s.nodes[1].Waiting() + s.nodes[2].Waiting(); !strings.Contains(found, "403 Forbidden at etcd3="+s.addrs[2]) {
			return nil, fmt.Errorf("expected a member to restart and name the cause, found %q", found)
		}
		return nil, nil
	})
	stopProxy()
	s.write(1, 2)
	s.start(3)
	s.await(1, 2, 3)
	answered(s.ctx, t, func(context.Context) (any, error) {
		if _, after, _ := s.nodes[1].Committed(); after != before {
			return nil, fmt.Errorf("expected broker 1 to keep its member %s, found %q", before, after)
		}
		return nil, nil
	})
}
