package ingest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/txn"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// producerOf is a transactional producer as tests play one.
type producerOf struct {
	w        *rawClient
	id       string
	producer int64
	epoch    int16
	sequence map[int32]int32 // next, of each partition
}

// newProducer asks for a producer id for a transactional id.
func newProducer(w *rawClient, id string) *producerOf {
	w.T.Helper()
	p := &producerOf{w: w, id: id}
	p.init()
	return p
}

func (p *producerOf) init() {
	p.w.T.Helper()
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version, req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = 5, &p.id, 60_000, -1, -1
	resp := ask[*kmsg.InitProducerIDResponse](p.w, req)
	if resp.ErrorCode != 0 || resp.ProducerID < 0 {
		p.w.T.Fatalf("InitProducerId of %s: %+v", p.id, resp)
	}
	p.producer, p.epoch, p.sequence = resp.ProducerID, resp.ProducerEpoch, map[int32]int32{}
}

// add is AddPartitionsToTxn, as clients of transactions v1 send it.
func (p *producerOf) add(version int16, row *metadata.Topic, partitions ...int32) []int16 {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch = version, p.id, p.producer, p.epoch
	req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: row.Name, Partitions: partitions}}
	var codes []int16
	for _, r := range ask[*kmsg.AddPartitionsToTxnResponse](p.w, req).Topics[0].Partitions {
		codes = append(codes, r.ErrorCode)
	}
	return codes
}

// request is a Produce of one record to each of some partitions.
func (p *producerOf) request(version int16, row *metadata.Topic, partitions ...int32) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis, req.TransactionID = version, -1, 5000, &p.id
	t := kmsg.NewProduceRequestTopic()
	t.Topic, t.TopicID = row.Name, row.ID
	for _, at := range partitions {
		b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: p.producer, Epoch: p.epoch, Sequence: p.sequence[at]}})
		b.Add(time.Now().UnixMilli(), []byte("key"), fmt.Appendf(nil, "%s-%d", p.id, p.sequence[at]))
		p.sequence[at]++
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: at, Records: b.Build()})
	}
	req.Topics = append(req.Topics, t)
	return req
}

// produce sends a request and returns each partition's code.
func (p *producerOf) produce(version int16, row *metadata.Topic, partitions ...int32) []int16 {
	p.w.T.Helper()
	return codesOf(ask[*kmsg.ProduceResponse](p.w, p.request(version, row, partitions...)))
}

func codesOf(resp *kmsg.ProduceResponse) []int16 {
	var codes []int16
	for _, r := range resp.Topics[0].Partitions {
		codes = append(codes, r.ErrorCode)
	}
	return codes
}

// end commits or aborts; from v5 on the producer goes on with what it is told.
func (p *producerOf) end(version int16, commit bool) int16 {
	req := kmsg.NewPtrEndTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = version, p.id, p.producer, p.epoch, commit
	resp := ask[*kmsg.EndTxnResponse](p.w, req)
	if version >= 5 && resp.ErrorCode == 0 {
		p.producer, p.epoch, p.sequence = resp.ProducerID, resp.ProducerEpoch, map[int32]int32{}
	}
	return resp.ErrorCode
}

// state is what the producer's transaction is in.
func (p *producerOf) state() string {
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = []string{p.id}
	return ask[*kmsg.DescribeTransactionsResponse](p.w, req).TransactionStates[0].State
}

// txnCommitRequest commits an offset of a partition in a transaction.
func (p *producerOf) txnCommitRequest(version int16, group, topic string, partitions ...int32) *kmsg.TxnOffsetCommitRequest {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.Version, req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch, req.Generation = version, p.id, group, p.producer, p.epoch, -1
	t := kmsg.NewTxnOffsetCommitRequestTopic()
	t.Topic = topic
	for _, at := range partitions {
		rp := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		rp.Partition, rp.Offset = at, 7
		t.Partitions = append(t.Partitions, rp)
	}
	req.Topics = append(req.Topics, t)
	return req
}

// sampleTransaction continues sampleRequest, each with a producer of its own.
func sampleTransaction(s *testServer, key, version int16, row *metadata.Topic) kmsg.Request {
	if key < 24 || key > 28 || key == 27 {
		return nil
	}
	p := newProducer(dial(s.t, s.addr), fmt.Sprintf("sample-%d-%d", key, version))
	switch key {
	case 24:
		req := kmsg.NewPtrAddPartitionsToTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch = p.id, p.producer, p.epoch
		req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: row.Name, Partitions: []int32{0, 1}}}
		one := onlyTransaction(req)
		req.Transactions = append(req.Transactions, one)
		return req
	case 25:
		req := kmsg.NewPtrAddOffsetsToTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = p.id, p.producer, p.epoch, "g"
		return req
	case 26:
		p.add(3, row, 0)
		req := kmsg.NewPtrEndTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = p.id, p.producer, p.epoch, true
		return req
	default:
		add := kmsg.NewPtrAddOffsetsToTxnRequest()
		add.Version, add.TransactionalID, add.ProducerID, add.ProducerEpoch, add.Group = 3, p.id, p.producer, p.epoch, "g"
		ask[*kmsg.AddOffsetsToTxnResponse](p.w, add)
		return p.txnCommitRequest(version, "g", row.Name, 0)
	}
}

// startTransactions starts a server with a topic of four partitions in two shards.
func startTransactions(t *testing.T) (*testServer, *metadata.Topic, *rawClient) {
	t.Helper()
	s := startServer(t, newFakeCluster(2), nil)
	create(t, s, "orders", 4, nil)
	return s, topicOf(t, s, "orders"), dial(t, s.addr)
}

func expectCodes(t *testing.T, what string, found []int16, want ...*kerr.Error) {
	t.Helper()
	codes := make([]int16, len(want))
	for i, k := range want {
		if k != nil {
			codes[i] = k.Code
		}
	}
	if !slices.Equal(found, codes) {
		t.Errorf("%s: expected codes %v, found %v", what, codes, found)
	}
}

// TestAddPartitionsToTxn: all of them, or none; brokers ask for many transactions at once,
// and some only look.
func TestAddPartitionsToTxn(t *testing.T) {
	_, row, w := startTransactions(t)
	p := newProducer(w, "a")
	expectCodes(t, "one is missing", p.add(3, row, 0, 9), kerr.OperationNotAttempted, kerr.UnknownTopicOrPartition)
	if state := p.state(); state != "Empty" {
		t.Errorf("a partition is missing, and the transaction is %s", state)
	}
	expectCodes(t, "both are there", p.add(0, row, 0, 3), nil, nil)
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.Version = 5
	look := kmsg.AddPartitionsToTxnRequestTransaction{TransactionalID: "a", ProducerID: p.producer, ProducerEpoch: p.epoch, VerifyOnly: true}
	look.Topics = []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: row.Name, Partitions: []int32{0, 1}}}
	other := look
	other.TransactionalID = "b"
	req.Transactions = append(req.Transactions, look, other)
	resp := ask[*kmsg.AddPartitionsToTxnResponse](w, req)
	for i, want := range [][]*kerr.Error{{nil, kerr.TransactionAbortable}, {kerr.InvalidProducerIDMapping, kerr.InvalidProducerIDMapping}} {
		var codes []int16
		for _, rp := range resp.Transactions[i].Topics[0].Partitions {
			codes = append(codes, rp.ErrorCode)
		}
		expectCodes(t, resp.Transactions[i].TransactionalID, codes, want...)
	}
}

// TestOlderClientsAreToldWhatTheyKnow: of fencing, and of what can only be aborted.
func TestOlderClientsAreToldWhatTheyKnow(t *testing.T) {
	_, row, w := startTransactions(t)
	old := newProducer(w, "a")
	newProducer(w, "a") // fences it
	expectCodes(t, "AddPartitionsToTxn", slices.Concat(old.add(1, row, 0), old.add(2, row, 0)), kerr.InvalidProducerEpoch, kerr.ProducerFenced)
	expectCodes(t, "EndTxn", []int16{old.end(1, true), old.end(2, true)}, kerr.InvalidProducerEpoch, kerr.ProducerFenced)
	for v, want := range []*kerr.Error{kerr.InvalidProducerEpoch, kerr.InvalidProducerEpoch, kerr.ProducerFenced} {
		req := kmsg.NewPtrAddOffsetsToTxnRequest()
		req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = int16(v), "a", old.producer, old.epoch, "g"
		expectCodes(t, "AddOffsetsToTxn", []int16{ask[*kmsg.AddOffsetsToTxnResponse](w, req).ErrorCode}, want)
	}
	for version, want := range map[int16]*kerr.Error{3: kerr.InvalidTxnState, 4: kerr.TransactionAbortable} {
		if got := addOffsetsErrors.Code(kerr.TransactionAbortable, version); got != want.Code {
			t.Errorf("AddOffsetsToTxn v%d: TRANSACTION_ABORTABLE becomes %d", version, got)
		}
	}
	// Producers know one word for it, in all versions.
	expectCodes(t, "Produce", slices.Concat(old.produce(9, row, 0), old.produce(13, row, 0)), kerr.InvalidProducerEpoch, kerr.InvalidProducerEpoch)
}

// TestFormerCoordinatorSendsOffsetsOn: also where it is cut off, and reaches no coordinator
// of transactions.
func TestFormerCoordinatorSendsOffsetsOn(t *testing.T) {
	s, row, w := startTransactions(t)
	p := newProducer(w, "a")
	s.cluster.transactions.mu.Lock()
	s.cluster.transactions.answer = kerr.CoordinatorNotAvailable
	s.cluster.transactions.mu.Unlock()
	replica, _ := s.partitions.Replicas.Replica(1)
	former := replica.(*fakeReplica)
	former.Mu.Lock()
	former.Lead = shard.Leadership{}
	former.Mu.Unlock()
	resp := ask[*kmsg.TxnOffsetCommitResponse](w, p.txnCommitRequest(5, "g", row.Name, 0))
	expectCodes(t, "deposed", []int16{resp.Topics[0].Partitions[0].ErrorCode}, kerr.NotCoordinator)
}

// TestTxnOffsetCommit: the transaction's coordinator is asked first, then the group's gets
// what exists. The offsets count once the transaction is committed.
func TestTxnOffsetCommit(t *testing.T) {
	s, row, w := startTransactions(t)
	p := newProducer(w, "a")
	codes := func(req *kmsg.TxnOffsetCommitRequest) []int16 {
		t.Helper()
		var out []int16
		for _, rt := range ask[*kmsg.TxnOffsetCommitResponse](w, req).Topics {
			for _, rp := range rt.Partitions {
				out = append(out, rp.ErrorCode)
			}
		}
		return out
	}
	expectCodes(t, "v3, no transaction", codes(p.txnCommitRequest(3, "g", row.Name, 0, 1)), kerr.InvalidTxnState, kerr.InvalidTxnState)
	expectCodes(t, "v5 adds the group", codes(p.txnCommitRequest(5, "g", row.Name, 0, 8, 1)), nil, kerr.UnknownTopicOrPartition, nil)
	expectCodes(t, "another group, v3", codes(p.txnCommitRequest(3, "h", row.Name, 0)), kerr.InvalidTxnState)
	expectCodes(t, "another group, v4", codes(p.txnCommitRequest(4, "i", row.Name, 0)), kerr.TransactionAbortable)
	expectCodes(t, "no such topic", codes(p.txnCommitRequest(5, "g", "nowhere", 0)), kerr.UnknownTopicOrPartition)
	// Nobody would tell the group without a name how the transaction ends.
	expectCodes(t, "no group", codes(p.txnCommitRequest(5, "", row.Name, 0)), kerr.InvalidGroupID)
	committed := func() (offset int64, code int16) {
		req := offsetsRequest(8, row, "g")
		req.RequireStable = true
		p := ask[*kmsg.OffsetFetchResponse](w, req).Groups[0].Topics[0].Partitions[0]
		return p.Offset, p.ErrorCode
	}
	if _, c := committed(); c != kerr.UnstableOffsetCommit.Code {
		t.Errorf("before the end: expected UNSTABLE_OFFSET_COMMIT, found %d", c)
	}
	if c := p.end(5, true); c != 0 {
		t.Fatalf("EndTxn: error %d", c)
	}
	s.cluster.transactions.settled()
	if offset, c := committed(); offset != 7 || c != 0 {
		t.Errorf("after the end: offset %d, error %d", offset, c)
	}
	for _, k := range []*kerr.Error{kerr.NotCoordinator, kerr.CoordinatorNotAvailable, kerr.ConcurrentTransactions} {
		s.cluster.transactions.mu.Lock()
		s.cluster.transactions.answer = k
		s.cluster.transactions.mu.Unlock()
		expectCodes(t, k.Message, codes(p.txnCommitRequest(5, "g", row.Name, 0)), kerr.CoordinatorLoadInProgress)
	}
}

// TestTransactionsAreListed, and described, with Kafka's filters.
func TestTransactionsAreListed(t *testing.T) {
	s, row, w := startTransactions(t)
	a := newProducer(w, "orders-1")
	newProducer(w, "orders-2")
	newProducer(w, "other")
	a.add(3, row, 2)
	list := func(change func(*kmsg.ListTransactionsRequest)) ([]string, *kmsg.ListTransactionsResponse) {
		req := kmsg.NewPtrListTransactionsRequest()
		req.Version, req.DurationFilterMillis = 2, -1
		change(req)
		resp := ask[*kmsg.ListTransactionsResponse](w, req)
		ids := []string{}
		for _, st := range resp.TransactionStates {
			ids = append(ids, st.TransactionalID)
		}
		return ids, resp
	}
	expect := func(what string, found []string, want ...string) {
		t.Helper()
		if !slices.Equal(found, want) {
			t.Errorf("%s: expected %v, found %v", what, want, found)
		}
	}
	all, _ := list(func(*kmsg.ListTransactionsRequest) {})
	expect("all", all, "orders-1", "orders-2", "other")
	ongoing, resp := list(func(r *kmsg.ListTransactionsRequest) { r.StateFilters = []string{"Ongoing", "Odd"} })
	expect("ongoing", ongoing, "orders-1")
	expect("unknown states", resp.UnknownStateFilters, "Odd")
	whole, _ := list(func(r *kmsg.ListTransactionsRequest) { r.TransactionalIDPattern = stringp("orders|other") })
	expect("a pattern matches whole ids", whole, "other")
	if _, resp := list(func(r *kmsg.ListTransactionsRequest) { r.TransactionalIDPattern = stringp("(") }); resp.ErrorCode != kerr.InvalidRegularExpression.Code {
		t.Errorf("a pattern that is none: %+v", resp)
	}
	describe := kmsg.NewPtrDescribeTransactionsRequest()
	describe.TransactionalIDs = []string{"orders-1", "nobody", "orders-1", ""}
	states := ask[*kmsg.DescribeTransactionsResponse](w, describe).TransactionStates
	if len(states) != 3 || states[0].ProducerID != a.producer || states[0].Topics[0].Partitions[0] != 2 ||
		states[1].ErrorCode != kerr.TransactionalIDNotFound.Code || states[2].ErrorCode != kerr.InvalidRequest.Code {
		t.Errorf("described: %+v", states)
	}
	s.cluster.transactions.refuse = kerr.CoordinatorLoadInProgress
	if _, resp := list(func(*kmsg.ListTransactionsRequest) {}); resp.ErrorCode != kerr.CoordinatorLoadInProgress.Code {
		t.Errorf("while it loads: %+v", resp)
	}
}

// A slot leaves while it is asked. Java's admin client gives up at NOT_COORDINATOR, which Kafka
// never says of a list.
func TestListsAreAskedAgainWhenASlotLeaves(t *testing.T) {
	s, _, w := startTransactions(t)
	s.cluster.transactions.c.Unload(kerr.NotCoordinator)
	s.cluster.coordinators.c.Unload(kerr.NotCoordinator)
	expectCodes(t, "transactions and groups", []int16{
		ask[*kmsg.ListTransactionsResponse](w, kmsg.NewPtrListTransactionsRequest()).ErrorCode,
		ask[*kmsg.ListGroupsResponse](w, kmsg.NewPtrListGroupsRequest()).ErrorCode,
	}, kerr.CoordinatorLoadInProgress, kerr.CoordinatorLoadInProgress)
}

// TestInitProducerID: half a producer is none, and an id that nobody coordinates here is
// for another broker.
func TestInitProducerID(t *testing.T) {
	s, _, w := startTransactions(t)
	init := func(id *string, producer int64, epoch int16) *kmsg.InitProducerIDResponse {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch = 3, id, producer, epoch
		return ask[*kmsg.InitProducerIDResponse](w, req)
	}
	if r := init(nil, 5, 1); r.ErrorCode != 0 || r.ProducerID == 5 || r.ProducerEpoch != 0 {
		t.Errorf("idempotent: %+v", r)
	}
	for _, r := range []*kmsg.InitProducerIDResponse{init(stringp("a"), 5, -1), init(stringp("a"), -1, 0), init(stringp(""), -1, -1)} {
		if r.ErrorCode != kerr.InvalidRequest.Code || r.ProducerID != -1 || r.ProducerEpoch != -1 {
			t.Errorf("expected INVALID_REQUEST, found %+v", r)
		}
	}
	s.cluster.transactions.refuse = kerr.NotCoordinator
	if r := init(stringp("a"), -1, -1); r.ErrorCode != kerr.NotCoordinator.Code {
		t.Errorf("elsewhere: %+v", r)
	}
}

// @platformatic/kafka and kafka-go begin as producer 0 of epoch 0. With the epoch of its last run,
// such a program would have its batches acknowledged as duplicates.
func TestWhoBeginsWithZeroesIsSomebodyNew(t *testing.T) {
	_, row, w := startTransactions(t)
	for run := range int64(3) {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.Version, req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = 5, new("a"), 60_000, 0, 0
		resp := ask[*kmsg.InitProducerIDResponse](w, req)
		p := &producerOf{w, "a", resp.ProducerID, resp.ProducerEpoch, map[int32]int32{}}
		expectCodes(t, "it begins", append(p.add(3, row, 0), resp.ErrorCode), nil, nil)
		if r := produced(w, p.request(11, row, 0)); r.ErrorCode != 0 || r.BaseOffset != 2*run {
			t.Errorf("run %d: expected offset %d, found %d and error %d", run, 2*run, r.BaseOffset, r.ErrorCode)
		}
		if run != 1 { // else it dies
			p.end(4, true)
		}
	}
}

// TestStrangersEndNoTransaction: whoever does not know a producer's id and its epoch can
// neither end its transaction nor write into it, whatever else of it he has guessed. (With
// its transactional id he may fence it, as in Kafka: that is for an authorizer.)
func TestStrangersEndNoTransaction(t *testing.T) {
	seed := time.Now().UnixNano()
	t.Logf("seed %d", seed)
	rnd := rand.New(rand.NewPCG(uint64(seed), 0))
	s, row, w := startTransactions(t)
	newProducer(w, "victim")
	victim, own := newProducer(w, "victim"), newProducer(w, "stranger")
	expectCodes(t, "the victim begins", victim.produce(12, row, 0, 1, 2), nil, nil, nil)
	stranger := dial(t, s.addr)
	for range 500 {
		guess := *victim
		guess.w, guess.sequence = stranger, map[int32]int32{0: rnd.Int32N(3)}
		at := int32(0)
		switch rnd.IntN(4) {
		case 0:
			guess.producer += rnd.Int64N(20) - 30
		case 1:
			guess.producer, guess.epoch = own.producer, own.epoch
		case 2:
			guess.epoch += []int16{-1, 1, 2, 100, -victim.epoch - 1}[rnd.IntN(5)]
		case 3:
			// Where its transaction is open, a partition knows a producer by id and epoch alone.
			guess.id, at = []string{"stranger", "", "nobody"}[rnd.IntN(3)], 3
		}
		var codes []int16
		what := ""
		switch version := int16(rnd.IntN(6)); rnd.IntN(5) {
		case 0:
			what, codes = "EndTxn", []int16{guess.end(version, rnd.IntN(2) == 0)}
		case 1:
			what, codes = "AddPartitionsToTxn", guess.add(min(version, 3), row, 0)
		case 2:
			what, codes = "Produce", guess.produce(8+version, row, at)
		case 3:
			what, codes = "TxnOffsetCommit", []int16{ask[*kmsg.TxnOffsetCommitResponse](stranger, guess.txnCommitRequest(version, "g", row.Name, 0)).Topics[0].Partitions[0].ErrorCode}
		case 4:
			req := kmsg.NewPtrAddOffsetsToTxnRequest()
			req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = min(version, 4), guess.id, guess.producer, guess.epoch, "g"
			what, codes = "AddOffsetsToTxn", []int16{ask[*kmsg.AddOffsetsToTxnResponse](stranger, req).ErrorCode}
		}
		if codes[0] == 0 {
			t.Fatalf("%s with %+v succeeded", what, guess)
		}
	}
	if state := victim.state(); state != "Ongoing" {
		t.Fatalf("the victim's transaction is %s", state)
	}
	expectCodes(t, "the victim goes on", victim.produce(12, row, 0, 1, 3), nil, nil, nil)
	if c := victim.end(5, true); c != 0 {
		t.Errorf("the victim commits: error %d", c)
	}
}

// TestRequestsInTheWrongOrder are refused with what clients know how to go on from.
func TestRequestsInTheWrongOrder(t *testing.T) {
	_, row, w := startTransactions(t)
	unknown := &producerOf{w: w, id: "nobody", producer: 4, sequence: map[int32]int32{}}
	expectCodes(t, "before InitProducerId", slices.Concat([]int16{unknown.end(3, true)}, unknown.add(3, row, 0), unknown.produce(12, row, 0)),
		kerr.InvalidProducerIDMapping, kerr.InvalidProducerIDMapping, kerr.InvalidProducerIDMapping)
	p := newProducer(w, "v1")
	expectCodes(t, "an end before anything began", []int16{p.end(3, true)}, kerr.InvalidTxnState)
	expectCodes(t, "produce before AddPartitionsToTxn", slices.Concat(p.produce(10, row, 0), p.produce(11, row, 0)), kerr.InvalidTxnState, kerr.TransactionAbortable)
	p.init()
	p.add(3, row, 0)
	expectCodes(t, "in order", append(p.produce(11, row, 0), p.end(3, true), p.end(3, true)), nil, nil, nil) // the second end is the first again
	expectCodes(t, "an abort of what is committed", []int16{p.end(3, false)}, kerr.InvalidTxnState)
	q := newProducer(w, "v2")
	before := *q
	before.sequence = map[int32]int32{0: 1}
	expectCodes(t, "in order", append(q.produce(12, row, 0), q.end(5, true)), nil, nil)
	expectCodes(t, "a batch of the transaction before", before.produce(12, row, 0), kerr.InvalidProducerEpoch)
	again := before
	if c := again.end(5, true); c != 0 || again.epoch != q.epoch {
		t.Errorf("an end that comes again: error %d, epoch %d instead of %d", c, again.epoch, q.epoch)
	}
	expectCodes(t, "the next transaction", append(q.produce(12, row, 0), q.end(5, false)), nil, nil)
}

// TestNextTransactionWaitsForMarkers: clients begin the next one at once, and are not sent
// away.
func TestNextTransactionWaitsForMarkers(t *testing.T) {
	s, row, w := startTransactions(t)
	p := newProducer(w, "a")
	expectCodes(t, "first", p.produce(12, row, 0), nil)
	s.cluster.transactions.hold(true)
	if c := p.end(5, true); c != 0 {
		t.Fatalf("EndTxn waits for markers, or fails: error %d", c)
	}
	asked := s.cluster.transactions.asked()
	w.Send(p.request(12, row, 0))
	wiretest.Eventually(t, "the next transaction asks", func() bool { return s.cluster.transactions.asked() > asked })
	s.cluster.transactions.hold(false)
	resp := kmsg.NewPtrProduceResponse()
	resp.Version = 12
	if err := resp.ReadFrom(w.Frame()[5:]); err != nil || resp.Topics[0].Partitions[0].ErrorCode != 0 || resp.Topics[0].Partitions[0].BaseOffset != 2 {
		t.Errorf("after a record and a marker: %+v, %v", resp.Topics, err)
	}
}

// TestDeposedCoordinatorIsAskedAgain: one that does not know yet that another one leads
// may name the transaction before. Its producer, whose epoch is the same, only tries again.
func TestDeposedCoordinatorIsAskedAgain(t *testing.T) {
	s, row, w := startTransactions(t)
	p := newProducer(w, "a")
	addGroup := func() {
		req := kmsg.NewPtrAddOffsetsToTxnRequest()
		req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = 3, p.id, p.producer, p.epoch, "g"
		expectCodes(t, "AddOffsetsToTxn", []int16{ask[*kmsg.AddOffsetsToTxnResponse](w, req).ErrorCode}, nil)
	}
	commit := func() int16 {
		return ask[*kmsg.TxnOffsetCommitResponse](w, p.txnCommitRequest(3, "g", row.Name, 0)).Topics[0].Partitions[0].ErrorCode
	}
	p.add(3, row, 0)
	addGroup()
	expectCodes(t, "the first transaction", append(p.produce(11, row, 0), commit(), p.end(3, true)), nil, nil, nil)
	p.add(3, row, 0)
	addGroup()
	f := s.cluster.transactions
	says := func(j *txn.Joined) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.deposed = j
	}
	says(&txn.Joined{Number: 1, Partitions: []*kerr.Error{nil}})
	batch := p.request(11, row, 0)
	expectCodes(t, "the first's number", append(codesOf(ask[*kmsg.ProduceResponse](w, batch)), commit()), kerr.NotEnoughReplicas, kerr.CoordinatorLoadInProgress)
	says(nil)
	expectCodes(t, "again", append(codesOf(ask[*kmsg.ProduceResponse](w, batch)), commit(), p.end(3, true)), nil, nil, nil)
}

// Under transactions v1 the request that begins the next transaction looks like a repeated one
// to a coordinator that has missed the end. Its yes would let records slip in before the marker.
func TestDeposedCoordinatorLetsNoTransactionBegin(t *testing.T) {
	for name, add := range map[string]func(*producerOf, *metadata.Topic) []int16{
		"AddPartitionsToTxn": func(p *producerOf, row *metadata.Topic) []int16 { return p.add(3, row, 0) },
		"AddOffsetsToTxn": func(p *producerOf, _ *metadata.Topic) []int16 {
			req := &kmsg.AddOffsetsToTxnRequest{Version: 3, TransactionalID: p.id, ProducerID: p.producer, ProducerEpoch: p.epoch, Group: "g"}
			return []int16{ask[*kmsg.AddOffsetsToTxnResponse](p.w, req).ErrorCode}
		},
	} {
		s, row, w := startTransactions(t)
		p, f := newProducer(w, "a"), s.cluster.transactions
		expectCodes(t, name+", twice", append(add(p, row), add(p, row)...), nil, nil)
		f.mu.Lock()
		f.cutOff = true
		f.mu.Unlock()
		expectCodes(t, name+", deposed", add(p, row), kerr.NotCoordinator)
	}
}
