package lives

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/batch"
)

const (
	// groupSlots is how many coordinator slots there are: the first for the group of readers, and
	// one for each producer that commits offsets in its transactions.
	groupSlots = 3
	readers    = "readers"
	// workers is a share group, whose start offsets lie with the partitions.
	workers = "workers"
	// inputs is the topic whose offsets those producers commit: the number of the transaction.
	// The cluster does not have it, so that no restore lowers them to a partition's end.
	inputs = "inputs"
	// idBlock is how many producer ids a broker takes at once.
	idBlock = 1000
)

// clients is what the cluster's clients remember, whatever happens to it.
type clients struct {
	topics, values int // made so far
	producers      []*producer
	// idBlocks has the first id of each block that was given out.
	idBlocks map[int64]entry
}

// producer is a transactional one. The model is its coordinator.
type producer struct {
	id int64
	// slot has the group for which it commits offsets; 0: it commits none.
	slot      uint32
	sequences map[*partitionLog]int32
	number    uint64
	open      *transaction
}

func (p *producer) group() string { return fmt.Sprint("job-", p.id) }

// newClients starts producers with new ids, as after they were fenced.
func (l *life) newClients() {
	var first int64
	for _, s := range l.broker.leaders {
		first = l.takeIDs(s)
	}
	l.producers = nil
	for i, slot := range []uint32{0, 0, 1, 2} {
		l.producers = append(l.producers, &producer{id: first + int64(i), slot: slot, sequences: map[*partitionLog]int32{}})
	}
}

func (l *life) takeProducerIDs() { l.oneLeader(func(s *leader) { l.takeIDs(s) }) }

// takeIDs takes a block of producer ids, of which none may have been given out before.
func (l *life) takeIDs(s *leader) int64 {
	result, at := s.do(&partition.AllocateProducerIDs{Count: idBlock})
	first := result.(int64)
	l.note("shard %d gives out the producer ids from %d on", s.id, first)
	for other, then := range l.idBlocks {
		if first < other+idBlock && other < first+idBlock {
			l.failf("producer ids are given out twice: from %d on now, and from %d on at %s", first, other, l.clock(then.at))
		}
	}
	if l.idBlocks == nil {
		l.idBlocks = map[int64]entry{}
	}
	l.idBlocks[first] = at
	return first
}

var topicConfigs = []map[string]string{
	{"retention.ms": "-1"},
	{"retention.ms": "600000"},
	{"cleanup.policy": "compact", "delete.retention.ms": "60000", "min.cleanable.dirty.ratio": "0.01", "internal.segment.bytes": "0"},
}

func (l *life) createTopic() {
	if name := pick(l, []string{"a", "b", "c", "d"}); l.broker.view.Topic(name) == nil {
		l.create(name)
	}
}

func (l *life) create(name string) { l.createWith(name, pick(l, topicConfigs)) }

func (l *life) createWith(name string, config map[string]string) {
	l.topics++
	row := metadata.Topic{Name: name, ID: metadata.TopicID{byte(l.topics), 1}, Config: config, Created: time.Now()}
	t := &topic{name: name, id: row.ID, compacted: row.Config["cleanup.policy"] == "compact", created: time.Now()}
	if n := len(l.bucket.written); n > 0 && l.bucket.written[n-1].at.Equal(t.created) {
		t.created = t.created.Add(time.Nanosecond) // The virtual clock has stood still since that checkpoint.
	}
	for n := range int32(1 + l.rand.IntN(3)) {
		row.Shards = append(row.Shards, metadata.ShardID(1+l.rand.IntN(l.shards)))
		t.partitions = append(t.partitions, &partitionLog{topic: t, number: n})
	}
	l.note("topic %v is created in the shards %v, with %v", t, row.Shards, row.Config)
	_, err := metadata.CreateTopic(l.ctx, l.broker.etcd, row)
	l.must(err)
	l.history.topics = append(l.history.topics, t)
	l.forgetOffsets(name) // A restore can bring back those of a deleted namesake.
	l.reconcile()
}

// deleteTopic deletes one. Its producers often create it again at once.
func (l *life) deleteTopic() {
	topics := l.history.topicsAt(time.Now())
	if len(topics) == 0 || l.coordinator(0) == nil {
		return
	}
	t := pick(l, topics)
	l.note("topic %v is deleted", t)
	_, _, err := metadata.DeleteTopic(l.ctx, l.broker.etcd, t.name, t.id)
	l.must(err)
	t.deleted = time.Now()
	l.forgetOffsets(t.name)
	l.reconcile()
	if len(topics) == 1 || l.chance(0.6) {
		l.sleep(time.Millisecond)
		l.create(t.name)
		l.produceTo(l.history.topics[len(l.history.topics)-1].partitions[0])
	}
}

// forgetOffsets does what a coordinator does with the offsets of a deleted topic.
func (l *life) forgetOffsets(name string) {
	coordinator := l.coordinator(0)
	if coordinator == nil {
		return
	}

	slot := coordinator.Slot(0)
	forget := &partition.CoordinatorWrite{After: slot.Number}
	for key, value := range slot.All() {
		if at, ok := group.ReadPosition(key, value); ok && at.Topic == name {
			forget.Records = append(forget.Records, partition.CoordinatorRecord{Key: key})
		}
	}

	if len(forget.Records) > 0 {
		coordinator.do(forget)
	}
}

// somePartitions lists the partitions that take writes, in random order, and at most n.
func (l *life) somePartitions(n int) []*partitionLog {
	list := slices.DeleteFunc(l.history.partitions(), func(p *partitionLog) bool { return l.writable(p.key()) == nil })
	l.rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list[:min(n, len(list))]
}

func (l *life) produce() {
	for _, p := range l.somePartitions(1 + l.rand.IntN(4)) {
		l.produceTo(p)
	}
}

func (l *life) produceTo(p *partitionLog) {
	if s, from := l.writable(p.key()), p.end; s != nil {
		l.write(p, nil)
		l.note("%v gets the offsets %d to %d, at index %d of shard %d", p, from, p.end-1, s.Status().Index, s.id)
	}
}

// write appends a batch, in a transaction unless x is nil.
func (l *life) write(p *partitionLog, x *transaction) {
	records, o := make([]record, 1+l.rand.IntN(3)), batch.BuilderOptions{}
	if x != nil {
		o = batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: x.producer.id, Sequence: x.producer.sequences[p]}}
		x.producer.sequences[p] += int32(len(records))
	}
	b := batch.NewBuilder(o)
	for i := range records {
		l.values++
		records[i] = record{fmt.Sprint("k", l.rand.IntN(5)), fmt.Sprintf("<value %d>", l.values) + strings.Repeat(".", pick(l, []int{0, 0, 0, 0, 1500}))}
		value := []byte(records[i].value)
		if p.topic.compacted && x == nil && l.chance(0.2) {
			records[i].value, value = "", nil
		}
		b.Add(time.Now().UnixMilli(), []byte(records[i].key), value)
	}
	result, at := l.writable(p.key()).do(&partition.Produce{Key: p.key(), Batch: b.Build()})
	if base := result.(partition.ProduceResult).BaseOffset; base != p.end {
		l.failf("%v acknowledges a batch at offset %d, expected %d", p, base, p.end)
	}
	for _, r := range records {
		p.add(&event{entry: at, offset: p.end, record: r, transaction: x})
	}
}

func (l *life) deleteRecords() {
	for _, p := range l.somePartitions(1) {
		if _, v := l.owner(p.key()); !p.topic.compacted && v.LSO > p.start {
			to := min(v.LSO, p.start+1+l.rand.Int64N(2*(v.LSO-p.start)))
			_, at := l.writable(p.key()).do(&partition.DeleteRecords{Key: p.key(), Offset: to})
			l.note("the records of %v below offset %d are deleted, at index %d of shard %d", p, to, at.index, at.shard)
			p.add(&event{entry: at, kind: startEvent, offset: to})
		}
	}
}

// transact has a producer go on: mostly through a whole transaction, else one step.
func (l *life) transact() {
	p, whole := pick(l, l.producers), l.chance(0.7)
	if p.open == nil {
		if l.begin(p); p.open == nil || !whole {
			return
		}
	}
	x := p.open
	if !x.decided {
		x.decided, x.committed = true, l.chance(0.8)
		l.note("%v is to be %s", x, map[bool]string{true: "committed", false: "aborted"}[x.committed])
	}
	for l.tell(x) && whole {
	}
}

func (l *life) begin(p *producer) {
	x := &transaction{producer: p, number: p.number + 1, partitions: l.somePartitions(1 + l.rand.IntN(3)), markers: map[*partitionLog]*event{}}
	if len(x.partitions) == 0 || p.slot != 0 && l.coordinator(p.slot) == nil {
		return
	}
	p.number, p.open, l.history.transactions = x.number, x, append(l.history.transactions, x)
	for _, part := range x.partitions {
		s, from := l.writable(part.key()), part.end
		s.do(&partition.BeginTransaction{Key: part.key(), ProducerID: p.id, Number: x.number})
		l.write(part, x)
		l.note("%v writes the offsets %d to %d of %v, at index %d of shard %d", x, from, part.end-1, part, s.Status().Index, s.id)
	}
	if p.slot != 0 {
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.Version, req.Group, req.ProducerID, req.Generation = 3, p.group(), p.id, -1
		req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: inputs, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: int64(x.number), LeaderEpoch: -1}}}}
		l.askCoordinator(p.slot, group.Call{Request: req, Transaction: x.number})
	}
}

// tellDecided ends the transactions that are decided, as far as their shards have leaders: a
// coordinator needs less than a second for that.
func (l *life) tellDecided() {
	for _, p := range l.producers {
		for p.open != nil && p.open.decided && l.tell(p.open) {
		}
	}
}

// tell brings a transaction's end to one participant; false if none is left that can hear it now.
func (l *life) tell(x *transaction) bool {
	p, waits := x.producer, false
	for _, part := range x.partitions {
		if x.markers[part] != nil || !part.topic.deleted.IsZero() {
			continue
		}
		s := l.writable(part.key())
		if waits = true; s == nil {
			continue
		}
		_, at := s.do(&partition.EndTransaction{
			Key: part.key(), ProducerID: p.id, Number: x.number, Commit: x.committed, Partitions: uint32(len(x.partitions)), Groups: min(p.slot, 1),
		})
		l.note("  %v ends at offset %d of %v, at index %d of shard %d", x, part.end, part, at.index, at.shard)
		x.markers[part] = &event{entry: at, kind: markerEvent, offset: part.end}
		part.add(x.markers[part])
		return true
	}
	if p.slot != 0 && x.offsetEnded == nil {
		if l.coordinator(p.slot) == nil {
			return false
		}
		end := &group.EndTransaction{EndTxnRequest: kmsg.EndTxnRequest{ProducerID: p.id, Commit: x.committed}, Group: p.group(), Number: x.number}
		x.offsetEnded = new(l.askCoordinator(p.slot, group.Call{Request: end}))
		l.note("  %v ends in its group, at index %d of shard %d", x, x.offsetEnded.index, x.offsetEnded.shard)
		return true
	}
	if !waits {
		p.open = nil
	}
	return false
}

// commitOffset has the group of readers commit the end of a partition, and the workers finish it.
func (l *life) commitOffset() {
	if l.coordinator(0) == nil {
		return
	}
	for _, p := range l.somePartitions(2) {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Version, req.Group, req.Generation = 8, readers, -1
		req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: p.topic.name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: p.number, Offset: p.end, LeaderEpoch: -1}}}}
		at := l.askCoordinator(0, group.Call{Request: req})
		l.note("the readers commit offset %d of %v, at index %d of shard %d", p.end, p, at.index, at.shard)
		l.history.commits = append(l.history.commits, commit{at, p, p.end})
		_, at = l.writable(p.key()).do(&partition.ShareWrite{Key: p.key(), Op: partition.ResetShare, Share: partition.Share{Group: workers, Start: p.end}})
		l.history.shared = append(l.history.shared, commit{at, p, p.end})
	}
}

// coordinator is the leader that takes a slot's writes; nil if clients have to wait.
func (l *life) coordinator(slot uint32) *leader {
	return l.writable(partition.Key{Topic: l.broker.view.Topic(metadata.OffsetsTopic).ID, Partition: int32(slot)})
}

// askCoordinator loads a slot's coordinator, has it handle one request, and commits its writes.
func (l *life) askCoordinator(slot uint32, call group.Call) entry {
	s, now := l.coordinator(slot), time.Now().UnixMilli()
	c := group.New(group.OptionsOf(nil), knownTopics{l.broker.view})
	c.SetWall(now, now)
	c.SetRoom(1 << 30)
	for key, value := range s.Slot(slot).All() {
		l.must(c.Load(key, value))
	}
	c.Loaded(now)
	answered := false
	call.Reply = func(kmsg.Response) { answered = true }
	c.Handle(now, call)
	for _, w := range c.Writes() {
		write := &partition.CoordinatorWrite{Slot: slot, After: s.Slot(slot).Number}
		for _, r := range w.Records {
			write.Records = append(write.Records, partition.CoordinatorRecord(r))
		}
		s.do(write)
		c.Written(w.Number)
	}
	if !answered {
		l.failf("the coordinator of slot %d does not answer %T", slot, call.Request)
	}
	return s.last()
}

// knownTopics is a group.Topics.
type knownTopics struct{ view *metadata.View }

var inputsID = [16]byte{0, 2}

func (k knownTopics) Topic(name string) (group.Topic, bool) {
	if row := k.view.Topic(name); row != nil {
		return group.Topic{Name: name, ID: row.ID, Partitions: int32(len(row.Shards))}, true
	}
	return group.Topic{Name: inputs, ID: inputsID, Partitions: 1}, name == inputs
}

func (k knownTopics) TopicByID(id [16]byte) (group.Topic, bool) {
	if row := k.view.TopicByID(id); row != nil {
		return k.Topic(row.Name)
	}
	t, _ := k.Topic(inputs)
	return t, id == inputsID
}

func (k knownTopics) Deleted(id [16]byte) bool { return k.view.WasDeleted(id) }
func (knownTopics) Names() []string            { return nil } // only subscriptions by pattern ask
func (knownTopics) Current() bool              { return true }
