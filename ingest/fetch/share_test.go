package fetch

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/partition/delivery"
	"thermocline/ingest/wire"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// shareServer serves the group "g" from the topic "t", whose first partition is in replica.
type shareServer struct {
	*testServer
	t       *testing.T
	shares  *Shares
	row     *metadata.Topic
	replica *ingesttest.Replica
	config  atomic.Pointer[settings.Share]
	// deposed has the quorum deny that the replica leads, while it believes so.
	deposed atomic.Bool
	// beforeConfirm is called once, when the quorum is next asked to confirm the leader.
	beforeConfirm atomic.Pointer[func()]
}

type confirmingReplica struct {
	*ingesttest.Replica
	before *atomic.Pointer[func()]
}

func (r *confirmingReplica) ReadIndex(done func(error)) {
	if fn := r.before.Swap(nil); fn != nil {
		(*fn)()
	}
	r.Replica.ReadIndex(done)
}

func (s *shareServer) Replica(id metadata.ShardID) (backend.Replica, bool) {
	if s.deposed.Load() {
		return &ingesttest.Deposed{Replica: s.replica}, true
	}
	if s.beforeConfirm.Load() != nil {
		return &confirmingReplica{s.replica, &s.beforeConfirm}, true
	}
	return s.Cluster.Replica(id)
}

func startShares(t *testing.T, guard wire.Guard) *shareServer {
	s := &shareServer{t: t}
	s.config.Store(&settings.Share{RecordLockDuration: 3_600_000, DeliveryCountLimit: 5, MaxRecordLocks: 2000, Renew: true, OffsetReset: settings.ResetEarliest})
	s.testServer = startGuarded(t, ingesttest.NewCluster(2), guard, func(o *Options) { o.Partitions.Replicas = s })
	// Only the events that a test brings about may wake a fetch.
	s.fetch.replanInterval = time.Hour
	s.shares = NewShares(s.fetch, ShareOptions{
		Enabled: func() bool { return true }, MaxSessions: func() int { return 20 }, Settings: func(string) settings.Share { return *s.config.Load() },
		FindGroup:     func(context.Context, string) error { return nil },
		OffsetForTime: func(context.Context, *backend.Target, int64, int64) (int64, error) { return 1, nil },
	})
	s.Wire.Register([]wire.API{s.shares.FetchAPI(), s.shares.AcknowledgeAPI()})
	s.row = s.Cluster.AddTopic("t", 2, nil)
	s.replica = s.Cluster.Replicas[s.row.Shards[0]]
	t.Cleanup(func() {
		eventually(t, "the sessions have ended with their connections", func() bool { return s.shares.Stats().Sessions == 0 })
		if s.shares.Close(); s.shares.partitions.spans.Load() != 0 || s.shares.partitions.count != 0 || s.shares.sessions.held.partitions != 0 {
			t.Errorf("spans, open partitions or those of sessions are still counted: %+v", s.shares)
		}
	})
	return s
}

func (s *shareServer) set(change func(*settings.Share)) {
	next := *s.config.Load()
	change(&next)
	s.config.Store(&next)
}

func (s *shareServer) produce(batches, records int) {
	s.t.Helper()
	for range batches {
		s.command(&partition.Produce{Key: keyOf(s.row), Batch: ingesttest.Batch(batch.None, make([]string, records)...)})
	}
}

func (s *shareServer) command(cmd any) {
	s.t.Helper()
	if out := s.replica.Command(cmd); out.Err != nil {
		s.t.Fatal(out.Err)
	}
}

func (s *shareServer) stored() string {
	v, _ := s.replica.Set.View(keyOf(s.row))
	return fmt.Sprint(v.Share("g").Start, v.Share("g").Spans)
}

// worker is a member with a connection and a session.
type worker struct {
	*wiretest.Client
	s     *shareServer
	id    string
	epoch int32
}

func (s *shareServer) worker(id string) *worker {
	return &worker{Client: dial(s.t, s.Addr), s: s, id: id}
}

func acksOf(first, last int64, types ...delivery.Type) ackBatch {
	b := ackBatch{FirstOffset: first, LastOffset: last}
	for _, t := range types {
		b.AcknowledgeTypes = append(b.AcknowledgeTypes, int8(t))
	}
	return b
}

func (w *worker) request(records, waitMillis int32, acks ...ackBatch) *kmsg.ShareFetchRequest {
	p := kmsg.ShareFetchRequestTopicPartition{}
	for _, b := range acks {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(b))
	}
	w.epoch++
	return &kmsg.ShareFetchRequest{
		Version: 2, GroupID: new("g"), MemberID: &w.id, ShareSessionEpoch: w.epoch - 1, MaxWaitMillis: waitMillis, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: records,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: w.s.row.ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{p}}},
	}
}

const forEver = 240_000

// send describes the response: what was acquired, the batches that came, and errors.
func (w *worker) send(req *kmsg.ShareFetchRequest) string {
	resp := wiretest.Ask[*kmsg.ShareFetchResponse](w.Client, req)
	var words []string
	failed := func(prefix string, code int16) {
		if code != 0 {
			words = append(words, prefix+kerr.TypedErrorForCode(code).Message)
		}
	}
	failed("", resp.ErrorCode)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			failed("", p.ErrorCode)
			failed("ack:", p.AcknowledgeErrorCode)
			for _, a := range p.AcquiredRecords {
				words = append(words, fmt.Sprintf("%d-%dx%d", a.FirstOffset, a.LastOffset, a.DeliveryCount))
			}
			for rest := p.Records; len(rest) > 0; {
				b, after, err := batch.Next(rest)
				if err != nil || b.CheckCRC() != nil {
					w.T.Fatalf("a batch is damaged: %v", err)
				}
				words, rest = append(words, fmt.Sprint("@", b.BaseOffset())), after
			}
		}
	}
	return strings.Join(words, " ")
}

// expect fetches. It waits unless it expects nothing, so that no expectation depends on time.
func (w *worker) expect(records int32, want string, acks ...ackBatch) {
	w.T.Helper()
	req := w.request(records, forEver, acks...)
	if want == "" {
		req.MaxWaitMillis = 0
	}
	if got := w.send(req); got != want {
		w.T.Fatalf("%s: expected %q, found %q", w.id, want, got)
	}
}

func (w *worker) acknowledge(want *kerr.Error, acks ...ackBatch) {
	w.T.Helper()
	resp := wiretest.Ask[*kmsg.ShareAcknowledgeResponse](w.Client, &kmsg.ShareAcknowledgeRequest{
		Version: 2, GroupID: new("g"), MemberID: &w.id, ShareSessionEpoch: w.epoch, IsRenewAck: acks[0].AcknowledgeTypes != nil && acks[0].AcknowledgeTypes[0] == 4,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: w.s.row.ID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{AcknowledgementBatches: acks}}}},
	})
	if w.epoch++; resp.ErrorCode != 0 || kerr.TypedErrorForCode(resp.Topics[0].Partitions[0].ErrorCode) != want {
		w.T.Fatalf("%s acknowledges %+v: expected %v, found %+v", w.id, acks, want, resp)
	}
}

// await starts a long poll, and returns when it waits. The function returned gives its result.
func (w *worker) await(records int32) func(want string) {
	before, got := w.s.replica.Set.Status().Subscriptions, make(chan string, 1)
	req := w.request(records, forEver)
	go func() { got <- w.send(req) }()
	eventually(w.T, "the fetch waits", func() bool { return w.s.replica.Set.Status().Subscriptions > before })
	return func(want string) {
		w.T.Helper()
		select {
		case found := <-got:
			if found != want {
				w.T.Fatalf("%s: expected %q, found %q", w.id, want, found)
			}
		case <-time.After(2 * time.Minute):
			w.T.Fatalf("%s was not woken for %q", w.id, want)
		}
	}
}

func TestShareConsumersOverHotAndColdRecords(t *testing.T) {
	for _, cold := range []bool{false, true} {
		s := startShares(t, wire.Guard{})
		if s.produce(3, 10); cold {
			s.replica.Tier(t, s.Cold)
		}
		a, b := s.worker("a"), s.worker("b")
		a.expect(3, "0-9x1 @0")
		exact := b.request(12, forEver)
		exact.ShareAcquireMode = recordLimitMode
		if got := b.send(exact); got != "10-21x1 @10 @20" {
			t.Fatalf("cold=%v: expected exactly 12 records, found %s", cold, got)
		}
		b.acknowledge(kerr.InvalidRecordState, acksOf(9, 10, delivery.Accept))
		a.acknowledge(nil, acksOf(0, 3, delivery.Accept, delivery.Reject, delivery.Release, delivery.Gap))
		if got := s.stored(); got != "2 [{2 2 1} {3 3 -1}]" {
			t.Errorf("cold=%v: found the stored share %s", cold, got)
		}
		b.expect(100, "2-2x2 22-29x1 @0 @20", acksOf(10, 21, delivery.Accept))
		want := ShareStats{Sessions: 2, Acquired: 31, Accepted: 13, Released: 1, Rejected: 1}
		if got, fromStore := s.shares.Stats(), s.fetch.Stats().ColdBytes > 0; got != want || fromStore != cold {
			t.Errorf("cold=%v: expected %+v, found %+v and %+v", cold, want, got, s.fetch.Stats())
		}
	}
}

func TestShareFetchIsWoken(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.set(func(c *settings.Share) { c.MaxRecordLocks = 10 })
	a, b := s.worker("a"), s.worker("b")
	byRecords := a.await(10)
	s.produce(1, 10)
	byRecords("0-9x1 @0")
	s.produce(1, 10)
	byRelease := b.await(10)
	a.acknowledge(nil, acksOf(5, 5, delivery.Release))
	byRelease("5-5x2 @0")
	b.acknowledge(nil, acksOf(5, 5, delivery.Accept))
	byWindow := b.await(10)
	a.acknowledge(nil, acksOf(0, 0, delivery.Accept))
	byWindow("10-19x1 @10")
	b.expect(10, "ack:INVALID_RECORD_STATE", acksOf(1, 1, delivery.Accept))
	byDisconnect := b.await(10)
	beside := s.worker("b")
	if beside.epoch = b.epoch; beside.send(beside.request(10, forEver)) != "" {
		t.Error("expected a second fetch of the session to return at once")
	}
	_ = a.Conn.Close()
	byDisconnect("1-4x2 6-9x2 @0")
}

// A client that fetches ahead sends its acknowledgements only after that fetch has returned.
func TestShareFetchDoesNotWaitForItsOwnMember(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.set(func(c *settings.Share) { c.MaxRecordLocks = 10 })
	s.produce(1, 2)
	s.produce(2, 20)
	a, b := s.worker("a"), s.worker("b")
	a.expect(1, "0-1x1 @0")
	b.expect(1, "2-21x1 @2")
	if got := a.send(a.request(10, forEver)); got != "" {
		t.Fatalf("expected nothing from a full window, found %q", got)
	}
	asBlocker := b.await(10)
	a.acknowledge(nil, acksOf(0, 1, delivery.Accept))
	asBlocker("")
}

func TestShareLocksExpire(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.produce(2, 1)
	a, b := s.worker("a"), s.worker("b")
	a.expect(1, "0-0x1 @0")
	s.set(func(c *settings.Share) { c.RecordLockDuration, c.DeliveryCountLimit = 1, 2 })
	// A renewal takes the duration that holds by then.
	a.acknowledge(nil, acksOf(0, 0, delivery.Renew))
	eventually(t, "the lock has expired", func() bool { return s.stored() == "0 [{0 0 1}]" })
	a.acknowledge(kerr.InvalidRecordState, acksOf(0, 0, delivery.Accept))
	if len(s.shares.partitions.of("g")) != 1 {
		t.Error("expected the share to stay open after its last lock has expired")
	}
	b.expect(1, "0-0x2 @0")
	eventually(t, "the record is archived", func() bool { return s.stored() == "1 []" && s.shares.Stats().Exhausted == 1 })
}

func TestShareGroupBeginsWhereItsSettingSays(t *testing.T) {
	for reset, start := range map[int64]int{settings.ResetEarliest: 0, settings.ResetLatest: 3, 60_000: 1} {
		s := startShares(t, wire.Guard{})
		s.set(func(c *settings.Share) { c.OffsetReset = reset })
		s.produce(1, 3)
		w := s.worker("a")
		w.expect(0, "")
		eventually(t, "the share is open", func() bool { v, _ := s.replica.Set.View(keyOf(s.row)); return v.Share("g") != nil })
		if got := s.stored(); got != fmt.Sprint(start, " []") {
			t.Errorf("reset %d: expected the start offset %d, found %s", reset, start, got)
		}
	}
}

func TestShareIsolationLevels(t *testing.T) {
	for committed, want := range map[bool]string{true: "3-4x1 @3", false: "0-1x1 3-4x1 6-7x1 @0 @3 @6"} {
		s := startShares(t, wire.Guard{})
		s.set(func(c *settings.Share) { c.ReadCommitted = committed })
		for n := range uint64(3) { // One is aborted, one committed, and one stays open.
			s.command(&partition.BeginTransaction{Key: keyOf(s.row), ProducerID: 9, Number: n + 1})
			b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 9, Sequence: int32(2 * n)}})
			s.command(&partition.Produce{Key: keyOf(s.row), Batch: b.Add(1, nil, nil).Add(1, nil, nil).Build()})
			if n < 2 {
				s.command(&partition.EndTransaction{Key: keyOf(s.row), ProducerID: 9, Number: n + 1, Commit: n == 1})
			}
		}
		w := s.worker("a")
		w.expect(100, want)
		w.expect(100, "", acksOf(3, 4, delivery.Accept))
		if got := s.stored(); committed && got != "6 []" || !committed && got != "0 [{2 5 -1}]" {
			t.Errorf("committed=%v: found the stored share %s", committed, got)
		}
	}
}

func TestSharesBesideRetentionAndCompaction(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.produce(5, 2)
	w := s.worker("a")
	w.expect(1, "0-1x1 @0")
	s.command(&partition.DeleteRecords{Key: keyOf(s.row), Offset: 3})
	w.expect(1, "3-3x1 @2", acksOf(0, 1, delivery.Release))
	// The store has only the last batch, as after compaction.
	rng, _ := s.replica.Set.Seal(1 << 40)
	rng.Partitions[0].Batches = rng.Partitions[0].Batches[3:]
	s.replica.Commit(t, s.Cold, rng)
	w.expect(1, "8-9x1 @8", acksOf(3, 3, delivery.Release))
	if got := s.stored(); got != "8 []" {
		t.Errorf("expected what compaction has removed to be stored as finished, found %s", got)
	}
}

// What could not be sent loses no attempt, and what could not be written is not confirmed.
func TestShareFailures(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.produce(3, 2)
	s.replica.Tier(t, s.Cold)
	w := s.worker("a")
	w.expect(1, "0-1x1 @0")
	s.deposed.Store(true)
	w.expect(1, "NOT_LEADER_FOR_PARTITION")
	s.deposed.Store(false)
	failStore := func(err error) { s.Cold.Mu.Lock(); s.Cold.Err = err; s.Cold.Mu.Unlock() }
	w.expect(1, "2-3x1 @2")
	failStore(object.ErrUnavailable)
	w.expect(1, "KAFKA_STORAGE_ERROR")
	failStore(nil)

	s.replica.Change(func() { s.replica.Full = true })
	w.acknowledge(kerr.KafkaStorageError, acksOf(0, 1, delivery.Accept))
	w.acknowledge(kerr.KafkaStorageError, acksOf(0, 1, delivery.Accept))
	s.replica.Change(func() { s.replica.Full = false })
	w.expect(0, "")
	if got := s.stored(); got != "2 []" {
		t.Errorf("expected the next fetch to repeat the failed write, found the stored share %s", got)
	}

	// Another leader has had the share meanwhile, and finished the records that this one has locked.
	opened := s.replica.Command(&partition.ShareWrite{Key: keyOf(s.row), Op: partition.OpenShare, Share: partition.Share{Group: "g"}}).Result.(*partition.Share)
	s.command(&partition.ShareWrite{Key: keyOf(s.row), Op: partition.StoreShare, Share: partition.Share{Group: "g", Epoch: opened.Epoch, Start: 5}})
	w.acknowledge(kerr.InvalidRecordState, acksOf(2, 3, delivery.Release))
	eventually(t, "the store is tried again", func() bool { return w.send(w.request(9, forEver)) == "5-5x1 @4" })
}

func TestAcknowledgementWaitsForItsWrite(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.produce(1, 2)
	w := s.worker("a")
	w.expect(1, "0-1x1 @0")
	s.replica.Change(func() { s.replica.Stall = true })
	var answered sync.WaitGroup
	answered.Go(func() { w.acknowledge(kerr.NotLeaderForPartition, acksOf(0, 1, delivery.Accept)) })
	var write *shard.Proposal
	eventually(t, "it is proposed", func() bool {
		s.replica.Change(func() {
			for _, write = range s.replica.Stalled {
				s.replica.Stall = false
			}
		})
		return write != nil
	})
	if write.Acks != shard.AcksAll {
		t.Errorf("expected the write to wait for all replicas, found %v", write.Acks)
	}
	write.Done([]shard.Outcome{{Err: shard.ErrUnknownFate}})
	answered.Wait()
}

func TestMalformedAcknowledgements(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.set(func(c *settings.Share) { c.Renew = false })
	s.produce(1, 10)
	w := s.worker("a")
	w.expect(1, "0-9x1 @0")
	good := acksOf(0, 1, delivery.Accept)
	for _, bad := range []ackBatch{
		acksOf(5, 4, 1), acksOf(2, 3), acksOf(2, 4, 1, 1), acksOf(2, 2, 5), acksOf(2, 2, -1), acksOf(2, 2, delivery.Renew),
		acksOf(0, 3, 1), acksOf(2, 10, 1), acksOf(2, 1<<63-1, 1), acksOf(-1<<63, 1<<62, 1),
	} {
		w.acknowledge(kerr.InvalidRequest, good, bad)
	}
	w.acknowledge(kerr.InvalidRecordState, acksOf(0, 0, delivery.Renew))
	w.acknowledge(nil, acksOf(0, 9, delivery.Release))
	w.expect(1, "0-9x2 @0")
}

func TestShareSessions(t *testing.T) {
	s := startShares(t, wire.Guard{})
	s.produce(2, 1)
	w := s.worker("a")
	for _, step := range []struct {
		epoch, records int32
		acks           []ackBatch
		want           string
	}{
		{1, 1, nil, "SHARE_SESSION_NOT_FOUND"}, {-1, 1, nil, "SHARE_SESSION_NOT_FOUND"}, {0, 1, []ackBatch{acksOf(0, 0, 1)}, "INVALID_REQUEST"},
		{0, 1, nil, "0-0x1 @0"}, {2, 1, nil, "INVALID_SHARE_SESSION_EPOCH"}, {1, 1, nil, "1-1x1 @1"},
		{0, 0, nil, ""}, {-1, 1, []ackBatch{acksOf(0, 0, 1)}, ""}, {1, 1, nil, "SHARE_SESSION_NOT_FOUND"}, {0, 5, nil, "1-1x2 @1"},
	} {
		w.epoch = step.epoch
		w.expect(step.records, step.want, step.acks...)
	}
	// The member comes back over another connection, before the loss of the first is noticed.
	again := s.worker("a")
	again.expect(1, "1-1x3 @1")
	forget := again.request(5, forEver)
	forget.Topics[0].Partitions[0].Partition = 1
	forget.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: s.row.ID, Partitions: []int32{0}}}
	s.produce(1, 1)
	fill(t, s.testServer, s.row, 1, "v")
	if got := again.send(forget); got != "0-0x1 @0" {
		t.Errorf("expected the record of the added partition alone, found %s", got)
	}
	for i := range 19 {
		s.worker(fmt.Sprint(i)).expect(0, "")
	}
	s.worker("one too many").expect(1, "SHARE_SESSION_LIMIT_REACHED")
	s.worker("a").expect(0, "") // It replaces a session.
}

// Workers race for the same records while more are written and uploaded. Each is accepted once.
func TestShareWorkersRace(t *testing.T) {
	const batches, records = 300, 3
	s := startShares(t, wire.Guard{})
	s.set(func(c *settings.Share) { c.MaxRecordLocks = 30 })
	var seen [batches * records]atomic.Int32
	var accepted atomic.Int64
	var workers sync.WaitGroup
	for i := range 8 {
		w := s.worker(fmt.Sprint(i))
		workers.Go(func() {
			for acks := []ackBatch(nil); accepted.Load() < int64(len(seen)) && !t.Failed(); {
				req := w.request(int32(1+i), 20, acks...)
				req.ShareAcquireMode, acks = int8(i%2), nil
				for word := range strings.FieldsSeq(w.send(req)) {
					var first, last int64
					if _, err := fmt.Sscanf(word, "%d-%dx1", &first, &last); err == nil {
						acks = append(acks, acksOf(first, last, delivery.Accept))
						for accepted.Add(last - first + 1); first <= last; first++ {
							seen[first].Add(1)
						}
					} else if word[0] != '@' {
						t.Errorf("worker %d got %s", i, word)
					}
				}
			}
		})
	}
	for i := range batches {
		if s.produce(1, records); i%50 == 49 {
			s.replica.Tier(t, s.Cold)
		}
	}
	workers.Wait()
	for offset := range seen {
		if n := seen[offset].Load(); n != 1 {
			t.Fatalf("offset %d was delivered %d times", offset, n)
		}
	}
}
