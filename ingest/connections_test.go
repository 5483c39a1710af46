package ingest

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/wire"
	"thermocline/wal/batch"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestPipelining: answers leave in order, a long poll holds its place, and the
// requests behind it are worked on meanwhile.
func TestPipelining(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "pipe", 1, nil)
	row := topicOf(t, s, "pipe")
	w := dial(t, s.addr)
	poll := fetchRequest(12, row, 0)
	poll.MaxWaitMillis = 15_000
	w.Send(poll)
	produce := produceRequest(9, row, 0, -1, testBatch(batch.None, "behind the poll"))
	w.Send(produce)
	versions := kmsg.NewPtrApiVersionsRequest()
	w.Send(versions)
	// The produce behind it wakes the poll.
	if resp := w.Receive(poll, 1).(*kmsg.FetchResponse); len(resp.Topics[0].Partitions[0].RecordBatches) == 0 {
		t.Error("the poll was not woken by the produce behind it")
	}
	if c := firstError(w.Receive(produce, 2)); c != 0 {
		t.Errorf("produce: error %d", c)
	}
	w.Receive(versions, 3)
}

func TestManyPipelinedProduces(t *testing.T) {
	s := startServer(t, newFakeCluster(2), nil)
	create(t, s, "burst", 2, nil)
	row := topicOf(t, s, "burst")
	w := dial(t, s.addr)
	const n = 400 // more than a connection may have unanswered
	sent := make(chan error, 1)
	go func() {
		format := kmsg.NewRequestFormatter()
		var all []byte
		for i := range n {
			all = append(all, format.AppendRequest(nil, produceRequest(9, row, int32(i%2), -1, testBatch(batch.None, "x")), int32(i))...)
		}
		_, err := w.Conn.Write(all)
		sent <- err
	}()
	for i := range n {
		resp := w.Receive(produceRequest(9, row, 0, -1, nil), int32(i)).(*kmsg.ProduceResponse)
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || p.BaseOffset != int64(i/2) {
			t.Fatalf("request %d: %+v", i, p)
		}
	}
	if err := <-sent; err != nil {
		t.Error(err)
	}
}

func TestConnectionLimits(t *testing.T) {
	for name, limit := range map[string]func(*Config){
		"per address": func(c *Config) { c.File = map[string]string{"max.connections.per.ip": "2"} },
		"of this address": func(c *Config) {
			c.File = map[string]string{"max.connections.per.ip": "0", "max.connections.per.ip.overrides": "[::1]:5, 127.0.0.1:2"}
		},
		"what the process can bear": func(c *Config) { c.Sockets = 2 },
	} {
		t.Run(name, func(t *testing.T) {
			s := startServer(t, newFakeCluster(1), limit)
			a, b := dial(t, s.addr), dial(t, s.addr)
			ask[*kmsg.ApiVersionsResponse](a, kmsg.NewPtrApiVersionsRequest())
			ask[*kmsg.ApiVersionsResponse](b, kmsg.NewPtrApiVersionsRequest())
			closedByPeer(t, dial(t, s.addr).Conn)
			a.Conn.Close()
			eventually(t, "a place is free", func() bool { return s.Stats().Connections == 1 })
			ask[*kmsg.ApiVersionsResponse](dial(t, s.addr), kmsg.NewPtrApiVersionsRequest())
			if n := s.Stats().Rejected; n != 1 {
				t.Errorf("expected 1 refused connection, found %d", n)
			}
		})
	}
}

// TestIdleTimeSparesLongPolls: waiting for an answer is not idleness.
func TestIdleTimeSparesLongPolls(t *testing.T) {
	s := startServer(t, newFakeCluster(1), func(c *Config) { c.MaxIdle = 3 * time.Second })
	create(t, s, "long", 1, nil)
	w := dial(t, s.addr)
	req := fetchRequest(12, topicOf(t, s, "long"), 0)
	req.MaxWaitMillis = 4000
	if resp := ask[*kmsg.FetchResponse](w, req); resp.ErrorCode != 0 {
		t.Errorf("error %d", resp.ErrorCode)
	}
}

// TestCloseCutsWhatHangs: a request that is never answered does not hold up Close.
func TestCloseCutsWhatHangs(t *testing.T) {
	cluster := newFakeCluster(1)
	s, err := NewServer(withAccess(t, testConfig()), cluster, cluster, ingesttest.NewCold(), cluster.coordinators, nil)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l, wire.Listener{}) }()
	row, err := cluster.CreateTopic(testContext(t), NewTopic{Name: "hangs", Partitions: 1, ReplicationFactor: 1})
	if err != nil {
		t.Fatal(err)
	}
	r := cluster.Replicas[1]
	r.Mu.Lock()
	r.Stall = true
	r.Mu.Unlock()
	w := dial(t, l.Addr().String())
	req := produceRequest(9, row, 0, -1, testBatch(batch.None, "x"))
	req.TimeoutMillis = 600_000
	w.Send(req)
	eventually(t, "the proposal is there", func() bool { r.Mu.Lock(); defer r.Mu.Unlock(); return len(r.Stalled) == 1 })
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	if err := s.Close(ctx); err != context.DeadlineExceeded {
		t.Errorf("close: %v", err)
	}
	<-served
	closedByPeer(t, w.Conn)
	r.Apply(r.Stalled[0]) // too late, and harmless
}

// TestWaitingMembersLeaveRoom: the members of a group that wait for the last one to
// join do not keep it out, large as their metadata may be.
func TestWaitingMembersLeaveRoom(t *testing.T) {
	s := startServer(t, newFakeCluster(1), func(c *Config) { c.QueuedMaxBytes = wire.LeastRequestMemory })
	f := s.cluster.coordinators
	f.mu.Lock()
	f.held = true
	f.mu.Unlock()
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.ProtocolType, req.SessionTimeoutMillis = 4, "g", "consumer", 10_000
	protocol := kmsg.NewJoinGroupRequestProtocol()
	protocol.Name, protocol.Metadata = "range", make([]byte, 60_000)
	req.Protocols = append(req.Protocols, protocol)
	const members = 150
	for range members {
		dial(t, s.addr).Send(req)
	}
	eventually(t, "all have joined", func() bool { f.mu.Lock(); defer f.mu.Unlock(); return len(f.calls) == members })
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.calls {
		c.Reply(c.Request.ResponseKind())
	}
}
