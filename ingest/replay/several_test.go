package replay

import (
	"testing"
	"testing/synctest"
	"time"
)

// A long run may be overtaken more than once, and the first look does not know where the records went later.
func TestALookAtTheBucketIsSharedOnlyForAMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLiving(t)
		again := FindAgain(l.store, time.Time{})
		endAfterAnUpload := func() int64 {
			l.write(0, nil, 1)
			l.upload(true)
			l.snapshot()

			topic, err := again(t.Context(), "events")
			l.must(err)
			return topic.Partitions[0].TieredEnd
		}

		first, shared := endAfterAnUpload(), endAfterAnUpload()
		<-time.After(2 * sharedLookFor)
		if later := endAfterAnUpload(); first != 1 || shared != 1 || later != 3 {
			t.Errorf("expected the ends 1, 1 and 3, found %d, %d and %d", first, shared, later)
		}
	})
}
