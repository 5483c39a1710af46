package tiering

import (
	"context"
	"errors"
	"fmt"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// This file alone knows which objects a shard's state needs.

// SkipRun, returned for a run, has EachReference leave out all that the run leads to.
var SkipRun = errors.New("skip this run") //nolint:revive,staticcheck // It is no failure, like fs.SkipDir.

// Reference is an object that a shard refers to. Its rows are valid only during the call that shows it.
type Reference struct {
	Name   format.Name
	Size   int64
	CRC32C uint32
	// Twin tells the second copy of a run, which older runs do not have.
	Twin bool
	// Leads is the row of a run, which leads to further objects.
	Leads *format.RunRow

	// segment is the row of one, and run that in whose pages its entries are; nil for one that is in no run yet.
	segment *format.SegmentRow
	run     *format.RunRow
}

// EachReference calls fn with all that a manifest refers to, itself or by its runs. A run is read after
// the call for it, so fn may repair it. lost tells that a run cannot be read, so that its segments are not known.
func EachReference(ctx context.Context, store object.Store, cluster string, m *format.Manifest, fn func(Reference) error) (lost bool, err error) {
	var visit func(Reference) error
	visit = func(r Reference) error {
		err := fn(r)
		if errors.Is(err, SkipRun) {
			return nil
		}
		if err != nil || r.Leads == nil {
			return err
		}

		if err := fn(Reference{Name: r.Name.Twin(), Size: r.Size, CRC32C: r.CRC32C, Twin: true}); err != nil {
			return err
		}

		err = ReferencesOfRun(ctx, store, cluster, r.Leads, visit)
		if final(err) {
			lost, err = true, nil
		}
		return err
	}

	if err := ReferencesOf(m, visit); err != nil {
		return lost, fmt.Errorf("tiering: references of shard %d: %w", m.Shard, err)
	}
	return lost, nil
}

// ReferencesOf calls fn with the objects that a manifest names itself.
func ReferencesOf(m *format.Manifest, fn func(Reference) error) error {
	for i := range m.Segments {
		if err := showSegment(&m.Segments[i], nil, fn); err != nil {
			return err
		}
	}
	if err := show(m.Fence.Key, Reference{Size: m.Fence.Size, CRC32C: m.Fence.CRC32C}, fn); err != nil {
		return err
	}

	for i := range m.Runs {
		if err := showRun(&m.Runs[i], fn); err != nil {
			return err
		}
	}
	return nil
}

// ReferencesOfRun reads a run, and calls fn with the objects that it names itself.
func ReferencesOfRun(ctx context.Context, store object.Store, cluster string, run *format.RunRow, fn func(Reference) error) error {
	segment := func(s *format.SegmentRow) error { return showSegment(s, run, fn) }
	lower := func(r *format.RunRow) error { return showRun(r, fn) }
	return eachRow(ctx, store, cluster, run, segment, lower)
}

func showSegment(s *format.SegmentRow, in *format.RunRow, fn func(Reference) error) error {
	return show(s.Key, Reference{Size: s.Size, CRC32C: s.CRC32C, segment: s, run: in}, fn)
}

func showRun(r *format.RunRow, fn func(Reference) error) error {
	return show(r.Key, Reference{Size: r.Size, CRC32C: r.CRC32C, Leads: r}, fn)
}

// show calls fn, unless the row has no object.
func show(key string, r Reference, fn func(Reference) error) (err error) {
	if key == "" {
		return nil
	}
	if r.Name, err = format.ParseName(key); err != nil {
		return err
	}
	return fn(r)
}
