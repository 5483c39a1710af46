package group

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// txnReq is a commit in a transaction, by who names no member.
func txnReq(group string, producer int64, topic string, partition int32, offset int64) *kmsg.TxnOffsetCommitRequest {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.Version, req.Group, req.ProducerID = 5, group, producer
	t := kmsg.NewTxnOffsetCommitRequestTopic()
	t.Topic, t.TopicID = topic, idOf(topic)
	p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	p.Partition, p.Offset = partition, offset
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}

// sendIn is send for a transaction's call.
func (r *rig) sendIn(number uint64, req kmsg.Request) *answer {
	a := &answer{}
	r.c.Handle(r.now, Call{Request: req, Transaction: number, Reply: func(resp kmsg.Response) { a.resp = resp; a.n++ }})
	r.gather()
	if !r.hold {
		checkStored(r.t, r.c, r.store)
	}
	return a
}

func (r *rig) txnCommit(number uint64, req *kmsg.TxnOffsetCommitRequest, want *kerr.Error) {
	r.t.Helper()
	resp := get[*kmsg.TxnOffsetCommitResponse](r, r.sendIn(number, req))
	r.code("commit in a transaction", resp.Topics[0].Partitions[0].ErrorCode, want)
}

func endReq(group string, producer int64, number uint64, commit bool) *EndTransaction {
	req := &EndTransaction{Group: group, Number: number}
	req.ProducerID, req.Commit = producer, commit
	return req
}

func (r *rig) endTxn(group string, producer int64, number uint64, commit bool) {
	r.t.Helper()
	r.code("end", get[*kmsg.EndTxnResponse](r, r.send(endReq(group, producer, number, commit))).ErrorCode, nil)
}

// offsets is what a group's partitions 0 and 1 of topic a have, for who reads what
// is stable, and for who does not care: "?" is an offset that a transaction may change.
func (r *rig) offsets(group string) string {
	r.t.Helper()
	out := ""
	for _, stable := range []bool{true, false} {
		req := fetchReq(group, "a")
		req.RequireStable, req.Groups[0].Topics[0].Partitions = stable, []int32{0, 1}
		for _, p := range get[*kmsg.OffsetFetchResponse](r, r.send(req)).Groups[0].Topics[0].Partitions {
			switch {
			case p.ErrorCode == kerr.UnstableOffsetCommit.Code && p.Offset == -1 && *p.Metadata == "":
				out += "? "
			case p.ErrorCode != 0:
				r.t.Fatalf("%+v", p)
			default:
				out += fmt.Sprint(p.Offset, " ")
			}
		}
	}
	return out
}

func (r *rig) has(group, want string) {
	r.t.Helper()
	if got := r.offsets(group); got != want+" " {
		r.t.Fatalf("group %s: found %q, expected %q", group, got, want)
	}
}

func TestOffsetsOfATransaction(t *testing.T) {
	r := newRig(t)
	r.commit("g", "", -1, "a", 5, nil)
	r.txnCommit(1, txnReq("g", 7, "a", 0, 8), nil)
	r.txnCommit(1, txnReq("g", 7, "a", 1, 9), nil)
	r.has("g", "? ? 5 -1")
	r.reload()
	r.has("g", "? ? 5 -1")
	r.endTxn("g", 7, 1, true)
	r.has("g", "8 9 8 9")
	r.txnCommit(2, txnReq("g", 7, "a", 0, 10), nil)
	r.endTxn("g", 7, 1, true) // once more
	r.has("g", "? 9 8 9")
	r.endTxn("g", 7, 2, false)
	r.has("g", "8 9 8 9")
	r.txnCommit(2, txnReq("g", 7, "a", 0, 10), kerr.CoordinatorLoadInProgress)
	r.reload()
	r.txnCommit(2, txnReq("g", 7, "a", 0, 10), kerr.CoordinatorLoadInProgress)
	r.txnCommit(2, txnReq("another", 7, "a", 0, 10), kerr.CoordinatorLoadInProgress)
	r.has("g", "8 9 8 9")
	// It is remembered for a while, and not for ever.
	r.pass(endedFor / 2)
	r.txnCommit(2, txnReq("g", 7, "a", 0, 10), kerr.CoordinatorLoadInProgress)
	r.pass(endedFor * 2)
	if len(r.c.transactions.ended) != 0 {
		t.Fatalf("%v", r.c.transactions.ended)
	}
}

// Offsets whose transaction's end was lost are not committed by the end of the next one.
func TestOffsetsOfATransactionThatNeverEnded(t *testing.T) {
	r := newRig(t)
	r.txnCommit(1, txnReq("g", 7, "a", 0, 8), nil)
	r.txnCommit(2, txnReq("g", 7, "a", 1, 9), nil)
	r.endTxn("g", 7, 2, true)
	r.has("g", "-1 9 -1 9")
}

// TestTheLatestCommitCounts: not the latest end.
func TestTheLatestCommitCounts(t *testing.T) {
	r := newRig(t)
	r.txnCommit(1, txnReq("g", 7, "a", 0, 1), nil)
	r.txnCommit(1, txnReq("g", 8, "a", 0, 2), nil)
	r.txnCommit(1, txnReq("g", 9, "a", 0, 3), nil)
	r.endTxn("g", 8, 1, true)
	r.has("g", "? -1 2 -1")
	r.reload()
	r.endTxn("g", 7, 1, true)
	r.has("g", "? -1 2 -1")
	r.endTxn("g", 9, 1, true)
	r.has("g", "3 -1 3 -1")
	// A commit outside of the transaction.
	r.txnCommit(2, txnReq("g", 7, "a", 0, 4), nil)
	r.commit("g", "", -1, "a", 5, nil)
	r.has("g", "? -1 5 -1")
	r.reload()
	r.endTxn("g", 7, 2, true)
	r.has("g", "5 -1 5 -1")
}

// TestMembersOfTransactions: the generation and the member are checked if the producer
// names them (KIP-447), as Kafka 4.3 does.
func TestMembersOfTransactions(t *testing.T) {
	r := newRig(t)
	type who struct {
		member     string
		instance   *string
		generation int32
	}
	number := uint64(0)
	check := func(group string, w who, want *kerr.Error) {
		t.Helper()
		req := txnReq(group, 7, "a", 0, 1)
		req.MemberID, req.InstanceID, req.Generation = w.member, w.instance, w.generation
		number++
		r.txnCommit(number, req, want)
		r.endTxn(group, 7, number, true)
	}
	nobody := who{generation: -1}
	check("new", nobody, nil)
	check("newer", who{"m", nil, -1}, nil)
	check("newest", who{"m", nil, 1}, kerr.IllegalGeneration)
	check("new", who{"m", nil, 1}, kerr.UnknownMemberID) // a simple group
	ids, gen := r.formStatic("g", "i0", "i1")
	check("g", nobody, nil)
	check("g", who{ids[0], ptr("i0"), gen}, nil)
	check("g", who{ids[0], nil, gen}, nil)
	check("g", who{ids[0], nil, gen + 1}, kerr.IllegalGeneration)
	check("g", who{ids[0], nil, -1}, kerr.IllegalGeneration)
	check("g", who{"m", nil, gen}, kerr.UnknownMemberID)
	check("g", who{"m", ptr("i0"), gen}, kerr.FencedInstanceID)
	check("g", who{"", nil, gen}, kerr.UnknownMemberID)
	// While members wait for their assignment, those of a transaction may commit.
	a, b := r.send(joinReq("g", ids[0])), r.send(joinReq("g", ids[1]))
	r.pass(r.o.InitialRebalanceDelay)
	get[*kmsg.JoinGroupResponse](r, a)
	gen = get[*kmsg.JoinGroupResponse](r, b).Generation
	r.commit("g", ids[0], gen, "a", 1, kerr.RebalanceInProgress)
	check("g", who{ids[0], nil, gen}, nil)

	s := newScript(t)
	s.beat("m", 0, "2 a:0,1,2,3,4,5", joins("a"))
	for _, tt := range []struct {
		who
		want *kerr.Error
	}{{nobody, nil}, {who{"m", nil, 2}, nil}, {who{"m", nil, 3}, kerr.IllegalGeneration}, {who{"n", nil, 2}, kerr.UnknownMemberID}} {
		req := txnReq("g", 7, "a", 0, 1)
		req.MemberID, req.Generation = tt.member, tt.generation
		got := s.do(req).(*kmsg.TxnOffsetCommitResponse)
		r.code(fmt.Sprintf("%+v", tt.who), got.Topics[0].Partitions[0].ErrorCode, tt.want)
	}
}

// TestPendingOffsetsGo with what they are of: their topic, their group, or when they
// are deleted.
func TestPendingOffsetsGo(t *testing.T) {
	r := newRig(t)
	begin := func() {
		t.Helper()
		r.commit("g", "", -1, "a", 5, nil)
		r.txnCommit(1, txnReq("g", 7, "a", 0, 8), nil)
		r.txnCommit(1, txnReq("g", 7, "a", 1, 9), nil)
		r.txnCommit(1, txnReq("only pending", 7, "a", 1, 9), nil)
	}
	begin()
	del := kmsg.NewPtrOffsetDeleteRequest()
	del.Group = "g"
	del.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: "a", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 0}}}}
	get[*kmsg.OffsetDeleteResponse](r, r.send(del))
	r.has("g", "-1 ? -1 -1")
	for _, name := range []string{"g", "only pending"} {
		r.code("delete", get[*kmsg.DeleteGroupsResponse](r, r.send(&kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{name}})).Groups[0].ErrorCode, nil)
	}
	if len(r.store) != 0 {
		t.Fatalf("records are left: %q", slices.Sorted(maps.Keys(r.store)))
	}
	begin()
	r.topics = r.topics.without("a")
	r.c.SetTopics(r.now, r.topics)
	r.gather()
	if r.has("g", "5 -1 5 -1"); len(r.c.group("g").pending.unstable) != 0 { // r.commit names no topic's id
		t.Fatal("offsets of a deleted topic are pending")
	}
	r.endTxn("g", 7, 1, true)
	r.endTxn("only pending", 7, 1, true)
	checkStored(t, r.c, r.store)
}

// TestPendingOffsetsDoNotExpire, nor does what they may replace, nor their group.
func TestPendingOffsetsDoNotExpire(t *testing.T) {
	r := newRig(t)
	r.commit("g", "", -1, "a", 5, nil)
	r.txnCommit(1, txnReq("g", 7, "a", 0, 8), nil)
	r.txnCommit(1, txnReq("only pending", 7, "a", 0, 8), nil)
	r.pass(3 * r.o.OffsetsRetention)
	r.has("g", "? -1 5 -1")
	r.has("only pending", "? -1 -1 -1")
	r.endTxn("g", 7, 1, false)
	r.endTxn("only pending", 7, 1, false)
	r.pass(r.o.RetentionCheck + endedFor)
	if len(r.store) != 0 || len(r.c.groups) != 0 {
		t.Fatalf("%d groups and records %q are left", len(r.c.groups), slices.Sorted(maps.Keys(r.store)))
	}
}

// TestPendingOffsetsOfABrokenGroup: its transactions wait until it is deleted.
func TestPendingOffsetsOfABrokenGroup(t *testing.T) {
	r := newRig(t)
	r.txnCommit(1, txnReq("g", 7, "a", 0, 8), nil)
	r.txnCommit(1, txnReq("h", 7, "a", 0, 8), nil)
	r.store[key("g", kindConsumerFirst+9, "")] = []byte{1}
	c := New(r.o, r.topics)
	for _, k := range slices.Sorted(maps.Keys(r.store)) {
		_ = c.Load(k, r.store[k])
	}
	c.Loaded(r.now)
	r.c = c
	r.hold = true // the group is not compared
	r.code("end", get[*kmsg.EndTxnResponse](r, r.send(endReq("g", 7, 1, true))).ErrorCode, kerr.CoordinatorNotAvailable)
	h := r.send(endReq("h", 7, 1, true))
	r.settle(len(r.queued))
	r.code("end", get[*kmsg.EndTxnResponse](r, h).ErrorCode, nil)
	d := r.send(&kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{"g"}})
	r.settle(len(r.queued))
	r.code("delete", get[*kmsg.DeleteGroupsResponse](r, d).Groups[0].ErrorCode, nil)
	r.hold = false
	r.endTxn("g", 7, 1, true)
	r.has("h", "8 -1 8 -1")
}

// TestRoomForPendingOffsets: ending a transaction takes none.
func TestRoomForPendingOffsets(t *testing.T) {
	r := newRig(t)
	r.c.SetRoom(roomReserve + 400)
	r.txnCommit(1, txnReq("g", 7, "a", 0, 8), nil)
	r.txnCommit(1, txnReq("h", 7, "a", 0, 8), nil)
	r.txnCommit(1, txnReq("i", 7, "a", 0, 8), kerr.InvalidCommitOffsetSize)
	before := recordBytes(records(r.store))
	r.endTxn("g", 7, 1, true)
	if after := recordBytes(records(r.store)) - len(endedRecordKey(7)) - 17; after >= before {
		t.Fatalf("%d bytes became %d", before, after)
	}
}

func records(store map[string][]byte) (out []Record) {
	for k, v := range store {
		out = append(out, Record{Key: k, Value: v})
	}
	return out
}

// TestSettle: what a restore makes of a slot is what its Coordinator would.
func TestSettle(t *testing.T) {
	r := newRig(t)
	r.commit("g", "", -1, "a", 5, nil)
	r.txnCommit(1, txnReq("g", 7, "a", 0, 6), nil)
	r.txnCommit(1, txnReq("g", 8, "a", 0, 7), nil)
	r.txnCommit(3, txnReq("g", 9, "a", 0, 8), nil)
	r.txnCommit(1, txnReq("g", 7, "a", 1, 9), nil)
	r.txnCommit(1, txnReq("h", 7, "a", 0, 10), nil)
	r.commit("h", "", -1, "a", 11, nil)
	apply(r.store, Write{Records: Settle(maps.All(r.store), func(producer int64, number uint64) bool { return number == 1 })})
	r.reload()
	r.has("g", "7 9 7 9")
	r.has("h", "11 -1 11 -1")
}

// TestEndedTransactionsAreBounded: the older ones go first.
func TestEndedTransactionsAreBounded(t *testing.T) {
	const most = 100
	r := newBench(t)
	r.c.transactions.most = most
	for p := range int64(most + 1) {
		r.now++
		r.send(endReq("g", p, 1, true))
	}
	if n := len(r.c.transactions.ended); n > most || n < most/3 {
		t.Fatalf("%d are remembered", n)
	}
	if _, ok := r.c.transactions.ended[most]; !ok {
		t.Fatal("the newest is forgotten")
	}
	checkStored(t, r.c, r.store)
}
