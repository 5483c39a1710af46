package broker

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/cmd/config"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/wal/shard"
	"thermocline/wal/transport"
)

// outsider is a transport of no broker's; it counts what it could not send.
type outsider struct{ lost chan uint64 }

func (o outsider) Receive(*transport.Inbound)                          {}
func (o outsider) ReceiveSnapshot(*transport.Inbound, io.Reader) error { return nil }
func (o outsider) Unreachable(_ uint32, to uint64)                     { o.lost <- to }
func (o outsider) SnapshotSent(uint32, uint64, error)                  {}

// TestStrangersAtThePeerPort: who knows everything of a cluster but its secret
// speaks for none of its replicas, and cannot make a new one either.
func TestStrangersAtThePeerPort(t *testing.T) {
	t.Parallel()
	const foreignTerm = 1000 // far above what elections come to here
	brokers := startBrokers(t, 3)
	cluster := brokers[0].view.Cluster()
	members := func(replica uint64) (transport.Member, bool) {
		m, ok := brokers[0].member(replica)
		return transport.Member{Addr: m.Addr}, ok
	}
	for name, from := range map[string]metadata.ReplicaID{"as a follower": brokers[1].replica, "as nobody": 666} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		lost := make(chan uint64, 100)
		stranger, err := transport.New(transport.Options{
			ClusterID: cluster.Info.ID, Replica: uint64(from), Listener: l, Members: members,
			Secrets: [][]byte{[]byte(cluster.Info.ID)}, Handler: outsider{lost}, Buffers: shard.NewBuffers(0, false),
		})
		if err != nil {
			t.Fatal(err)
		}
		to := uint64(brokers[0].replica)
		for _, m := range []*raftpb.Message{
			{Type: raftpb.MsgHeartbeat.Enum(), Term: new(uint64(foreignTerm)), Commit: new(uint64(1 << 40))},
			{Type: raftpb.MsgHeartbeat.Enum(), Term: new(uint64(math.MaxUint64))},
			{Type: raftpb.MsgAppResp.Enum(), Term: new(uint64(2)), Index: new(uint64(1 << 40))},
		} {
			m.From, m.To = new(uint64(from)), &to
			stranger.Send(&transport.Message{Shard: 1, From: uint64(from), To: to, HW: 1 << 62, Raft: m})
			select {
			case <-lost:
			case <-t.Context().Done():
				t.Fatalf("%s: nothing is said to be lost", name)
			}
		}
		if s := stranger.Stats(); s.Peers[0].FramesOut != 0 || s.Peers[0].ConnectFailures == 0 {
			t.Errorf("%s: %+v", name, s.Peers)
		}
		if err := stranger.Close(); err != nil {
			t.Error(err)
		}
	}
	if s := brokers[0].peers.Stats(); s.Refused == 0 || len(s.Peers) != 2 {
		t.Errorf("expected strangers to be refused, and two peers; found %+v", s)
	}
	produceAndRead(t, brokers[0].KafkaAddr(), 10)
	for _, b := range brokers {
		until(t, b.Ready) // elections of their own are the replicas' right
		for _, o := range b.replicas.All() {
			if term := o.Leadership().Term; term >= foreignTerm {
				t.Errorf("broker %d, shard %d: a stranger's term, %d, was taken over", b.id, o.ID, term)
			}
		}
	}
}

// remembers tells whether a broker still has the replica as a peer.
func remembers(b *Broker, replica metadata.ReplicaID) error {
	if slices.ContainsFunc(b.peers.Stats().Peers, func(p transport.PeerStats) bool { return p.Replica == uint64(replica) }) {
		return fmt.Errorf("broker %d still has %s as a peer", b.id, replica)
	}
	return nil
}

func TestSecretsOfACluster(t *testing.T) {
	store := metadatamemory.New()
	file := filepath.Join(t.TempDir(), "secret")
	secrets := func(text string) ([]string, error) {
		b := &Broker{cfg: config.Config{SecretFile: file}, store: store, log: slog.New(slog.DiscardHandler)}
		if text == "" {
			b.cfg.SecretFile = ""
		} else if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		raw, err := b.secrets(t.Context())
		var out []string
		for _, s := range raw {
			out = append(out, string(s))
		}
		return out, err
	}
	made, err := secrets("")
	if err != nil || len(made) != 1 || len(made[0]) < secretLeast {
		t.Fatalf("made %q, %v", made, err)
	}
	for text, want := range map[string][]string{
		"":                                  made, // the same for the second broker
		"correct horse battery\n":           {"correct horse battery"},
		"correct horse battery\r\netcd\r\n": {"correct horse battery", made[0]},
	} {
		if got, err := secrets(text); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: expected %q, found %q, %v", text, want, got, err)
		}
	}
	if _, err := secrets("correct horse battery\nstaple\n"); err == nil || !strings.Contains(err.Error(), "line 2 of "+file+" has 6 characters: write at least 16") || strings.Contains(err.Error(), "staple") {
		t.Errorf("a short secret: %v", err)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	b := &Broker{cfg: config.Config{SecretFile: file}}
	if _, err := b.secrets(t.Context()); !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), "cluster.secret.file") {
		t.Errorf("no file: %v", err)
	}
}
