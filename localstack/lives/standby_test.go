package lives

import (
	"context"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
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
