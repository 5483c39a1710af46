package partition

import (
	"cmp"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"

	"thermocline/tiering/format"
)

// A shard that has lost its logs lives on from what the store has: a state as of some
// entry, and the segments that were uploaded after it. What a state knows beyond them
// is gone, and so that nothing of the former life can be taken for something of the
// new one, that begins far above all numbers that the former has given out.

// Uploaded is a segment that is in the store, and what it says of its partitions.
type Uploaded struct {
	Row        format.SegmentRow // its ID is assigned
	Partitions []Written
}

// Written is what a segment holds of one partition.
type Written struct {
	*format.PartitionIndex
	// Newest are the last batches of producers in the order of the log, as far as
	// they were read: what must not be written twice when it is sent again. Of the
	// producers that it lacks the index tells the last sequence.
	Newest []ProducedBatch
	// Damage is why they could not be read.
	Damage error
}

// ProducedBatch is a batch of an idempotent producer.
type ProducedBatch struct {
	ID          int64
	Epoch       int16
	First, Last int32 // sequences
	Offset      int64
}

// Beginning is where a new life begins.
type Beginning struct {
	// Index and Term are of the entry that the new log follows: both above all that the
	// store has of the shard. Leader epochs follow the term.
	Index, Term uint64
	// OwnTerm is what Term would be if it had not been raised to that of other shards. 0 stands for Term.
	OwnTerm uint64
	// ProducerIDs is how many ids are left out.
	ProducerIDs int64
	// Past: the state is wanted as it was. A later segment may show that a log start has moved into
	// the tail since; then the partition keeps its records, and ends before that segment.
	Past bool
	// KeepOpen: no shard has lost anything, so open transactions go on, as after a restart.
	KeepOpen bool
}

// Lost are records that a state knows of, and the store has not.
type Lost struct {
	Key   Key
	Topic string
	// From is the first offset and To the one after the last.
	From, To int64
	// SinceUnixMilli is the timestamp of the first batch, which its producer chose, and
	// WrittenUnixMilli when the shard's leader took it. Both are the latter for a batch
	// without a timestamp, such as a transaction's marker.
	SinceUnixMilli, WrittenUnixMilli int64
}

// Revive makes of a state that was read from the store the one with which a shard's
// new life begins. later are the segments that follow what the state has in the store,
// without a gap. The Set may be used for nothing but its image afterwards.
func (s *Set) Revive(later []Uploaded, at Beginning) ([]Lost, error) {
	a := &s.applied
	if at.Index <= a.index || at.Term <= a.term {
		return nil, fmt.Errorf("shard %d: a new life above index %d and term %d, found %d and %d: %w", a.ids.shard, a.index, a.term, at.Index, at.Term, ErrInvalidCommand)
	}
	a.revival = revival{late: a.parts.nextRef, ownTerm: cmp.Or(at.OwnTerm, at.Term), abandoned: a.abandonedByKey()}
	a.revival.finished = a.finishedInStore()
	if err := a.createLater(later); err != nil {
		return nil, err
	}
	open := a.openInStore()
	severed := map[format.PartitionRef]int64{} // the end of what later segments have of each
	for i := range later {
		u := later[i]
		if at.Past {
			u.Partitions = a.continuing(u.Partitions, severed)
		}
		if err := a.adopt(&u, at.Index, open); err != nil {
			return nil, err
		}
	}
	for _, p := range a.parts.where(func(p *part) bool { return p.state.standing != departed }) {
		if at.KeepOpen {
			p.forgetEnded(a.parts.gen, none) // The store has their markers.
		} else {
			a.abandon(p, open[p.state.ref])
		}
	}
	lost := a.cut()
	a.lendDisplaced()
	for _, ref := range slices.Sorted(maps.Keys(severed)) {
		a.renumber(a.parts.byRef[ref], severed[ref])
	}
	a.index, a.term, a.closed = at.Index, at.Term, 0
	a.store.reach(at.Index)
	return lost, s.Outlive(at.ProducerIDs)
}

// Outlive readies a state that is not in use for a life after the loss of later entries
// and of its metadata store. producerIDs are left out: they may have been given out.
func (s *Set) Outlive(producerIDs int64) error {
	a := &s.applied
	for _, t := range a.parts.topics {
		next := *t.cur
		next.revision = 0 // those of another metadata store compare with nothing
		t.cur = &next
	}
	_, err := a.ids.take(producerIDs)
	return err
}

// createLater makes the partitions that later segments have and the state has not:
// they have higher numbers than all that it has ever had.
func (a *applied) createLater(later []Uploaded) error {
	var made []*format.PartitionIndex
	for i := range later {
		for _, w := range later[i].Partitions {
			if a.parts.nextRef != 0 && w.Ref >= a.parts.nextRef {
				made = append(made, w.PartitionIndex)
			}
		}
	}
	slices.SortStableFunc(made, func(x, y *format.PartitionIndex) int { return int(x.Ref) - int(y.Ref) })
	for _, x := range made {
		if a.parts.byRef[x.Ref] != nil {
			continue
		}
		a.parts.nextRef = x.Ref
		a.giveWay(x.Key)
		p, err := a.parts.begin(&CreatePartition{Key: x.Key, Name: x.Topic})
		if err != nil {
			return err
		}
		st := p.state
		st.logStart, st.tieredEnd, st.logEnd, st.cold.from = x.FirstOffset, x.FirstOffset, x.FirstOffset, x.FirstOffset
	}
	return nil
}

// openInStore is what the store's segments say of transactions that are open at the end
// of each partition.
func (a *applied) openInStore() map[format.PartitionRef][]format.OpenTransaction {
	open := map[format.PartitionRef][]format.OpenTransaction{}
	for _, p := range a.parts.list {
		if t := p.state.transactions; t != nil {
			var told SealedPartition
			t.sealed(p.state.tieredEnd-1, &told)
			open[p.state.ref] = told.Open
		}
	}
	return open
}

// abandonedByKey comes before later segments make a partition depart, which then forgets its transactions.
func (a *applied) abandonedByKey() map[Key][]endedTransaction {
	all := map[Key][]endedTransaction{}
	for _, p := range a.parts.list {
		if t := p.state.transactions; t != nil {
			all[p.state.key] = t.abandoned
		}
	}
	return all
}

// finishedInStore takes the number before a producer's last one if that transaction is open, or has ended in the tail.
func (a *applied) finishedInStore() (list []finishedTransaction) {
	for _, p := range a.parts.where(func(p *part) bool { return p.state.producers.count > 0 }) {
		st, endedInTail := p.state, map[int64]bool{}
		if st.transactions != nil {
			for _, e := range st.transactions.ended {
				endedInTail[e.producer] = e.marker >= st.tieredEnd
			}
		}

		for i := range st.producers.count {
			pr := st.producers.at(i)
			number := pr.number
			if number > 0 && (endedInTail[pr.id] || st.transactions.has(pr.id)) {
				number--
			}

			if number > 0 {
				list = append(list, finishedTransaction{p, pr.id, number})
			}
		}
	}
	return list
}

// continuing returns those parts of a segment that continue their partitions' logs, and adds the
// others to severed.
func (a *applied) continuing(parts []Written, severed map[format.PartitionRef]int64) []Written {
	return slices.DeleteFunc(slices.Clone(parts), func(w Written) bool {
		p := a.parts.byRef[w.Ref]
		if p == nil || a.parts.byKey[w.Key] != p || p.state.standing > leaving {
			return false
		}
		if st := p.state; severed[w.Ref] > 0 || w.FirstOffset > st.tieredEnd && st.logStart < st.tieredEnd {
			severed[w.Ref] = w.LastOffset + 1
		}
		return severed[w.Ref] > 0
	})
}

// renumber has a partition without a tail go on under a new number, and borrow its records from the
// old one. Under that the directory has offsets up to end, which new records are going to take.
func (a *applied) renumber(p *part, end int64) {
	old := p.own(a.parts.gen)
	next := *old
	next.loans = a.loansOf(p)
	q := &part{state: &next, topic: p.topic, producerAt: p.producerAt}
	a.noteMove()
	a.lend(p, a.ids.shard, old.epochBase)
	old.tieredEnd, old.logEnd = end, end
	a.graft(q)
	next.standing = settled
	if first, aborted := a.revival.firstAborted[old.ref]; aborted {
		a.revival.noteAborted(next.ref, first)
	}
}

// adopt commits a later segment, and notes what is open at its end. Its partitions that
// the state has not were deleted.
func (a *applied) adopt(u *Uploaded, end uint64, open map[format.PartitionRef][]format.OpenTransaction) error {
	if err := a.store.checkSegment(&u.Row, end); err != nil {
		return err
	}
	if _, err := a.store.addSegment(&u.Row); err != nil {
		return err
	}
	for i := range u.Partitions {
		w := &u.Partitions[i]
		if p := a.parts.byRef[w.Ref]; p != nil && w.LastOffset >= p.state.tieredEnd {
			open[w.Ref] = w.Open
			a.transactional = a.transactional || len(w.Open)+len(w.Aborted)+len(w.Shared) > 0
			p.own(a.parts.gen).adopt(w.PartitionIndex)
			a.adoptProducers(p, w)
		}
	}
	return nil
}

func (st *state) adopt(x *format.PartitionIndex) {
	if x.FirstOffset > st.tieredEnd {
		st.logStart = x.FirstOffset // what lay between was deleted before it was uploaded
	}
	st.tieredEnd = x.LastOffset + 1
	st.logEnd = max(st.logEnd, st.tieredEnd)
	st.cold.bytes += x.Length
	st.epochs = nil // the store knows them
}

func (a *applied) adoptProducers(p *part, w *Written) {
	read := map[int64]bool{}
	for _, b := range w.Newest {
		read[b.ID] = true
	}
	for _, x := range w.Producers {
		if !read[x.ID] {
			a.produced(p, ProducedBatch{x.ID, x.Epoch, x.LastSequence, x.LastSequence, x.LastOffset})
		}
	}
	for _, b := range w.Newest {
		a.produced(p, b)
	}
}

// produced remembers a batch, unless the state has it already: it may know more of the
// log than the store has.
func (a *applied) produced(p *part, b ProducedBatch) {
	if old := p.producer(b.ID); old != nil && (old.epoch > b.Epoch || old.count > 0 && old.batches[old.count-1].base >= b.Offset) {
		return
	}
	pr, added := p.ownProducer(a.parts.gen, b.ID)
	pr.lastTime = max(pr.lastTime, a.clock.now)
	if added {
		pr.epoch = b.Epoch
		a.expiry.add(p, pr)
	}
	if b.First >= 0 { // a marker has no sequence
		pr.add(b.Epoch, producerBatch{b.First, b.Last, b.Offset})
	}
}

// abandon ends p's transactions. Those in open are open at the end of what the store has:
// nobody will end them, since their producers are fenced in the new life. What became of
// the others, the store knows.
func (a *applied) abandon(p *part, open []format.OpenTransaction) {
	if t := p.state.transactions; t != nil {
		a.expiry.open -= len(t.open)
		for _, o := range t.open {
			if pr := p.producer(o.producer); a.expiry.release(producerKey{p.state.ref, o.producer}) {
				a.expiry.marks.push(expiryMark{pr.lastTime, p.state.ref, pr.id})
			}
		}
		own := p.ownTransactions(a.parts.gen)
		own.open, own.ended, own.first = nil, nil, none
		p.forgetEnded(a.parts.gen, 0)
	}
	for _, o := range open {
		a.abort(p, abandonedTransaction(o.ProducerID, o.FirstOffset, p.state.tieredEnd-1))
		a.revival.noteAborted(p.state.ref, o.FirstOffset)
	}
}

// Abort has a transaction of a former life count as aborted that was committed there, from
// its first offset to its marker, in a state that was revived.
func (s *Set) Abort(ref format.PartitionRef, producer, first, marker int64) {
	StoredOf(s).AbortAll(ref, []format.AbortedTransaction{{ProducerID: producer, FirstOffset: first, LastOffset: marker}})
}

// AbortAll is Set.Abort for many transactions. Each call copies and sorts all that the partition has.
func (s Stored) AbortAll(ref format.PartitionRef, transactions []format.AbortedTransaction) {
	p := s.a.parts.byRef[ref]
	if p == nil {
		return
	}

	list := make([]endedTransaction, len(transactions))
	for i, t := range transactions {
		list[i] = abandonedTransaction(t.ProducerID, t.FirstOffset, t.LastOffset)
		s.a.revival.noteAborted(ref, t.FirstOffset)
	}
	s.a.abort(p, list...)
}

// abort adds abandoned transactions to a partition, as far as anything of them is left.
func (a *applied) abort(p *part, list ...endedTransaction) {
	list = slices.DeleteFunc(slices.Clone(list), func(e endedTransaction) bool { return e.first >= p.state.tieredEnd || e.marker < p.state.logStart })
	if len(list) == 0 {
		return
	}

	a.transactional = true
	t := p.ownTransactions(a.parts.gen)
	t.abandoned = slices.Concat(t.abandoned, list)
	slices.SortStableFunc(t.abandoned, func(x, y endedTransaction) int { return cmp.Compare(x.marker, y.marker) })
}

// abandonedTransaction is one that was aborted with the life of its shard, whose last
// offset is last.
func abandonedTransaction(producer, first, last int64) endedTransaction {
	return endedTransaction{producer: producer, first: first, marker: last, stable: first, aborted: true}
}

// cut drops what is not in the store, and returns it.
func (a *applied) cut() (lost []Lost) {
	for _, p := range slices.Clone(a.parts.hot) {
		st := p.own(a.parts.gen)
		if i := st.tail.findOffset(st.tieredEnd); i < st.tail.rows {
			first := st.tail.at(i)
			written := a.tails.marks.at(a.tails.find(first.Index)).time
			since := first.MaxTimestamp
			if since < 0 {
				since = written
			}
			lost = append(lost, Lost{st.key, p.topic.cur.name, st.tieredEnd, st.logEnd, since, written})
			a.forgetFrom(p, st.tieredEnd)
		}
		st.tail, st.maxTime, st.epochs, st.logEnd = tail{}, -1, nil, st.tieredEnd
		a.parts.setHot(p)
	}
	a.tails = entries{}
	for _, p := range a.parts.where(func(p *part) bool { return len(p.state.shares) > 0 }) {
		a.parts.setShares(p, p.state.shares.carried(p.state.logEnd))
	}
	slices.SortFunc(lost, func(x, y Lost) int {
		return cmp.Or(cmp.Compare(x.Topic, y.Topic), cmp.Compare(x.Key.Partition, y.Key.Partition))
	})
	return lost
}

// forgetFrom forgets what producers have written at an offset or later, as if their
// batches had never come: those are sent again, or missed.
func (a *applied) forgetFrom(p *part, offset int64) {
	gen := a.parts.gen
	for i := p.state.producers.count - 1; i >= 0; i-- {
		known := p.state.producers.at(i)
		pr, _ := p.ownProducer(gen, known.id)
		for pr.count > 0 && pr.batches[pr.count-1].base >= offset {
			pr.count--
			pr.batches[pr.count] = producerBatch{}
		}
		if pr.count == 0 { // it may go on with any sequence
			p.forgetProducer(gen, i)
			a.expiry.count--
			a.expiry.gone++
		}
	}
}

// Compacted lists the partitions of which the shard may compact records, each with the offset below
// which a record may have replaced others; a lender leaves that to the owner, and says 0. Marks do
// not tell it: a round may be under way, and before a lender's first there is none at all. The Set
// may not be in use, nor revived.
func (s *Set) Compacted() map[Key]int64 {
	reach := map[Key]int64{}
	for _, p := range s.applied.parts.where(func(p *part) bool { return compacted(p) || p.state.standing == departed }) {
		st, below := p.state, p.state.decidedEnd()
		if st.standing == departed {
			below = 0
		}
		reach[st.key] = max(reach[st.key], below)
	}
	return reach
}

func compacted(p *part) bool { return p.state.cold.cleanedTo > 0 }

// Uncompact has a revived state go by the objects of an earlier one, and the segments that have
// followed that up to its own last. What was compacted in between is dirty again.
func (s *Set) Uncompact(earlier *Set, later []Uploaded) error {
	a, then := &s.applied, &earlier.applied
	added := map[format.PartitionRef]int64{}
	for i := range later {
		if _, err := then.store.addSegment(&later[i].Row); err != nil {
			return err
		}
		for _, w := range later[i].Partitions {
			added[w.Ref] += w.Length
		}
	}
	a.store = then.store
	a.store.reach(a.index)
	for _, p := range a.parts.where(compacted) {
		st, was := p.own(a.parts.gen), cold{}
		if q := then.parts.byRef[st.ref]; q != nil {
			was = q.state.cold
		} else if len(st.loans) > 0 { // it has arrived since, with bytes that no segment here tells of
			was = cold{bytes: max(st.cold.bytes-added[st.ref], 0), from: st.cold.from}
		}
		st.cold = cold{was.bytes + added[st.ref], was.from, max(was.cleanedTo, 1), was.cleanBytes} // gaps stay no loss
	}
	return nil
}

// Transactional tells whether there have ever been transactions in the shard.
func (s *Set) Transactional() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.applied.transactional
}

// EachEnded tells fn, for each producer of each partition, a number up to which its transactions
// have ended. The Set may not be in use.
func (s *Set) EachEnded(fn func(producer int64, number uint64)) {
	for _, p := range s.applied.parts.list {
		for i := range p.state.producers.count {
			if pr := p.state.producers.at(i); p.state.transactions.has(pr.id) {
				fn(pr.id, pr.number-1)
			} else if pr.number > 0 {
				fn(pr.id, pr.number)
			}
		}
	}
}

// EachSlot hands the records of each coordinator slot to fn, and makes the changes that
// it returns.
func (s *Set) EachSlot(fn func(slot uint32, records iter.Seq2[string, []byte]) []CoordinatorRecord) {
	l := &s.applied.slots
	for _, slot := range l.freeze() {
		next := slot.slotState
		changes := fn(slot.slot, next.records.all)
		l.gen++
		for _, c := range changes {
			if c.Value == nil {
				next.records.remove(l.gen, c.Key)
			} else {
				next.records.put(l.gen, c.Key, c.Value)
			}
		}
		l.set(slot.slot, next)
	}
}

// Stored tells what a restore must know of a state that was read from the store. The Set may not be in use.
type Stored struct{ a *applied }

// StoredOf returns it.
func StoredOf(s *Set) Stored { return Stored{&s.applied} }

// AddToSlot writes records into a coordinator slot, which may have had none so far.
func (s Stored) AddToSlot(slot uint32, records []CoordinatorRecord) error {
	l := &s.a.slots
	_, err := l.write(&CoordinatorWrite{Slot: slot, After: l.byNumber[slot].number, Records: records})
	return err
}

// Held is a partition as one shard holds it, in whatever phase of a move.
type Held struct {
	Key              Key
	Topic            string
	Ref              format.PartitionRef
	LogStart, LogEnd int64
	Loans            []format.Loan
	// Departed: it has moved away, and the shard only lends its records.
	Departed bool
	// Late tells that only the later segments of a revival have told of it.
	Late bool
}

// Held lists all of them, in the order in which they came to the shard.
func (s Stored) Held() (list []Held) {
	for _, p := range s.a.parts.where(func(*part) bool { return true }) {
		st := p.state
		late := copyOf{p, s.a}.late()
		list = append(list, Held{st.key, p.topic.cur.name, st.ref, st.logStart, st.logEnd, st.loans, st.standing == departed, late})
	}
	return list
}

// LastEntryUnixMilli is when the leader proposed the last entry that was applied.
func (s Stored) LastEntryUnixMilli() int64 { return s.a.clock.entry }

// LastUnsealed is the index of the last entry with records that no segment of the state has; 0 if
// there is none.
func (s Stored) LastUnsealed() uint64 {
	for i := s.a.tails.marks.len() - 1; i >= 0; i-- {
		if m := s.a.tails.marks.at(i); m.bytes > 0 {
			return m.index
		}
	}
	return 0
}

// EachUnsealedEnd calls fn with the transactions that others take part in, and whose markers no
// segment of the state has.
func (s Stored) EachUnsealedEnd(fn func(Key, format.SharedTransaction)) {
	for _, p := range s.a.parts.hot {
		var told SealedPartition
		p.state.transactions.sealed(p.state.logEnd-1, &told)
		for _, t := range told.Shared {
			fn(p.state.key, t)
		}
	}
}

// MissesMoveFrom tells whether another shard has given this one something that this state is too old to know of.
func (s Stored) MissesMoveFrom(source Stored) bool {
	return source.a.moves.gave[s.a.ids.shard] > s.a.moves.took[source.a.ids.shard]
}

// Disown drops from a revived state the unwanted ones of the partitions that only later segments
// have told of, and returns them.
func (s Stored) Disown(unwanted func(Key) bool) []Bounds { return s.a.disown(unwanted) }

// EachFinished calls fn for each producer of each partition of a revived state, with the number of its last
// transaction that had ended there before the snapshot's tail. trimmed: the log start has moved.
func (s Stored) EachFinished(fn func(k Key, trimmed bool, producer int64, number uint64)) {
	for _, f := range s.a.revival.finished {
		fn(f.in.state.key, f.in.state.logStart > 0, f.producer, f.number)
	}
}

// ProducerIDs is how many producer ids the shard has given out or skipped.
func (s Stored) ProducerIDs() int64 { return s.a.ids.next }

// ReadProducerIDs reads that number off the beginning of an image, as ReadManifest does the manifest.
func ReadProducerIDs(shard uint32, image io.Reader) (int64, error) {
	a := newApplied(shard)
	_, err := a.decodeHead(newStreamDecoder(image))
	return a.ids.next, err
}
