package lives

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// checkingTheCopy is what a planned promotion says before it looks for damage.
const checkingTheCopy = "checking the copy's recent checkpoints"

func TestASecondRunStopsIfItCannotCheckTheCopy(t *testing.T) {
	inScene(t, func(s scene) {
		s.failAtTheDecision(true)

		var checking atomic.Bool
		link := faulty.New(s.to.Store, 1)
		link.SetHook(func(op faulty.Op) error {
			if checking.Load() && format.LayoutOf(op.Key).Folder == format.KindSnapshot.Folder() {
				return object.ErrUnavailable
			}
			return nil
		})

		p := s.open(link, s.bucket.Store)
		p.Say = func(text string, _ ...any) { checking.Store(strings.Contains(text, checkingTheCopy)) }

		_, _, err := p.Planned(s.ctx, time.Minute)
		s.expect(err, object.ErrUnavailable, "The old site takes no writes: run this again")
	})
}

// That check can take hours.
func TestAPlannedPromotionYieldsToOneThatHasBegunDuringItsCheck(t *testing.T) {
	scripted(t, func(l *life) {
		s := scene{l, &bucket{Store: memory.New(memory.Options{}), life: l}}
		s.must(s.round(restore.CopyOptions{}))

		var finish func() error
		p := s.open(s.to.Store, s.bucket.Store)
		p.Say = func(text string, _ ...any) {
			if strings.Contains(text, checkingTheCopy) {
				finish = l.stallPlanned()
			}
		}

		_, _, err := p.Planned(s.ctx, time.Second)
		s.must(finish())
		s.expect(err, nil, "has begun")
	})
}

// The request to close would reach no broker, and neither would its cancellation.
func TestAPlannedPromotionRefusesACopyAsTheOldStore(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))

		_, _, err := s.open(s.to.Store, s.to.Store).Planned(s.ctx, time.Minute)
		s.expect(err, nil, "is a copy")

		if told := keysIn(s.to, string(format.FolderHandovers)); len(told) > 0 {
			s.failf("expected no handover, found %v", told)
		}
	})
}

func TestASecondRunNoticesASiteThatHasOpenedDuringItsCheck(t *testing.T) {
	for words, open := range map[string]func(scene){
		"was cancelled during the check": func(s scene) { s.must(s.open(s.to.Store, s.bucket.Store).Cancel(s.ctx)) },
		"may have taken writes": func(s scene) {
			s.bucket.take(format.FolderHandovers.In(clusterID) + s.broker.view.Cluster().Info.Owner)
		},
	} {
		t.Run(words, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.failAtTheDecision(false)

				p := s.open(s.to.Store, s.bucket.Store)
				p.Say = func(text string, _ ...any) {
					if strings.Contains(text, checkingTheCopy) {
						open(s)
					}
				}

				_, _, err := p.Planned(s.ctx, time.Minute)
				s.expect(err, nil, words)
			})
		})
	}
}
