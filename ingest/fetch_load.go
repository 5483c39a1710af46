package ingest

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// fetchRecords are the stored bytes of an answer: what it holds until it has left.
type fetchRecords struct {
	views  []shard.PayloadView
	copies []*[]byte
	hot    int64 // of fetchHandler.hotMemory
}

// heldShare: a payload is held for an answer that uses at least this part of it;
// of others the batches are copied, and nothing is held.
const heldShare = 8

// payloadRun are rows of one partition that lie in one entry's payload.
type payloadRun struct {
	f    *fetched
	refs []partition.TailRef
}

// load gets the stored bytes of what the last look has found.
func (h *fetchRecords) load(plan *fetchPlan) {
	h.loadTail(plan)
	for _, f := range plan.seen.results {
		if f.where.cold != nil {
			plan.srv.stats.coldBytesOut.Add(int64(f.bytes))
			plan.srv.coldReads.send(f.where.cold, f.pieces, f.bytes)
		}
		if plan.ask.version < zstdFetch && f.bytes > 0 {
			refuseZstd(f)
		}
		if len(f.aborted) > 0 {
			f.abort()
		}
	}
}

// loadTail reads the batches of the tail: each entry's payload once, one after the
// other, whatever the number of partitions in it.
func (h *fetchRecords) loadTail(plan *fetchPlan) {
	runs, rest := h.tailRuns(plan)
	unreadable := false
	for len(runs) > 0 {
		first := &runs[0].refs[0]
		n, used := 0, 0
		for n < len(runs) && runs[n].f.where.shard == runs[0].f.where.shard && runs[n].refs[0].Index == first.Index && runs[n].refs[0].Term == first.Term {
			for i := range runs[n].refs {
				used += int(runs[n].refs[i].Len)
			}
			n++
		}
		view, err := runs[0].f.where.replica.Payload(first.Index, first.Term)
		if err == nil {
			err = h.take(plan.srv, view, runs[:n], used)
		}
		if err != nil {
			for _, r := range runs[:n] {
				unreadable = plan.lost(r.f) || unreadable
			}
			// What follows a gap cannot be sent.
			runs = slices.DeleteFunc(runs[n:], func(r payloadRun) bool { return r.f.where.refs == nil })
			continue
		}
		runs = runs[n:]
	}
	for _, f := range rest {
		plan.srv.stats.hotBytesOut.Add(int64(f.bytes))
	}
	if unreadable { // the client asks again at once
		t := time.NewTimer(time.Until(plan.began.Add(storageErrorPause)))
		defer t.Stop()
		select {
		case <-t.C:
		case <-plan.ctx.Done():
		}
	}
}

// tailRuns takes memory for what comes from the tail, drops what there is none for,
// and returns the rest by entry, and the partitions concerned. Their bytes are 0
// from here on, and count up as they are loaded.
func (h *fetchRecords) tailRuns(plan *fetchPlan) (runs []payloadRun, hot []*fetched) {
	want, least, rows := 0, 0, 0
	for _, f := range plan.seen.results {
		if len(f.where.refs) > 0 {
			want += f.bytes
			rows += len(f.where.refs)
			hot = append(hot, f)
			if least == 0 {
				least = int(f.where.refs[0].Len)
			}
		}
	}
	got, err := plan.srv.hotMemory.take(plan.ctx, int64(want), int64(least))
	h.hot = got
	left := int(got)
	if err == nil && len(hot) > 0 {
		left = max(left, least) // a batch larger than all the memory
	}
	runs = make([]payloadRun, 0, min(rows, 256))
	for _, f := range hot {
		f.bytes, f.pieces = 0, make([][]byte, 0, len(f.where.refs))
		refs := f.where.refs
		for i := 0; i < len(refs) && int(refs[i].Len) <= left; {
			end := i
			for ; end < len(refs) && refs[end].Index == refs[i].Index && int(refs[end].Len) <= left; end++ {
				left -= int(refs[end].Len)
			}
			runs = append(runs, payloadRun{f, refs[i:end]})
			i = end
		}
	}
	if len(hot) > 1 {
		slices.SortStableFunc(runs, func(a, b payloadRun) int {
			return cmp.Or(cmp.Compare(a.f.where.shard, b.f.where.shard), cmp.Compare(a.refs[0].Index, b.refs[0].Index))
		})
	}
	return runs, hot
}

// take adds rows of one payload to their partitions' answers. The payload is held
// until the answer has left, or copied from and released.
func (h *fetchRecords) take(srv *fetchHandler, view shard.PayloadView, runs []payloadRun, used int) error {
	bytes := view.Bytes()
	spare := int64(len(bytes) - used)
	var room []byte
	if used*heldShare >= len(bytes) && srv.hotMemory.more(spare) {
		h.hot += spare
		h.views = append(h.views, view)
	} else {
		buf := srv.wire.Buffers.Get(used)
		h.copies = append(h.copies, buf)
		room = (*buf)[:0]
		defer view.Release()
	}
	for _, r := range runs {
		for i := range r.refs {
			b, err := sliceRef(view, &r.refs[i])
			if err != nil {
				return err
			}
			if room != nil {
				at := len(room)
				room = append(room, b...)
				b = room[at:]
			}
			r.f.pieces = append(r.f.pieces, b)
			r.f.bytes += len(b)
		}
	}
	return nil
}

// lost: a payload cannot be read. Mostly it was tiered and trimmed since the look,
// and the client asks again. If not, this replica's log is damaged there: another
// one serves the client, if it may be sent there.
func (plan *fetchPlan) lost(f *fetched) (damaged bool) {
	f.where.refs = nil
	if len(f.pieces) > 0 {
		return false
	}
	if v, ok := f.where.replica.State().View(f.where.key); !ok || f.part.offset < v.TieredEnd {
		return false
	}
	if f.preferred = plan.elsewhere(f); f.preferred < 0 {
		f.err = kerr.KafkaStorageError.Code
	}
	return true
}

// sliceRef cuts a batch out of its entry's payload.
func sliceRef(view shard.PayloadView, ref *partition.TailRef) ([]byte, error) {
	b := view.Bytes()
	if uint64(ref.Pos)+uint64(ref.Len) > uint64(len(b)) {
		return nil, shard.ErrPayload
	}
	return b[ref.Pos : ref.Pos+ref.Len : ref.Pos+ref.Len], nil
}

// abort leaves out aborted transactions that begin behind the records that were loaded.
func (f *fetched) abort() {
	last := int64(-1)
	eachBatch(f.pieces, func(b batchHead) bool { last = b.last; return true })
	f.aborted = slices.DeleteFunc(slices.Clone(f.aborted), func(a format.AbortedTransaction) bool { return a.FirstOffset > last })
}

// refuseZstd refuses zstd to clients that do not know it, once they have what precedes it.
func refuseZstd(f *fetched) {
	eachBatch(f.pieces, func(b batchHead) bool {
		if b.codec == batch.Zstd {
			if f.pieces, f.bytes = cutBatches(f.pieces, b.at, false); b.at == 0 {
				f.err = kerr.UnsupportedCompressionType.Code
			}
			return false
		}
		return true
	})
}

// leave notes that the answer is on its way, and returns what gives back payloads,
// cold reads and memory once it has left.
func (h fetchRecords) leave(plan *fetchPlan, r *wire.Request) func() {
	s, cold := plan.srv, plan.cold
	if h.hot > 0 {
		s.hotMemory.leaves(r)
	}
	var sent []*coldRead
	for _, c := range cold {
		used := slices.ContainsFunc(plan.seen.results, func(f *fetched) bool { return f.where.cold == c && f.bytes > 0 })
		if !used {
			s.coldReads.leave(plan, c)
			continue
		}
		sent = append(sent, c)
	}
	if len(sent) > 0 {
		s.coldReads.memory.leaves(r)
	}
	plan.seen, plan.parts, plan.cold = fetchLook{}, nil, nil
	return func() {
		for _, v := range h.views {
			v.Release()
		}
		for _, b := range h.copies {
			s.wire.Buffers.Put(b)
		}
		for _, c := range sent {
			s.coldReads.leave(plan, c)
		}
		if h.hot > 0 {
			s.hotMemory.gone(r)
			s.hotMemory.give(h.hot)
		}
		if len(sent) > 0 {
			s.coldReads.memory.gone(r)
		}
	}
}
