package lives

import (
	"fmt"
	"slices"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// history lists what was acknowledged. A restore, or a recovery with a loss, begins a new one with
// what has returned. The old one stays as it is, for restores to its time.
type history struct {
	// recovered: a recovery with a loss has ended it.
	recovered bool
	// afterLoss: such a recovery has begun it.
	afterLoss bool
	// setbacks counts the partitions that recoveries, up to this history, have brought back with less than was uploaded.
	setbacks     int
	began        time.Time
	topics       []*topic
	transactions []*transaction
	commits      []commit
	shared       []commit // the start offsets of the share group
	// outages has how long the brokers were off, by the time at which they stopped.
	outages map[time.Time]time.Duration
}

// uptime is how long the brokers have run between two times. Only then do they write checkpoints.
func (h *history) uptime(from, to time.Time) time.Duration {
	total := to.Sub(from)
	for stopped, length := range h.outages {
		if !stopped.Before(from) && !stopped.Add(length).After(to) {
			total -= length
		}
	}
	return total
}

type topic struct {
	name             string
	id               metadata.TopicID
	compacted        bool
	created, deleted time.Time
	partitions       []*partitionLog
	// halfDeleted: a recovery has brought it back after its deletion, which some shards may have carried out.
	halfDeleted bool
}

// partitionLog is all that has happened in a partition, in order.
type partitionLog struct {
	topic      *topic
	number     int32
	start, end int64
	events     []*event
}

// entry is where and when something was acknowledged.
type entry struct {
	shard uint32
	index uint64
	at    time.Time
}

type eventKind int

const (
	recordEvent eventKind = iota
	markerEvent
	startEvent // the log start has moved to the offset
)

type event struct {
	entry
	kind   eventKind
	offset int64
	record
	// transaction is nil once a new history has begun; aborted says then what has become of it.
	transaction *transaction
	aborted     bool
	// partial: a recovery has kept it, and may have lost other parts of its transaction. marker is
	// then the last offset at which that may have ended here.
	partial  bool
	marker   int64
	uploaded bool
}

// record has a value that no other one has, or none if it is a tombstone.
type record struct{ key, value string }

type transaction struct {
	producer           *producer
	number             uint64
	decided, committed bool
	partitions         []*partitionLog
	markers            map[*partitionLog]*event
	// offsetEnded is where its group has heard of the end, if its producer commits offsets.
	offsetEnded *entry
}

// commit is an offset that the group of readers has committed.
type commit struct {
	entry
	partition *partitionLog
	offset    int64
}

func (t *topic) String() string { return fmt.Sprintf("%s#%d", t.name, t.id[0]) }

// existsAt tells whether the topic had been created, and not deleted.
func (t *topic) existsAt(at time.Time) bool {
	return !t.created.After(at) && (t.deleted.IsZero() || t.deleted.After(at))
}

func (p *partitionLog) String() string { return fmt.Sprintf("%v/%d", p.topic, p.number) }

func (p *partitionLog) key() partition.Key {
	return partition.Key{Topic: p.topic.id, Partition: p.number}
}

func (p *partitionLog) add(e *event) {
	p.events = append(p.events, e)
	if e.kind == startEvent {
		p.start = e.offset
	} else {
		p.end = e.offset + 1
	}
}

func (x *transaction) String() string {
	return fmt.Sprintf("transaction %d of producer %d", x.number, x.producer.id)
}

// hidden tells that no consumer may see a record.
func (e *event) hidden() bool { return e.aborted || e.transaction != nil && !e.transaction.committed }

// topicsAt lists the topics that existed at a time.
func (h *history) topicsAt(at time.Time) []*topic {
	return slices.DeleteFunc(slices.Clone(h.topics), func(t *topic) bool { return !t.existsAt(at) })
}

// partitions lists those of the topics that exist.
func (h *history) partitions() (list []*partitionLog) {
	for _, t := range h.topicsAt(time.Now()) {
		list = append(list, t.partitions...)
	}
	return list
}

type settler func(*event) (aborted, partial bool)

// continued begins a new history with what has returned of h. settle says what has become of a
// record of a transaction.
func (h *history) continued(got *cluster, settle settler) *history {
	next := &history{began: time.Now(), setbacks: h.setbacks}
	for _, old := range h.topics {
		readings, returned := got.topics[old.id]
		if !returned {
			if !old.deleted.IsZero() {
				next.topics = append(next.topics, old)
			}
			continue
		}
		t := &topic{name: old.name, id: old.id, compacted: old.compacted, created: old.created, halfDeleted: old.halfDeleted}
		t.halfDeleted = t.halfDeleted || h.recovered && !old.deleted.IsZero()
		for n, r := range readings {
			p := &partitionLog{topic: t, number: int32(n)}
			p.inherit(old.partitions[n], r, settle)
			t.partitions = append(t.partitions, p)
		}
		next.topics = append(next.topics, t)
	}
	return next
}

// abortAlike aborts the records of transactions that an audit has found hidden. It may have held a copy against an
// earlier history, since whose end a recovery has made new events of the same records.
func (h *history) abortAlike(hidden map[*event]bool) {
	for was := range hidden {
		for _, p := range h.partitions() {
			for _, e := range p.events {
				same := e.entry == was.entry && e.offset == was.offset && e.record == was.record
				e.aborted = e.aborted || same && was.transaction != nil
			}
		}
	}
}

func (p *partitionLog) inherit(old *partitionLog, r *reading, settle settler) {
	end := r.endIn(old)
	for _, e := range old.events {
		if e.kind == startEvent && e.offset > r.start || e.kind != startEvent && e.offset >= end {
			continue
		}
		kept := *e
		if kept.transaction, kept.aborted = nil, e.hidden(); !kept.aborted && (e.transaction != nil || e.partial) {
			kept.aborted, kept.partial = settle(e)
		}
		if x := e.transaction; x != nil {
			if kept.marker = r.end - 1; x.markers[old] != nil && x.markers[old].offset < end {
				kept.marker = x.markers[old].offset
			}
		}
		kept.uploaded = e.offset >= r.start && e.offset < r.tiered
		p.add(&kept)
	}
	if p.start < r.start {
		p.add(&event{entry: r.entry, kind: startEvent, offset: r.start})
	}
	for p.end = end; p.end < r.end; {
		p.add(&event{entry: r.entry, kind: markerEvent, offset: p.end, uploaded: p.end < r.tiered})
	}
}
