package replay

import (
	"context"

	"thermocline/index"
)

// seekBackfill is called when lateBytes have gone by. It goes on where the directory shows that time
// goes back, as when history was imported behind newer records. Otherwise the partition ends.
//
// The directory has only the greatest timestamp of each extent. So old records that share each of
// their extents with new ones cannot be found this way.
func (p *reading) seekBackfill(ctx context.Context) error {
	var before, back index.Extent
	found := false

	whole := p.p.Partition
	whole.Unlisted = true
	err := p.r.reader.EachExtent(ctx, whole, p.at-1, func(x *index.Extent) bool {
		switch {
		case x.Lost:
			found = true
		case x.MaxTimestamp < 0 && p.r.o.From >= 0: // The directory does not tell times before 1970 from none.
		case x.MaxTimestamp < 0 || x.MaxTimestamp < p.r.o.To || x.MaxTimestamp < before.MaxTimestamp:
			back, found = *x, true
		default:
			before = *x
		}
		return !found
	})
	if err != nil && passing(ctx, err) {
		return err
	}

	// A lost part of the directory may hide history. The reads go there, and name the loss.
	found = found || err != nil
	if !found {
		p.r.unread.Add(p.end - p.at)
		return nil
	}

	// The old records may begin within the extent before.
	from := max(p.at, before.FirstOffset)
	p.r.unread.Add(from - p.at)
	p.at = from
	p.late = lateBytes - before.Bytes - max(back.Bytes, 1)
	return nil
}

// Unread counts the offsets that were passed over because they seemed to lie after To.
func (s Several) Unread() (offsets int64) {
	for _, r := range s {
		offsets += r.unread.Load()
	}
	return offsets
}
