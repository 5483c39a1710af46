package differential

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
)

// Transactional ids have one name on both sides; the producer id and epoch that
// each side gave them are its own. A client speaks either as before KIP-890 (old)
// or since (new), never both: so do the ids here.
//
// Who is told that another transaction is under way asks again, as clients do,
// and after a request that may end one both sides are waited for until the
// markers are written.

// issued is what one side gave a transactional id.
type issued struct {
	id    int64
	epoch int16
}

// stream is what one transactional id sends to one partition.
type stream struct {
	id string
	to Partition
}

// newFrom are the versions from which a request belongs to the newer
// transactions, by key.
var newFrom = map[int16]int16{0: 12, 26: 5, 28: 5}

func (w *World) ids(kind string) []string {
	return []string{w.Prefix + kind + "-1", w.Prefix + kind + "-2"}
}

// transactionalIDs are all of them.
func (w *World) transactionalIDs() []string { return slices.Concat(w.ids("old"), w.ids("new")) }

// ledgers are the topics that transactions write to. They stay, as the stills do.
func (w *World) ledgers() []string {
	return []string{"ledger-" + w.Prefix + "1", "ledger-" + w.Prefix + "2"}
}

func (g client) ledger() Topic { return Topic{pick(g.generator, g.world.ledgers()...), 3} }

// client makes the requests of transactions.
type client struct{ *generator }

// asClient lets a client make a request.
func asClient(f func(client) kmsg.Request) func(*generator) kmsg.Request {
	return func(g *generator) kmsg.Request { return f(client{g}) }
}

// transactional is an id for a request of this key and version, and what this
// side gave it, now and then with something that is not so.
func (g client) transactional(key int16) (string, issued) {
	kind := "old"
	if from, ok := newFrom[key]; ok && g.version >= from {
		kind = "new"
	}
	name := pick(g.generator, g.world.ids(kind)...)
	p, ok := g.side.issued[name]
	if !ok {
		p = issued{-1, -1}
	}
	switch g.rng.IntN(24) {
	case 0:
		name = pick(g.generator, "", g.world.Prefix+"nobody")
	case 1:
		p.epoch = pick(g.generator, p.epoch+1, p.epoch-1, -1)
	case 2:
		p.id = pick(g.generator, int64(987654), -1, 0)
	}
	return name, p
}

func (g client) initProducer() kmsg.Request {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.ProducerID, req.ProducerEpoch, req.TransactionTimeoutMillis = -1, -1, 900_000
	if g.one(6) {
		return req // idempotent only
	}
	name := pick(g.generator, g.world.transactionalIDs()...)
	req.TransactionalID = &name
	if p, ok := g.side.issued[name]; ok && g.version >= 3 && g.one(3) {
		req.ProducerID, req.ProducerEpoch = p.id, p.epoch
	}
	switch g.rng.IntN(16) {
	case 0:
		req.TransactionTimeoutMillis = pick[int32](g.generator, 0, -1, 900_001)
	case 1:
		req.ProducerID, req.ProducerEpoch = pick(g.generator, int64(987654), req.ProducerID), pick[int16](g.generator, 0, 1, -1, 100)
	case 2:
		req.TransactionalID = ptr("")
	}
	return req
}

func (g client) addPartitions() kmsg.Request {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	name, p := g.transactional(24)
	req.TransactionalID, req.ProducerID, req.ProducerEpoch = name, p.id, p.epoch
	topics := []Topic{g.ledger()}
	if g.one(6) {
		topics = append(topics, Topic{g.world.Prefix + "missing", 1})
	}
	one := kmsg.NewAddPartitionsToTxnRequestTransaction()
	one.TransactionalID, one.ProducerID, one.ProducerEpoch, one.VerifyOnly = name, p.id, p.epoch, g.one(2)
	for _, t := range topics {
		partitions := []int32{g.partition(t)}
		req.Topics = append(req.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: t.Name, Partitions: partitions})
		one.Topics = append(one.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: t.Name, Partitions: partitions})
	}
	req.Transactions = append(req.Transactions, one)
	return req
}

func (g client) addOffsets() kmsg.Request {
	req := kmsg.NewPtrAddOffsetsToTxnRequest()
	name, p := g.transactional(25)
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = name, p.id, p.epoch, g.transactionalGroup()
	return req
}

// transactionalGroup has a name: Kafka begins a transaction for a group without one, we do
// not, and from there on the two coordinators would differ.
func (g client) transactionalGroup() string { return cmp.Or(g.group(), g.world.Prefix+"nobody") }

func (g client) endTxn() kmsg.Request {
	req := kmsg.NewPtrEndTxnRequest()
	name, p := g.transactional(26)
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = name, p.id, p.epoch, g.one(2)
	return req
}

func (g client) txnOffsetCommit() kmsg.Request {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	name, p := g.transactional(28)
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = name, p.id, p.epoch, g.transactionalGroup()
	req.Generation = -1
	if g.version >= 3 && g.one(2) {
		s := g.anyMember(req.Group)
		req.MemberID, req.Generation, req.InstanceID = s.id, s.generation, g.instance(req.Group, 3)
	}
	for _, t := range g.someTopics() {
		rt := kmsg.NewTxnOffsetCommitRequestTopic()
		rt.Topic = t.Name
		at := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		at.Partition, at.Offset, at.LeaderEpoch, at.Metadata = g.partition(t), pick(g.generator, int64(0), 1, 7, 1<<40), -1, pick(g.generator, nil, ptr(""), ptr("note"))
		rt.Partitions = append(rt.Partitions, at)
		req.Topics = append(req.Topics, rt)
	}
	return req
}

// produceInTxn sends what the partition expects next, mostly.
func (g client) produceInTxn() kmsg.Request {
	req := kmsg.NewPtrProduceRequest()
	name, p := g.transactional(0)
	req.TimeoutMillis, req.Acks, req.TransactionID = 10_000, -1, &name
	t := g.ledger()
	rt := kmsg.NewProduceRequestTopic()
	rt.Topic, rt.TopicID = t.Name, g.side.ID(t.Name)
	rp := kmsg.NewProduceRequestTopicPartition()
	rp.Partition = g.rng.Int32N(t.Partitions)
	to := stream{name, Partition{t.Name, rp.Partition}}
	next := g.world.Sent[to]
	// Kafka insists on the sequence number of a transactional batch that it has refused, also
	// when a plain batch has used it since; we do only where the client will send it again.
	// From there on the two logs would differ.
	if g.one(16) && !g.side.refused[to] {
		next += pick[int32](g.generator, 1, 5)
	}
	plain := g.one(24) && !g.side.refused[to]
	b := batch.NewBuilder(batch.BuilderOptions{Transactional: !plain, Producer: &batch.Producer{ID: max(p.id, 0), Epoch: max(p.epoch, 0), Sequence: next}})
	for i := range 1 + g.rng.IntN(3) {
		b.Add(recordTime+int64(i), nil, []byte("value"))
	}
	rp.Records = b.Build()
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	return req
}

// following is the sequence number after a batch's last record.
func following(records []byte) int32 {
	return int32(binary.BigEndian.Uint32(records[53:])) + int32(binary.BigEndian.Uint32(records[57:]))
}

// writeMarkers is for producers that have nothing open: where they have, only
// the coordinator may.
func (g client) writeMarkers() kmsg.Request {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	m := kmsg.NewWriteTxnMarkersRequestMarker()
	m.ProducerID, m.ProducerEpoch, m.Committed = 987654, 0, g.one(2)
	t := pick(g.generator, Topic{g.world.still(4), 3}, Topic{g.world.Prefix + "missing", 1})
	m.Topics = append(m.Topics, kmsg.WriteTxnMarkersRequestMarkerTopic{Topic: t.Name, Partitions: []int32{g.partition(t)}})
	req.Markers = append(req.Markers, m)
	return req
}

func (g client) describeTransactions() kmsg.Request {
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = pick(g.generator, g.world.transactionalIDs(), g.world.transactionalIDs()[:1], []string{g.world.Prefix + "nobody"}, []string{""}, nil)
	return req
}

func (g client) listTransactions() kmsg.Request {
	req := kmsg.NewPtrListTransactionsRequest()
	req.StateFilters = pick(g.generator, nil, nil, []string{"Ongoing"}, []string{"Empty"}, []string{"CompleteCommit", "CompleteAbort"}, []string{"Nope", "Empty"})
	req.DurationFilterMillis = -1
	if g.version >= 1 {
		req.DurationFilterMillis = pick(g.generator, int64(-1), -1, 0, 900_000_000)
	}
	if g.version >= 2 {
		req.TransactionalIDPattern = pick(g.generator, nil, nil, ptr(g.world.Prefix+"old.*"), ptr("old"), ptr("("))
	}
	return req
}

// producer is a producer id as both sides call it: by the transactional id that
// it was given to.
func (s *Side) producer(id int64) string {
	if name, ok := s.producerNames[id]; ok {
		return "of " + name
	}
	return fmt.Sprint(id)
}

// busy tells whether the client is to ask again, since another transaction is under way.
func busy(answer map[string]string) bool {
	for path, v := range answer {
		if v == concurrentTransactions && strings.HasSuffix(path, "ErrorCode") {
			return true
		}
	}
	return false
}

const concurrentTransactions = "51"

// Introduce gives most transactional ids what they need to begin. The first producer id
// goes to none of them: it is 0 in Kafka, which requests and answers use for nobody's.
func (s *Side) Introduce(ctx context.Context, ids []string) error {
	for i, name := range ids {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.Version, req.TransactionTimeoutMillis = 2, 900_000
		if i > 0 {
			req.TransactionalID = &name
		}
		resp, err := s.Ask(ctx, req)
		if err != nil {
			return err
		}
		got := resp.(*kmsg.InitProducerIDResponse)
		if err := kerr.ErrorForCode(got.ErrorCode); err != nil {
			return fmt.Errorf("%s: a producer id for %s: %w", s.Name, name, err)
		}
		if i > 0 {
			s.issued[name], s.producerNames[got.ProducerID] = issued{got.ProducerID, got.ProducerEpoch}, name
		}
	}
	return nil
}

// Settled tells whether no transaction of the ids is about to end.
func (s *Side) Settled(ctx context.Context, ids []string) (bool, error) {
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = ids
	resp, err := s.Ask(ctx, req)
	if err != nil {
		return false, err
	}
	for _, t := range resp.(*kmsg.DescribeTransactionsResponse).TransactionStates {
		if t.ErrorCode != 0 && t.ErrorCode != noSuchTransactionalID || strings.HasPrefix(t.State, "Prepare") {
			return false, nil
		}
	}
	return true, nil
}

const noSuchTransactionalID = 105
