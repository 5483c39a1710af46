package lives

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

// sizeAsker counts how often it tells a checkpoint's size, which only a read of all of it needs.
type sizeAsker struct {
	object.Store
	asked *int
}

// Head implements object.Store.
func (s sizeAsker) Head(ctx context.Context, key string) (object.Info, error) {
	info, err := s.Store.Head(ctx, key)
	if _, other := format.ParseCutKey(clusterID, key); err == nil && other == nil {
		*s.asked++
	}
	return info, err
}

func TestABrokerThatWaitsOnACopyReadsNoWholeCheckpoint(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))

		ctx, cancel := context.WithTimeout(s.ctx, 10500*time.Millisecond)
		defer cancel()

		var asked int
		_, err := restore.Found(ctx, sizeAsker{s.to.Store, &asked}, memory.New(), metadata.ClusterInfo{ID: "new"}, quiet)
		if err == nil || !strings.Contains(err.Error(), "has not been promoted") || asked > 0 {
			s.failf("expected it to wait by the heads alone, found %d whole reads and %v", asked, err)
		}
	})
}

func TestABrokerThatWaitsOnACopySendsFewRequestsAndMissesNothing(t *testing.T) {
	const waits = 10*time.Minute + 1500*time.Millisecond

	for name, c := range map[string]struct {
		end    func(scene)
		within time.Duration
	}{
		"a promotion": {func(s scene) { s.promote(s.to) }, 2 * time.Second},
		"a restore":   {func(s scene) { s.restoreIn(s.to.Store, restore.Options{}) }, 31 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.must(s.round(restore.CopyOptions{}))
				s.stop()

				var requests atomic.Int64
				counted := faulty.New(s.to.Store, 1)
				counted.SetHook(func(faulty.Op) error {
					requests.Add(1)
					return nil
				})

				ctx, cancel := context.WithTimeout(s.ctx, time.Hour)
				defer cancel()

				founded := make(chan error, 1)
				go func() {
					_, err := restore.Found(ctx, counted, memory.New(), metadata.ClusterInfo{ID: "new"}, quiet)
					founded <- err
				}()

				<-time.After(waits)
				if sent := requests.Load(); sent > int64(2*waits.Seconds()) {
					s.failf("expected at most two requests a second, found %d in %v", sent, waits)
				}

				c.end(s)
				ended := time.Now()
				if s.must(<-founded); time.Since(ended) > c.within {
					s.failf("expected the cluster within %v, found it after %v", c.within, time.Since(ended))
				}
			})
		})
	}
}
