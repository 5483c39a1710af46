package broker

import (
	"bytes"
	"context"
	"crypto/rand"
	"log/slog"
	"slices"
	"time"

	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

const (
	// inspectEvery is how often the bucket's configuration is read, and inspectAgain how soon after a failure.
	inspectEvery = 2 * time.Minute
	inspectAgain = 15 * time.Second
	// sweepEvery is the pause between two listings of all versions.
	sweepEvery = 6 * time.Hour
)

var noticeLevels = map[object.Severity]slog.Level{object.Note: slog.LevelInfo, object.Warning: slog.LevelWarn, object.Danger: slog.LevelError}

// watchBucket reads the bucket's configuration until ctx ends, and logs each notice when it appears.
// The broker's status has those of the last reading.
func watchBucket(ctx context.Context, store object.Store, log *slog.Logger) {
	for {
		before, pause := object.Notices(store), inspectEvery
		notices, err := object.Inspect(ctx, store)
		if err != nil { // the uploads report a store that is away
			pause = inspectAgain
		}
		for _, n := range notices {
			if !slices.Contains(before, n) {
				log.Log(ctx, noticeLevels[n.Severity], n.String(), "store", store.String())
			}
		}
		if !sleep.For(ctx, pause) {
			return
		}
	}
}

// tryWrite finds out whether the store would take the record of an in-sync set. A read does not tell:
// a bucket that is full or read-only serves those.
func tryWrite(ctx context.Context, store object.Store) error {
	key, body := object.SelfCheckPrefix+"write-"+rand.Text(), make([]byte, 1<<10)
	err := store.Put(ctx, key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)})
	if err == nil {
		_, _ = store.Delete(ctx, []string{key}) // what stays is tiny, and may be deleted by anyone
	}
	return err
}

// sweepVersions deletes the old versions that the deletion of their objects has left: those from before
// versions=delete was set, those that were locked then, and those of a broker that crashed.
func (s *storage) sweepVersions(ctx context.Context, clusterID string, log *slog.Logger) {
	if !s.marker.Wait(ctx) {
		return
	}
	for pause := time.Duration(0); sleep.For(ctx, pause) && s.uploads.Err() == nil; pause = sweepEvery {
		versions, ok := object.As[object.Versions](s.uploads) // a move may have changed the store
		if !ok {
			continue
		}
		if err := versions.DeleteOldVersions(ctx, clusterID+"/"); err != nil && ctx.Err() == nil {
			log.Warn("deleting old object versions failed; will retry", "error", err)
		}
	}
}
