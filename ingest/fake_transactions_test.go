package ingest

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group"
	"thermocline/ingest/partition"
	"thermocline/ingest/txn"
)

// fakeTransactions is one real coordinator for all transactional ids. What it writes is
// replicated at once, and who takes part is told at once, unless the markers are held:
// tests that have an answer find all of it done.
type fakeTransactions struct {
	mu      sync.Mutex
	cluster *fakeCluster
	c       *txn.Coordinator
	now     int64
	refuse  *kerr.Error // every Submit
	answer  *kerr.Error // every Join
	deposed *txn.Joined // what one who does not know that he leads no more says to every Join
	joins   int         // asked by brokers
	// joining, if set, is called first by Join.
	joining func(ctx context.Context)
	held    bool // markers wait for release
	cutOff  bool // the next write fails: another coordinator has taken over
	answers []func()
}

func newFakeTransactions(c *fakeCluster) *fakeTransactions {
	f := &fakeTransactions{cluster: c, now: time.Now().UnixMilli()}
	f.c = txn.New(txn.OptionsOf(nil), 3)
	f.c.Loaded(f.now)
	return f
}

func (f *fakeTransactions) Slots() []uint32 { return []uint32{0} }

func (f *fakeTransactions) SubmitSlot(_ uint32, c txn.Call) *kerr.Error { return f.Submit("", c) }

func (f *fakeTransactions) Submit(_ string, c txn.Call) *kerr.Error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.refuse != nil {
		return f.refuse
	}
	if reply := c.Reply; reply != nil {
		c.Reply = func(resp kmsg.Response) { f.answers = append(f.answers, func() { reply(resp) }) }
	}
	f.c.Handle(f.now, c)
	f.settle()
	return nil
}

func (f *fakeTransactions) Join(ctx context.Context, j txn.Join) txn.Joined {
	f.mu.Lock()
	joining, answer, deposed := f.joining, f.answer, f.deposed
	f.joins++
	f.mu.Unlock()
	if joining != nil {
		joining(ctx)
	}
	if answer != nil {
		return txn.Joined{Err: answer}
	}
	if deposed != nil {
		return *deposed
	}
	joined := make(chan txn.Joined, 1)
	if k := f.Submit(j.TransactionalID, txn.Call{Join: &j, Joined: func(a txn.Joined) { joined <- a }}); k != nil {
		return txn.Joined{Err: k}
	}
	select {
	case a := <-joined:
		return a
	case <-ctx.Done():
		return txn.Joined{Err: kerr.CoordinatorNotAvailable}
	}
}

// settle replicates what was written, tells who takes part in what has ended, and answers.
func (f *fakeTransactions) settle() {
	defer func() {
		for _, answer := range f.answers {
			answer()
		}
		f.answers = nil
	}()
	for {
		writes := f.c.Writes()
		if f.cutOff && len(writes) > 0 {
			f.c.Unload(kerr.NotCoordinator)
			return
		}
		for _, w := range writes {
			f.c.Written(w.Number)
		}
		if f.held {
			return
		}
		ends := f.c.Ends()
		for i := range ends {
			f.tell(&ends[i])
		}
		if len(writes)+len(ends) == 0 {
			return
		}
	}
}

// hold keeps markers back, or lets them go.
func (f *fakeTransactions) hold(on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.held = on
	f.settle()
}

// settled waits until all are told of what has ended: EndTxn is answered before.
func (f *fakeTransactions) settled() { f.hold(false) }

func (f *fakeTransactions) tell(e *txn.End) {
	for _, p := range e.Partitions {
		if row, ok := f.cluster.TopicByID(p.Topic); ok {
			f.cluster.Replicas[row.Shards[p.Partition]].Command(&partition.EndTransaction{
				Key: partition.Key{Topic: p.Topic, Partition: p.Partition}, ProducerID: e.ProducerID, Epoch: e.Epoch, Number: e.Number,
				Commit: e.Commit, CoordinatorEpoch: e.CoordinatorEpoch, Partitions: uint32(len(e.Partitions)), Groups: uint32(len(e.Groups)),
			})
		}
	}
	for _, g := range e.Groups {
		end := &group.EndTransaction{Group: g, Number: e.Number}
		end.ProducerID, end.Commit = e.ProducerID, e.Commit
		f.cluster.coordinators.Submit(g, group.Call{Request: end, Reply: func(kmsg.Response) {}})
	}
	f.c.Told(f.now, e.TransactionalID, e.Number, e.Partitions, e.Groups)
}
