package txn

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata"
)

// rig drives a Coordinator as a broker does: it keeps the replicated map.
type rig struct {
	t      testing.TB
	c      *Planted
	o      Options
	bugs   Bugs
	epoch  int32
	now    int64
	store  map[string][]byte
	queued []Write
	hold   bool // writes are not written until settle
	ids    int64
	ends   []End // that have left, also those taken by now
}

func newRig(t testing.TB) *rig {
	r := &rig{t: t, o: OptionsOf(nil), store: map[string][]byte{}, now: 1_800_000_000_000, ids: 100}
	r.start()
	return r
}

func (r *rig) start() {
	r.epoch++
	r.c = Plant(r.o, r.epoch, r.bugs)
	for _, k := range slices.Sorted(maps.Keys(r.store)) {
		if err := r.c.Load(k, r.store[k]); err != nil {
			r.t.Fatal(err)
		}
	}
	r.c.Loaded(r.now)
	r.gather()
}

// reload is a change of the slot's leader; what was not written is lost.
func (r *rig) reload() {
	r.c.Unload(kerr.NotCoordinator)
	r.queued, r.ends = nil, nil
	r.start()
}

// gather takes writes and ends, and settles writes unless they are held.
func (r *rig) gather() {
	r.queued = append(r.queued, r.c.Writes()...)
	r.ends = append(r.ends, r.c.Ends()...)
	if !r.hold {
		r.settle(len(r.queued))
	}
}

// settle writes the first n of the queued writes.
func (r *rig) settle(n int) {
	if n == 0 {
		return
	}
	for _, w := range r.queued[:n] {
		apply(r.store, w)
	}
	last := r.queued[n-1].Number
	r.queued = r.queued[n:]
	r.c.Written(last)
	r.gather()
}

func apply(store map[string][]byte, w Write) {
	for _, rec := range w.Records {
		if rec.Value == nil {
			delete(store, rec.Key)
		} else {
			store[rec.Key] = bytes.Clone(rec.Value)
		}
	}
}

// pass lets time go by, in steps of what the Coordinator asks for.
func (r *rig) pass(ms int64) {
	for end := r.now + ms; ; {
		at, ok := r.c.Deadline()
		if !ok || at > end {
			r.now = end
			return
		}
		r.now = max(r.now, at)
		r.c.Tick(r.now)
		r.gather()
	}
}

// answer is what a call gets.
type answer struct {
	resp   kmsg.Response
	joined Joined
	n      int
}

// ask hands in a call; each gets a fresh producer id.
func (r *rig) ask(call Call) *answer {
	a := &answer{}
	r.ids++
	call.NewID = r.ids
	call.Reply = func(resp kmsg.Response) { a.resp, a.n = resp, a.n+1 }
	call.Joined = func(j Joined) { a.joined, a.n = j, a.n+1 }
	r.c.Handle(r.now, call)
	r.gather()
	if a.n > 1 {
		r.t.Fatalf("a call was answered %d times", a.n)
	}
	return a
}

func (r *rig) answered(a *answer) *answer {
	r.t.Helper()
	if a.n != 1 {
		r.t.Fatalf("a call was answered %d times, expected once", a.n)
	}
	return a
}

func (r *rig) held(a *answer) {
	r.t.Helper()
	if a.n != 0 {
		r.t.Fatalf("a call was answered, expected that it waits: %+v", *a)
	}
}

// The requests of a producer. Each says what it got.

func initRequest(id string, was producer) *kmsg.InitProducerIDRequest {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version, req.TransactionalID, req.TransactionTimeoutMillis = 5, &id, 60_000
	req.ProducerID, req.ProducerEpoch = was.id, was.epoch
	return req
}

func (a *answer) init() (producer, error) {
	resp := a.resp.(*kmsg.InitProducerIDResponse)
	return producer{resp.ProducerID, resp.ProducerEpoch}, kerr.ErrorForCode(resp.ErrorCode)
}

func (r *rig) init(id string, was producer) producer {
	r.t.Helper()
	p, err := r.answered(r.ask(Call{Request: initRequest(id, was)})).init()
	if err != nil {
		r.t.Fatalf("%s begins as %v: %v", id, was, err)
	}
	return p
}

func endRequest(version int16, id string, p producer, commit bool) *kmsg.EndTxnRequest {
	req := kmsg.NewPtrEndTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = version, id, p.id, p.epoch, commit
	return req
}

func (a *answer) end() (producer, error) {
	resp := a.resp.(*kmsg.EndTxnResponse)
	return producer{resp.ProducerID, resp.ProducerEpoch}, kerr.ErrorForCode(resp.ErrorCode)
}

// end is EndTxn; the producer is who he is afterwards.
func (r *rig) end(version int16, id string, p producer, commit bool) (producer, error) {
	r.t.Helper()
	return r.answered(r.ask(Call{Request: endRequest(version, id, p, commit)})).end()
}

func partitionOf(topic string, n int32) Partition {
	var id metadata.TopicID
	copy(id[:], "id of "+topic)
	return Partition{Topic: id, Name: topic, Partition: n}
}

func joinOf(id string, p producer, add bool, partitions ...int32) *Join {
	j := &Join{TransactionalID: id, ProducerID: p.id, Epoch: p.epoch, Add: add}
	for _, n := range partitions {
		j.Partitions = append(j.Partitions, partitionOf("a", n))
	}
	return j
}

func (r *rig) join(j *Join) Joined {
	r.t.Helper()
	return r.answered(r.ask(Call{Join: j})).joined
}

// add lets partitions of topic a take part.
func (r *rig) add(id string, p producer, partitions ...int32) uint64 {
	r.t.Helper()
	out := r.join(joinOf(id, p, true, partitions...))
	if out.Err != nil {
		r.t.Fatalf("%s, %v joins: %v", id, p, out.Err)
	}
	for i, err := range out.Partitions {
		if err != nil {
			r.t.Fatalf("%s, %v joins with partition %d: %v", id, p, partitions[i], err)
		}
	}
	return out.Number
}

// tell lets all participants of all ends know.
func (r *rig) tell() {
	ends := r.ends
	r.ends = nil
	for _, e := range ends {
		r.c.Told(r.now, e.TransactionalID, e.Number, e.Partitions, e.Groups)
		r.gather()
	}
}

func (r *rig) describe(id string) kmsg.DescribeTransactionsResponseTransactionState {
	r.t.Helper()
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = []string{id}
	return r.answered(r.ask(Call{Request: req})).resp.(*kmsg.DescribeTransactionsResponse).TransactionStates[0]
}

func (r *rig) state(id, want string) {
	r.t.Helper()
	if got := r.describe(id).State; got != want {
		r.t.Fatalf("%s is %q, expected %q", id, got, want)
	}
}

func (r *rig) is(what string, got, want error) {
	r.t.Helper()
	if got != want {
		r.t.Fatalf("%s: %v, expected %v", what, got, want)
	}
}
