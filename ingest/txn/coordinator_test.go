package txn

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/partition"
)

// A transaction of each kind of client, from the first request to the last marker.
func TestATransactionFromBeginToEnd(t *testing.T) {
	for _, version := range []int16{4, 5} {
		r := newRig(t)
		p := r.init("t", nobody)
		if p != (producer{101, 0}) {
			t.Fatalf("the first producer is %v", p)
		}
		n := r.add("t", p, 3, 1)
		if again := r.add("t", p, 1, 2); n != 1 || again != n {
			t.Fatalf("two requests joined transactions %d and %d, expected 1", n, again)
		}
		r.join(&Join{TransactionalID: "t", ProducerID: p.id, Epoch: p.epoch, Add: true, Group: "g"})
		r.state("t", "Ongoing")

		next, err := r.end(version, "t", p, true)
		r.is("commit", err, nil)
		want := p
		if version >= 5 {
			want.epoch++
		}
		if next != want {
			t.Fatalf("version %d: the next producer is %v, expected %v", version, next, want)
		}
		if len(r.ends) != 1 {
			t.Fatalf("%d ends, expected 1", len(r.ends))
		}
		e := r.ends[0]
		if e.ProducerID != want.id || e.Epoch != want.epoch || e.Number != 1 || !e.Commit || e.CoordinatorEpoch != 1 ||
			!slices.Equal(e.Partitions, []Partition{partitionOf("a", 1), partitionOf("a", 2), partitionOf("a", 3)}) ||
			!slices.Equal(e.Groups, []string{"g"}) {
			t.Fatalf("the end is %+v", e)
		}
		r.state("t", "PrepareCommit")
		r.c.Told(r.now, "t", 1, e.Partitions[:2], nil)
		r.c.Told(r.now, "t", 1, e.Partitions[:1], e.Groups)
		r.state("t", "PrepareCommit")
		r.c.Told(r.now, "t", 1, e.Partitions[2:], nil)
		r.gather()
		r.state("t", "CompleteCommit")
		if n := r.add("t", next, 1); n != 2 {
			t.Fatalf("the second transaction has number %d", n)
		}
	}
}

// What comes while participants are told waits, and goes on at once; after a second
// it is refused.
func TestRequestsWaitForTheEnd(t *testing.T) {
	r := newRig(t)
	p := r.init("t", nobody)
	r.add("t", p, 1)
	_, err := r.end(4, "t", p, false)
	r.is("abort", err, nil)
	joins := r.ask(Call{Join: joinOf("t", p, true, 1)})
	begins := r.ask(Call{Request: initRequest("t", nobody)})
	r.held(joins)
	r.held(begins)
	r.pass(holdTime - 1)
	r.held(joins)
	r.tell()
	if r.answered(joins).joined.Number != 2 {
		t.Fatalf("what waited joined %+v", joins.joined)
	}
	r.held(begins) // the transaction that began is aborted for it
	r.tell()
	next, err := r.answered(begins).init()
	r.is("begin anew", err, nil)
	if next.epoch != p.epoch+2 {
		t.Fatalf("%v is followed by %v", p, next)
	}

	r.add("t", next, 1)
	_, err = r.end(4, "t", next, true)
	r.is("commit", err, nil)
	joins = r.ask(Call{Join: joinOf("t", next, true, 1)})
	r.pass(holdTime)
	r.is("after a second", r.answered(joins).joined.Err, kerr.ConcurrentTransactions)
	r.tell()
	r.state("t", "CompleteCommit")
}

// Nothing is told before it is written, neither to who asked nor to who takes part.
func TestNothingIsToldBeforeItIsWritten(t *testing.T) {
	r := newRig(t)
	r.hold = true
	begins := r.ask(Call{Request: initRequest("t", nobody)})
	r.held(begins)
	r.settle(len(r.queued))
	p, _ := r.answered(begins).init()
	joins := r.ask(Call{Join: joinOf("t", p, true, 1)})
	ends := r.ask(Call{Request: endRequest(5, "t", p, true)})
	r.settle(1)
	r.answered(joins)
	if r.held(ends); len(r.ends) > 0 {
		t.Fatalf("participants are told %+v, which is not written", r.ends)
	}
	r.settle(1)
	if r.answered(ends); len(r.ends) != 1 {
		t.Fatalf("%d ends, expected 1", len(r.ends))
	}
	late := r.ask(Call{Request: initRequest("u", nobody)})
	r.reload()
	_, err := r.answered(late).init()
	r.is("what was not written when the leader went", err, kerr.NotCoordinator)
	if len(r.ends) != 1 || r.ends[0].CoordinatorEpoch != 2 {
		t.Fatalf("the next leader tells %+v", r.ends)
	}
}

// A transaction that is too old is aborted, and its producer fenced. A new leader gives
// it no more time than it has left.
func TestOldTransactions(t *testing.T) {
	r := newRig(t)
	p := r.init("t", nobody)
	r.add("t", p, 1)
	r.pass(50_000)
	r.reload()
	r.pass(9_999)
	r.state("t", "Ongoing")
	r.pass(2 * r.o.AbortInterval)
	r.state("t", "PrepareAbort")
	if len(r.ends) != 1 || r.ends[0].Commit || r.ends[0].Epoch != p.epoch+1 {
		t.Fatalf("the ends are %+v", r.ends)
	}
	r.is("a late batch", r.join(joinOf("t", p, true, 1)).Err, kerr.ProducerFenced)
	r.tell()
	next, err := r.end(5, "t", p, false)
	if r.is("the client notices, and aborts", err, nil); next.epoch != p.epoch+1 {
		t.Fatalf("he goes on as %v", next)
	}
}

// Whose epochs are exhausted gets a new producer id, by whatever request he needs it.
func TestExhaustedEpochs(t *testing.T) {
	last := producer{7, ExhaustedEpoch}
	for name, next := range map[string]func(r *rig) (producer, error){
		"EndTxn":                          func(r *rig) (producer, error) { return r.end(5, "t", last, true) },
		"InitProducerID":                  func(r *rig) (producer, error) { return r.beginAfterEnds(nobody) },
		"InitProducerID, as who he was":   func(r *rig) (producer, error) { return r.beginAfterEnds(last) },
		"EndTxn, after he was too slow":   func(r *rig) (producer, error) { r.pass(80_000); r.tell(); return r.end(5, "t", last, false) },
		"InitProducerID, after that, too": func(r *rig) (producer, error) { r.pass(80_000); r.tell(); return r.beginAfterEnds(last) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.store[accountKey("t")] = accountValue(&account{id: "t", producer: last, former: nobody, marker: nobody, timeout: 60_000, began: -1, changed: r.now})
			r.reload()
			r.add("t", last, 1)
			p, err := next(r)
			if err != nil || p.id == last.id || p.epoch > 1 {
				t.Fatalf("%v goes on as %v, %v", last, p, err)
			}
			for _, e := range r.ends {
				if e.ProducerID != last.id || e.Epoch != last.epoch+1 {
					t.Fatalf("the markers are %+v", e)
				}
			}
			r.tell()
			r.reload()
			r.add("t", p, 1)
			r.is("the old one", r.join(joinOf("t", last, true, 1)).Err, kerr.InvalidProducerIDMapping)
		})
	}
}

func (r *rig) beginAfterEnds(was producer) (producer, error) {
	a := r.ask(Call{Request: initRequest("t", was)})
	r.tell()
	return r.answered(a).init()
}

// Transactional ids that are not used are forgotten, in groups that fit into a write.
func TestIdleTransactionalIDs(t *testing.T) {
	r := newRig(t)
	p := r.init("open", nobody)
	for i := range 15_000 {
		r.init(fmt.Sprint("idle-", i), nobody)
	}
	r.pass(r.o.IDExpiration - 60_000)
	r.init("used", nobody)
	r.add("open", p, 1)
	r.hold = true
	r.pass(r.o.ExpirationInterval)
	if len(r.queued) < 2 {
		t.Fatalf("all is forgotten in %d writes", len(r.queued))
	}
	r.hold = false
	r.settle(len(r.queued))
	if len(r.store) != 2 {
		t.Fatalf("%d records are left, expected those of two accounts", len(r.store))
	}
	r.state("used", "Empty")
	r.is("who was idle", r.join(joinOf("idle-7", producer{109, 0}, true, 1)).Err, kerr.InvalidProducerIDMapping)
	// He says who he was, and is let in as somebody new (KIP-360).
	if next := r.init("idle-7", producer{109, 0}); next.epoch != 0 {
		t.Fatalf("he goes on as %v", next)
	}
}

// What is too much is refused, clearly, and what is there goes on.
func TestLimits(t *testing.T) {
	r := newRig(t)
	r.o.MaxIDs, r.o.MaxPartitions = 2, 3
	r.c.Configure(r.o)
	p := r.init("t", nobody)
	r.init("u", nobody)
	_, err := r.answered(r.ask(Call{Request: initRequest("v", nobody)})).init()
	r.is("one transactional id more", err, kerr.PolicyViolation)
	r.add("t", p, 1, 2, 3)
	r.is("one partition more", r.join(joinOf("t", p, true, 4)).Err, kerr.PolicyViolation)
	r.add("t", p, 3)
	r.c.SetRoom(0)
	r.is("without room", r.join(&Join{TransactionalID: "t", ProducerID: p.id, Epoch: p.epoch, Add: true, Group: "g"}).Err, kerr.PolicyViolation)
	_, err = r.end(5, "t", p, true)
	r.is("the end needs none", err, nil)

	for timeout, want := range map[int32]error{0: kerr.InvalidTransactionTimeout, 900_001: kerr.InvalidTransactionTimeout} {
		req := initRequest("u", nobody)
		req.TransactionTimeoutMillis = timeout
		_, err := r.answered(r.ask(Call{Request: req})).init()
		r.is(fmt.Sprint("a time-out of ", timeout), err, want)
	}
}

func TestLongIDsLeaveRoomForOthers(t *testing.T) {
	r := newRig(t)
	long := fmt.Sprintf("%01900d", 0)
	r.c.SetRoom(roomReserveLong + 3000)
	r.init(long+"1", nobody)
	_, err := r.answered(r.ask(Call{Request: initRequest(long+"2", nobody)})).init()
	r.is("one long id more", err, kerr.PolicyViolation)
	for i := range 100 {
		r.init(fmt.Sprint("ordinary-", i), nobody)
	}
}

// A coordinator that was replaced, and has not noticed, knows nothing of what came since.
// It must not say that a transaction is committed, or a producer fenced.
func TestADeposedCoordinatorTellsNothing(t *testing.T) {
	r := newRig(t)
	v1, v2 := r.init("v1", nobody), r.init("v2", nobody)
	r.add("v1", v1, 1)
	r.end(4, "v1", v1, true)
	r.tell()
	old := r.c
	r.start()
	r.add("v1", v1, 1)
	r.add("v2", v2, 1)
	next, _ := r.end(5, "v2", v2, true)
	r.tell()
	current := r.c
	r.c = old
	r.hold = true // nobody acknowledges what it writes
	for name, call := range map[string]Call{
		"the end of the next transaction": {Request: endRequest(4, "v1", v1, true)},
		"an end by the next epoch":        {Request: endRequest(5, "v2", next, true)},
		"a join by the next epoch":        {Join: joinOf("v2", next, true, 1)},
		"a partition that joined since":   {Join: joinOf("v1", v1, false, 1)},
		"a transactional id made since":   {Join: joinOf("v3", v1, false, 1)},
	} {
		if a := r.ask(call); a.n != 0 {
			t.Errorf("%s: a deposed coordinator says %s", name, verdict(a))
		}
	}
	r.c = current
}

// TestParticipantsFitIntoTheirRecord: a transaction with as many participants as it may
// have, all with the longest names, can be ended.
func TestParticipantsFitIntoTheirRecord(t *testing.T) {
	r := newRig(t)
	p, refused := r.init("a", nobody), 0
	for i := range r.o.MaxPartitions + r.o.MaxGroups {
		j := Join{TransactionalID: "a", ProducerID: p.id, Epoch: p.epoch, Add: true}
		if name := fmt.Sprintf("%0*d", 249, i); i < r.o.MaxPartitions {
			q := Partition{Name: name}
			binary.BigEndian.PutUint64(q.Topic[:], uint64(i))
			j.Partitions = []Partition{q}
		} else {
			j.Group = fmt.Sprintf("%0*d", idMax, i)
		}
		if a := r.answered(r.ask(Call{Join: &j})); a.joined.Err == kerr.PolicyViolation {
			refused++
		} else if a.joined.Err != nil {
			t.Fatal(a.joined.Err)
		}
	}
	if refused == 0 || refused >= r.o.MaxGroups {
		t.Errorf("%d were refused, expected some of the %d groups", refused, r.o.MaxGroups)
	}
	r.now += 100_000
	r.c.Tick(r.now)
	r.gather()
	if len(r.ends) != 1 {
		t.Fatalf("expected that the transaction is aborted, found %d ends", len(r.ends))
	}
	if n := len(r.store[accountKey("a")]); n > partition.MaxCoordinatorValue {
		t.Errorf("a record of %d bytes, expected %d at most", n, partition.MaxCoordinatorValue)
	}
}

// The next leader may abort what this one has decided to commit, and could not write.
func TestADecisionThatIsLostIsNotTold(t *testing.T) {
	r := newRig(t)
	p := r.init("t", nobody)
	r.add("t", p, 1)
	r.hold = true
	r.held(r.ask(Call{Request: endRequest(5, "t", p, true)}))
	r.c.Unload(kerr.NotCoordinator)
	if ends := r.c.Ends(); len(ends) > 0 {
		t.Fatalf("participants are told %+v", ends)
	}
}

// A zombie does not get in again while his successor waits for the abort.
func TestWhoIsFencedStaysOut(t *testing.T) {
	r := newRig(t)
	zombie := r.init("t", nobody)
	r.add("t", zombie, 1)
	r.held(r.ask(Call{Request: initRequest("t", nobody)}))
	_, err := r.end(5, "t", zombie, false)
	r.is("he aborts", err, kerr.ProducerFenced)
	_, err = r.answered(r.ask(Call{Request: initRequest("t", zombie)})).init()
	r.is("he begins anew", err, kerr.ProducerFenced)
}
