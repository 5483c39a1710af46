package fetch

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/index"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire/wiretest"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
)

// TestColdPartitionStarvesNobody: a partition whose next record cannot be read from
// the store, or not now, takes no room from one whose next batch is in memory.
func TestColdPartitionStarvesNobody(t *testing.T) {
	for trouble, cause := range map[string]func(*ingesttest.Cold){
		"lost": func(c *ingesttest.Cold) {
			c.Err = &index.ObjectError{Key: "c/segments/1/x.seg", Err: object.ErrNotFound}
		},
		"hangs": func(c *ingesttest.Cold) { c.Gate = make(chan struct{}) },
	} {
		for limit, bytes := range map[string][2]int32{"batch above its partition's": {50 << 20, 10 << 10}, "one for all": {1 << 20, 1 << 20}} {
			t.Run(trouble+", limit: "+limit, func(t *testing.T) {
				s := startServer(t, ingesttest.NewCluster(1), nil)
				row := s.Cluster.AddTopic("two", 2, nil)
				fill(t, s, row, 0, "cold")
				s.Cluster.Replicas[1].Tier(t, s.Cold)
				fill(t, s, row, 1, strings.Repeat("hot", 40<<10))
				s.Cold.Mu.Lock()
				cause(s.Cold)
				s.Cold.Mu.Unlock()
				w := dial(t, s.Addr)
				for range 5 {
					req := fetchRequest(12, row, 0, 0)
					req.MaxBytes, req.MaxWaitMillis = bytes[0], 20_000
					for i := range req.Topics[0].Partitions {
						req.Topics[0].Partitions[i].PartitionMaxBytes = bytes[1]
					}
					began := time.Now()
					r := ask(w, req)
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
	*ingesttest.Cold
	hangs func(index.Partition) bool
}

func (c *partlyHanging) Read(ctx context.Context, r index.ReadRequest) (*index.Data, error) {
	if c.hangs(r.Partition) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return c.Cold.Read(ctx, r)
}

// TestHangingReadsLeaveRoom: reads that hang take one place each, and no memory from
// others. A stop does not wait for them.
func TestHangingReadsLeaveRoom(t *testing.T) {
	const hanging = 300
	s := startServer(t, ingesttest.NewCluster(1), nil)
	s.Cluster.AddTopic("hangs", hanging, nil)
	s.Cluster.AddTopic("fine", 1, nil)
	bad, fine := topicOf(t, s, "hangs"), topicOf(t, s, "fine")
	r := s.Cluster.Replicas[1]
	for p := range int32(hanging) {
		key := keyOf(bad)
		key.Partition = p
		r.Produce(t, key, "x")
	}
	r.Produce(t, keyOf(fine), "y")
	r.Tier(t, s.Cold)
	good, _ := r.Set.View(keyOf(fine))
	s.Partitions.Cold = &partlyHanging{s.Cold, func(p index.Partition) bool { return p.Ref != good.Ref }}
	w := dial(t, s.Addr)
	for from := 0; from < hanging; from += 4 {
		req := fetchRequest(12, bad, make([]int64, hanging)...)
		req.Topics[0].Partitions = req.Topics[0].Partitions[from : from+4]
		for range 2 { // the second time, the reads are taken over
			ask(w, req)
		}
		if n := s.fetch.coldReads.fetcher().Waiting(); n > from+4 {
			t.Fatalf("%d partitions hold %d places", from+4, n)
		}
	}
	req := fetchRequest(12, fine, 0)
	req.MaxWaitMillis = 20_000
	if r := ask(w, req); len(records(r)) == 0 {
		t.Errorf("a partition whose objects are fine: %+v", r.Topics)
	}
	began := time.Now()
	if err := s.Wire.Close(t.Context()); err != nil || time.Since(began) > 15*time.Second {
		t.Errorf("the stop took %v: %v", time.Since(began), err)
	}
}

// TestHeldBackReadsHaveTheirShare: while cold reads are held back for producers, those
// that bring nothing, however often they are asked for, take nothing from the others.
func TestHeldBackReadsHaveTheirShare(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	s.Cluster.AddTopic("hangs", 1, nil)
	s.Cluster.AddTopic("fine", 1, nil)
	bad, fine := topicOf(t, s, "hangs"), topicOf(t, s, "fine")
	fill(t, s, bad, 0, "x")
	fill(t, s, fine, 0, "y")
	r := s.Cluster.Replicas[1]
	r.Tier(t, s.Cold)
	good, _ := r.Set.View(keyOf(fine))
	s.Partitions.Cold = &partlyHanging{s.Cold, func(p index.Partition) bool { return p.Ref != good.Ref }}
	s.fetch.o.ColdPace.Store(minColdBytes) // a read each second
	w := dial(t, s.Addr)
	for range 100 {
		req := fetchRequest(12, bad, 0)
		req.MaxWaitMillis = 0
		ask(w, req)
	}
	req := fetchRequest(12, fine, 0)
	req.MaxWaitMillis = 25_000
	if r := ask(w, req); len(records(r)) == 0 {
		t.Errorf("held back for %v: %+v", s.fetch.coldReads.throttle.Due(), r.Topics)
	}
}

// TestWaitingForTheStoreCostsLittle: a fetch is woken when the store has
// answered; it does not look for that all the time.
func TestWaitingForTheStoreCostsLittle(t *testing.T) {
	const partitions = 16
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("hangs", partitions, nil)
	r := s.Cluster.Replicas[1]
	for p := range int32(partitions) {
		r.Produce(t, partition.Key{Topic: row.ID, Partition: p}, "x")
	}
	r.Tier(t, s.Cold)
	s.Partitions.Cold = &partlyHanging{s.Cold, func(index.Partition) bool { return true }}
	var looks atomic.Int32
	r.Looked = func() { looks.Add(1) }
	req := fetchRequest(12, row, make([]int64, partitions)...)
	req.MaxWaitMillis = 2000
	ask(dial(t, s.Addr), req)
	if n := looks.Load() / partitions; n > 20 { // one is due each replanInterval
		t.Errorf("a fetch of 2 s has looked at its partitions %d times", n)
	}
}

// TestFailedReadIsRemembered: the store is not asked again at once.
func TestFailedReadIsRemembered(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("failed", 1, nil)
	fill(t, s, row, 0, "x")
	s.Cluster.Replicas[1].Tier(t, s.Cold)
	s.Cold.Mu.Lock()
	s.Cold.Err = context.DeadlineExceeded // clients are told of the storage all the same
	s.Cold.Mu.Unlock()
	w := dial(t, s.Addr)
	req := fetchRequest(12, row, 0)
	req.MaxWaitMillis = 20_000 // until the store has answered
	began := time.Now()
	for range 5 {
		if r := ask(w, req); failure(r) != kerr.KafkaStorageError.Code {
			t.Errorf("found %+v", r.Topics)
		}
	}
	d := time.Since(began)
	s.Cold.Mu.Lock()
	reads := s.Cold.Reads
	s.Cold.Mu.Unlock()
	if d < 5*storageErrorPause || reads > 1+int(d/time.Second) {
		t.Errorf("5 answers within %v, for which the store was asked %d times", d, reads)
	}
}

// TestMinBytesWithBacklog: records that have no room in an answer do not come by
// waiting.
func TestMinBytesWithBacklog(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("backlog", 1, nil)
	for range 12 {
		fill(t, s, row, 0, strings.Repeat("x", 100_000))
	}
	w := dial(t, s.Addr)
	for range 2 {
		req := fetchRequest(12, row, 0)
		req.MinBytes, req.MaxWaitMillis = 1<<20, 30_000 // as much as the partition's limit
		began := time.Now()
		n := len(records(ask(w, req)))
		if d := time.Since(began); d > 15*time.Second || n == 0 {
			t.Errorf("%d bytes after %v", n, d)
		}
		s.Cluster.Replicas[1].Tier(t, s.Cold)
	}
}

// TestDeposedLeaderDoesNotJudgeOffsets: a leader that does not know yet that it was
// deposed must not call an offset out of range that the new one may have.
func TestDeposedLeaderDoesNotJudgeOffsets(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("stale", 1, nil)
	fill(t, s, row, 0, "a", "b")
	w := dial(t, s.Addr)
	if r := ask(w, fetchRequest(12, row, 5)); failure(r) != kerr.OffsetOutOfRange.Code {
		t.Errorf("a leader: %v", errors.Unwrap(kerr.ErrorForCode(failure(r))))
	}
	for _, silent := range []bool{false, true} {
		s.Partitions.Replicas = ingesttest.Only(&ingesttest.Deposed{Replica: s.Cluster.Replicas[1], Silent: silent})
		if r := ask(dial(t, s.Addr), fetchRequest(12, row, 5)); failure(r) != kerr.OffsetNotAvailable.Code {
			t.Errorf("a deposed leader, silent quorum %v: %v", silent, kerr.ErrorForCode(failure(r)))
		}
	}
}

// Consumers at one offset share a read of the store, unless only one of them stops at an open transaction.
func TestIsolationLevelsShareNoRead(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	s.Cluster.AddTopic("t", 1, nil)
	row, r := topicOf(t, s, "t"), s.Cluster.Replicas[1]
	fill(t, s, row, 0, "stable")
	b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 7}})
	begun := r.Command(&partition.BeginTransaction{Key: keyOf(row), ProducerID: 7, Number: 1})
	written := r.Command(&partition.Produce{Key: keyOf(row), Batch: b.Add(1, nil, []byte("undecided")).Build()})
	if err := errors.Join(begun.Err, written.Err); err != nil {
		t.Fatal(err)
	}
	r.Tier(t, s.Cold)

	gate := make(chan struct{})
	s.Cold.Mu.Lock()
	s.Cold.Gate = gate
	s.Cold.Mu.Unlock()
	waiting := s.fetch.coldReads.fetcher().Waiting
	clients, req := []*wiretest.Client{dial(t, s.Addr), dial(t, s.Addr)}, fetchRequest(12, row, 0)
	for level, w := range clients {
		req.IsolationLevel, req.MaxWaitMillis, req.MinBytes = int8(level), 60_000, 1
		w.Send(req)
		eventually(t, "the fetch waits for the store", func() bool { return waiting() > level })
	}
	close(gate)
	for level, w := range clients {
		got := w.Receive(req, w.Correlation).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches
		if !bytes.Contains(got, []byte("stable")) || bytes.Contains(got, []byte("undecided")) != (level == 0) {
			t.Errorf("isolation level %d: %q", level, got)
		}
	}
}
