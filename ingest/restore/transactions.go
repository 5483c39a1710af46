package restore

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sort"
	"sync"

	"thermocline/ingest/archive"
	"thermocline/ingest/group"
	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/ingest/txn"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// A transaction ends in several partitions and groups, of which each shard has brought its
// own into the store up to a moment of its own. Nothing may return of one that lacks a part.
//
// So each producer's transactions return up to the first that lacks something; that one and
// all later shared ones count as aborted (partition.Set.Abort). Segments tell how many take part
// (format.SharedTransaction). Offsets that a group committed in a transaction that does not
// return cannot be taken back one by one: its coordinator slot returns as an older cut has
// it, and with it what its producers had committed by then. To find them, every transaction
// of a slot's producers must be known since the baseline;
// one of which no segment tells has lost all its parts.
//
// Segments do not tell of a transaction within one partition and without offsets, so a later
// one of that kind returns. No marker ends what is aborted here, so no fetch may bring both
// (index.Data.AddAborted).

// name names a transaction.
type name struct {
	producer int64
	number   uint64
}

// end is a transaction's end in one partition.
type end struct {
	format.SharedTransaction
	shard  *Shard
	key    partition.Key
	stored bool // the partition returns with it
	// index is the last Raft index of its segment.
	index uint64
}

// before tells whether a checkpoint's snapshot is later than the end.
func (e *end) before(c *format.Cut) bool { return e.index <= indexIn(c, e.shard.ID) }

// fate is what became of a transaction in which more than one takes part.
type fate struct {
	aborted            bool
	partitions, groups uint32 // that take part
	stored             uint32 // partitions that return with it
	// leftOut: the bucket has a marker that does not return. old: slots may have forgotten it.
	leftOut, old bool
}

// halves are the transactions that ended not long before the cluster was lost.
type halves struct {
	ends  []end
	fates map[name]*fate
	// safe is, by producer, the last transaction that had ended by the baseline.
	safe map[int64]uint64
	// from is, by producer, the first transaction that does not return.
	from map[int64]uint64
}

func newHalves(ends []end, base *baseline) *halves {
	h := &halves{ends: ends, fates: map[name]*fate{}, safe: base.ended, from: map[int64]uint64{}}
	for _, e := range ends {
		n := name{e.ProducerID, e.Number}
		f := h.fates[n]
		if f == nil {
			f = &fate{aborted: e.Partitions+e.Groups == 0, partitions: e.Partitions, groups: e.Groups}
			h.fates[n] = f
		}
		if e.stored {
			f.stored++
		}
		f.leftOut, f.old = f.leftOut || !e.stored, f.old || e.before(base.forgotten)
	}
	base.segments(ends, base.cut)
	return h
}

// giveUp has a producer's transactions from a number on not return.
func (h *halves) giveUp(n name) {
	if h.returns(n) {
		h.from[n.producer] = n.number
	}
}

func (h *halves) returns(n name) bool {
	from, ok := h.from[n.producer]
	return !ok || n.number < from
}

// whole tells whether all partitions return with a transaction that was committed.
func (h *halves) whole(n name) bool {
	f := h.fates[n]
	return f != nil && !f.aborted && !f.leftOut && (n.number <= h.safe[n.producer] || f.stored >= f.partitions) && h.returns(n)
}

// slotTells is what the records of groups in one slot say of transactions.
type slotTells struct {
	ended   map[int64]group.Mention // by producer
	pending map[name]bool
	// read has the highest offset that any of the groups has in a partition.
	read map[namedPartition]int64
}

func slotTold(records iter.Seq2[string, []byte]) *slotTells {
	s := &slotTells{ended: map[int64]group.Mention{}, pending: map[name]bool{}, read: map[namedPartition]int64{}}
	for key, value := range records {
		s.noteRead(key, value)
		if m, ok := group.Mentions(key, value); ok && m.Ended > 0 {
			s.ended[m.Producer] = m
		} else if ok {
			s.pending[name{m.Producer, m.Number}] = true
		}
	}
	return s
}

// has tells whether a group in the slot has heard of a transaction's offsets.
func (s *slotTells) has(n name) bool { return s.pending[n] || s.ended[n.producer].Number >= n.number }

// hasAll tells whether those are its last offsets. Until it has ended in the slot, it may have committed more.
// They must do if some of its markers are not seen, since it could then be aborted only in part.
func (s *slotTells) hasAll(n name, f *fate) bool {
	return s.ended[n.producer].Number >= n.number || s.pending[n] && f.stored < f.partitions
}

// ahead tells whether the slot has offsets of a transaction that does not return.
func (s *slotTells) ahead(h *halves) bool {
	for producer, m := range s.ended {
		from := h.safe[producer] + 1
		if given, ok := h.from[producer]; ok {
			from = min(from, given)
		}
		for n := (name{producer, from}); n.number <= m.Number; n.number++ {
			if f := h.fates[n]; f == nil || !f.aborted && !h.whole(n) {
				return true
			}
		}
	}
	return false
}

// slotAt is one slot of a shard.
type slotAt struct {
	shard *Shard
	slot  uint32
}

// endTransactions leaves of the former cluster's transactions what is whole.
func (p *Plan) endTransactions(ctx context.Context, o *Options) error {
	base, ends, err := p.baseline(ctx, o)
	if err != nil {
		return err
	}
	w := &rewinding{p: p, o: o, slots: map[slotAt]*slotTells{}}
	for _, s := range p.Shards {
		s.State.EachSlot(func(slot uint32, records iter.Seq2[string, []byte]) []partition.CoordinatorRecord {
			if slot < journal.FirstTransactions {
				w.slots[slotAt{s, slot}] = slotTold(records)
				base.slot(w.slots[slotAt{s, slot}], base.at)
			}
			return nil
		})
	}
	w.h = newHalves(ends, base)
	if err := w.doubt(ctx, base); err != nil {
		return err
	}
	if err := w.compare(ctx, base); err != nil {
		return err
	}
	if err := w.rewind(ctx, base.cuts); err != nil {
		return err
	}
	if err := w.warn(ctx, base); err != nil {
		return err
	}
	w.warnOfSilentShards()
	p.warnOfFormerLives(o)
	h := w.h
	p.abort(h)
	if len(h.from) > 0 {
		o.Say("%d producers were in transactions of which the store has a part only: these count as aborted", len(h.from))
	}
	for _, s := range p.Shards {
		s.State.EachSlot(func(slot uint32, records iter.Seq2[string, []byte]) []partition.CoordinatorRecord {
			if slot >= journal.FirstTransactions {
				return restored(records)
			}
			settled := group.Settle(records, func(producer int64, number uint64) bool { return h.whole(name{producer, number}) })
			return changes(append(settled, group.DismissConsumers(records)...))
		})
	}
	return nil
}

// rewinding takes back offsets of transactions that do not return.
type rewinding struct {
	p     *Plan
	o     *Options
	h     *halves
	slots map[slotAt]*slotTells
	// moved are the slots that were taken back. chained tells that another job's output was the reason for one.
	moved   []slotAt
	chained bool
}

// compare gives up the transactions that lack a partition, or a group's offsets.
func (w *rewinding) compare(ctx context.Context, base *baseline) error {
	var unheard []name // by the slots, which may have forgotten them
	for n, f := range w.h.fates {
		heard, behind := uint32(0), false
		for _, s := range w.slots {
			if s.hasAll(n, f) {
				heard++
			} else if _, ok := s.ended[n.producer]; ok || s.pending[n] {
				behind = true
			}
		}
		switch {
		case f.aborted:
		case !w.h.whole(n) || heard < f.groups && (behind || !f.old):
			w.h.giveUp(n)
		case heard < f.groups && n.number > w.h.safe[n.producer]:
			unheard = append(unheard, n)
		}
	}
	if len(unheard) == 0 {
		return nil
	}
	remembered, err := w.remembered(ctx, base)
	for _, n := range unheard {
		heard := uint32(0)
		for at, s := range w.slots {
			if s.has(n) || remembered[at.slot][n.producer] >= n.number {
				heard++
			}
		}
		if heard < w.h.fates[n].groups {
			w.h.giveUp(n)
		}
	}
	return err
}

// rewind takes the groups of slots that are ahead from older cuts. That may give up more
// transactions, and so have other slots be ahead.
func (w *rewinding) rewind(ctx context.Context, cuts []archive.CutInfo) error {
	for _, c := range cuts {
		tried := map[slotAt]bool{}
		for behind := w.untried(tried); len(behind) > 0; behind = w.untried(tried) {
			if err := w.backTo(ctx, c, behind); err != nil {
				return err
			}
		}
		if len(tried) == 0 {
			break
		}
	}

	left := w.behind()
	if len(left) > 0 && w.chained {
		w.o.Say("WARNING: %v. Each job goes back by itself, so one that reads another's output may double some results", errNoCommonState)
		return errNoCommonState
	}

	for _, at := range w.moved {
		w.o.Say("shard %d: the groups of coordinator slot %d return as an older checkpoint has them: later offsets belong to transactions that do not return", at.shard.ID, at.slot)
	}
	for s, slots := range left {
		w.o.Say("shard %d: groups of the coordinator slots %v may have committed offsets of transactions that do not return, and no checkpoint is old enough to take them back", s.ID, slots)
	}
	return nil
}

// untried is behind without the slots in tried, to which it adds the others.
func (w *rewinding) untried(tried map[slotAt]bool) map[*Shard][]uint32 {
	list := map[*Shard][]uint32{}
	for s, slots := range w.behind() {
		for _, slot := range slots {
			if at := (slotAt{s, slot}); !tried[at] {
				tried[at] = true
				list[s] = append(list[s], slot)
			}
		}
	}
	return list
}

// behind lists the slots that are ahead, by shard.
func (w *rewinding) behind() map[*Shard][]uint32 {
	list := map[*Shard][]uint32{}
	rewritten := rewritesOf(w.p, w.h)
	for at, s := range w.slots {
		ahead := s.ahead(w.h)
		if !ahead && !w.o.jobsApart && s.hasProcessed(rewritten) {
			ahead, w.chained = true, true
		}
		if ahead {
			list[at.shard] = append(list[at.shard], at.slot)
		}
	}
	return list
}

// backTo has slots return as a cut has them. What is damaged is passed over.
func (w *rewinding) backTo(ctx context.Context, c archive.CutInfo, slots map[*Shard][]uint32) error {
	cut, err := archive.ReadCut(ctx, w.o.Store, w.p.Cluster, c.Number)
	if damaged(err) {
		return nil
	}
	if err != nil {
		return err
	}
	byShard, err := slotsThen(cut, slots)
	if err != nil {
		return err
	}
	for id, list := range byShard {
		if _, ok := cut.Snapshot(id); !ok {
			continue
		}
		then, err := archive.LoadShard(ctx, w.o.Store, cut, id)
		if damaged(err) {
			continue
		}
		if err != nil {
			return err
		}
		for _, at := range list {
			if !then.Slot(at.slot).Gone {
				w.back(at, then)
			}
		}
	}
	return nil
}

// back has a slot return as an older state has it.
func (w *rewinding) back(at slotAt, then *partition.Set) {
	records, before := then.Slot(at.slot).All(), w.slots[at]
	at.shard.State.EachSlot(func(slot uint32, now iter.Seq2[string, []byte]) []partition.CoordinatorRecord {
		if slot != at.slot {
			return nil
		}
		return replaced(now, records)
	})
	told := slotTold(records)
	w.slots[at] = told
	w.p.rewoundTo = append(w.p.rewoundTo, partition.StoredOf(then).LastEntryUnixMilli())
	for n, f := range w.h.fates {
		if !f.aborted && f.groups > 0 && before.has(n) && !told.hasAll(n, f) {
			w.h.giveUp(n)
		}
	}
	if !slices.Contains(w.moved, at) {
		w.moved = append(w.moved, at)
	}
}

// replaced are the changes that make of a slot's records what others are.
func replaced(now, others iter.Seq2[string, []byte]) (list []partition.CoordinatorRecord) {
	for key := range now {
		list = append(list, partition.CoordinatorRecord{Key: key})
	}
	for key, value := range others {
		list = append(list, partition.CoordinatorRecord{Key: key, Value: value})
	}
	return list
}

// restored are the changes by which a slot's transactional ids begin anew.
func restored(records iter.Seq2[string, []byte]) (list []partition.CoordinatorRecord) {
	for key, value := range records {
		list = append(list, partition.CoordinatorRecord{Key: key, Value: txn.Restored(key, value)})
	}
	return list
}

func changes(records []group.Record) (list []partition.CoordinatorRecord) {
	for _, r := range records {
		list = append(list, partition.CoordinatorRecord(r))
	}
	return list
}

// ends reads what segments say of transactions: from a checkpoint on, and some more back to an
// earlier one, but none of a life before the oldest. whole is, by shard, the index after which no
// segment is missing.
func (p *Plan) ends(ctx context.Context, o *Options, oldest, near, far *format.Cut) (ends []end, whole map[uint32]uint64, err error) {
	returning := map[partition.Key]int64{}
	for k := range p.dropped {
		returning[k] = 0
	}
	for _, s := range p.Shards {
		for _, b := range s.State.Partitions(0, s.State.Status().Partitions, nil) {
			returning[b.Key] = b.LogEnd
		}
	}
	var mu sync.Mutex
	whole = map[uint32]uint64{}
	err = p.eachShard(ctx, func(ctx context.Context, s *Shard) error {
		found, from, err := s.ends(ctx, o.Store, indexIn(oldest, s.ID), indexIn(near, s.ID), indexIn(far, s.ID))
		if err != nil {
			return fmt.Errorf("transactions of shard %d: %w", s.ID, err)
		}
		for i := range found {
			if end, ok := returning[found[i].key]; ok && found[i].LastOffset >= end {
				found[i].stored = false
			}
		}
		for _, e := range s.unsealed { // these are known to be missing, however long ago they ended
			if end, ok := returning[e.key]; ok && e.LastOffset >= end {
				found = append(found, e)
			}
		}
		mu.Lock()
		defer mu.Unlock()
		ends, whole[s.ID] = append(ends, found...), from
		return nil
	})
	return ends, whole, err
}

// ends is Plan.ends for one shard, by its Raft indexes. Each end is there once.
func (s *Shard) ends(ctx context.Context, store object.Store, oldest, near, far uint64) (once []end, whole uint64, err error) {
	first := min(oldest, s.Stored) >> lifeBits
	list := s.segments.where(func(n format.Name) bool {
		return n.Number>>lifeBits >= first && n.Number>>lifeBits <= s.Stored>>lifeBits
	})
	after := func(index uint64) int {
		return sort.Search(len(list), func(i int) bool { return list[i].first > index })
	}
	holding := func(index uint64) int { // a merged one may have the same first index
		if i := after(index); i > 0 {
			return after(list[i-1].first - 1)
		}
		return 0
	}
	list = list[max(holding(min(near, far)), holding(near)-segmentsBeside):min(after(s.Stored)+segmentsBeside, len(list))]
	type place struct {
		name
		ref format.PartitionRef
	}
	var mu sync.Mutex
	at, firsts := map[place]int{}, map[uint64]uint64{} // the lowest first index, by last index
	err = eachSegment(ctx, store, list, func(x *segment, u *partition.Uploaded) {
		if x.info.Merged || x.info.Shard != s.ID { // merged ones do not tell who takes part
			return
		}
		mu.Lock()
		defer mu.Unlock()
		last := x.info.LastIndex
		firsts[last] = min(cmp.Or(firsts[last], x.first), x.first)
		for _, w := range u.Partitions {
			for _, t := range w.Shared {
				where := place{name{t.ProducerID, t.Number}, w.Ref}
				if i, twice := at[where]; twice { // uploaded twice
					once[i].stored, once[i].index = once[i].stored || last <= s.Stored, min(once[i].index, last)
				} else {
					at[where], once = len(once), append(once, end{t, s, w.Key, last <= s.Stored, last})
				}
			}
		}
	})
	// A recovery from the store goes on in the next multiple of the indexes, with nothing missing in between.
	leaps := func(index uint64) bool { return index%(1<<lifeBits) <= 1 && index>>lifeBits > first }
	whole = s.Stored
	for _, last := range slices.Backward(slices.Sorted(maps.Keys(firsts))) {
		if last >= whole || leaps(whole) {
			whole = min(whole, firsts[last]-1)
		}
	}
	if leaps(whole) {
		whole = partition.BootstrapIndex
	}
	return once, whole, err
}
