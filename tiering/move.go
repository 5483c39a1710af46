package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

const (
	// moveChunks of a merged segment are read one after the other, ahead of it: 32 MiB
	// each, and with 64 sources a GET of half a megabyte from each.
	moveChunks = 4
	// moveGets are under way at the same time; moveGap is read along where that saves one.
	moveGets = 8
	moveGap  = 64 << 10
	moveGet  = 4 << 20
	// moveMost ends one move, so that the loss of leadership costs minutes of work: the
	// next one goes on behind it.
	moveMost = 8 << 30
)

// moving copies data out of old segments into new ones, partition after partition in
// the order of topics, which is the order that old ones have: each is read front to
// back. Memory: a chunk, and a segment in its spool.
type moving struct {
	g *gatherer
	s *survey

	zone int // between which lost segments
	// wants are the next entries, of bytes in all.
	wants []want
	bytes int64
	moved int64
	most  int64 // ends the move between two partitions

	// The segment that is being written; nil: none.
	sp     *spool
	w      *format.Writer
	holds  *held // whose batches are being added
	placed format.SegmentID

	txns carried
	// tells is what sources say of transactions, with told aborted ones in all.
	tells map[format.SegmentID]map[format.PartitionRef]*format.Transactions
	told  int

	// came is when the newest records without a timestamp came into the store, in Unix ms:
	// they would be as young as their object.
	came map[format.PartitionRef]int64

	// What has been written and uploaded.
	rows    []format.SegmentRow
	entries []entry
	names   []format.Name
}

type want struct {
	entry
	h    *held
	data []byte
}

// run moves what the survey has chosen, until all of it or enough of it is moved.
func (m *moving) run(ctx context.Context) error {
	order := m.s.byTopic()
	for z := range len(m.s.lost) + 1 {
		m.zone, m.txns = z, carried{} // nobody knows what has begun in a lost segment
		for i, at := range order {
			h := &m.s.held[at]
			err := m.s.each(h, func(e *entry) error {
				if m.s.zone(e.Segment) != z || !m.s.moves(h, e) {
					return nil
				}
				m.wants = append(m.wants, want{entry: *e, h: h})
				if m.bytes += int64(e.Length); m.bytes >= m.g.o.GatherBytes/moveChunks {
					return m.flush(ctx)
				}
				return nil
			})
			if err != nil {
				return err
			}
			m.s.cutZone, m.s.cutPart = z, i+1
			if m.moved+m.bytes >= m.most && (z < len(m.s.lost) || i+1 < len(order)) {
				m.s.cut = true
				if err := m.flush(ctx); err != nil {
					return err
				}
				return m.finish(ctx)
			}
		}
		if err := m.flush(ctx); err != nil {
			return err
		}
		if err := m.finish(ctx); err != nil { // no segment has data of two zones
			return err
		}
	}
	return nil
}

// flush reads what is wanted and writes it.
func (m *moving) flush(ctx context.Context) error {
	m.g.o.Memory.runs.free(-m.bytes)
	defer m.g.o.Memory.runs.free(m.bytes)
	if err := m.read(ctx); err != nil {
		return err
	}
	for i := range m.wants {
		if err := m.write(ctx, &m.wants[i]); err != nil {
			return err
		}
	}
	m.moved += m.bytes
	m.wants, m.bytes = m.wants[:0], 0
	return nil
}

// read fetches the data of all wants, what lies together with one GET.
func (m *moving) read(ctx context.Context) error {
	order := make([]*want, len(m.wants))
	for i := range m.wants {
		order[i] = &m.wants[i]
	}
	slices.SortFunc(order, func(a, b *want) int {
		return cmp.Or(cmp.Compare(a.Segment, b.Segment), cmp.Compare(a.Position, b.Position))
	})
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(moveGets)
	for len(order) > 0 {
		n, start := 1, int64(order[0].Position)
		end := start + int64(order[0].Length)
		for ; n < len(order) && order[n].Segment == order[0].Segment; n++ {
			e := order[n]
			if int64(e.Position)-end > moveGap || int64(e.Position)+int64(e.Length)-start > moveGet {
				break
			}
			end = max(end, int64(e.Position)+int64(e.Length))
		}
		part := order[:n]
		order = order[n:]
		g.Go(func() error {
			err := m.g.readData(gctx, part[0].ref.Name.Key(), start, make([]byte, end-start), func(p []byte) error {
				for _, x := range part {
					at := int64(x.Position) - start
					x.data = p[at : at+int64(x.Length)]
					if _, _, err := format.VerifyExtent(&x.Extent, x.epoch, x.data); err != nil {
						return err
					}
				}
				return nil
			})
			if err != nil {
				return &sourceError{part[0].Segment, err}
			}
			return nil
		})
	}
	return g.Wait()
}

// sourceError tells in which segment data could not be read.
type sourceError struct {
	segment format.SegmentID
	err     error
}

// Error implements error.
func (e *sourceError) Error() string { return e.err.Error() }

// Unwrap returns the cause.
func (e *sourceError) Unwrap() error { return e.err }

// remember notes how old the records of an entry are that has no timestamp.
func (m *moving) remember(ctx context.Context, x *entry) {
	at := -x.MaxTimestamp
	if at == 1 { // it has not been moved before
		from := m.s.source(x)
		if from.stored == 0 {
			from.stored = m.g.o.Now().UnixMilli() // if the store does not tell
			if info, err := m.g.up.store.Head(ctx, format.ObjectKey(m.g.o.Cluster, x.ref.Name.Key())); err == nil {
				from.stored = info.ModifiedUnixMilli
			}
		}
		at = from.stored
	}
	if m.came == nil {
		m.came = map[format.PartitionRef]int64{}
	}
	m.came[x.Partition] = max(m.came[x.Partition], at)
}

// write adds the batches of one entry.
func (m *moving) write(ctx context.Context, x *want) error {
	if x.MaxTimestamp < 0 {
		m.remember(ctx, &x.entry)
	}
	for rest := x.data; len(rest) > 0; {
		b, after, err := batch.Next(rest)
		if err != nil {
			return err // verified bytes parse
		}
		rest = after
		out := b
		if x.h.trim && x.h.hasBelowStart(b) {
			if out, err = x.h.trimmed(b); err != nil {
				return err
			}
		}
		if c := x.h.clean; c != nil && b.BaseOffset() < c.UpTo {
			out, err = m.filter(ctx, x, b)
			outer := b.BaseOffset() == x.FirstOffset || len(rest) == 0
			if err == nil && out == nil && outer && slices.Contains(x.h.edges, x.FirstOffset) {
				out, err = batch.Retain(b, batch.KeepHorizon, func(batch.Record) bool { return false })
			}
			if err != nil {
				return err
			}
			c.freed += int64(len(b) - len(out))
		}
		if out != nil {
			if err := m.begin(ctx, x.h, int64(len(out))); err != nil {
				return err
			}
			if err := m.w.Add(out); err != nil {
				return err
			}
		}
		if err := m.carry(ctx, x, b, out); err != nil {
			return err
		}
	}
	x.data = nil
	return nil
}

// begin sees to a segment that has room for n bytes more of a partition: a new one
// begins with a partition, unless that one alone fills several.
func (m *moving) begin(ctx context.Context, h *held, n int64) error {
	size := int64(0)
	if m.w != nil {
		size = m.sp.Size() + n
	}
	if size > m.g.o.GatherBytes && (m.holds != h || size > m.g.o.GatherBytes*5/4) {
		if err := m.finish(ctx); err != nil {
			return err
		}
	}
	if m.w == nil {
		var err error
		if m.sp, err = newSpool(m.g.o.Memory.runs, m.g.o.TempDir, min(m.g.o.GatherBytes, m.bytes)+chunkLen); err != nil {
			return err
		}
		info := format.SegmentInfo{Cluster: m.g.o.Cluster, Shard: m.g.o.Shard, Term: m.g.o.Term, FirstIndex: m.s.first, LastIndex: m.s.last, Merged: true}
		if m.w, err = format.NewWriter(&appender{s: m.sp}, info); err != nil {
			return err
		}
	}
	if m.holds == h {
		return nil
	}
	if err := m.tell(ctx); err != nil {
		return err
	}
	m.holds = h
	return m.w.BeginPartition(h.ref, h.key, h.topic)
}

// finish uploads the segment and takes its directory.
func (m *moving) finish(ctx context.Context) error {
	if m.w == nil {
		return nil
	}
	defer m.drop()
	if err := m.tell(ctx); err != nil {
		return err
	}
	row, err := m.w.Finish()
	if err != nil {
		return err
	}
	name := format.Name{Kind: format.KindSegment, Shard: m.g.o.Shard, Term: m.g.o.Term, Number: m.s.first}
	if row.Key, err = m.g.up.upload(ctx, name, m.sp, row.CRC32C, runAttempts); err != nil {
		return err
	}
	if name, err = format.ParseName(row.Key); err != nil {
		return err
	}
	m.names = append(m.names, name)
	if row.ID, err = m.place(); err != nil {
		return err
	}
	tail := make([]byte, row.FooterLen)
	if n, err := m.sp.ReadAt(tail, row.Size-int64(len(tail))); n < len(tail) {
		return fmt.Errorf("tiering: spool: %w", err)
	}
	seg, err := format.ParseSegment(tail, row.Size)
	if err != nil {
		return err
	}
	ref := format.SegmentRef{Name: name, Size: row.Size, FooterLen: row.FooterLen}
	for i, e := range seg.Directory.Extents {
		e.Segment = row.ID
		if at := m.came[e.Partition]; at > 0 && e.MaxTimestamp == -1 {
			e.MaxTimestamp = -at
		}
		m.entries = append(m.entries, entry{Extent: e, epoch: seg.Directory.Epoch(i), ref: ref})
	}
	m.rows = append(m.rows, row)
	return nil
}

// drop ends the segment that is being written.
func (m *moving) drop() {
	if m.sp != nil {
		m.sp.close()
	}
	m.sp, m.w, m.holds = nil, nil, nil
}

// place finds a free id between the lost segments around what is being moved.
func (m *moving) place() (format.SegmentID, error) {
	first, last := m.s.run.First, m.s.run.Last
	if m.zone > 0 {
		first = m.s.lost[m.zone-1] + 1
	}
	if m.zone < len(m.s.lost) {
		last = m.s.lost[m.zone] - 1
	}
	if m.placed == 0 || m.placed.Place() < first {
		m.placed = first
	}
	for at := m.placed.Place(); at <= last && last <= format.PlacesMax; at++ {
		for n := 1; n <= format.MergedMax; n++ {
			id := at.Merged(n)
			if !m.s.numbers[id] && id.Compare(m.placed) > 0 {
				m.placed = id
				return id, nil
			}
		}
	}
	return 0, fmt.Errorf("tiering: segments %d to %d have no number left", first, last)
}

// withRows calls segment with the rows that each yields and those of the new segments,
// in order.
func (m *moving) withRows(segment func(*format.SegmentRow) error, each func(func(*format.SegmentRow) error) error) error {
	rest := m.rows
	upTo := func(id format.SegmentID) error {
		for len(rest) > 0 && rest[0].ID.Compare(id) < 0 {
			if err := segment(&rest[0]); err != nil {
				return err
			}
			rest = rest[1:]
		}
		return nil
	}
	if err := each(func(r *format.SegmentRow) error { return errors.Join(upTo(r.ID), segment(r)) }); err != nil {
		return err
	}
	return upTo(format.PlacesMax.Merged(format.MergedMax))
}
