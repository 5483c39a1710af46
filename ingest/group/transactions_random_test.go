package group

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// txnWorld is a Coordinator with the offsets of transactions, whose coordinator and
// producers do what real ones do, also late and several times.
type txnWorld struct {
	rng    *rand.Rand
	bugs   Bugs
	c      *Planted
	now    int64
	store  map[string][]byte
	flying []Write
	log    offsetLog

	producers []*txnProducer
	late      []lateTxnCommit
	offset    int64
	trace     []string
}

// txnProducer is a producer as its transactions' coordinator knows it.
type txnProducer struct {
	id     int64
	number uint64
	over   bool            // it is decided
	commit bool            // how
	left   map[string]bool // groups that are yet to say that it has ended
}

type lateTxnCommit struct {
	number uint64
	req    *kmsg.TxnOffsetCommitRequest
}

// offsetLog is the slow model: what was done, as Kafka's log of offsets has it, with the
// number of the write that each was part of. What is true follows from reading all of it.
type offsetLog []loggedOffset

type loggedOffset struct {
	write     uint64
	group     string
	partition int32
	offset    int64  // -1 with end: none
	producer  int64  // 0: outside of a transaction
	number    uint64 // of the transaction
	end       bool   // it ends it
	commit    bool
}

// read is what a partition's offset is, and whether a transaction may change it.
func (l offsetLog) read(group string, partition int32) (offset int64, stable bool) {
	at, pending := -1, map[int64]int{}
	for i, e := range l {
		switch {
		case e.group != group:
		case e.end:
			if was, ok := pending[e.producer]; ok {
				if delete(pending, e.producer); e.commit {
					at = max(at, was) // the later commit counts, not the later end
				}
			}
		case e.partition != partition:
		case e.producer == 0:
			at = i
		default:
			pending[e.producer] = i
		}
	}
	if at < 0 {
		return -1, len(pending) == 0
	}
	return l[at].offset, len(pending) == 0
}

// ended tells whether a transaction has ended in any group.
func (l offsetLog) ended(producer int64, number uint64) bool {
	return slices.ContainsFunc(l, func(e loggedOffset) bool { return e.end && e.producer == producer && e.number >= number })
}

func (w *txnWorld) fail(format string, args ...any) { panic(broken{fmt.Sprintf(format, args...)}) }
func (w *txnWorld) note(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf(format, args...))
}

func (w *txnWorld) start() {
	o := OptionsOf(nil)
	o.OffsetsRetention = 1 << 50
	w.c = Plant(o, topicsOf("a"), w.bugs)
	for _, k := range slices.Sorted(maps.Keys(w.store)) {
		if err := w.c.Load(k, w.store[k]); err != nil {
			w.fail("%v", err)
		}
	}
	w.flying = nil
	w.c.Loaded(w.now)
}

// takeOver is a change of leader: of the writes that fly, the first few are replicated.
func (w *txnWorld) takeOver() {
	w.replicate(w.rng.IntN(len(w.flying) + 1))
	if len(w.flying) > 0 {
		lost := w.flying[0].Number
		w.log = slices.DeleteFunc(w.log, func(e loggedOffset) bool { return e.write >= lost })
	}
	for i := range w.log {
		w.log[i].write = 0
	}
	w.note("a new leader takes over, %d writes lost", len(w.flying))
	w.c.Unload(kerr.NotCoordinator)
	w.start()
}

func (w *txnWorld) replicate(n int) {
	for _, f := range w.flying[:n] {
		apply(w.store, f)
	}
	if n > 0 {
		last := w.flying[n-1].Number
		w.flying = w.flying[n:]
		w.c.Written(last)
	}
}

// call hands in a call, and tells the write that it made, if any.
func (w *txnWorld) call(number uint64, req kmsg.Request, then func(kmsg.Response)) (write uint64) {
	w.c.Handle(w.now, Call{Request: req, Transaction: number, Reply: then})
	for _, made := range w.c.Writes() {
		w.flying = append(w.flying, made)
		write = made.Number
	}
	return write
}

var txnGroups = []string{"g", "h"}

func (w *txnWorld) step() {
	w.now += int64(w.rng.IntN(100))
	p := w.producers[w.rng.IntN(len(w.producers))]
	group, partition := txnGroups[w.rng.IntN(2)], int32(w.rng.IntN(3))
	switch x := w.rng.IntN(100); {
	case x < 2:
		w.takeOver()
	case x < 10:
		w.offset++
		e := loggedOffset{group: group, partition: partition, offset: w.offset}
		w.note("%s/%d: %d is committed", group, partition, w.offset)
		e.write = w.call(0, commitReq(group, "", -1, "a", partition, w.offset), func(kmsg.Response) {})
		w.log = append(w.log, e)
	case x < 35 && !p.over:
		w.offset++
		p.left[group] = true
		w.late = append(w.late, lateTxnCommit{p.number, txnReq(group, p.id, "a", partition, w.offset)})
	case x < 60 && len(w.late) > 0:
		w.deliver(w.rng.IntN(len(w.late)))
	case x < 65 && !p.over && len(p.left) > 0:
		p.over, p.commit = true, w.rng.IntN(3) > 0
	case x < 75 && p.over:
		w.end(p, group)
	case x < 90:
		w.fetch(group, partition, w.rng.IntN(3) > 0)
	default:
		w.replicate(w.rng.IntN(len(w.flying) + 1))
	}
}

// deliver is when a commit in a transaction reaches the Coordinator: some do so twice,
// or when their transaction has long ended.
func (w *txnWorld) deliver(i int) {
	l := w.late[i]
	if w.rng.IntN(4) > 0 {
		w.late = slices.Delete(w.late, i, i+1)
	}
	part := l.req.Topics[0].Partitions[0]
	e := loggedOffset{group: l.req.Group, partition: part.Partition, offset: part.Offset, producer: l.req.ProducerID, number: l.number}
	want := int16(0)
	if w.log.ended(e.producer, e.number) {
		want = kerr.CoordinatorLoadInProgress.Code
	}
	w.note("%s/%d: %d in transaction %d of producer %d, expected answer %d", e.group, e.partition, e.offset, e.number, e.producer, want)
	e.write = w.call(l.number, l.req, func(r kmsg.Response) {
		if got := r.(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode; got != want && got != kerr.NotCoordinator.Code {
			w.fail("a commit in transaction %d of producer %d is answered %d, expected %d", e.number, e.producer, got, want)
		}
	})
	if want == 0 {
		w.log = append(w.log, e)
	}
}

// end tells a group that a transaction has ended, until it says so.
func (w *txnWorld) end(p *txnProducer, group string) {
	e := loggedOffset{group: group, producer: p.id, number: p.number, end: true, commit: p.commit}
	w.note("%s: transaction %d of producer %d ends, committed: %v", group, p.number, p.id, p.commit)
	e.write = w.call(0, endReq(group, p.id, p.number, p.commit), func(r kmsg.Response) {
		if r.(*kmsg.EndTxnResponse).ErrorCode != 0 || p.number != e.number {
			return
		}
		if delete(p.left, group); len(p.left) == 0 && p.over {
			p.number++
			p.over = false
		}
	})
	if e.write > 0 { // else it had ended, and this end is lost with that one
		w.log = append(w.log, e)
	}
}

func (w *txnWorld) fetch(group string, partition int32, stable bool) {
	req := fetchReq(group, "a")
	req.RequireStable, req.Groups[0].Topics[0].Partitions = stable, []int32{partition}
	offset, settled := w.log.read(group, partition)
	w.call(0, req, func(r kmsg.Response) {
		g := r.(*kmsg.OffsetFetchResponse).Groups[0]
		if g.ErrorCode != 0 {
			return
		}
		got := g.Topics[0].Partitions[0]
		switch refused := got.ErrorCode == kerr.UnstableOffsetCommit.Code; {
		case refused != (stable && !settled):
			w.fail("%s/%d: said to be unstable: %v; asked for: %v, true: %v", group, partition, refused, stable, !settled)
		case !refused && got.Offset != offset:
			w.fail("%s/%d: fetched %d, expected %d", group, partition, got.Offset, offset)
		}
	})
}

// calm ends all transactions: no offset stays pending.
func (w *txnWorld) calm() {
	for len(w.late) > 0 {
		w.deliver(0)
	}
	for _, p := range w.producers {
		for p.over = true; p.over && len(p.left) > 0; {
			for _, g := range slices.Sorted(maps.Keys(p.left)) {
				w.end(p, g)
				w.replicate(len(w.flying))
			}
		}
	}
	for _, g := range txnGroups {
		for p := range int32(3) {
			if _, settled := w.log.read(g, p); !settled {
				w.fail("%s/%d: the model has a transaction that hangs", g, p)
			}
			w.fetch(g, p, true)
		}
	}
	w.replicate(len(w.flying))
}

func runTransactions(seed uint64, bugs Bugs, white bool) (w *txnWorld, err error) {
	w = &txnWorld{rng: rand.New(rand.NewPCG(seed, 98)), bugs: bugs, now: 1, store: map[string][]byte{}}
	defer func() {
		if r := recover(); r != nil {
			b, ok := r.(broken)
			if !ok {
				panic(r)
			}
			err = fmt.Errorf("%s", b.what)
		}
	}()
	for id := range int64(3) {
		w.producers = append(w.producers, &txnProducer{id: id + 1, number: 1, left: map[string]bool{}})
	}
	w.start()
	for range 400 {
		w.step()
		if white {
			w.compare()
		}
	}
	w.calm()
	return w, nil
}

// compare compares memory with what the map will be when all writes are replicated.
func (w *txnWorld) compare() {
	overlay := maps.Clone(w.store)
	for _, f := range w.flying {
		apply(overlay, f)
	}
	if want := expected(w.c.Coordinator); !maps.EqualFunc(want, overlay, bytes.Equal) {
		w.fail("records are %q, memory says %q", overlay, want)
	}
}

func TestRandomTransactions(t *testing.T) {
	first, last := uint64(1), uint64(*seeds)*5
	if *seed != 0 {
		first, last = *seed, *seed
	}
	for s := first; s <= last; s++ {
		if w, err := runTransactions(s, Bugs{}, s%4 == 1); err != nil {
			t.Fatalf("%s\n-seed %d: %v", strings.Join(w.trace[max(0, len(w.trace)-60):], "\n"), s, err)
		}
	}
}

// TestPlantedTransactionBugs: the random test finds each of these.
func TestPlantedTransactionBugs(t *testing.T) {
	for name, bugs := range map[string]Bugs{
		"ReplyBeforeWritten": {ReplyBeforeWritten: true},
		"ForgetPending":      {ForgetPending: true},
		"CommitAborted":      {CommitAborted: true},
		"StableWhilePending": {StableWhilePending: true},
		"ForgetEnded":        {ForgetEnded: true},
		"CommitByEnd":        {CommitByEnd: true},
	} {
		t.Run(name, func(t *testing.T) {
			for s := uint64(1); s <= 300; s++ {
				if _, err := runTransactions(s, bugs, false); err != nil {
					t.Logf("seed %d: %v", s, err)
					return
				}
			}
			t.Fatal("300 random worlds do not notice")
		})
	}
}
