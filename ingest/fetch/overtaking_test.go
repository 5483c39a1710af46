package fetch

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

// crawlingRate is so low that no read counts as small. Else each one would overtake for that reason.
const crawlingRate = 10_000

// inDebt returns a topic with a cold and an empty partition, on a broker whose throttle takes hours to pay its debt.
func inDebt(t *testing.T) (*testServer, *metadata.Topic) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", 2, nil)
	fill(t, s, row, 0, "cold")
	s.Cluster.Replicas[1].Tier(t, s.Cold)

	s.fetch.replanInterval = time.Hour
	s.fetch.o.ColdPace.Store(crawlingRate)
	s.fetch.coldReads.throttle.Spend(10_000 * crawlingRate)
	return s, row
}

func TestAHurriedFetchOvertakesAndPaysOnlyForWhatItGets(t *testing.T) {
	s, row := inDebt(t)
	fill(t, s, row, 1, "hot")

	conn := dial(t, s.Addr)
	eventually(t, "the old partition has records", func() bool { return batchesOf(ask(conn, fetchRequest(12, row, 0, 0)))[0] > 0 })
	if due := s.fetch.coldReads.largeLane.Due(); due > time.Second {
		t.Errorf("after one short batch, the next to overtake has to wait for %v", due)
	}
}

// Without records it is not hurried, whatever its min_bytes.
func TestAThrottledFetchRespondsEmptyAtItsDeadline(t *testing.T) {
	for minBytes := range int32(2) {
		s, row := inDebt(t)
		req := fetchRequest(12, row, 0, 0)
		req.MinBytes, req.MaxWaitMillis = minBytes, 1

		if got := batchesOf(ask(dial(t, s.Addr), req)); !slices.Equal(got, []int64{0, 0}) {
			t.Errorf("min_bytes %d: expected no batches, found %v", minBytes, got)
		}
	}
}

func TestANewRecordWakesAThrottledFetch(t *testing.T) {
	s, row := inDebt(t)
	later := time.AfterFunc(3*coldStartWait, func() { fill(t, s, row, 1, "hot") })
	defer later.Stop()

	req := fetchRequest(12, row, 0, 0)
	req.MaxWaitMillis = int32(maxWait.Milliseconds())
	if got := batchesOf(ask(dial(t, s.Addr), req)); got[1] != 1 {
		t.Errorf("expected the new batch, found %v", got)
	}
}

func TestARefusedReadStartsLaterWithoutAnotherPlan(t *testing.T) {
	s, row := inDebt(t)
	var looks atomic.Int32
	s.Cluster.Replicas[1].Looked = func() { looks.Add(1) }

	lift := time.AfterFunc(5*maxColdRetry, func() { s.fetch.o.ColdPace.Store(0) })
	defer lift.Stop()

	req := fetchRequest(12, row, 0)
	req.MaxWaitMillis = 25_000
	got := batchesOf(ask(dial(t, s.Addr), req))

	// One to subscribe, and a plan before that, after it, after coldStartWait, and when the read is done.
	if got[0] != 1 || looks.Load() > 5 {
		t.Errorf("expected a batch after 5 looks at the partition, found %d after %d", got[0], looks.Load())
	}
}

// Else it would take the share that small reads have beside it.
func TestAReadOfManyPartitionsDoesNotOvertake(t *testing.T) {
	for partitions, overtakes := range map[int]bool{1: true, 8000: false} {
		synctest.Test(t, func(t *testing.T) {
			wish := coldWish{maxBytes: throttledRate}
			for range partitions {
				wish.add(coldKey{}, nil, index.FetchRead{ReadRequest: index.ReadRequest{MaxBytes: 1 << 20}})
			}

			c := throttledReads()
			c.throttle.Spend(10 * throttledRate)
			if grant := c.admit(wish.demand()); (grant.bytes > 0) != overtakes {
				t.Errorf("%d partitions: expected it to overtake: %v, found %+v", partitions, overtakes, grant)
			}
		})
	}
}

func TestALargeReadThatOvertakesLeavesSmallOnesTheirLane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := throttledReads()
		c.throttle.Spend(10 * throttledRate)

		large := c.admit(coldDemand{bytes: throttledRate, partitions: 8000, hurried: true})
		small := c.admit(coldDemand{bytes: throttledRate, partitions: 1})
		if large.bytes == 0 || small.bytes == 0 {
			t.Errorf("expected both to overtake, found %d and %d bytes", large.bytes, small.bytes)
		}
	})
}

func TestALargeReadThatBringsNothingPaysForItsPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := throttledReads()
		c.throttle.Spend(c.throttle.Credit())

		grant := c.admit(coldDemand{bytes: throttledRate, partitions: 8000})
		(&coldRead{all: c, memory: grant.bytes, unsent: grant.bytes}).release()
		if c.throttle.Due() == 0 {
			t.Error("expected the next read to wait, found it due")
		}
	})
}

func TestAReadThatMayOvertakeRetriesAtItsOwnTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, small := throttledReads(), coldDemand{bytes: throttledRate, partitions: 1}
		c.throttle.Spend(10 * throttledRate)
		c.admit(small)

		turn := c.smallLane.Due()
		if pause := c.retryPause(small); pause < turn || pause > turn+minThrottledRead {
			t.Errorf("expected a pause of about %v, found %v", turn, pause)
		}
	})
}

// A drift makes such responses, one after the other. Their bytes alone would never have the broker throttle them.
func TestASmallResponseCountsForThePartitionsOfItsFetch(t *testing.T) {
	const partitions = 100
	const planning = partitions * throttledBytesPerPartition

	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("t", partitions, nil)
	for p := range int32(partitions) {
		fill(t, s, row, p, "cold")
	}
	s.Cluster.Replicas[1].Tier(t, s.Cold)

	if got := batchesOf(ask(dial(t, s.Addr), fetchRequest(12, row, make([]int64, partitions)...))); got[0] != 1 {
		t.Fatalf("expected a batch of each partition, found %v", got)
	}
	if work, sent := s.fetch.ColdWork(), s.fetch.Stats().ColdBytes; work-sent < planning {
		t.Errorf("expected %d bytes of work beside the %d that were sent, found %d in all", planning, sent, work)
	}
}

func TestASmallReadThatBringsNothingPaysForItsPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 500
		c := throttledReads()
		c.o.Wire, c.o.Partitions = new(wire.Server), &backend.Partitions{Cold: ingesttest.NewCold()}
		credit := c.throttle.Credit()

		grant := c.admit(coldDemand{bytes: throttledRate, partitions: partitions})
		read := c.start(t.Context(), 1, coldWish{}, grant, make(signal, 1))
		<-read.done
		read.release()

		if paid := credit - c.throttle.Credit(); paid != partitions*throttledBytesPerPartition {
			t.Errorf("expected it to pay %d bytes for each of %d partitions, found %d in all", throttledBytesPerPartition, partitions, paid)
		}
	})
}

func TestAReadThatTheStoreFailsCostsOthersNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := throttledReads()
		hanging := &partlyHanging{hangs: func(index.Partition) bool { return true }}
		c.o.Wire, c.o.Partitions = wire.New(wire.Options{}), &backend.Partitions{Cold: hanging}
		c.o.Logger, c.o.Now = slog.New(slog.DiscardHandler), time.Now
		defer c.fetcher().Close()

		var wish coldWish
		wish.add(coldKey{}, &metadata.Topic{}, index.FetchRead{ReadRequest: index.ReadRequest{Partition: index.Partition{Manifest: &format.Manifest{}}}})

		// The reads are late at first, and fail in the end.
		for failed := false; !failed; <-time.After(time.Second / 2) {
			credit := c.throttle.Credit()
			read := c.start(t.Context(), 1, wish, c.admit(coldDemand{bytes: throttledRate, partitions: 500}), make(signal, 1))
			<-read.done
			failed = read.answers[coldKey{}].Err != nil
			read.release()

			if paid := credit - c.throttle.Credit(); paid > 0 {
				t.Fatalf("failed: %v; expected no charge, found %d bytes", failed, paid)
			}
		}
	})
}

// Else such reads could overtake without a pause, and the others would pay for them.
func TestASmallReadThatOvertakesPaysForItsPartitionsInItsLane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, small := throttledReads(), coldDemand{bytes: throttledRate, partitions: 500}
		c.o.Wire, c.o.Partitions = new(wire.Server), &backend.Partitions{Cold: ingesttest.NewCold()}
		c.throttle.Spend(10 * throttledRate)

		read := c.start(t.Context(), 1, coldWish{}, c.admit(small), make(signal, 1))
		<-read.done
		read.release()

		if next := c.admit(small); next.bytes > 0 {
			t.Errorf("expected the next read to wait, found it granted %d bytes", next.bytes)
		}
	})
}
