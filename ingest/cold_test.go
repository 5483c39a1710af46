package ingest

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/object"
	"thermocline/wal/shard"
)

// TestColdPartitionStarvesNobody: a partition whose next record cannot be read from
// the store, or not now, takes no room from one whose next batch is in memory.
func TestColdPartitionStarvesNobody(t *testing.T) {
	for trouble, cause := range map[string]func(*fakeCold){
		"lost":  func(c *fakeCold) { c.err = &index.ObjectError{Key: "c/segments/1/x.seg", Err: object.ErrNotFound} },
		"hangs": func(c *fakeCold) { c.gate = make(chan struct{}) },
	} {
		for limit, bytes := range map[string][2]int32{"batch above its partition's": {50 << 20, 10 << 10}, "one for all": {1 << 20, 1 << 20}} {
			t.Run(trouble+", limit: "+limit, func(t *testing.T) {
				s := startServer(t, newFakeCluster(1), nil)
				create(t, s, "two", 2, nil)
				row := topicOf(t, s, "two")
				fill(t, s, row, 0, "cold")
				s.cluster.replicas[1].tier(t, s.cold)
				fill(t, s, row, 1, strings.Repeat("hot", 40<<10))
				s.cold.mu.Lock()
				cause(s.cold)
				s.cold.mu.Unlock()
				w := dial(t, s.addr)
				for range 5 {
					req := fetchRequest(12, row, 0, 0)
					req.MaxBytes, req.MaxWaitMillis = bytes[0], 20_000
					for i := range req.Topics[0].Partitions {
						req.Topics[0].Partitions[i].PartitionMaxBytes = bytes[1]
					}
					began := time.Now()
					r := ask[*kmsg.FetchResponse](w, req)
					if len(records(r)) == 0 || time.Since(began) > 10*time.Second {
						t.Fatalf("after %v: %+v", time.Since(began), r.Topics)
					}
				}
			})
		}
	}
}

// partlyHanging does not answer for some partitions.
type partlyHanging struct {
	*fakeCold
	hangs func(index.Partition) bool
}

func (c *partlyHanging) Read(ctx context.Context, r index.ReadRequest) (*index.Data, error) {
	if c.hangs(r.Partition) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return c.fakeCold.Read(ctx, r)
}

// TestHangingReadsLeaveRoom: reads that hang take one place each, and give it up
// to others when places are short. A stop does not wait for them.
func TestHangingReadsLeaveRoom(t *testing.T) {
	const hanging = maxColdReads + 44
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "hangs", hanging, nil)
	create(t, s, "fine", 1, nil)
	bad, fine := topicOf(t, s, "hangs"), topicOf(t, s, "fine")
	r := s.cluster.replicas[1]
	for p := range int32(hanging) {
		key := keyOf(bad)
		key.Partition = p
		r.produce(t, key, "x")
	}
	r.produce(t, keyOf(fine), "y")
	r.tier(t, s.cold)
	good, _ := r.set.View(keyOf(fine))
	s.partitions.cold = &partlyHanging{s.cold, func(p index.Partition) bool { return p.Ref != good.Ref }}
	w := dial(t, s.addr)
	for from := 0; from < hanging; from += 4 {
		req := fetchRequest(12, bad, make([]int64, hanging)...)
		req.Topics[0].Partitions = req.Topics[0].Partitions[from : from+4]
		for range 2 { // the second time, the reads are taken over
			ask[*kmsg.FetchResponse](w, req)
		}
		if n := s.fetch.coldReads.places(); n > min(from+4, maxColdReads) {
			t.Fatalf("%d partitions hold %d places", from+4, n)
		}
	}
	req := fetchRequest(12, fine, 0)
	req.MaxWaitMillis = 20_000
	if r := ask[*kmsg.FetchResponse](w, req); len(records(r)) == 0 {
		t.Errorf("a partition whose objects are fine: %+v", r.Topics)
	}
	began := time.Now()
	if err := s.Close(testContext(t)); err != nil || time.Since(began) > 15*time.Second {
		t.Errorf("the stop took %v: %v", time.Since(began), err)
	}
}

// TestHeldBackReadsHaveTheirShare: while cold reads are held back for producers, those
// that bring nothing, however often they are asked for, take nothing from the others.
func TestHeldBackReadsHaveTheirShare(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "hangs", 1, nil)
	create(t, s, "fine", 1, nil)
	bad, fine := topicOf(t, s, "hangs"), topicOf(t, s, "fine")
	fill(t, s, bad, 0, "x")
	fill(t, s, fine, 0, "y")
	r := s.cluster.replicas[1]
	r.tier(t, s.cold)
	good, _ := r.set.View(keyOf(fine))
	s.partitions.cold = &partlyHanging{s.cold, func(p index.Partition) bool { return p.Ref != good.Ref }}
	s.fetch.cfg.ColdPace.Store(coldLeast) // a read each second
	w := dial(t, s.addr)
	for range 100 {
		req := fetchRequest(12, bad, 0)
		req.MaxWaitMillis = 0
		ask[*kmsg.FetchResponse](w, req)
	}
	req := fetchRequest(12, fine, 0)
	req.MaxWaitMillis = 25_000
	if r := ask[*kmsg.FetchResponse](w, req); len(records(r)) == 0 {
		t.Errorf("held back for %v: %+v", s.fetch.coldReads.sent.Due(), r.Topics)
	}
}

func (c *coldReads) places() int { c.mu.Lock(); defer c.mu.Unlock(); return c.running }

// TestWaitingForTheStoreCostsLittle: a fetch with more partitions in the store than it
// reads at a time is woken when one is done; it does not look for that all the time.
func TestWaitingForTheStoreCostsLittle(t *testing.T) {
	const partitions = 2 * maxColdPerFetch
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "hangs", partitions, nil)
	row := topicOf(t, s, "hangs")
	r := s.cluster.replicas[1]
	for p := range int32(partitions) {
		r.produce(t, partition.Key{Topic: row.ID, Partition: p}, "x")
	}
	r.tier(t, s.cold)
	s.partitions.cold = &partlyHanging{s.cold, func(index.Partition) bool { return true }}
	var looks atomic.Int32
	r.looked = func() { looks.Add(1) }
	req := fetchRequest(12, row, make([]int64, partitions)...)
	req.MaxWaitMillis = 2000
	ask[*kmsg.FetchResponse](dial(t, s.addr), req)
	if n := looks.Load() / partitions; n > 20 { // one is due each lookAgain
		t.Errorf("a fetch of 2 s has looked at its partitions %d times", n)
	}
}

// TestFailedReadIsRemembered: the store is not asked again at once.
func TestFailedReadIsRemembered(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "failed", 1, nil)
	row := topicOf(t, s, "failed")
	fill(t, s, row, 0, "x")
	s.cluster.replicas[1].tier(t, s.cold)
	s.cold.mu.Lock()
	s.cold.err = context.DeadlineExceeded // clients are told of the storage all the same
	s.cold.mu.Unlock()
	w := dial(t, s.addr)
	req := fetchRequest(12, row, 0)
	req.MaxWaitMillis = 20_000 // until the store has answered
	began := time.Now()
	for range 5 {
		if r := ask[*kmsg.FetchResponse](w, req); failure(r) != kerr.KafkaStorageError.Code {
			t.Errorf("found %+v", r.Topics)
		}
	}
	d := time.Since(began)
	s.cold.mu.Lock()
	reads := s.cold.reads
	s.cold.mu.Unlock()
	if d < 5*storageErrorPause || reads > 1+int(d/coldFailureKept) {
		t.Errorf("5 answers within %v, for which the store was asked %d times", d, reads)
	}
}

// TestMinBytesWithBacklog: records that have no room in an answer do not come by
// waiting.
func TestMinBytesWithBacklog(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "backlog", 1, nil)
	row := topicOf(t, s, "backlog")
	for range 12 {
		fill(t, s, row, 0, strings.Repeat("x", 100_000))
	}
	w := dial(t, s.addr)
	for range 2 {
		req := fetchRequest(12, row, 0)
		req.MinBytes, req.MaxWaitMillis = 1<<20, 30_000 // as much as the partition's limit
		began := time.Now()
		n := len(records(ask[*kmsg.FetchResponse](w, req)))
		if d := time.Since(began); d > 15*time.Second || n == 0 {
			t.Errorf("%d bytes after %v", n, d)
		}
		s.cluster.replicas[1].tier(t, s.cold)
	}
}

// deposedReplica leads as far as it knows; a quorum says no, or nothing.
type deposedReplica struct {
	*fakeReplica
	silent bool
}

func (d *deposedReplica) ReadIndex(done func(error)) {
	if !d.silent {
		done(shard.ErrNotLeader)
	}
}

// TestDeposedLeaderDoesNotJudgeOffsets: a leader that does not know yet that it was
// deposed must not call an offset out of range that the new one may have.
func TestDeposedLeaderDoesNotJudgeOffsets(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "stale", 1, nil)
	row := topicOf(t, s, "stale")
	fill(t, s, row, 0, "a", "b")
	w := dial(t, s.addr)
	if r := ask[*kmsg.FetchResponse](w, fetchRequest(12, row, 5)); failure(r) != kerr.OffsetOutOfRange.Code {
		t.Errorf("a leader: %v", errors.Unwrap(kerr.ErrorForCode(failure(r))))
	}
	for _, silent := range []bool{false, true} {
		s.partitions.replicas = oneReplica{&deposedReplica{s.cluster.replicas[1], silent}}
		if r := ask[*kmsg.FetchResponse](dial(t, s.addr), fetchRequest(12, row, 5)); failure(r) != kerr.OffsetNotAvailable.Code {
			t.Errorf("a deposed leader, silent quorum %v: %v", silent, kerr.ErrorForCode(failure(r)))
		}
	}
}

// lateReplica is not found at the first look, like that of a partition which is moving here.
type lateReplica struct {
	r      Replica
	looked atomic.Bool
}

func (l *lateReplica) Replica(metadata.ShardID) (Replica, bool) { return l.r, l.looked.Swap(true) }

// A quorum is asked for the latest offset of a partition that arrives during the request too.
func TestLatestOffsetOfALateArrival(t *testing.T) {
	for _, deposed := range []bool{false, true} {
		s := startServer(t, newFakeCluster(1), nil)
		create(t, s, "late", 1, nil)
		late := &lateReplica{r: s.cluster.replicas[1]}
		if deposed {
			late.r = &deposedReplica{fakeReplica: s.cluster.replicas[1]}
		}
		s.partitions.replicas = late
		req := sampleRequest(s, 2, 7, topicOf(t, s, "late")).(*kmsg.ListOffsetsRequest)
		req.Version, req.Topics[0].Partitions = 7, req.Topics[0].Partitions[1:] // the latest alone
		if p := ask[*kmsg.ListOffsetsResponse](dial(t, s.addr), req).Topics[0].Partitions[0]; (p.ErrorCode != 0) != deposed {
			t.Errorf("deposed %v: %+v", deposed, p)
		}
	}
}

// TestGapsOfCompactedLogs: a gap between offsets is loss, but where compaction has been:
// also in a round that was cut off, once retention has passed what was clean before it
// and the topic is no longer compacted.
func TestGapsOfCompactedLogs(t *testing.T) {
	for name, c := range map[string]struct {
		policy  string
		cleaned int64
		want    int64
	}{
		"never compacted":                {"delete", 0, 0},
		"about to be":                    {"compact,delete", 0, 100},
		"compacted above the log start":  {"delete", 60, 100},
		"cut off, and then aged further": {"delete", 1, 100},
	} {
		v := partition.View{LogStart: 50, TieredEnd: 100, CleanedTo: c.cleaned, Config: map[string]string{"cleanup.policy": c.policy}}
		if p := indexPartition(&v); p.Cleaned != c.want {
			t.Errorf("%s: gaps are expected below %d, found %d", name, c.want, p.Cleaned)
		}
	}
}
