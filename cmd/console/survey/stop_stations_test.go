package survey

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/replica"
	"thermocline/metadata"
	"thermocline/metadata/membership"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/object/memory"
	"thermocline/wal/transport"
)

func TestAStopNeedsTheLinksBetweenTheOthers(t *testing.T) {
	const from2, from3 = "broker 2 does not reach broker 3", "broker 3 does not reach broker 2"

	for name, c := range map[string]struct {
		trio trio
		says []string
	}{
		"all links work":                {},
		"no connection from 2 to 3":     {trio{refused: link{2, 3}}, []string{from2}},
		"no connection from 3 to 2":     {trio{refused: link{3, 2}}, []string{from3}},
		"a link that is not needed":     {trio{refused: link{2, 1}}, nil},
		"jumbo frames are lost":         {trio{narrow: link{2, 3}}, []string{"a wrong MTU"}},
		"an older release":              {trio{older: 3}, nil},
		"no connection to an older one": {trio{older: 3, refused: link{2, 3}}, []string{from2}},
		"a broker that hangs up":        {trio{hangsUp: 3}, []string{from2, "broker 3 has not said"}},
	} {
		t.Run(name, func(t *testing.T) { c.trio.expectReasons(t, c.says...) })
	}
}

func TestAStopNeedsTheLinksOfTheEmbeddedEtcd(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { must(t, listener.Close()) }()

	open := listener.Addr().String()
	w := trio{etcd: []membership.Member{{Broker: 1, Addr: open}, {Broker: 2, Addr: open}, {Broker: 3, Addr: open}}}
	w.expectReasons(t)

	w.etcd[2].Addr = "127.0.0.1:0" // Nothing can listen there.
	w.expectReasons(t, "broker 2 does not reach broker 3, which it would need then (its etcd")
}

func TestAStopLeavesBrokersWithoutAMemberAWayToEtcd(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { must(t, listener.Close()) }()

	open := listener.Addr().String()
	w := trio{etcd: []membership.Member{{Broker: 1, ClientAddr: open}, {Broker: 2, ClientAddr: open}}}
	w.expectReasons(t)

	w.etcd[1].ClientAddr = "127.0.0.1:0"
	w.expectReasons(t, "broker 3 reaches no other member")

	w.older = 3
	w.expectReasons(t)

	w.older, w.hangsUp = 0, 3
	w.expectReasons(t, "does not reach broker 3", "whether it reaches the others", "whether it reaches etcd")
}

type fullEtcd struct{ metadata.Store }

func (fullEtcd) Lease(context.Context, time.Duration) (*metadata.Lease, error) {
	return nil, metadata.ErrFull
}

func TestAStopNeedsAnEtcdThatGrantsLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		station, roomy := new(trio).start(t), metadatamemory.New()
		defer func() { must(t, roomy.Close()) }()

		for store, want := range map[metadata.Store]bool{roomy: true, fullEtcd{}: false} {
			station.o.Start.Metadata = store
			if verdict, _ := station.MayStop(1); verdict.OK != want || len(roomy.Leases()) > 0 {
				t.Errorf("expected a yes: %v, and no lease left, found %+v and %v", want, verdict, roomy.Leases())
			}
			if health := station.Cluster().Health; strings.Contains(health.What, "is full") == want {
				t.Errorf("expected a finding of a full etcd: %v, found %+v", !want, health)
			}
		}
	})
}

type link struct{ from, to metadata.BrokerID }

// trio is three stations with one shard, which is in sync and led by broker 1.
type trio struct {
	refused, narrow link
	// These two tell their vitals. The first refuses all other requests, and the second gives no response.
	older, hangsUp metadata.BrokerID
	etcd           []membership.Member

	ports map[string]*pipeListener
}

// expectReasons asks broker 1 whether it may stop. Each text is a part of one reason against that.
func (w *trio) expectReasons(t *testing.T, texts ...string) {
	synctest.Test(t, func(t *testing.T) {
		verdict, known := w.start(t).MayStop(1)
		if !known || verdict.OK != (len(texts) == 0) || !slices.EqualFunc(verdict.Reasons, texts, strings.Contains) {
			t.Errorf("expected the reasons %q, found %+v", texts, verdict)
		}
	})
}

// start returns the station of broker 1.
func (w *trio) start(t *testing.T) *Station {
	store := metadatamemory.New()
	row, led := metadata.Shard{ID: 7, Home: 1}, Shard{ID: 7, Leader: 1, Term: 2}
	w.ports = map[string]*pipeListener{}

	for id := metadata.BrokerID(1); id <= 3; id++ {
		broker := metadata.Broker{ID: id, Replica: metadata.ReplicaID(id), PeerAddr: fmt.Sprint(id)}
		registration, err := metadata.Register(t.Context(), store, metadata.RegisterOptions{Broker: broker})
		must(t, err)
		t.Cleanup(func() { must(t, registration.Close(context.Background())) })

		row.Replicas = append(row.Replicas, metadata.Replica{ID: broker.Replica, Broker: id})
		led.Replicas = append(led.Replicas, Replica{Broker: id, Follows: true})
		w.ports[broker.PeerAddr] = &pipeListener{conns: make(chan net.Conn)}
	}
	_, err := metadata.CreateShards(t.Context(), store, metadata.Guard{Key: "none"}, []metadata.Shard{row})
	must(t, err)

	view, err := metadata.OpenView(t.Context(), store, metadata.ViewOptions{})
	must(t, err)
	t.Cleanup(view.Close)

	w.station(t, 2, view)
	w.station(t, 3, view)
	return w.station(t, 1, view, led)
}

func (w *trio) station(t *testing.T, id metadata.BrokerID, view *metadata.View, led ...Shard) *Station {
	lines := transport.Options{
		ClusterID: "test", Replica: uint64(id), Secrets: [][]byte{[]byte("of this test")}, Logger: slog.New(slog.DiscardHandler),
		Members: func(peer uint64) (transport.Member, bool) { return transport.Member{Addr: fmt.Sprint(peer)}, true },
		Dial:    func(_ context.Context, addr string) (net.Conn, error) { return w.dial(id, addr) },
	}
	s := New(t.Context(), Options{
		Self: id, View: view, Lines: lines, Replicas: new(replica.Replicas), Store: memory.New(memory.Options{}),
		Report:      func() Report { return Report{Led: led} },
		Retired:     func(metadata.BrokerID) bool { return false },
		EtcdMembers: func() []membership.Member { return w.etcd },
	})

	lines.Listener, lines.Handler, lines.Buffers = w.ports[fmt.Sprint(id)], nobody{}, nobody{}
	lines.Tunnel = func(conn net.Conn) { w.serve(s, conn) }
	peers, err := transport.New(lines)
	must(t, err)
	t.Cleanup(func() { must(t, peers.Close()) })

	return s
}

func (w *trio) dial(from metadata.BrokerID, addr string) (net.Conn, error) {
	is := func(l link) bool { return l.from == from && fmt.Sprint(l.to) == addr }
	if is(w.refused) {
		return nil, errors.New("refused")
	}

	near, far := net.Pipe()
	w.ports[addr].conns <- far
	if is(w.narrow) {
		return narrowConn{near}, nil
	}
	return near, nil
}

func (w *trio) serve(s *Station, conn net.Conn) {
	asked, err := readMessage[json.RawMessage](conn)
	if err != nil {
		return
	}

	if asked.Name != askVitals.name {
		switch s.Self() {
		case w.hangsUp:
			return
		case w.older:
			asked.Name = "of a later release"
		}
	}
	s.answer(conn, asked)
}

// narrowConn loses what fills a jumbo frame.
type narrowConn struct{ net.Conn }

func (c narrowConn) Write(p []byte) (int, error) {
	const jumboFrame = 9000
	if len(p) >= jumboFrame {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// pipeListener stands for a port, so that the time can be simulated.
type pipeListener struct{ conns chan net.Conn }

func (l *pipeListener) Accept() (net.Conn, error) {
	if conn, open := <-l.conns; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l *pipeListener) Close() error {
	close(l.conns)
	return nil
}

func (*pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// nobody stands for what a transport needs only for the messages of shards.
type nobody struct {
	transport.Handler
	transport.Buffers
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
