package ingest

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// poller is a consumer with a fetch session.
type poller struct {
	w     *rawClient
	id    int32
	epoch int32
}

func newPoller(w *rawClient, row *metadata.Topic, offsets ...int64) *poller {
	w.T.Helper()
	full := fetchRequest(12, row, offsets...)
	full.SessionEpoch = 0
	return &poller{w: w, id: ask[*kmsg.FetchResponse](w, full).SessionID}
}

func (p *poller) request(wait int32) *kmsg.FetchRequest {
	p.epoch++
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MinBytes, req.MaxBytes, req.SessionID, req.SessionEpoch, req.MaxWaitMillis = 12, 1, 1<<20, p.id, p.epoch, wait
	return req
}

func (p *poller) poll(wait int32) *kmsg.FetchResponse {
	p.w.T.Helper()
	return ask[*kmsg.FetchResponse](p.w, p.request(wait))
}

// records is everything in an answer; failure its first error.
func records(r *kmsg.FetchResponse) []byte {
	var all []byte
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			all = append(all, p.RecordBatches...)
		}
	}
	return all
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
	s := startServer(t, newFakeCluster(1), nil)
	for _, noticed := range []bool{true, false} {
		create(t, s, "again", 1, nil)
		row := topicOf(t, s, "again")
		p := newPoller(dial(t, s.addr), row, 0)
		p.poll(10)
		if err := s.cluster.DeleteTopic(t.Context(), row.ID); err != nil {
			t.Fatal(err)
		}
		if noticed {
			p.tells("the topic is gone", func(r *kmsg.FetchResponse) bool { return failure(r) == kerr.UnknownTopicOrPartition.Code })
		}
		create(t, s, "again", 1, nil)
		row = topicOf(t, s, "again")
		p.poll(10)
		fill(t, s, row, 0, "hello")
		p.tells("there is a record", func(r *kmsg.FetchResponse) bool { return bytes.Contains(records(r), []byte("hello")) })
		if err := s.cluster.DeleteTopic(t.Context(), row.ID); err != nil {
			t.Fatal(err)
		}
	}
}

// TestSessionOfAFollowerWithoutLeader: nothing of the partition changes when a
// follower loses its leader; whoever waits there must go elsewhere all the same.
func TestSessionOfAFollowerWithoutLeader(t *testing.T) {
	cluster := newFakeCluster(1, "", "", "")
	s := startServer(t, cluster, nil)
	create(t, s, "idle", 1, nil)
	r := cluster.replicas[1]
	lead := func(l shard.Leadership) { r.mu.Lock(); r.lead = l; r.mu.Unlock() }
	lead(shard.Leadership{Leader: 101, Term: fakeTerm + 1})
	cluster.TransferLeader(1, 2)
	r.set.SetHW(r.index, false)
	p := newPoller(dial(t, s.addr), topicOf(t, s, "idle"), 0)
	for range 3 {
		if r := p.poll(10); failure(r) != 0 {
			t.Fatalf("a follower refuses: %+v", r)
		}
	}
	lead(shard.Leadership{Term: fakeTerm + 2})
	p.tells("the follower hears from no leader", func(r *kmsg.FetchResponse) bool { return failure(r) == kerr.NotLeaderForPartition.Code })
}

// TestFollowerThatIsBehindSendsOn: one that has not applied a partition yet does not deny it.
func TestFollowerThatIsBehindSendsOn(t *testing.T) {
	cluster := newFakeCluster(1)
	s := startServer(t, cluster, nil)
	row, err := cluster.CreateTopic(t.Context(), NewTopic{Name: "t", Partitions: 1, ReplicationFactor: 1})
	if err != nil {
		t.Fatal(err)
	}
	behind := cluster.replicas[1]
	behind.mu.Lock()
	behind.lead, behind.set = shard.Leadership{Leader: 101, Term: fakeTerm + 1}, partition.NewSet(partition.Options{})
	behind.mu.Unlock()
	if code := failure(newPoller(dial(t, s.addr), row, 0).poll(10)); code != kerr.NotLeaderForPartition.Code {
		t.Fatalf("expected NOT_LEADER_OR_FOLLOWER, found %v", kerr.ErrorForCode(code))
	}
}

// TestSessionsOfAFailedReplica: a replica goes out of service while many wait.
func TestSessionsOfAFailedReplica(t *testing.T) {
	const sessions = 100
	cluster := newFakeCluster(1)
	rs := startReplicas(t, 1, 1<<20)
	s := startServer(t, cluster, nil)
	row, err := cluster.CreateTopic(context.Background(), NewTopic{Name: "t", Partitions: 1, ReplicationFactor: 1})
	if err != nil {
		t.Fatal(err)
	}
	rs.command(&partition.CreatePartition{Key: partition.Key{Topic: row.ID}, Name: row.Name})
	s.partitions.replicas = rs
	var told atomic.Int32
	var wg sync.WaitGroup
	for range sessions {
		p := newPoller(dial(t, s.addr), row, 0)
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
	rs.leader.Fail(errors.New("disk"))
	wg.Wait()
	if told.Load() != sessions {
		t.Errorf("%d of %d sessions were told that the replica is out of service", told.Load(), sessions)
	}
}

// TestSessionClosedWhileItWaits: what it subscribed to is given back.
func TestSessionClosedWhileItWaits(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "closed", 3, nil)
	row := topicOf(t, s, "closed")
	p := newPoller(dial(t, s.addr), row, 0, 0, 0)
	req := p.request(60_000)
	p.w.Send(req)
	eventually(t, "the poll waits", func() bool { return s.waiting() == 1 })
	closing := fetchRequest(12, row)
	closing.Topics, closing.SessionID = nil, p.id
	ask[*kmsg.FetchResponse](dial(t, s.addr), closing)
	fill(t, s, row, 0, "news") // for which the poll ends
	p.w.Receive(req, p.w.Correlation)
	eventually(t, "nothing is subscribed", func() bool { return s.cluster.replicas[1].set.Status().Subscriptions == 0 })
}

// TestSessionSeeksBack: a session that rests looks again when an offset is named.
func TestSessionSeeksBack(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	s.fetch.lookAgain = time.Hour // before the first connection
	create(t, s, "back", 1, nil)
	row := topicOf(t, s, "back")
	fill(t, s, row, 0, "first")
	p := newPoller(dial(t, s.addr), row, 1)
	p.poll(1)
	p.poll(1)
	req := p.request(1000)
	req.Topics = fetchRequest(12, row, 0).Topics
	if r := ask[*kmsg.FetchResponse](p.w, req); !bytes.Contains(records(r), []byte("first")) {
		t.Errorf("after seeking back: %+v", r)
	}
}

// TestPartitionsTakeTurns: each of a fetch's partitions is served although the
// others fill every answer, also when two consumers share a connection.
func TestPartitionsTakeTurns(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "turns", 4, nil)
	row := topicOf(t, s, "turns")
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
	p := newPoller(dial(t, s.addr), row, 0, 0, 0, 0)
	for range 4 {
		req := p.request(0)
		req.MaxBytes = 1
		served(session, ask[*kmsg.FetchResponse](p.w, req))
	}
	if len(session) != 4 {
		t.Errorf("a session was served partitions %v in four answers of one batch", session)
	}
	shared := map[int32]bool{}
	w := dial(t, s.addr)
	for i := range 200 {
		req := fetchRequest(12, row, 0, 0, 0, 0)
		req.MaxBytes = 1
		req.Topics[0].Partitions = req.Topics[0].Partitions[i%2*2:][:2]
		served(shared, ask[*kmsg.FetchResponse](w, req))
	}
	if len(shared) != 4 {
		t.Errorf("two consumers on one connection were served partitions %v", shared)
	}
}

// TestRecordsDuringALook: a record that comes while a long poll looks at its other
// partitions wakes it.
func TestRecordsDuringALook(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	s.fetch.lookAgain = time.Hour
	create(t, s, "raced", 3, nil)
	row := topicOf(t, s, "raced")
	r := s.cluster.replicas[1]
	w := dial(t, s.addr)
	var looks atomic.Int32
	r.looked = func() {
		// Three for a look, three to subscribe, and the last of the second look.
		if looks.Add(1) == 9 {
			r.produce(t, partition.Key{Topic: row.ID}, "x")
		}
	}
	for i := range int64(20) {
		looks.Store(0)
		req := fetchRequest(12, row, i, 0, 0)
		req.MaxWaitMillis = 20_000
		began := time.Now()
		if got := records(ask[*kmsg.FetchResponse](w, req)); len(got) == 0 || time.Since(began) > 15*time.Second {
			t.Fatalf("round %d: %d bytes after %v", i, len(got), time.Since(began))
		}
	}
}

// TestFetchWaitsForAPartitionThatIsBeingMade, and for no longer than that.
func TestFetchWaitsForAPartitionThatIsBeingMade(t *testing.T) {
	cluster := newFakeCluster(1)
	s := startServer(t, cluster, nil)
	cluster.holdBack = true
	row, err := cluster.CreateTopic(t.Context(), NewTopic{Name: "young", Partitions: 1, ReplicationFactor: 1})
	if err != nil {
		t.Fatal(err)
	}
	w := dial(t, s.addr)
	if r := ask[*kmsg.FetchResponse](w, fetchRequest(12, row, 0)); failure(r) != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("a partition that does not come: %+v", r)
	}
	looks := 0
	cluster.replicas[1].looked = func() {
		if looks++; looks == 2 { // the first has found nothing: the fetch begins to wait
			cluster.settle()
		}
	}
	if r := ask[*kmsg.FetchResponse](w, fetchRequest(12, row, 0)); failure(r) != 0 {
		t.Errorf("a partition that has come: %+v", r)
	}
}
