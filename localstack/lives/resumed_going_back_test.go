package lives

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// keepingCheckpoints cuts going back off before its last step, or before any deletion if all is set.
type keepingCheckpoints struct {
	object.Store
	all bool
}

// Delete implements object.Store.
func (s keepingCheckpoints) Delete(ctx context.Context, keys []string) (map[string]error, error) {
	if s.all || format.LayoutOf(keys[0]).Folder == format.FolderCheckpoints {
		return nil, object.ErrDenied
	}
	return s.Store.Delete(ctx, keys)
}

func TestGoingBackThatWasCutOffNoticesARestoreToBeforeThePromotion(t *testing.T) {
	for _, untouched := range []bool{true, false} {
		t.Run(fmt.Sprint("untouched=", untouched), func(t *testing.T) {
			inScene(t, func(s scene) {
				goBack := func(old object.Store, discard bool) error {
					_, _, err := restore.Rejoin(s.ctx, restore.CopyOptions{From: s.to.Store, To: old, Say: (&output{}).say}, discard)
					return err
				}

				s.must(s.round(restore.CopyOptions{}))
				before := time.Now()
				s.sleep(time.Minute)
				s.grow(3)
				s.promoteWithoutALoss()
				s.bucket.take(format.CutKey(clusterID, 1)) // It names no snapshot, and so could stand in for all.
				s.expect(goBack(keepingCheckpoints{s.bucket.Store, untouched}, false), object.ErrDenied, "")

				// This restore keeps all that the old site has.
				s.restoreThePromotedSiteTo(time.Now())
				s.must(goBack(s.duplicate(s.bucket).Store, false))

				s.restoreThePromotedSiteTo(before)
				if untouched {
					s.expectRefusal(false, restore.ErrLeftBehind, "")
				} else {
					s.expectRefusal(false, nil, "--discard-old-records")
				}
				s.must(goBack(s.bucket.Store, true))
			})
		})
	}
}

// Its handover does not say what was compared, and too much is deleted to compare again.
func TestGoingBackGoesOnWhereRelease030WasCutOff(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteWithoutALoss()
		s.bucket.take(format.CutKey(clusterID, 1))

		cutOff := s.goingBack()
		cutOff.To = keepingCheckpoints{Store: s.bucket.Store}
		_, _, err := restore.Rejoin(s.ctx, cutOff, false)
		s.expect(err, object.ErrDenied, "")

		compared := regexp.MustCompile(`,"compared":\d+`)
		keys := s.bucket.Keys()
		handover := keys[slices.IndexFunc(keys, func(key string) bool { return compared.Match(s.bucket.read(key)) })]
		s.bucket.write(handover, compared.ReplaceAll(withoutChecksum(s.bucket.read(handover)), nil))

		_, _, err = restore.Rejoin(s.ctx, s.goingBack(), false)
		s.must(err)
	})
}
