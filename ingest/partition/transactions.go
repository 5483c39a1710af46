package partition

import (
	"cmp"
	"slices"

	"thermocline/tiering/format"
)

// transactions are what a partition knows of its producers' transactions beside their
// numbers: those that are open, and those that have ended and whose markers are in the
// tail. A partition without either has none of these.
//
// The list of those that have ended is shared with readers and images: it is only
// appended to, or replaced.
type transactions struct {
	gen   uint64
	open  []openTransaction  // by producer, one each
	ended []endedTransaction // by marker
	// abandoned were begun in a former life of the shard and never ended whole: aborted
	// without a marker that says so, which is why they are known until the log start has
	// passed them. Like ended it is replaced, never changed.
	abandoned []endedTransaction
	// first is the lowest first offset of open ones; none if nothing was written in any.
	first int64
}

// none is an offset above all others.
const none = int64(1<<63 - 1)

type openTransaction struct {
	producer int64
	first    int64 // offset; none while nothing was written
}

// endedTransaction has records in [first, marker).
type endedTransaction struct {
	producer, first, marker int64
	// stable is the first offset, when it ended, of what was still open; else the
	// marker's next.
	stable  int64
	aborted bool
	// number, if others take part too, and, if it was committed, how many do.
	number             uint64
	partitions, groups uint32
}

func (t *transactions) find(producer int64) (int, bool) {
	return slices.BinarySearchFunc(t.open, producer, func(o openTransaction, id int64) int { return cmp.Compare(o.producer, id) })
}

// has tells whether a producer has one open. A nil t has none.
func (t *transactions) has(producer int64) bool {
	if t == nil {
		return false
	}
	_, open := t.find(producer)
	return open
}

// firstOf is the first offset of a producer's open transaction; none if there is none.
func (t *transactions) firstOf(producer int64) int64 {
	if t != nil {
		if i, open := t.find(producer); open {
			return t.open[i].first
		}
	}
	return none
}

// ownTransactions returns p's transactions for changing.
func (p *part) ownTransactions(gen uint64) *transactions {
	st := p.own(gen)
	switch {
	case st.transactions == nil:
		st.transactions = &transactions{gen: gen, first: none}
	case st.transactions.gen != gen:
		t := *st.transactions
		t.gen, t.open = gen, slices.Clone(t.open)
		st.transactions = &t
	}
	return st.transactions
}

func (t *transactions) begin(producer int64) {
	i, _ := t.find(producer)
	t.open = slices.Insert(t.open, i, openTransaction{producer, none})
}

// wrote notes the offset of a producer's first batch.
func (t *transactions) wrote(producer, offset int64) {
	if i, open := t.find(producer); open && t.open[i].first == none {
		t.open[i].first = offset
		t.first = min(t.first, offset)
	}
}

// end notes that a transaction has ended with m, which lies at marker, and takes it out of
// the open ones if it is there.
func (t *transactions) end(m *Marker, marker int64) {
	first := none
	if i, open := t.find(m.ProducerID); open {
		first = t.open[i].first
		t.open = slices.Delete(t.open, i, i+1)
	}
	if first == t.first {
		t.first = none
		for _, o := range t.open {
			t.first = min(t.first, o.first)
		}
	}
	e := endedTransaction{producer: m.ProducerID, first: min(first, marker), marker: marker, stable: min(t.first, marker+1), aborted: !m.Commit}
	if m.shared() {
		if e.number = m.Number; m.Commit {
			e.partitions, e.groups = m.Partitions, m.Groups
		}
	}
	if first != none || e.number != 0 { // a restore counts the markers of those that others take part in
		t.ended = append(t.ended, e)
	}
}

// begin opens a transaction in p, whose producer is not forgotten until it has ended.
func (a *applied) begin(p *part, c *BeginTransaction) error {
	at := p.progress(p.producer(c.ProducerID))
	if begun, err := at.begin(c.Epoch, c.Number); err != nil || !begun {
		return err
	}
	a.transactional = true
	a.expiry.knows(a.parts.gen, p, c.ProducerID, a.clock.now).follow(&at)
	p.ownTransactions(a.parts.gen).begin(c.ProducerID)
	a.expiry.open++
	return nil
}

// end ends what m names, which lies at offset. at is where its producer is behind it.
func (a *applied) end(p *part, at *progress, m *Marker, offset int64) {
	a.transactional = true
	pr := a.expiry.knows(a.parts.gen, p, m.ProducerID, a.clock.now)
	pr.follow(at)
	pr.coordinatorEpoch = m.CoordinatorEpoch
	open := p.state.transactions.has(pr.id)
	if !open && !m.shared() {
		return
	}
	p.ownTransactions(a.parts.gen).end(m, offset)
	p.forgetEnded(a.parts.gen, 0) // there may be nothing left to know
	if !open {
		return
	}
	a.expiry.open--
	if a.expiry.release(producerKey{p.state.ref, pr.id}) {
		a.expiry.marks.push(expiryMark{pr.lastTime, p.state.ref, pr.id})
	}
}

// forgetEnded drops those that ended below an offset: their markers have left the tail.
func (p *part) forgetEnded(gen uint64, below int64) {
	t := p.state.transactions
	if t == nil {
		return
	}
	n := endedBelow(t.ended, below)
	if n == len(t.ended) && len(t.open)+len(t.abandoned) == 0 {
		p.own(gen).transactions = nil
	} else if n > 0 {
		t = p.ownTransactions(gen)
		t.ended = append([]endedTransaction(nil), t.ended[n:]...)
	}
}

// forgetAbandoned drops those that lie below the log start.
func (p *part) forgetAbandoned(gen uint64) {
	if t := p.state.transactions; t == nil || len(t.abandoned) == 0 {
		return
	}
	t := p.ownTransactions(gen)
	start := p.state.logStart
	t.abandoned = slices.DeleteFunc(slices.Clone(t.abandoned), func(e endedTransaction) bool { return e.marker < start })
	p.forgetEnded(gen, 0)
}

// endedBelow is how many of them have a marker below an offset.
func endedBelow(ended []endedTransaction, offset int64) int {
	n, _ := slices.BinarySearchFunc(ended, offset, func(e endedTransaction, offset int64) int { return cmp.Compare(e.marker, offset) })
	return n
}

// stableEnd is the last stable offset if the high watermark is hw: up to where every
// transaction's end is known, and acknowledged. So it moves only with hw and the log start.
func (st *state) stableEnd(hw int64) int64 {
	t := st.transactions
	if t == nil {
		return hw
	}
	stable := min(hw, t.first)
	for i := len(t.ended) - 1; i >= 0 && t.ended[i].marker >= hw; i-- {
		stable = min(stable, t.ended[i].first)
	}
	return max(stable, st.logStart)
}

// decidedEnd is the last stable offset of one who has only the store.
func (st *state) decidedEnd() int64 {
	end := st.tieredEnd
	if t := st.transactions; t != nil {
		end = min(end, t.first)
		if i := endedBelow(t.ended, st.tieredEnd); i < len(t.ended) {
			end = min(end, t.ended[i].first, t.ended[i].stable) // all that ended later were open then, or had yet to begin
		}
	}
	return max(end, st.logStart)
}

// Aborted returns the aborted transactions that have records in [from, to) and whose
// markers are in the tail, in the order of their markers. Those whose markers are in
// the store, its segments tell; but not those of a former life of the shard, which have
// none: they are here, wherever their records lie.
func (v *View) Aborted(from, to int64) (list []format.AbortedTransaction) {
	for _, e := range v.abandoned {
		if e.marker >= from && e.first < to {
			list = append(list, e.told())
		}
	}
	for _, e := range v.ended[endedBelow(v.ended, from):] {
		if e.aborted && e.first < min(to, e.marker) {
			list = append(list, e.told())
		}
		if e.stable >= to {
			break // what ends later has begun there, or later
		}
	}
	return list
}

// SetAborted has Aborted return what a View of another broker has, which tells of the same
// moment.
func (v *View) SetAborted(list []format.AbortedTransaction) {
	v.abandoned, v.ended = make([]endedTransaction, len(list)), nil
	for i, a := range list {
		v.abandoned[i] = endedTransaction{producer: a.ProducerID, first: a.FirstOffset, marker: a.LastOffset, stable: a.LastStableOffset, aborted: true}
	}
}

func (e *endedTransaction) told() format.AbortedTransaction {
	return format.AbortedTransaction{ProducerID: e.producer, FirstOffset: e.first, LastOffset: e.marker, LastStableOffset: e.stable}
}

// sealed tells to of the transactions that ended up to an offset, and of those that were
// open behind it.
func (t *transactions) sealed(last int64, to *SealedPartition) {
	if t == nil {
		return
	}
	for _, o := range t.open {
		if o.first <= last {
			to.Open = append(to.Open, format.OpenTransaction{ProducerID: o.producer, FirstOffset: o.first})
		}
	}
	for _, e := range t.ended {
		switch {
		case e.marker > last && e.first <= last:
			to.Open = append(to.Open, format.OpenTransaction{ProducerID: e.producer, FirstOffset: e.first})
		case e.marker <= last && e.aborted && e.first < e.marker:
			to.Aborted = append(to.Aborted, e.told())
		}
		if e.marker <= last && e.number != 0 {
			to.Shared = append(to.Shared, format.SharedTransaction{
				ProducerID: e.producer, Number: e.number, FirstOffset: e.first, LastOffset: e.marker, Partitions: e.partitions, Groups: e.groups,
			})
		}
	}
	slices.SortFunc(to.Open, func(a, b format.OpenTransaction) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
}

// encode writes the lists; before version 5 there is the open ones' alone, without any.
func (t *transactions) encode(w *imageWriter, version byte) {
	if t == nil {
		t = &transactions{}
	}
	w.uvarint(uint64(len(t.open)))
	for _, o := range t.open {
		first := o.first
		if first == none {
			first = -1
		}
		w.varint(o.producer)
		w.varint(first)
		w.flush()
	}
	if version < 5 {
		return
	}
	w.uvarint(uint64(len(t.ended)))
	for _, e := range t.ended {
		aborted := byte(0)
		if e.aborted {
			aborted = 1
		}
		w.varint(e.producer)
		w.varint(e.first)
		w.varint(e.marker)
		w.varint(e.stable)
		w.b = append(w.b, aborted)
		w.uvarint(e.number)
		w.uvarint(uint64(e.partitions))
		w.uvarint(uint64(e.groups))
		w.flush()
	}
	encodeAbandoned(w, t.abandoned)
}

func encodeAbandoned(w *imageWriter, list []endedTransaction) {
	w.uvarint(uint64(len(list)))
	for _, e := range list {
		w.varint(e.producer)
		w.varint(e.first)
		w.varint(e.marker)
		w.flush()
	}
}

func (d *decoder) abandoned(logEnd int64) (list []endedTransaction) {
	for n := d.u32("abandoned transactions"); n > 0 && d.err == nil; n-- {
		e := abandonedTransaction(d.varint(), d.varint(), d.varint())
		if e.first < 0 || e.marker < e.first || e.marker >= logEnd {
			d.fail("abandoned transaction of producer %d from offset %d to %d", e.producer, e.first, e.marker)
		}
		list = append(list, e)
	}
	return list
}

func (a *applied) decodeTransactions(d *decoder, p *part) {
	t := transactions{gen: a.parts.gen, first: none}
	last := int64(-1)
	for n := d.u32("open transactions"); n > 0 && d.err == nil; n-- {
		o := openTransaction{d.varint(), d.varint()}
		if o.first == -1 {
			o.first = none
		}
		if pr := p.producer(o.producer); !a.transactional || o.producer <= last || o.first < 0 || pr == nil || pr.number == 0 {
			d.fail("open transaction of producer %d at offset %d, after %d", o.producer, o.first, last)
			return
		}
		t.open, t.first, last = append(t.open, o), min(t.first, o.first), o.producer
	}
	if a.expiry.open += len(t.open); a.transactional {
		last = -1
		for n := d.u32("ended transactions"); n > 0 && d.err == nil; n-- {
			e := endedTransaction{producer: d.varint(), first: d.varint(), marker: d.varint(), stable: d.varint(), aborted: d.u8() == 1}
			e.number, e.partitions, e.groups = d.uvarint(), d.u32("partitions of a transaction"), d.u32("groups of a transaction")
			if e.first < 0 || e.marker < last || e.marker < e.first || e.marker >= p.state.logEnd {
				d.fail("transaction of producer %d from offset %d to %d, after %d", e.producer, e.first, e.marker, last)
				return
			}
			t.ended, last = append(t.ended, e), e.marker
		}
	}
	if a.transactional {
		t.abandoned = d.abandoned(p.state.logEnd)
	}
	if len(t.open)+len(t.ended)+len(t.abandoned) > 0 {
		p.state.transactions = &t
	}
}
