package schemalog

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/object/memory"
)

// slowFence is that of an open site. It counts its looks into the store.
type slowFence struct{ looks atomic.Int64 }

func (*slowFence) Refusal() error { return nil }

func (f *slowFence) RefusalNow(context.Context) error {
	f.looks.Add(1)
	<-time.After(100 * time.Millisecond) // of the test's fake clock
	return nil
}

func TestChangesThatShareAnEntryShareItsLookForAHandover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, fence := memory.New(memory.Options{}), &slowFence{}
		l := New(Options{Store: store, Cluster: names.cluster, Fence: fence, Logger: slog.New(slog.DiscardHandler)})
		go l.Run(t.Context())

		const changes = 200
		var clients sync.WaitGroup
		for n := range changes {
			clients.Go(func() {
				if _, err := register(t, l, n+1); err != nil {
					t.Error(err)
				}
			})
		}
		clients.Wait()

		if looks, entries := fence.looks.Load(), int64(l.Cached().Number()); looks != entries || entries > changes/4 {
			t.Errorf("expected one look for each of a few entries, found %d for %d", looks, entries)
		}
	})
}
