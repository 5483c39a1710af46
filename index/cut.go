package index

import (
	"container/heap"
	"math"
	"slices"
	"time"

	"thermocline/wal/batch"
)

// believedAhead is how far in the future a timestamp may lie and still put batches in order. No other
// partition would ever come to a later one.
const believedAhead = 24 * time.Hour

// timedBatch is one batch of a turn's read.
type timedBatch struct {
	// end counts the read's bytes up to the batch's end, and next is the offset after it.
	end  int
	next int64
	// time is when it begins. It is unknownTime for a batch without records, and for a timeless one.
	time     int64
	timeless bool
	// sparse tells that it has fewer records than offsets, and spent that the consumer probably has them all.
	sparse, spent bool
}

// cut decides how much of each read goes into the response.
//
// Each partition first gets one batch, in the order of the queue. The remaining room goes to the oldest
// batches. Take room for five batches, A's at the hours 1, 2, 3 and 4, and B's at 9 and 10. Then A gets all
// four, and B one. With a drift of two hours, A gets three and B none.
func (p *pass) cut(now time.Time) {
	for _, t := range p.queue {
		if t.data == nil {
			continue
		}

		p.planning.Step()
		before, wasTimeless := t.time, t.timeless
		if p.describe(t, now); p.readsAgain(t) {
			continue
		}

		t.standAtFirst()
		p.learned = p.learned || t.time != before || t.timeless != wasTimeless
	}

	f := filling{room: p.req.MaxBytes, minOne: p.req.MinOne, reads: p.req.Reads, slowest: p.consumer.slowest(p.members, now)}
	if p.planted == driftOnlyBetweenFetches {
		f.slowest = math.MaxInt64
	}

	served, roundOver := f.firstBatches(p.queue, now)
	f.oldestBatches(served)

	owedRound := p.consumer.round
	if roundOver {
		p.consumer.round++
	}
	for _, t := range served {
		if t.round = p.consumer.round; t.owed {
			t.round = owedRound
		}
		p.deliver(t, now)
	}

	// An error counts as a turn. Else partitions that fail for good would always be tried before those that have recovered.
	for i, m := range p.members {
		if m != nil && p.answers[i].Err != nil {
			m.round = owedRound
		}
	}

	for _, t := range p.queue {
		if t.data != nil && p.answers[t.i].Data == nil {
			t.data.Release()
		}
	}
}

// readsAgain drops a read that was too small for a second batch, without which a wrong timestamp would be
// believed. The next pass expects larger batches.
func (p *pass) readsAgain(t *turn) bool {
	if t.drift == 0 || len(t.batches) != 1 || t.data.NextOffset >= p.req.Reads[t.i].end() {
		return false
	}

	tooSmall := t.data.Bytes >= t.size.ask || t.data.taker != nil && t.data.taker.full
	if t.batches[0].end >= p.share() || t.batchBytes > 0 && (!tooSmall || t.batchBytes >= min(extentMax, p.share())) {
		return false
	}

	t.data.Release()
	t.batchBytes = max(t.batches[0].end, driftAskBatches*t.batchBytes)
	t.data, p.learned = nil, true
	return true
}

// describe lists the batches of a turn's read.
func (p *pass) describe(t *turn, now time.Time) {
	latest, end := now.Add(believedAhead).UnixMilli(), 0
	newest := int64(0)

	for b := range t.data.batches {
		end += b.Size()
		x := timedBatch{end: end, next: b.LastOffset() + 1, time: unknownTime}

		x.sparse = int64(b.Count()) < x.next-b.BaseOffset()
		x.spent = b.Count() == 0 || x.sparse && t.asksForRest() && b.BaseOffset() < t.next

		// A marker has the time of its commit, which says nothing of the records.
		if !b.IsControl() && !x.spent {
			x.time = beginning(b)
			if x.timeless = x.time < 0 || x.time > latest && p.planted != believesAnyTime; x.timeless {
				x.time = unknownTime
			}
		}
		if x.timed() {
			newest = b.MaxTimestamp()
		}
		t.batches = append(t.batches, x)
	}
	t.density.estimate(t.batches, t.data.Bytes, newest)

	if p.planted != believesAnyTime {
		t.levelOutliers()
	}
}

func beginning(b batch.Batch) int64 {
	if b.TimestampType() == batch.LogAppendTime {
		return b.MaxTimestamp()
	}
	return min(b.FirstTimestamp(), b.MaxTimestamp()) // Compaction puts a later time into the first.
}

// levelOutliers keeps a wrong timestamp from holding up all that lies behind it. A batch counts as no later than
// the next one, and the first as no later than the whole next piece. Rising timestamps stay as they are.
func (t *turn) levelOutliers() {
	var first *timedBatch
	following := int64(math.MaxInt64)

	for i := range slices.Backward(t.batches) {
		if x := &t.batches[i]; x.timed() {
			x.time, following = min(x.time, following), x.time
			first = x
		}
	}

	if first == nil || t.forecast == nil {
		return
	}
	if next, ok := t.forecast.piece(1); ok && next.MaxTimestamp >= 0 {
		first.time = min(first.time, next.MaxTimestamp)
	}
}

func (x timedBatch) timed() bool { return x.time != unknownTime }

// standAtFirst sets the partition's time to that of its read. Markers alone leave it as it is.
func (t *turn) standAtFirst() {
	switch first := slices.IndexFunc(t.batches, timedBatch.timed); {
	case first >= 0:
		t.time, t.timeless = t.batches[first].time, false
	case len(t.batches) == 0 || slices.ContainsFunc(t.batches, func(x timedBatch) bool { return x.timeless }):
		t.time, t.timeless = unknownTime, true
	}
}

// standAtRest sets the partition's time to that of the first batch that was not taken. The read's last
// timestamp may be a wrong one, which nothing has levelled. So the one before stands in for it, until the next read.
func (t *turn) standAtRest() {
	last := -1
	for i, x := range t.batches {
		if !x.timed() {
			continue
		}

		if last >= 0 {
			t.time = t.batches[last].time
		}
		if last >= t.taken {
			return
		}
		last = i
	}

	if last >= 0 && last < t.taken {
		t.time = t.batches[last].time
	}
}

// deliver makes an answer of the batches that were taken.
func (p *pass) deliver(t *turn, now time.Time) {
	req, data := &p.req.Reads[t.i], t.data
	if t.taken < len(t.batches) {
		last := t.batches[t.taken-1]
		data.shorten(last.end, last.next)
	}
	t.retry.afterSparse = t.taken > 0 && t.batches[t.taken-1].sparse

	t.standAtRest()
	t.began, t.next, t.bytes = req.Offset, max(data.NextOffset, req.Offset), data.Bytes
	t.more, t.heldSince = t.next < req.end(), time.Time{}
	if t.size.whole {
		next, _ := t.forecast.piece(1)
		t.noteHead(&next)
	}
	t.advance(data, data.Bytes, t.next, now)

	p.consumer.listing.sent += int64(data.Bytes)
	if p.ahead != nil {
		p.ahead.traffic.add(data.Bytes, now)
	}
	p.answers[t.i].Data, p.answered = data, true
}

// filling is a response that is being filled.
type filling struct {
	room    int
	minOne  bool // whether the next batch is taken whatever its size
	reads   []FetchRead
	slowest int64
}

// firstBatches gives each partition the least that is a turn. Those that have had theirs in this round get one
// only if that round is over.
func (f *filling) firstBatches(queue []*turn, now time.Time) (served []*turn, roundOver bool) {
	roundOver = true
	for _, t := range queue {
		if !t.owed && !roundOver {
			break
		}

		excused := t.time > t.horizon(f.slowest) || t.data == nil && t.late(now)
		switch {
		case excused:
		case t.data != nil && f.takeFirst(t):
			served = append(served, t)
		case t.owed:
			roundOver = false
		}
	}
	return served, roundOver
}

func (f *filling) takeFirst(t *turn) bool {
	if len(t.batches) == 0 {
		return true
	}

	least := 1 + slices.IndexFunc(t.batches, func(x timedBatch) bool { return !x.spent })
	if t.size.whole || least == 0 {
		least = len(t.batches)
	}
	return f.take(t, least) || f.minOne && f.take(t, 1)
}

// take extends a turn to so many batches, if they fit.
func (f *filling) take(t *turn, batches int) bool {
	end := t.batches[batches-1].end
	more := end
	if t.taken > 0 {
		more -= t.batches[t.taken-1].end
	}

	fits := more <= f.room && end <= f.reads[t.i].MaxBytes
	if !fits && (!f.minOne || batches > 1) {
		return false
	}

	f.room, f.minOne = f.room-more, false
	t.taken = batches
	return true
}

// oldestBatches gives the remaining room to the oldest batches.
func (f *filling) oldestBatches(served []*turn) {
	next := byNextBatch(slices.DeleteFunc(slices.Clone(served), func(t *turn) bool { return t.taken == len(t.batches) }))
	heap.Init(&next)

	for len(next) > 0 && f.room > 0 {
		t := next[0]
		goesOn := t.batches[t.taken].time <= t.horizon(f.slowest) && f.take(t, t.taken+1) && t.taken < len(t.batches)
		if goesOn {
			heap.Fix(&next, 0)
		} else {
			heap.Pop(&next)
		}
	}
}

// byNextBatch is a heap of turns, with that one on top whose next batch is oldest. Of equal ones it is that
// which has least.
type byNextBatch []*turn

// Len implements heap.Interface.
func (h byNextBatch) Len() int { return len(h) }

// Less implements heap.Interface.
func (h byNextBatch) Less(i, j int) bool {
	a, b := h[i].batches[h[i].taken], h[j].batches[h[j].taken]
	return a.time < b.time || a.time == b.time && a.end < b.end
}

// Swap implements heap.Interface.
func (h byNextBatch) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *byNextBatch) Push(t any) { *h = append(*h, t.(*turn)) }

// Pop implements heap.Interface.
func (h *byNextBatch) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
