package lives

import (
	"testing"

	"thermocline/ingest/restore"
)

// promoteTwoCopies promotes the scene's copy and another one, which it returns.
func (s scene) promoteTwoCopies() *bucket {
	s.stop()
	s.must(s.round(restore.CopyOptions{}))

	other := s.duplicate(s.to)
	s.promote(other)
	s.promote(s.to)
	return other
}

// After two promotions, that site may have other records at any of the first site's offsets.
func TestTheEndsAreUnknownForTheSuccessorOfAnotherPromotedSite(t *testing.T) {
	inScene(t, func(s scene) {
		loses := s.successor(s.promoteTwoCopies())
		s.must(s.open(s.to.Store, loses.Store).Fence(s.ctx))

		ends, err := restore.ReadEnds(s.ctx, s.to.Store, loses.Store)
		if s.must(err); !ends.Unknown() {
			s.failf("expected all records to count as missing, found the ends %v", ends.Topics)
		}
	})
}

// Like a promoted store that has moved, it has a final handover, that life's ends, and no state as a copy.
func TestARejoinedStoreWithoutItsStateDoesNotPassForPromoted(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteUnheard()

		back := restore.CopyOptions{From: s.to.Store, To: s.bucket.Store, Say: (&output{}).say}
		_, _, err := restore.Rejoin(s.ctx, back, true)
		s.must(err)
		s.must(s.round(back))

		p := &restore.Promotion{Copy: s.moved(s.bucket).Store, Old: s.to.Store}
		_, err = p.Open(s.ctx)
		s.expect(err, restore.ErrNoCopy, "")
	})
}
