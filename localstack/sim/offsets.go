package sim

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group"
	"thermocline/ingest/txn"
)

// input is what the producers of one transactional id consume: a group with one offset, which
// their transactions commit beside their records.
//
// Rule: a stable offset (KIP-447) is that of the newest transaction that is committed. Else the
// next producer would work on a record twice, or not at all.
type input struct {
	x    *transactions
	name string
	slot uint32
	// commits are the transactions by the offset that each is to commit.
	commits []*transaction
	// stable is the one that was read last, and -1 while there is none; pending: it was refused.
	stable  int64
	pending bool
}

// inputTopic is the one topic that groups know (group.Topics).
type inputTopic struct{}

var consumed = group.Topic{Name: "input", ID: [16]byte{0xff}, Partitions: 1}

func (inputTopic) Topic(string) (group.Topic, bool)       { return consumed, true }
func (inputTopic) TopicByID([16]byte) (group.Topic, bool) { return consumed, true }
func (inputTopic) Names() []string                        { return []string{consumed.Name} }
func (inputTopic) Deleted([16]byte) bool                  { return false }
func (inputTopic) Current() bool                          { return true }

// newInput puts half of the groups into another shard than their transactional ids.
func newInput(x *transactions, index int) *input {
	return &input{x: x, name: fmt.Sprint("group-", index), slot: groupSlot(index / shards % shards), stable: -1}
}

func (x *transactions) inputOf(name string) *input {
	return x.inputs[slices.IndexFunc(x.inputs, func(in *input) bool { return in.name == name })]
}

// commit is TxnOffsetCommit: the group's broker asks for the transaction's number, and may be
// slow to go on with it. done hears the error code, unless something is lost.
func (in *input) commit(c *transactor, offset int64, done func(code int16)) {
	x, w := in.x, in.x.w
	req := &kmsg.TxnOffsetCommitRequest{
		Version: 4, Group: in.name, ProducerID: c.id, ProducerEpoch: c.epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: consumed.Name, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}}}},
	}
	x.join(c.slot(), txn.Join{TransactionalID: c.name(), ProducerID: c.id, Epoch: c.epoch, Add: true, Group: in.name}, func(j txn.Joined) {
		if j.Err != nil {
			done(j.Err.Code)
			return
		}
		call := group.Call{Request: req, Transaction: j.Number, Reply: func(resp kmsg.Response) {
			w.after(w.between(1, 4), func() { done(resp.(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode) })
		}}
		arrive := func() { x.coordinator(in.slot, func(t *coordinator) { t.handle(call) }) }
		if arrive(); w.chance(0.2) {
			w.after(w.between(10, 2*transactionTimeout), arrive)
		}
	})
}

// end tells the group how a transaction has ended.
func (in *input) end(e txn.End, done func(ended bool)) {
	w, answered := in.x.w, false
	answer := func(after int64, ended bool) {
		w.after(after, func() {
			if !answered {
				answered = true
				done(ended)
			}
		})
	}
	req := &group.EndTransaction{Group: in.name, Number: e.Number}
	req.ProducerID, req.Commit = e.ProducerID, e.Commit
	in.x.coordinator(in.slot, func(t *coordinator) {
		t.handle(group.Call{Request: req, Reply: func(resp kmsg.Response) { answer(1, resp.(*kmsg.EndTxnResponse).ErrorCode == 0) }})
	})
	answer(requestTimeout, false)
}

// newest is the highest offset whose transaction is known to be committed; -1: none is.
func (in *input) newest() int64 {
	for offset, t := range slices.Backward(in.commits) {
		if t.told || t.fate == committedFate {
			return int64(offset)
		}
	}
	return -1
}

// fetch asks for the stable offset, and comes back.
func (in *input) fetch() {
	w, before := in.x.w, in.newest()
	w.after(w.between(20, 200), in.fetch)
	req := &kmsg.OffsetFetchRequest{Version: 8, RequireStable: true, Groups: []kmsg.OffsetFetchRequestGroup{{
		Group: in.name, MemberEpoch: -1, Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: consumed.Name, Partitions: []int32{0}}},
	}}}
	in.x.coordinator(in.slot, func(t *coordinator) {
		t.read(group.Call{Request: req, Reply: func(resp kmsg.Response) {
			if g := resp.(*kmsg.OffsetFetchResponse).Groups[0]; g.ErrorCode == 0 {
				in.check(g.Topics[0].Partitions[0], before)
			}
		}})
	})
}

// check holds an answer against what was committed before it was asked for.
func (in *input) check(p kmsg.OffsetFetchResponseGroupTopicPartition, before int64) {
	if in.pending = p.ErrorCode == kerr.UnstableOffsetCommit.Code; in.pending {
		in.x.counts.Unstable++
		return
	}
	if in.stable = p.Offset; p.Offset < before {
		in.x.w.violate("offsets-follow", "%s: the stable offset is %d, and the transaction with offset %d is committed", in.name, p.Offset, before)
	}
	if p.Offset >= 0 {
		in.x.counts.Offsets++
		in.x.decided(&written{of: in.commits[p.Offset], commit: true})
	}
}

// settled: the newest offset can be read.
func (in *input) settled() bool { return !in.pending && in.stable == in.newest() }
