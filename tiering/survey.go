package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"

	"thermocline/tiering/format"
)

// survey is what one run holds, and what of it is worth to be moved into new segments.
type survey struct {
	run   format.RunRow
	dir   *spool // the run's object
	pages []entry
	// held are the partitions of which something is needed, by number.
	held []held
	// sources are the segments that needed data lies in.
	sources map[format.SegmentID]*sourceSegment
	// numbers are those of all segments that the run has rows of: dead ones too.
	numbers map[format.SegmentID]bool
	stays   map[string]bool // objects that nothing can be moved out of
	// lost are the places of segments that could not be read: nothing is moved from
	// one side of them to the other, so that the order of segments tells which of them
	// may have what is missing between two extents.
	lost []format.SegmentID
	// lostKeys name their objects.
	lostKeys []string
	// dead tells that something was left out.
	dead bool
	// first and last are the Raft indexes that the segments hold.
	first, last uint64
	// Up to here, in the order of moving, everything has been moved.
	cutZone, cutPart int
	cut              bool // and there is more to move

	latest *format.Page // the page that was read last
}

// held is what a run holds of one partition.
type held struct {
	ref   format.PartitionRef
	from  int64  // where the first entry that is needed begins
	start int64  // of its log
	head  *entry // its first entry, if that begins below start
	key   format.Key
	topic string
	order int // among the partitions by topic
	// Pieces are those that could be one: not around what is lost, or cannot be read.
	bytes, pieces int64
	scattered     bool
	trim          bool // head has records that are to be erased
	clean         *Cleaning
	edges         []int64 // where the first and the last entry of each zone begin: see markEdges
}

// isScattered tells that a replay spends its time with waiting, and that moving the
// partition would make it better.
func (h *held) isScattered(o *Options) bool {
	least := int64(1)
	if h.bytes > o.GatherBytes/4 { // see moving.begin
		least = 2 + h.bytes/o.GatherBytes
	}
	return h.pieces > least && h.bytes/h.pieces < o.PieceBytes
}

// sourceSegment is a segment that a run leads to.
type sourceSegment struct {
	ref format.SegmentRef
	// needed are the bytes of the entries that are.
	needed int64
	stored int64 // when it came into the store, in Unix ms; 0: nobody has asked
	// erase: it holds records that are to leave the store now.
	erase bool
	// empty: everything that is needed moves out of it.
	empty bool
	// stays: it could not be read, so nothing is moved.
	stays bool
	// failed is why it could not be read when it was asked again.
	failed error
}

// survey looks at a run that has pages of entries.
func (g *gatherer) survey(ctx context.Context, run *format.RunRow, current *spool) (_ *survey, err error) {
	s := &survey{run: *run, stays: g.stays, sources: map[format.SegmentID]*sourceSegment{}, numbers: map[format.SegmentID]bool{}}
	if s.dir, err = g.bring(ctx, run.Key, run.Size, run.CRC32C); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	if err := s.readRows(); err != nil {
		return nil, fmt.Errorf("tiering: %s: %w", run.Key, err)
	}
	if err := s.readLost(); err != nil {
		return nil, err
	}
	live := living{in: s.entries(0), later: fencesOf(current, []uint32{run.ID}, false), shard: g.o.Source, left: func(*entry) { s.dead = true }}
	var last entry
	for {
		e, err := live.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		if e.Partition == format.LostSegments {
			continue
		}
		s.add(&e, &last, &live.bounds)
		last = e
	}
	s.sort()
	return s, nil
}

func (s *survey) close() { s.dir.close() }

func (s *survey) source(e *entry) *sourceSegment {
	x := s.sources[e.Segment]
	if x == nil {
		x = &sourceSegment{ref: e.ref, stays: s.stays[e.ref.Name.Key()]}
		s.sources[e.Segment] = x
	}
	return x
}

func (s *survey) add(e, last *entry, b *Bounds) {
	x := s.source(e)
	x.needed += int64(e.Length)
	if n := len(s.held); n == 0 || s.held[n-1].ref != e.Partition {
		s.held = append(s.held, held{ref: e.Partition, from: e.FirstOffset, start: b.From, key: b.Key, topic: b.Topic, pieces: 1})
		if e.FirstOffset < b.From {
			s.held[n].head = new(*e)
		}
	} else if (last.Segment != e.Segment || last.Position+last.Length != e.Position) &&
		s.zone(last.Segment) == s.zone(e.Segment) && !x.stays && !s.source(last).stays {
		s.held[n-1].pieces++
	}
	s.held[len(s.held)-1].bytes += int64(e.Length)
}

// sort finds the order in which segments have their partitions.
func (s *survey) sort() {
	for i, at := range s.byTopic() {
		s.held[at].order = i
	}
}

func (s *survey) byTopic() []int {
	order := make([]int, len(s.held))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int {
		x, y := &s.held[a], &s.held[b]
		return cmp.Or(cmp.Compare(x.topic, y.topic), cmp.Compare(x.key.Partition, y.key.Partition), cmp.Compare(x.ref, y.ref))
	})
	return order
}

// zone is the number of lost segments before one.
func (s *survey) zone(id format.SegmentID) int {
	return sort.Search(len(s.lost), func(i int) bool { return s.lost[i] > id.Place() })
}

// of returns what is held of a partition; nil: nothing that is needed.
func (s *survey) of(ref format.PartitionRef) *held {
	i := sort.Search(len(s.held), func(i int) bool { return s.held[i].ref >= ref })
	if i == len(s.held) || s.held[i].ref != ref {
		return nil
	}
	return &s.held[i]
}

// readRows learns which numbers and indexes the segments have, and that the run has entries.
func (s *survey) readRows() error {
	p := make([]byte, format.RunFooterLen)
	if _, err := s.dir.ReadAt(p, s.run.Size-format.RunFooterLen); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	f, err := format.ParseRunFooter(p, s.run.Size)
	if err != nil {
		return err
	}
	if f.Inner {
		return errInner
	}
	p = make([]byte, f.SegmentsLen)
	if _, err := s.dir.ReadAt(p, int64(f.Pages)*format.PageLen); err != nil {
		return err
	}
	rows, _, err := format.DecodeRows(&f, p)
	for i := range rows {
		s.numbers[rows[i].ID] = true
		if s.first == 0 || rows[i].FirstIndex < s.first {
			s.first = rows[i].FirstIndex
		}
		s.last = max(s.last, rows[i].LastIndex)
	}
	return err
}

// errInner: a run stands above others, and names no data itself.
var errInner = errors.New("tiering: an inner run")

// readLost finds the lost segments, and where each page begins.
func (s *survey) readLost() error {
	for n := range s.run.Pages {
		page, err := s.page(n)
		if err != nil {
			return err
		}
		s.pages = append(s.pages, entry{Extent: page.Directory.Extents[0]})
		for i, hi := page.Directory.Of(format.LostSegments); i < hi; i++ {
			id := page.Directory.Extents[i].Segment
			ref, _ := page.Segment(id) // ParsePage has seen that it is named.
			s.lost, s.lostKeys = append(s.lost, id), append(s.lostKeys, ref.Name.Key())
		}
	}
	return nil
}

func (s *survey) page(n uint32) (*format.Page, error) {
	if s.latest != nil && s.latest.Number == n {
		return s.latest, nil
	}
	p := make([]byte, format.PageLen)
	if _, err := s.dir.ReadAt(p, int64(n)*format.PageLen); err != nil {
		return nil, fmt.Errorf("tiering: spool: %w", err)
	}
	page, err := format.ParsePage(p)
	s.latest = page
	return page, err
}

// entries yields those from a page on.
func (s *survey) entries(n uint32) entries {
	var cur entries
	return func() (entry, error) {
		for {
			if cur != nil {
				if e, err := cur(); !errors.Is(err, io.EOF) {
					return e, err
				}
			}
			if n == s.run.Pages {
				return entry{}, io.EOF
			}
			page, err := s.page(n)
			if err != nil {
				return entry{}, err
			}
			n++
			cur = pageEntries(page)
		}
	}
}

// each calls fn with the entries of a partition that are needed, in order.
func (s *survey) each(h *held, fn func(*entry) error) error {
	n := sort.Search(len(s.pages), func(i int) bool {
		p := &s.pages[i]
		return p.Partition > h.ref || p.Partition == h.ref && p.FirstOffset > h.from
	})
	next := s.entries(uint32(max(n-1, 0)))
	for {
		e, err := next()
		if errors.Is(err, io.EOF) || err == nil && e.Partition > h.ref {
			return nil
		}
		if err == nil && e.Partition == h.ref && e.FirstOffset >= h.from {
			err = fn(&e)
		}
		if err != nil {
			return err
		}
	}
}

// drops tells which entries of deleted partitions leave the directory: those of segments
// that nothing stays in. The others say that their segment holds such data still.
func (s *survey) drops(e *entry) bool {
	x := s.sources[e.Segment]
	return x == nil || x.needed == 0 || x.empty && !s.cut
}

// choose marks the segments that are to be emptied: what is still needed in them, once
// scattered partitions have left, is less than half of what they hold, or they hold records
// that are to be erased. A purge moves nothing for being scattered: that would leave copies behind.
// dataLen tells how much a segment holds. It returns whether there is anything to move.
func (s *survey) choose(o *Options, purge bool, dataLen func(*sourceSegment) (int64, error)) (bool, error) {
	leaving := map[format.SegmentID]int64{}
	some := false
	for i := range s.held {
		h := &s.held[i]
		if h.scattered = !purge && h.isScattered(o); !h.scattered {
			continue
		}
		if err := s.each(h, func(e *entry) error {
			if !s.sources[e.Segment].stays {
				leaving[e.Segment] += int64(e.Length)
				some = true
			}
			return nil
		}); err != nil {
			return false, err
		}
	}
	for id, x := range s.sources {
		stay := x.needed - leaving[id]
		if x.stays {
			continue
		}
		x.empty = stay == 0 || x.erase
		if !x.empty && 2*stay < x.ref.Size {
			n, err := dataLen(x)
			if err != nil {
				return false, err
			}
			x.empty = 2*stay < n
		}
		some = some || x.empty && x.needed > 0
	}
	return some, nil
}

// moves tells whether an entry's data is to be moved.
func (s *survey) moves(h *held, e *entry) bool {
	x := s.sources[e.Segment]
	return e.FirstOffset >= h.from && !x.stays && (x.empty || h.scattered || h.clean != nil && e.FirstOffset < h.clean.UpTo)
}

// gone tells whether an entry's data has been moved, or lies below the log start: once compaction has
// left a gap behind it, nobody could tell that.
func (s *survey) gone(e *entry) bool {
	if e.Partition == format.LostSegments {
		return false
	}
	h := s.of(e.Partition)
	if h == nil {
		return false
	}
	z := s.zone(e.Segment)
	return e.FirstOffset < h.from || s.moves(h, e) && (z < s.cutZone || z == s.cutZone && h.order < s.cutPart)
}
