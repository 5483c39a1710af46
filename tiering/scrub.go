package tiering

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

// ScrubState is what a shard's leader knows of the store.
type ScrubState struct {
	// Index is that of the last applied entry, Term the highest of which one has.
	Index, Term uint64
	Manifest    *format.Manifest
	// GivenUp are names that their uploader has given up, Garbage those that wait
	// to be deleted by Collect.
	GivenUp, Garbage []format.Name
}

// ScrubOptions say what Scrub looks at and does.
type ScrubOptions struct {
	Cluster string
	Shard   uint32
	Store   object.Store
	// State tells what the leader knows now. It asks in this order, so that a commit in
	// between does no harm: what is given up, Term, Manifest, Garbage, Index.
	State func() ScrubState
	// Covered waits until a snapshot at or above an index is in the store.
	Covered func(ctx context.Context, index uint64) error
	// Records names the records of which a damaged segment has these pieces, as far
	// as they are known (nil: nothing is).
	Records func(ctx context.Context, segment *format.SegmentRow, pieces []format.Extent) []DamagedRecords
	// Bounds, if set, is Source.Bounds: a segment that no read is led to may be missing (DeadFinder).
	Bounds func(format.PartitionRef) Bounds
	// Compare holds records of an orphan against the shard's. Without it a segment goes once the
	// shard has uploaded the same range of its log.
	Compare func(ctx context.Context, part OrphanPart) Verdict
	// Sightings are what earlier looks at this shard have found. An orphan whose uploader
	// has not given it up goes Grace after it was found first.
	Sightings *Sightings
	Grace     time.Duration
	// DryRun deletes nothing.
	DryRun bool
	// Verify reads every object that is referred to, at BytesPerSecond at most (0:
	// as fast as it comes), and compares its checksum.
	Verify         bool
	BytesPerSecond int64
	// Pause is that between two requests that delete.
	Pause time.Duration
	Now   func() time.Time
}

// ScrubReport is what a look at the store has found.
type ScrubReport struct {
	// Objects and Bytes were looked at.
	Objects int64 `json:"objects"`
	Bytes   int64 `json:"bytes"`
	// Orphans are objects that nothing refers to and nothing ever will, of
	// OrphanBytes in all; Names has the first of them. Removed were deleted; Young ones
	// go at a later look, since somebody may still be reading them.
	Orphans     int64    `json:"orphans"`
	OrphanBytes int64    `json:"orphan_bytes"`
	Names       []string `json:"names,omitempty"`
	Removed     int64    `json:"removed"`
	Young       int64    `json:"young"`
	// Diverged orphans stay: they are of a history that the shard has lost, and may be its only copy.
	Diverged int64 `json:"diverged"`
	// Waiting objects go later: they are garbage whose time has not come.
	Waiting int64 `json:"waiting"`
	// Verified objects were read whole, and had their checksums.
	Verified      int64 `json:"verified"`
	VerifiedBytes int64 `json:"verified_bytes"`
	// Damage has the first of Damaged objects that are missing or are not what was
	// uploaded.
	Damaged int64    `json:"damaged"`
	Damage  []Damage `json:"damage,omitempty"`
}

// Damage is an object that is referred to and cannot be read as it was written.
type Damage struct {
	Object  string `json:"object"`
	Problem string `json:"problem"`
	// Records are those that cannot be read; none for a part of the directory, which
	// is written anew by itself.
	Records []DamagedRecords `json:"records,omitempty"`
}

// DamagedRecords are the records of a partition that an object had: First to Last.
type DamagedRecords struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	First     int64  `json:"first"`
	Last      int64  `json:"last"`
}

// Orphan tells whether an object that the shard does not refer to never will be
// referred to. Where a run is lost nobody knows what it referred to: then only what
// was given up is an orphan.
func (s *ScrubState) Orphan(n format.Name, lost bool) bool {
	return slices.Contains(s.GivenUp, n) || !lost && n.Term < s.Term
}

const (
	// scrubObjects is how many objects are compared at a time: some 10 MB. For each
	// such part all references are gone through once.
	scrubObjects = 64 << 10
	// scrubNames and scrubDamage bound what a report names.
	scrubNames  = 1000
	scrubDamage = 1000
	// scrubPiece is read at once to verify.
	scrubPiece = 1 << 20
)

// scrubKinds are what a shard's leader answers for. The archive looks after snapshots.
var scrubKinds = []format.Kind{format.KindSegment, format.KindRun, format.KindFence, format.KindList}

// Scrub compares what the store has of a shard that is led here with what the shard
// refers to. It deletes orphans: objects that nothing refers to, and that their
// uploader has given up, or that have a lower term than an entry that has applied, so
// that no commit of them can be under way. Of these an earlier look must have found the
// same (Sightings), and they must hold no records that the shard lacks (Verdict). It names what is missing or damaged.
func Scrub(ctx context.Context, o ScrubOptions) (ScrubReport, error) {
	s := &scrub{ScrubOptions: o, divergedTerms: map[uint64]bool{}}
	for _, kind := range scrubKinds {
		for after, more := "", true; more; {
			var err error
			if after, more, err = s.part(ctx, kind, after); err != nil {
				return s.report, fmt.Errorf("tiering: scrubbing shard %d: %w", o.Shard, err)
			}
		}
	}
	s.Sightings.Looked()
	return s.report, nil
}

type scrub struct {
	ScrubOptions
	report ScrubReport
	// divergedTerms are those of the diverged segments so far, and undecided tells whether any
	// segment was that. Segments are looked at first.
	divergedTerms map[uint64]bool
	undecided     bool
	// needed are the segments in the run neededIn that reads are led to.
	needed   map[format.SegmentID]bool
	neededIn string
}

// part compares the next objects of a kind, in the order of their keys.
func (s *scrub) part(ctx context.Context, kind format.Kind, after string) (last string, more bool, err error) {
	// The state is older than the listing: what is committed in between has this term
	// or a higher one, and is no orphan.
	state := s.State()
	objects := map[format.Name]int64{}
	prefix := fmt.Sprintf("%s%d/", format.Prefix(s.Cluster, kind), s.Shard)
	err = s.Store.List(ctx, prefix, after, func(i object.Info) bool {
		name, err := format.ParseName(strings.TrimPrefix(i.Key, s.Cluster+"/"))
		if err == nil {
			objects[name] = i.Size
			s.report.Objects++
			s.report.Bytes += i.Size
		}
		last, more = i.Key, len(objects) == scrubObjects
		return !more
	})
	if err != nil {
		return "", false, err
	}
	var suspects, sound []Reference
	lost, err := EachReference(ctx, s.Store, s.Cluster, state.Manifest, func(r Reference) error {
		key := format.ObjectKey(s.Cluster, r.Name.Key())
		if r.Name.Kind != kind || key <= after || more && key > last {
			return nil
		}
		size, there := objects[r.Name]
		delete(objects, r.Name)
		switch {
		case !there && r.Twin:
		case !there || size != r.Size:
			suspects = append(suspects, r.kept())
		case s.Verify:
			sound = append(sound, r.kept())
		}
		return nil
	})
	if err != nil {
		return "", false, err
	}
	if err := s.spare(ctx, &state, objects); err != nil {
		return "", false, err
	}
	if err := s.orphans(ctx, &state, objects, lost); err != nil {
		return "", false, err
	}
	for _, r := range append(suspects, sound...) {
		if err := s.check(ctx, &r); err != nil {
			return "", false, err
		}
	}
	return last, more, nil
}

// kept is r with rows of its own: those that EachReference shows are used again.
func (r Reference) kept() Reference {
	if r.segment != nil {
		r.segment = new(*r.segment)
	}
	if r.run != nil {
		r.run = new(*r.run)
	}
	return r
}

// spare takes the garbage out of what nothing refers to: its time has not come.
func (s *scrub) spare(ctx context.Context, state *ScrubState, objects map[format.Name]int64) error {
	spare := func(n format.Name) {
		if _, ok := objects[n]; ok {
			s.report.Waiting++
			delete(objects, n)
		}
	}
	for _, n := range state.Garbage {
		if spare(n); n.Kind != format.KindList || len(objects) == 0 {
			continue
		}
		names, err := readList(ctx, s.Store, s.Cluster, n)
		if err != nil && !final(err) {
			return err
		}
		for _, n := range names {
			spare(n)
		}
	}
	return nil
}

// orphans counts, of objects that nothing refers to, those to which nothing ever will,
// and deletes those that nobody can still be reading.
func (s *scrub) orphans(ctx context.Context, state *ScrubState, objects map[format.Name]int64, lost bool) error {
	var gone []format.Name
	now, due := s.Now(), map[format.Name]int64{}
	for n, size := range objects {
		if !state.Orphan(n, lost) {
			continue
		}
		s.report.Orphans++
		s.report.OrphanBytes += size
		if len(s.report.Names) < scrubNames {
			s.report.Names = append(s.report.Names, format.ObjectKey(s.Cluster, n.Key()))
		}
		switch {
		case slices.Contains(state.GivenUp, n):
			gone = append(gone, n)
		case s.Sightings.Due(n, now, s.Grace):
			due[n] = size
		default:
			s.report.Young++
		}
	}
	redundant, err := s.withoutDiverged(ctx, state, due)
	if gone = append(gone, redundant...); err != nil || s.DryRun || len(gone) == 0 {
		return err
	}
	// A snapshot in the store may be older than the commit that let go of an object.
	if err := s.Covered(ctx, state.Index); err != nil {
		return err
	}
	for part := range slices.Chunk(gone, deleteKeys) {
		failed, err := deleteNames(ctx, s.Store, s.Cluster, part)
		if err != nil {
			return err
		}
		s.report.Removed += int64(len(part) - len(failed))
		if !sleep.For(ctx, s.Pause) {
			return ctx.Err()
		}
	}
	return nil
}

// check looks at an object that may be damaged, or is to be verified.
func (s *scrub) check(ctx context.Context, r *Reference) error {
	problem, err := s.problem(ctx, r)
	if err != nil {
		return err
	}
	if problem == "" {
		return nil
	}
	if still, err := s.referred(ctx, r.Name); err != nil || !still {
		return err // it has been replaced, and deleted
	}
	if dead, err := s.dead(ctx, r); err != nil || dead {
		return err
	}
	s.report.Damaged++
	if len(s.report.Damage) == scrubDamage {
		return nil
	}
	d := Damage{Object: format.ObjectKey(s.Cluster, r.Name.Key()), Problem: problem}
	if r.segment != nil && s.Records != nil {
		pieces, err := s.pieces(ctx, r)
		if err != nil {
			return err
		}
		d.Records = s.Records(ctx, r.segment, pieces)
	}
	s.report.Damage = append(s.report.Damage, d)
	return nil
}

// dead tells that a segment's run leads to none of its records any more.
func (s *scrub) dead(ctx context.Context, r *Reference) (bool, error) {
	if r.run == nil || s.Bounds == nil {
		return false, nil
	}
	if s.neededIn != r.run.Key {
		needed, err := neededSegments(ctx, s.Store, s.Cluster, r.run, s.Bounds)
		if err != nil {
			return false, unlessLost(err)
		}
		s.needed, s.neededIn = needed, r.run.Key
	}
	return !s.needed[r.segment.ID], nil
}

// problem says what is wrong with an object; nothing if it is as it was uploaded.
func (s *scrub) problem(ctx context.Context, r *Reference) (string, error) {
	key := format.ObjectKey(s.Cluster, r.Name.Key())
	info, err := s.Store.Head(ctx, key)
	switch {
	case errors.Is(err, object.ErrNotFound):
		return "it is missing", nil
	case errors.Is(err, object.ErrCorrupt): // A file:// store says so of a truncated file.
		return err.Error(), nil
	case err != nil:
		return "", err
	case info.Size != r.Size:
		return fmt.Sprintf("expected %d bytes, found %d", r.Size, info.Size), nil
	case !s.Verify:
		return "", nil
	}
	crc, err := s.checksum(ctx, key, r.Size)
	if final(err) {
		return err.Error(), nil
	}
	if err != nil {
		return "", err
	}
	if crc != r.CRC32C {
		return fmt.Sprintf("expected crc %08x, found %08x", r.CRC32C, crc), nil
	}
	s.report.Verified++
	s.report.VerifiedBytes += r.Size
	return "", nil
}

func (s *scrub) checksum(ctx context.Context, key string, size int64) (crc uint32, err error) {
	p := make([]byte, min(size, scrubPiece))
	for at := int64(0); at < size; at += int64(len(p)) {
		p = p[:min(size-at, int64(len(p)))]
		began := time.Now()
		if err := readFull(ctx, s.Store, key, at, p); err != nil {
			return 0, err
		}
		crc = format.UpdateChecksum(crc, p)
		if s.BytesPerSecond > 0 {
			whole := time.Duration(int64(len(p)) * int64(time.Second) / s.BytesPerSecond)
			if !sleep.For(ctx, whole-time.Since(began)) {
				return 0, ctx.Err()
			}
		}
	}
	return crc, nil
}

// referred tells whether the shard still refers to an object.
func (s *scrub) referred(ctx context.Context, name format.Name) (yes bool, err error) {
	_, err = EachReference(ctx, s.Store, s.Cluster, s.State().Manifest, func(r Reference) error {
		yes = yes || r.Name == name
		return nil
	})
	return yes, err
}

// pieces lists what a run's pages say of a segment; nil if it is in none.
func (s *scrub) pieces(ctx context.Context, r *Reference) (pieces []format.Extent, err error) {
	if r.run == nil {
		return nil, nil
	}
	p := make([]byte, format.PageLen)
	for page := range r.run.Pages {
		err := readFull(ctx, s.Store, format.ObjectKey(s.Cluster, r.run.Key), int64(page)*format.PageLen, p)
		if err != nil && !final(err) {
			return nil, err
		}
		pg, err := format.ParsePage(p)
		if err != nil {
			continue // what the others say is better than nothing
		}
		for _, e := range pg.Directory.Extents {
			if e.Segment == r.segment.ID && e.Partition != format.LostSegments {
				pieces = append(pieces, e)
			}
		}
	}
	return pieces, nil
}
