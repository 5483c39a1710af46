package lives

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata/settings"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
)

// createKeptUpserts returns a partition of a new topic whose upsert table outlives its records.
func (s scene) createKeptUpserts() *partitionLog {
	s.createWith("rows", map[string]string{
		"retention.ms": "-1", settings.TableValues: "text", settings.TableRetention: "-1", settings.TableMode: settings.ModeUpsert, settings.TableSnapshots: "60000",
	})
	return s.history.topics[len(s.history.topics)-1].partitions[0]
}

// upsert has the table take a key's value, or its deletion for nil.
func (s scene) upsert(p *partitionLog, key string, value []byte) {
	b := batch.NewBuilder(batch.BuilderOptions{}).Add(time.Now().UnixMilli(), []byte(key), value).Build()
	_, at := s.writable(p.key()).do(&partition.Produce{Key: p.key(), Batch: b})
	p.add(&event{entry: at, offset: p.end, record: record{key, string(value)}})
	s.takeRows(p)
}

// The deletion has left neither a row nor a record, and the key lives on at the promoted site.
func TestADeletionThatOnlyTheOldTableHasTakenIsNamed(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createKeptUpserts()
		s.upsert(p, "eve", []byte("private"))
		s.must(s.round(restore.CopyOptions{}))

		s.upsert(p, "eve", nil)
		s.stop()
		s.promote(s.to)

		remainder, err := restore.FindRemainder(s.ctx, s.to.Store, s.bucket.Store)
		s.must(err)
		if want := []string{"table rows, partition 0, offsets 1 to 1"}; !slices.Equal(remainder.Rows, want) {
			s.failf("expected %q, found %q", want, remainder.Rows)
		}
	})
}

// goingOn is a store that has its later content from the first read of one object on.
type goingOn struct {
	object.Store
	key   string
	goOn  func()
	asked atomic.Bool
}

// GetRange implements object.Store.
func (g *goingOn) GetRange(ctx context.Context, key string, at int64, p []byte) (int, error) {
	if key == g.key && !g.asked.Swap(true) {
		g.goOn()
	}
	return g.Store.GetRange(ctx, key, at, p)
}

func TestTheEndOfAMoveBringsNoSnapshotBackThatExpiresMeanwhile(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createKeptUpserts()
		s.upsert(p, "eve", []byte("private"))
		first := tableKeys(s.bucket, "-list.avro")[0]
		s.upsert(p, "eve", nil)
		old, next := s.duplicate(s.bucket), s.duplicate(s.bucket)

		for range 2 {
			s.sleep(2 * time.Hour)
			s.upsert(p, "bob", []byte("public"))
		}
		s.stop()

		expired := without(tableKeys(old, ""), s.bucket.Keys())
		store := &goingOn{Store: next.Store, key: first, goOn: func() {
			for _, key := range tableKeys(s.bucket, "") {
				next.write(key, s.bucket.read(key))
			}
			for _, key := range expired {
				next.take(key)
			}
		}}

		_, err := restore.MendAfterMove(s.ctx, store, old.Store, false)
		s.must(err)
		if !store.asked.Load() || !slices.Contains(expired, first) {
			s.failf("expected %s to expire while it is checked, found %v", first, expired)
		}

		back := slices.DeleteFunc(without(next.Keys(), s.bucket.Keys()), func(key string) bool { return !strings.Contains(key, "/tables/") })
		if len(back) > 0 {
			s.failf("expected the expired files to stay deleted, found %v", back)
		}
	})
}
