package fetch

import (
	"bytes"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// poller is a consumer with a fetch session.
type poller struct {
	w     *wiretest.Client
	id    int32
	epoch int32
}

func newPoller(w *wiretest.Client, row *metadata.Topic, offsets ...int64) *poller {
	w.T.Helper()
	full := fetchRequest(12, row, offsets...)
	full.SessionEpoch = 0
	return &poller{w: w, id: ask(w, full).SessionID}
}

func (p *poller) request(wait int32) *kmsg.FetchRequest {
	p.epoch++
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MinBytes, req.MaxBytes, req.SessionID, req.SessionEpoch, req.MaxWaitMillis = 12, 1, 1<<20, p.id, p.epoch, wait
	return req
}

func (p *poller) poll(wait int32) *kmsg.FetchResponse {
	p.w.T.Helper()
	return ask(p.w, p.request(wait))
}

func failure(r *kmsg.FetchResponse) int16 {
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return p.ErrorCode
			}
		}
	}
	return r.ErrorCode
}

// tells polls until an answer satisfies ok, for longer than a session may rest.
func (p *poller) tells(what string, ok func(*kmsg.FetchResponse) bool) {
	p.w.T.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		if ok(p.poll(200)) {
			return
		}
	}
	p.w.T.Errorf("the session is not told: %s", what)
}

// TestSessionOfATopicMadeAnew: a session by name goes on with the topic that has
// the name now.
func TestSessionOfATopicMadeAnew(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	for _, noticed := range []bool{true, false} {
		row := s.Cluster.AddTopic("again", 1, nil)
		p := newPoller(dial(t, s.Addr), row, 0)
		p.poll(10)
		if err := s.Cluster.RemoveTopic(row.ID); err != nil {
			t.Fatal(err)
		}
		if noticed {
			p.tells("the topic is gone", func(r *kmsg.FetchResponse) bool { return failure(r) == kerr.UnknownTopicOrPartition.Code })
		}
		row = s.Cluster.AddTopic("again", 1, nil)
		p.poll(10)
		fill(t, s, row, 0, "hello")
		p.tells("there is a record", func(r *kmsg.FetchResponse) bool { return bytes.Contains(records(r), []byte("hello")) })
		if err := s.Cluster.RemoveTopic(row.ID); err != nil {
			t.Fatal(err)
		}
	}
}

// TestSessionOfAFollowerWithoutLeader: nothing of the partition changes when a
// follower loses its leader; whoever waits there must go elsewhere all the same.
func TestSessionOfAFollowerWithoutLeader(t *testing.T) {
	cluster := ingesttest.NewCluster(1, "", "", "")
	s := startServer(t, cluster, nil)
	s.Cluster.AddTopic("idle", 1, nil)
	r := cluster.Replicas[1]
	lead := func(l shard.Leadership) { r.Mu.Lock(); r.Lead = l; r.Mu.Unlock() }
	lead(shard.Leadership{Leader: 101, Term: ingesttest.Term + 1})
	cluster.TransferLeader(1, 2)
	r.Set.SetHW(r.Index, false)
	p := newPoller(dial(t, s.Addr), topicOf(t, s, "idle"), 0)
	for range 3 {
		if r := p.poll(10); failure(r) != 0 {
			t.Fatalf("a follower refuses: %+v", r)
		}
	}
	lead(shard.Leadership{Term: ingesttest.Term + 2})
	p.tells("the follower hears from no leader", func(r *kmsg.FetchResponse) bool { return failure(r) == kerr.NotLeaderForPartition.Code })
}

// TestFollowerThatIsBehindSendsOn: one that has not applied a partition yet does not deny it.
func TestFollowerThatIsBehindSendsOn(t *testing.T) {
	cluster := ingesttest.NewCluster(1)
	s := startServer(t, cluster, nil)
	row := cluster.AddTopic("t", 1, nil)
	behind := cluster.Replicas[1]
	behind.Mu.Lock()
	behind.Lead, behind.Set = shard.Leadership{Leader: 101, Term: ingesttest.Term + 1}, partition.NewSet(partition.Options{})
	behind.Mu.Unlock()
	if code := failure(newPoller(dial(t, s.Addr), row, 0).poll(10)); code != kerr.NotLeaderForPartition.Code {
		t.Fatalf("expected NOT_LEADER_OR_FOLLOWER, found %v", kerr.ErrorForCode(code))
	}
}

// TestSessionsOfAFailedReplica: a replica goes out of service while many wait.
func TestSessionsOfAFailedReplica(t *testing.T) {
	const sessions = 100
	cluster := ingesttest.NewCluster(1)
	rs := ingesttest.StartShard(t, 1, 1<<20)
	s := startServer(t, cluster, nil)
	row := cluster.AddTopic("t", 1, nil)
	rs.Command(&partition.CreatePartition{Key: partition.Key{Topic: row.ID}, Name: row.Name})
	s.Partitions.Replicas = rs
	var told atomic.Int32
	var wg sync.WaitGroup
	for range sessions {
		p := newPoller(dial(t, s.Addr), row, 0)
		p.poll(1)
		wg.Go(func() {
			for range 5 {
				if failure(p.poll(5000)) != 0 {
					told.Add(1)
					return
				}
			}
		})
	}
	eventually(t, "all wait", func() bool { return s.waiting() == sessions })
	rs.Leader.Fail(errors.New("disk"))
	wg.Wait()
	if told.Load() != sessions {
		t.Errorf("%d of %d sessions were told that the replica is out of service", told.Load(), sessions)
	}
}

// TestSessionClosedWhileItWaits: what it subscribed to is given back.
func TestSessionClosedWhileItWaits(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("closed", 3, nil)
	p := newPoller(dial(t, s.Addr), row, 0, 0, 0)
	req := p.request(60_000)
	p.w.Send(req)
	eventually(t, "the poll waits", func() bool { return s.waiting() == 1 })
	closing := fetchRequest(12, row)
	closing.Topics, closing.SessionID = nil, p.id
	ask(dial(t, s.Addr), closing)
	fill(t, s, row, 0, "news") // for which the poll ends
	p.w.Receive(req, p.w.Correlation)
	eventually(t, "nothing is subscribed", func() bool { return s.Cluster.Replicas[1].Set.Status().Subscriptions == 0 })
}

// TestSessionSeeksBack: a session that rests looks again when an offset is named.
func TestSessionSeeksBack(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	s.fetch.replanInterval = time.Hour // before the first connection
	row := s.Cluster.AddTopic("back", 1, nil)
	fill(t, s, row, 0, "first")
	p := newPoller(dial(t, s.Addr), row, 1)
	p.poll(1)
	p.poll(1)
	req := p.request(1000)
	req.Topics = fetchRequest(12, row, 0).Topics
	if r := ask(p.w, req); !bytes.Contains(records(r), []byte("first")) {
		t.Errorf("after seeking back: %+v", r)
	}
}

// TestPartitionsTakeTurns: each of a fetch's partitions is served although the
// others fill every answer, also when two consumers share a connection.
func TestPartitionsTakeTurns(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("turns", 4, nil)
	for p := range int32(4) {
		fill(t, s, row, p, "a", "b", "c")
	}
	served := func(seen map[int32]bool, r *kmsg.FetchResponse) {
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				if len(p.RecordBatches) > 0 {
					seen[p.Partition] = true
				}
			}
		}
	}
	session := map[int32]bool{}
	p := newPoller(dial(t, s.Addr), row, 0, 0, 0, 0)
	for range 4 {
		req := p.request(0)
		req.MaxBytes = 1
		served(session, ask(p.w, req))
	}
	if len(session) != 4 {
		t.Errorf("a session was served partitions %v in four answers of one batch", session)
	}
	shared := map[int32]bool{}
	w := dial(t, s.Addr)
	for i := range 200 {
		req := fetchRequest(12, row, 0, 0, 0, 0)
		req.MaxBytes = 1
		req.Topics[0].Partitions = req.Topics[0].Partitions[i%2*2:][:2]
		served(shared, ask(w, req))
	}
	if len(shared) != 4 {
		t.Errorf("two consumers on one connection were served partitions %v", shared)
	}
}

// TestRecordsDuringALook: a record that comes while a long poll looks at its other
// partitions wakes it.
func TestRecordsDuringALook(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	s.fetch.replanInterval = time.Hour
	row := s.Cluster.AddTopic("raced", 3, nil)
	r := s.Cluster.Replicas[1]
	w := dial(t, s.Addr)
	var looks atomic.Int32
	r.Looked = func() {
		// Three for a look, three to subscribe, and the last of the second look.
		if looks.Add(1) == 9 {
			r.Produce(t, partition.Key{Topic: row.ID}, "x")
		}
	}
	for i := range int64(20) {
		looks.Store(0)
		req := fetchRequest(12, row, i, 0, 0)
		req.MaxWaitMillis = 20_000
		began := time.Now()
		if got := records(ask(w, req)); len(got) == 0 || time.Since(began) > 15*time.Second {
			t.Fatalf("round %d: %d bytes after %v", i, len(got), time.Since(began))
		}
	}
}

// TestFetchWaitsForAPartitionThatIsBeingMade, and for no longer than that.
func TestFetchWaitsForAPartitionThatIsBeingMade(t *testing.T) {
	cluster := ingesttest.NewCluster(1)
	s := startServer(t, cluster, nil)
	cluster.HoldBack = true
	row := cluster.AddTopic("young", 1, nil)
	w := dial(t, s.Addr)
	if r := ask(w, fetchRequest(12, row, 0)); failure(r) != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("a partition that does not come: %+v", r)
	}
	looks := 0
	cluster.Replicas[1].Looked = func() {
		if looks++; looks == 2 { // the first has found nothing: the fetch begins to wait
			cluster.Settle()
		}
	}
	if r := ask(w, fetchRequest(12, row, 0)); failure(r) != 0 {
		t.Errorf("a partition that has come: %+v", r)
	}
}
