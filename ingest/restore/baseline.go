package restore

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"math"
	"slices"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

const (
	// transactionsLook is longer than snapshots lie apart, markers of one transaction do,
	// and clocks differ.
	transactionsLook = 5 * time.Minute
	// groupsRemember is for how long, at least, a slot knows of a transaction that ended in it.
	groupsRemember = 50 * time.Minute
	// olderCuts bounds how many are tried for a slot.
	olderCuts = 10
	// segmentsBeside bounds the segments of a shard that are searched before the baseline, and
	// after the last one that returns.
	segmentsBeside = 512
)

// baseline is a moment well before anything is known to be missing: a transaction that had ended
// anywhere by then is taken as whole, unless there is a reason for doubt (rewinding.doubt). Later
// ones are judged by counting their markers.
type baseline struct {
	// at is that moment, in Unix ms.
	at int64
	// ended is, by producer, the last transaction that is known to have ended by then.
	ended map[int64]uint64
	// cut is its checkpoint: wanted, unless segments since are gone. far is an earlier one, from
	// before the last sign of any shard, and forgotten one from before what slots remember. nil is
	// the beginning of the cluster.
	cut, wanted, far, forgotten *format.Cut
	// cuts are those that slots may go back to, the newest first.
	cuts []archive.CutInfo
	line timeline
	// lastSign is well before the last sign of life of any shard, in Unix ms.
	lastSign int64
}

func (p *Plan) transactional() bool {
	return slices.ContainsFunc(p.Shards, func(s *Shard) bool { return s.State.Transactional() })
}

// missingSince tells from when on the store may lack something, in Unix ms. A shard with records
// beyond its snapshot's segments is known only up to that snapshot's last entry. A shard without
// any may have been idle since, or dead: nothing in the bucket tells which, so it counts for far only.
func (p *Plan) missingSince() (at, far int64) {
	at, far = p.Cut.UnixMilli, p.Cut.UnixMilli
	for _, s := range p.Shards {
		if far = min(far, s.lastEntry); (s.active || s.ago > 0) && s.lastEntry > 0 {
			at = min(at, s.lastEntry)
		}
		for _, l := range s.Lost {
			at = min(at, l.WrittenUnixMilli)
		}
	}
	return at, min(far, at)
}

// timeline has the checkpoints of the chosen one's life, without their rows, the newest first. A
// last one that is nil stands for the beginning of the cluster.
type timeline []*format.Cut

// timeline reads back to the first checkpoint before a time.
func (p *Plan) timeline(ctx context.Context, before int64) (timeline, error) {
	line := timeline{p.Cut}
	for _, c := range p.older {
		if line[len(line)-1].UnixMilli < before {
			return line, nil
		}
		head, err := p.history.Head(ctx, c.Number)
		switch {
		case err != nil:
			return nil, err
		case head == nil:
		case head.Owner != p.Cut.Owner: // a former life's transactions were judged when it ended
			return append(line, nil), nil
		default:
			line = append(line, head)
		}
	}
	return append(line, nil), nil
}

// before is the newest checkpoint that is older than a time, or else the last.
func (t timeline) before(unixMilli int64) *format.Cut {
	if i := slices.IndexFunc(t, func(c *format.Cut) bool { return c == nil || c.UnixMilli < unixMilli }); i >= 0 {
		return t[i]
	}
	return t[len(t)-1]
}

// indexIn is the Raft index of a shard's snapshot in a checkpoint.
func indexIn(c *format.Cut, shard uint32) uint64 {
	if c != nil {
		if s, ok := c.Snapshot(shard); ok {
			return s.Object.Number
		}
	}
	return partition.BootstrapIndex
}

// baseline chooses it, and returns the ends of transactions from before it on. Markers can only be
// counted in segments as they were uploaded, so it is never before one that is gone.
func (p *Plan) baseline(ctx context.Context, o *Options) (*baseline, []end, error) {
	look := transactionsLook.Milliseconds()
	at, far := p.missingSince()
	b := &baseline{at: at - look, lastSign: far - look, ended: map[int64]uint64{}, cuts: spread(p.older)}
	if !p.transactional() {
		return b, nil, nil
	}
	forgotten := p.Cut.UnixMilli - groupsRemember.Milliseconds()
	line, err := p.timeline(ctx, min(far-2*look, forgotten))
	if err != nil {
		return nil, nil, err
	}
	b.forgotten = line.before(forgotten)
	// The search begins earlier, for a slot that goes back to a checkpoint has a snapshot from before it.
	near := slices.DeleteFunc(slices.Clone(line), func(c *format.Cut) bool { return c == nil })
	ends, whole, err := p.ends(ctx, o, near[len(near)-1], timeline(near).before(at-2*look), line.before(far-2*look))
	if err != nil {
		return nil, nil, err
	}
	uncounted := func(c *format.Cut) bool {
		return slices.ContainsFunc(p.Shards, func(s *Shard) bool { return indexIn(c, s.ID) < whole[s.ID] })
	}
	if b.wanted = line.before(at - look); b.wanted == nil && uncounted(nil) {
		b.wanted = near[len(near)-1]
	}
	if i := slices.IndexFunc(line[1:], uncounted); i >= 0 {
		line = line[:i+1]
	}
	b.cut, b.far = line.before(at-look), line.before(b.lastSign)
	b.warnOfUncounted(o)
	if b.cut != nil {
		b.at = min(b.at, b.cut.UnixMilli)
	}
	b.cuts, b.line = line.rewinds(b.cut, b.far), line
	return b, ends, b.read(ctx, o, p, b.cut)
}

// rewinds picks the checkpoints that slots may go back to: some up to near, and some more up to far.
func (t timeline) rewinds(near, far *format.Cut) []archive.CutInfo {
	numbers := func(part timeline) (list []archive.CutInfo) {
		for _, c := range part {
			if c != nil {
				list = append(list, archive.CutInfo{Number: c.Number})
			}
		}
		return list
	}
	i, j := slices.Index(t, near), slices.Index(t, far)
	return slices.Concat(spread(numbers(t[1:i+1])), spread(numbers(t[i+1:max(i, j)+1])))
}

// spread picks olderCuts at most, evenly, and always the last.
func spread(cuts []archive.CutInfo) []archive.CutInfo {
	picked := make([]archive.CutInfo, min(len(cuts), olderCuts))
	for i := range picked {
		picked[i] = cuts[(i+1)*len(cuts)/len(picked)-1]
	}
	return picked
}

// read notes what had ended in the shards of a cut. What is damaged is passed over.
func (b *baseline) read(ctx context.Context, o *Options, p *Plan, cut *format.Cut) error {
	if cut == nil {
		return nil
	}
	for _, s := range cut.Snapshots {
		then, err := archive.LoadShard(ctx, o.Store, cut, s.Object.Shard)
		if damaged(err) {
			continue
		}
		if err != nil {
			return err
		}
		then.EachEnded(b.note)
		then.EachSlot(func(slot uint32, records iter.Seq2[string, []byte]) []partition.CoordinatorRecord {
			if slot < journal.FirstTransactions {
				b.slot(slotTold(records), math.MaxInt64)
			}
			return nil
		})
	}
	return nil
}

// slot notes what has ended in a slot's groups before a time.
func (b *baseline) slot(s *slotTells, before int64) {
	for producer, m := range s.ended {
		if m.Ended < before {
			b.note(producer, m.Number)
		}
	}
}

// segments notes what has ended in segments that a checkpoint's snapshots cover: a snapshot
// does not tell of a partition that was deleted.
func (b *baseline) segments(ends []end, cut *format.Cut) {
	for i := range ends {
		if e := &ends[i]; e.before(cut) {
			b.note(e.ProducerID, e.Number)
		}
	}
}

// settles tells that the baseline trusts no transaction that had not ended by a checkpoint. Without a
// checkpoint that is old enough, as in a copy that has let go of them, it trusts some by their time alone.
func (b *baseline) settles(since *format.Cut) bool { return since == b.cut && since != nil }

func (b *baseline) note(producer int64, number uint64) {
	b.ended[producer] = max(b.ended[producer], number)
}

// doubt gives up transactions from before the baseline that lack a marker: those that would be
// counted if no segment were gone, and those that may have had a part in a shard which died while it
// seemed idle. A marker that was deleted before its upload is missing too, and is no reason to undo
// hours of work: so what a deletion can explain is only named.
func (w *rewinding) doubt(ctx context.Context, base *baseline) error {
	since, gone := base.far, base.wanted != base.cut
	if gone {
		since = base.wanted
	}
	h, short := w.h, map[name]uint32{}
	for n, f := range h.fates {
		if h.whole(n) && f.stored < f.partitions {
			short[n] = f.partitions - f.stored
		}
	}
	if len(short) == 0 || base.settles(since) {
		return nil
	}
	deleted, err := w.p.deletedSince(ctx, w.o, since)
	if err != nil {
		return err
	}
	then := &baseline{ended: map[int64]uint64{}}
	then.segments(h.ends, since)
	if err := then.read(ctx, w.o, w.p, since); err != nil {
		return err
	}
	marked, finished := map[name][]partition.Key{}, w.p.finished(gone)
	for _, e := range h.ends {
		if n := (name{e.ProducerID, e.Number}); short[n] > 0 {
			marked[n] = append(marked[n], e.key)
		}
	}
	var excused []name
	for n, lacking := range short {
		for k, last := range finished[n.producer] {
			if last >= n.number && lacking > 0 && !slices.Contains(marked[n], k) {
				lacking--
			}
		}
		switch {
		case n.number <= then.ended[n.producer]:
		case lacking > 0 && !deleted:
			h.giveUp(n)
		default:
			excused = append(excused, n)
		}
	}
	if excused = slices.DeleteFunc(excused, func(n name) bool { return !h.returns(n) }); len(excused) > 0 {
		first := slices.MinFunc(excused, func(a, b name) int {
			return cmp.Or(cmp.Compare(a.producer, b.producer), cmp.Compare(a.number, b.number))
		})
		w.o.Say("%d committed transactions may lack a part, such as number %d of producer %d: a marker is in no segment. "+
			"It may have been deleted or merged away, so they return", len(excused), first.number, first.producer)
		w.name(excused)
	}
	return nil
}

// name lists the transactions that return although they may lack a part, so that their owners can look.
func (w *rewinding) name(doubtful []name) {
	numbers := map[int64][]uint64{}
	for _, n := range doubtful {
		numbers[n.producer] = append(numbers[n.producer], n.number)
	}

	for _, producer := range slices.Sorted(maps.Keys(numbers)) {
		slices.Sort(numbers[producer])
		w.o.Say("producer %d: these of its transactions may lack a part: %v", producer, numbers[producer])
	}
}

// remembered is, by slot and producer, the last transaction that the slot knew of at some time since
// the baseline. Snapshots that are later than those which return do not count.
func (w *rewinding) remembered(ctx context.Context, base *baseline) (map[uint32]map[int64]uint64, error) {
	last, seen, next := map[uint32]map[int64]uint64{}, map[format.Name]bool{}, int64(math.MaxInt64)
	for _, c := range base.line[:slices.Index(base.line, base.cut)+1] {
		if c == nil || c.UnixMilli > next {
			continue
		}
		next = c.UnixMilli - groupsRemember.Milliseconds()/4
		for _, s := range w.p.Shards {
			named, ok := c.Snapshot(s.ID)
			if !ok || named.Object.Number >= s.index || seen[named.Object] {
				continue
			}
			seen[named.Object] = true
			then, err := archive.Load(ctx, w.o.Store, w.p.Cluster, named.Object)
			if damaged(err) {
				continue
			}
			if err != nil {
				return nil, err
			}
			for slot := range uint32(journal.FirstTransactions) {
				if last[slot] == nil {
					last[slot] = map[int64]uint64{}
				}
				for producer, m := range slotTold(then.Slot(slot).All()).ended {
					last[slot][producer] = max(last[slot][producer], m.Number)
				}
			}
		}
	}
	return last, nil
}

// warnOfPending names the transactions that have ended in some partition long ago, and not in their group.
// The group's shard may have missed that end in its partitions too, where the records then count as aborted.
func (w *rewinding) warnOfPending() {
	doubtful := map[name]bool{}
	for at, s := range w.slots {
		found := false
		for n := range s.pending {
			if w.h.fates[n] == nil && n.number <= w.h.safe[n.producer] {
				doubtful[n], found = true, true
			}
		}

		if found {
			w.o.Say("shard %d: coordinator slot %d has offsets of a transaction that ended too long ago to tell how: they are dropped, and its job may repeat it", at.shard.ID, at.slot)
		}
	}
	w.name(slices.Collect(maps.Keys(doubtful)))
}

// warn names the slots with offsets of transactions from before the baseline of which no segment
// tells. Those may have had nothing but offsets, or all their records in a shard that died while it
// seemed idle; taking them back would undo hours of work on a guess.
func (w *rewinding) warn(ctx context.Context, base *baseline) error {
	w.warnOfPending()
	if base.settles(base.far) {
		return nil
	}
	var far *baseline
	slots := map[*Shard][]uint32{}
	for at, s := range w.slots {
		if len(s.ended) > 0 && far == nil {
			far = &baseline{ended: map[int64]uint64{}}
			if err := far.read(ctx, w.o, w.p, base.far); err != nil {
				return err
			}
		}
		for producer, m := range s.ended {
			n := name{producer, far.ended[producer] + 1}
			for w.h.fates[n] != nil {
				n.number++
			}
			if n.number <= min(m.Number, w.h.safe[producer]) {
				slots[at.shard] = append(slots[at.shard], at.slot)
				break
			}
		}
	}
	for s, list := range slots {
		slices.Sort(list)
		w.o.Say("shard %d: groups of the coordinator slots %v may have committed offsets of transactions that do not return: "+
			"no segment has records of some, which is as it should be only if they wrote none", s.ID, list)
	}
	return nil
}

// finished is, by producer, its last transaction in each partition whose markers may be unseen and
// not lost: in any if segments are gone, else in those whose log start has moved.
func (p *Plan) finished(gone bool) map[int64]map[partition.Key]uint64 {
	last := map[int64]map[partition.Key]uint64{}
	for _, s := range p.Shards {
		partition.StoredOf(s.State).EachFinished(func(k partition.Key, trimmed bool, producer int64, number uint64) {
			if last[producer] == nil {
				last[producer] = map[partition.Key]uint64{}
			}
			if gone || trimmed {
				last[producer][k] = max(last[producer][k], number)
			}
		})
	}
	return last
}

// deletedSince tells whether a topic was deleted since a checkpoint.
func (p *Plan) deletedSince(ctx context.Context, o *Options, since *format.Cut) (bool, error) {
	living := map[metadata.TopicID]bool{}
	for _, t := range p.Topics {
		living[t.ID] = true
	}
	for _, c := range p.older {
		if since != nil && c.Number < since.Number {
			break
		}
		cut, err := archive.ReadCut(ctx, o.Store, p.Cluster, c.Number)
		if damaged(err) {
			continue
		}
		if err != nil {
			return false, err
		}
		topics, err := metadata.CutTopics(cutRows(cut))
		if err != nil || slices.ContainsFunc(topics, func(t *metadata.Topic) bool { return !living[t.ID] }) {
			return true, err
		}
	}
	return len(p.deleted) > 0, nil
}
