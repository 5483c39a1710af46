package txn

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"thermocline/ingest/journal"
	"thermocline/metadata"
)

// producer is an id with an epoch.
type producer struct {
	id    int64
	epoch int16
}

// nobody is where there is no producer.
var nobody = producer{-1, -1}

// raised has the next epoch. The last one, above ExhaustedEpoch, belongs to nobody:
// it only fences.
func (p producer) raised() producer {
	if p.epoch < math.MaxInt16 {
		p.epoch++
	}
	return p
}

// state is where a transactional id is, as Kafka names it.
type state uint8

const (
	empty          state = iota // no transaction since the producer began
	ongoing                     // one is open
	prepareCommit               // it is to be committed: not all participants know
	prepareAbort                // it is to be aborted: not all participants know
	completeCommit              // the newest was committed everywhere
	completeAbort               // the newest was aborted everywhere
)

// stateNames are Kafka's, in the order of the states.
var stateNames = [...]string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"}

// ending: the end is decided, and being told.
func (s state) ending() bool { return s == prepareCommit || s == prepareAbort }

// committed and aborted: the newest transaction's end is decided so.
func (s state) committed() bool { return s == prepareCommit || s == completeCommit }
func (s state) aborted() bool   { return s == prepareAbort || s == completeAbort }

// account is all that is known of a transactional id: whose requests count, and the
// newest transaction. doc.go has its states.
type account struct {
	id string // transactional
	// producer is whose requests count. former is who he was before his epoch rose
	// by a request of his own, or by a time-out: if that was all that came, his
	// request was not answered, and may be repeated.
	producer, former producer
	timeout          int64 // of his transactions, in ms

	state   state
	number  uint64   // of the newest transaction; 0: there was none
	marker  producer // whose markers end it, from its end's decision on
	parts   participants
	untold  participants // those of whom it is not known that they have heard of its end
	began   int64        // when the transaction did, in ms since 1970; -1: there is none
	changed int64        // when the account did
	// deadline is when an ongoing transaction is too old, in the coordinator's time.
	deadline int64

	stored  stored
	waiting []*request // until the end is told
	out     error      // why the account is out of service; nil: it is not
}

// participants are who takes part in a transaction.
type participants struct {
	partitions map[place]string // the value is the topic's name
	groups     map[string]struct{}
	bytes      int // what they take in records, at most
}

// place is a partition.
type place struct {
	topic     metadata.TopicID
	partition int32
}

func (p *Partition) place() place { return place{p.Topic, p.Partition} }

func (p *participants) none() bool { return len(p.partitions)+len(p.groups) == 0 }

func (p *participants) addPartition(q Partition) {
	if p.partitions == nil {
		p.partitions = make(map[place]string)
	}
	if _, in := p.partitions[q.place()]; !in {
		p.bytes += memberRoom + len(q.Name)
	}
	p.partitions[q.place()] = q.Name
}

// join adds others.
func (p *participants) join(others *participants) {
	for at, name := range others.partitions {
		p.addPartition(Partition{Topic: at.topic, Name: name, Partition: at.partition})
	}
	for g := range others.groups {
		p.addGroup(g)
	}
}

func (p *participants) addGroup(name string) {
	if p.groups == nil {
		p.groups = make(map[string]struct{})
	}
	if _, in := p.groups[name]; !in {
		p.bytes += memberRoom + len(name)
	}
	p.groups[name] = struct{}{}
}

// sorted lists the partitions by topic id and number.
func (p *participants) sorted() []Partition {
	out := make([]Partition, 0, len(p.partitions))
	for at, name := range p.partitions {
		out = append(out, Partition{Topic: at.topic, Name: name, Partition: at.partition})
	}
	slices.SortFunc(out, func(a, b Partition) int {
		return cmp.Or(slices.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Partition, b.Partition))
	})
	return out
}

func (p *participants) sortedGroups() []string { return slices.Sorted(maps.Keys(p.groups)) }

// stored is what the replicated map has of an account, and lacks.
type stored struct {
	whole bool         // the account has changed
	added participants // who takes part since it was stored
	// additions are records of those who came later than the account's own record.
	additions uint32
	listed    bool // the account is in changed
	gone      bool // it was deleted
}

// records brings the replicated map up to date. An addition is a small record, so
// that a transaction of thousands of partitions is not written anew with each.
func (a *account) records() []journal.Record {
	s := &a.stored
	s.listed = false
	if !s.whole && !s.gone {
		r := journal.Record{Key: additionKey(a.id, s.additions), Value: additionValue(a.number, &s.added)}
		s.additions++
		s.added = participants{}
		return []journal.Record{r}
	}
	own := journal.Record{Key: accountKey(a.id)}
	if !s.gone {
		own.Value = accountValue(a)
	}
	out := []journal.Record{own}
	for n := range s.additions {
		out = append(out, journal.Record{Key: additionKey(a.id, n)})
	}
	*s = stored{gone: s.gone}
	return out
}
