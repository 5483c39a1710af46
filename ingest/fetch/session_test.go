package fetch

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/wire"
)

func TestFetchSession(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("session", 3, nil)
	fill(t, s, row, 1, "a")
	w := dial(t, s.Addr)
	req := fetchRequest(12, row, 0, 0, 0)
	req.SessionEpoch = 0
	full := ask(w, req)
	if full.SessionID == 0 || len(full.Topics[0].Partitions) != 3 {
		t.Fatalf("full fetch: %+v", full)
	}
	step := func(epoch int32, change func(*kmsg.FetchRequest)) *kmsg.FetchResponse {
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.MinBytes, req.MaxBytes, req.SessionID, req.SessionEpoch = 12, 1, 1<<20, full.SessionID, epoch
		if change != nil {
			change(req)
		}
		return ask(w, req)
	}
	// The client has read partition 1: nothing else has news.
	advance := func(r *kmsg.FetchRequest) {
		r.Topics = fetchRequest(12, row, 0, 1).Topics
		r.Topics[0].Partitions = r.Topics[0].Partitions[1:]
	}
	if resp := step(1, advance); len(resp.Topics) != 0 || resp.SessionID != full.SessionID {
		t.Errorf("nothing new: %+v", resp.Topics)
	}
	fill(t, s, row, 2, "b")
	resp := step(2, nil)
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 || resp.Topics[0].Partitions[0].Partition != 2 {
		t.Errorf("one partition has news: %+v", resp.Topics)
	}
	if resp := step(2, nil); resp.ErrorCode != kerr.InvalidFetchSessionEpoch.Code {
		t.Errorf("an epoch twice: error %d", resp.ErrorCode)
	}
	forget := func(r *kmsg.FetchRequest) {
		ft := kmsg.NewFetchRequestForgottenTopic()
		ft.Topic, ft.Partitions = row.Name, []int32{2}
		r.ForgottenTopics = append(r.ForgottenTopics, ft)
	}
	if resp := step(3, forget); len(resp.Topics) != 0 || resp.ErrorCode != 0 {
		t.Errorf("after forgetting partition 2: %+v", resp)
	}
	byID := func(r *kmsg.FetchRequest) { r.Version = 13 }
	if resp := step(4, byID); resp.ErrorCode != kerr.FetchSessionTopicIDError.Code {
		t.Errorf("switch to ids: error %d", resp.ErrorCode)
	}
	// Closing: epoch -1 with the id is a full fetch without a session.
	closing := fetchRequest(12, row, 0)
	closing.SessionID, closing.SessionEpoch = full.SessionID, -1
	if resp := ask(w, closing); resp.SessionID != 0 || resp.ErrorCode != 0 {
		t.Errorf("closing: %+v", resp)
	}
	if resp := step(4, nil); resp.ErrorCode != kerr.FetchSessionIDNotFound.Code {
		t.Errorf("after closing: error %d", resp.ErrorCode)
	}
}

func TestFetchSessionEpochWraps(t *testing.T) {
	s := &session{epoch: 1<<31 - 1, partitions: map[partitionKey]*partitionRequest{}}
	req := kmsg.NewPtrFetchRequest()
	req.SessionEpoch = 1<<31 - 1
	if err := s.update(req, nil); err != nil || s.epoch != 1 {
		t.Errorf("expected epoch 1 and no error, found %d and %v", s.epoch, err)
	}
}

func TestFetchSessionCacheIsBounded(t *testing.T) {
	c := newSessionCache(2)
	now := time.Unix(1000, 0)
	parts := func() []*partitionRequest { return []*partitionRequest{{}} }
	first := c.open(sessionOwner{}, parts(), false, now)
	if first == nil || c.open(sessionOwner{}, parts(), false, now.Add(time.Second)) == nil {
		t.Fatal("no room in an empty cache")
	}
	if c.open(sessionOwner{}, parts(), false, now.Add(2*time.Second)) != nil {
		t.Error("a third session in two slots, although both are in use")
	}
	if c.open(sessionOwner{}, parts(), false, now.Add(sessionIdle)) == nil {
		t.Error("the idle session was not evicted")
	}
	if _, err := c.lock(t.Context(), first.sessionKey, now); err != kerr.FetchSessionIDNotFound {
		t.Errorf("evicted session: %v", err)
	}
	if c.len() != 2 || c.held.partitions != 2 {
		t.Errorf("expected 2 sessions and 2 partitions, found %d and %d", c.len(), c.held.partitions)
	}
	// One that was made long ago, though in use, goes for a larger one only.
	later := now.Add(3 * sessionIdle)
	many := func(n int) []*partitionRequest {
		out := make([]*partitionRequest, n)
		for i := range out {
			out[i] = &partitionRequest{partitionKey: partitionKey{partition: int32(i)}}
		}
		return out
	}
	big := newSessionCache(2)
	for _, n := range []int{3, 5} {
		s := big.open(sessionOwner{}, many(n), false, now)
		big.unlock(s)
		if _, err := big.lock(t.Context(), s.sessionKey, later); err != nil {
			t.Fatal(err)
		}
		big.unlock(s)
	}
	if big.open(sessionOwner{}, many(3), false, later) != nil {
		t.Error("a session of the same size has evicted one in use")
	}
	if big.open(sessionOwner{}, many(4), false, later) == nil || big.len() != 2 || big.held.partitions != 9 {
		t.Errorf("a larger session: %d sessions with %d partitions", big.len(), big.held.partitions)
	}
	if big.open(sessionOwner{}, many(9), false, later) == nil || big.held.partitions != 13 {
		t.Errorf("a larger session in place of one that had its time: %d partitions", big.held.partitions)
	}
	if big.open(sessionOwner{}, many(99), false, later) != nil {
		t.Error("sessions made just now were evicted")
	}
	if c.open(sessionOwner{}, make([]*partitionRequest, maxPartitionsPerSession+1), false, now) != nil {
		t.Error("a session beyond the limit of partitions")
	}
}

// TestQuietSession: while nothing changes, the long polls of a session do not
// look at its partitions; a change wakes them all the same.
func TestQuietSession(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(2), nil)
	row := s.Cluster.AddTopic("quiet", 4, nil)
	w := dial(t, s.Addr)
	full := fetchRequest(12, row, 0, 0, 0, 0)
	full.SessionEpoch = 0
	id := ask(w, full).SessionID
	epoch := int32(0)
	poll := func(wait int32) *kmsg.FetchRequest {
		req := kmsg.NewPtrFetchRequest()
		epoch++
		req.Version, req.MinBytes, req.MaxBytes, req.SessionID, req.SessionEpoch, req.MaxWaitMillis = 12, 1, 1<<20, id, epoch, wait
		return req
	}
	quiet := func() bool {
		session, err := s.fetch.sessions.lock(t.Context(), sessionKey{wire.Anonymous, id}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		defer s.fetch.sessions.unlock(session)
		return session.idle && session.subscribed
	}
	for range 3 {
		if resp := ask(w, poll(1)); len(resp.Topics) != 0 {
			t.Errorf("news of nothing: %+v", resp.Topics)
		}
		if !quiet() {
			t.Error("the session is not quiet")
		}
	}
	for p := range int32(4) {
		req := poll(15_000)
		w.Send(req)
		eventually(t, "poll is under way", func() bool { return s.waiting() == 1 })
		fill(t, s, row, p, "x")
		resp := w.Receive(req, w.Correlation).(*kmsg.FetchResponse)
		found := false
		for _, topic := range resp.Topics {
			for _, part := range topic.Partitions {
				found = found || part.Partition == p && len(part.RecordBatches) > 0
			}
		}
		if !found {
			t.Errorf("partition %d did not come: %+v", p, resp.Topics)
		}
		// Before the client has moved on, the data is still there.
		if resp := ask(w, poll(0)); len(resp.Topics) == 0 {
			t.Error("data that was not consumed is gone")
		}
		req = poll(0)
		req.Topics = fetchRequest(12, row, 0, 0, 0, 0).Topics
		for i := range req.Topics[0].Partitions {
			if int32(i) <= p {
				req.Topics[0].Partitions[i].FetchOffset = 1
			}
		}
		if resp := ask(w, req); len(resp.Topics) != 0 {
			t.Errorf("after moving on: %+v", resp.Topics)
		}
	}
	s.fetch.sessions.close(sessionKey{wire.Anonymous, id})
	if _, err := s.fetch.sessions.lock(t.Context(), sessionKey{wire.Anonymous, id}, time.Now()); err != kerr.FetchSessionIDNotFound {
		t.Errorf("closed session: %v", err)
	}
}

// A client without any right can open sessions.
func TestSessionsDoNotOutgrowTheirBounds(t *testing.T) {
	s := startGuarded(t, ingesttest.NewCluster(1), wire.Guard{Authorizer: acl.New(acl.Options{})}, nil)
	eve, cache := dial(t, s.Addr), s.fetch.sessions
	fetch := func(id, epoch int32, topic string, partitions int) *kmsg.FetchResponse {
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.SessionID, req.SessionEpoch = sessionVersion, id, epoch
		req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: make([]kmsg.FetchRequestTopicPartition, partitions)}}
		for i := range partitions {
			req.Topics[0].Partitions[i].Partition = int32(i)
		}
		return ask(eve, req)
	}
	endsBy := func(what, topic string, partitions int) {
		id := fetch(0, 0, "first", 1).SessionID
		if code := fetch(id, 1, topic, partitions).ErrorCode; id == 0 || code != kerr.FetchSessionIDNotFound.Code || cache.len() != 0 {
			t.Errorf("%s in session %d: error %d, %d sessions are left", what, id, code, cache.len())
		}
	}
	long := strings.Repeat("x", 30_000)
	if fetch(0, 0, long, 1).SessionID != 0 {
		t.Error("a session keeps a name that no topic can have")
	}
	endsBy("a long name", long, 1)
	endsBy("too many for one", "more", maxPartitionsPerSession)
	cache.mu.Lock()
	cache.held.partitions += maxSessionPartitions - 5
	cache.mu.Unlock()
	endsBy("too many for all", "more", 5)
}

func TestSessionsKeepOnlyWhatIsCounted(t *testing.T) {
	var parts []*partitionRequest
	var keys []partitionKey
	for i := range int32(1000) {
		parts = append(parts, &partitionRequest{partitionKey: partitionKey{partition: i}})
		keys = append(keys, parts[i].partitionKey)
	}
	s := newSessionCache(1).open(sessionOwner{}, parts, false, time.Now())
	s.forget(keys[1:])
	if slices.Contains(parts, s.order[0]) {
		t.Error("one partition keeps the list of its request alive")
	}
	if cap(s.order) > 4 || len(s.partitions) != 1 || s.partitions[keys[0]] != s.order[0] {
		t.Errorf("%d partitions have room for %d", len(s.partitions), cap(s.order))
	}
}
