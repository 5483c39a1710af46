package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/ingest/partition"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/metadata/schema"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/wal/shard"
)

// Only the metadata knows that the store once had a later checkpoint.
func TestAClosedBrokerNoticesThatItsStoreWasPutBack(t *testing.T) {
	t.Parallel()
	s := &firstSite{
		t: t, meta: metadatamemory.New(), store: memory.New(memory.Options{}), size: 1,
		settings: []string{"store.url", "file:///unused", "tiering.delete.delay.ms", "200ms"}, // Checkpoints come sooner then.
	}

	const last = 2

	var checkpoints atomic.Int64
	s.hook = func(op faulty.Op) error {
		if op.Kind == object.OpPut && format.LayoutOf(op.Key).Folder == format.FolderCheckpoints && checkpoints.Add(1) > last {
			return object.ErrUnavailable
		}
		return nil
	}

	s.addBroker()
	b := s.brokers[0]
	until(t, b.Ready)

	for number := uint64(1); number <= last; number++ {
		s.must(createTopicAt(t, b, fmt.Sprint("t", number)))
		until(t, func() error {
			if newest := b.view.Cuts().Newest; newest < number {
				return fmt.Errorf("expected checkpoint %d, found %d", number, newest)
			}
			return nil
		})
	}

	_, err := s.store.Delete(t.Context(), []string{format.CutKey(b.view.Cluster().Info.ID, last)})
	s.must(err)
	_, err = b.replicas.All()[0].Do(t.Context(), shard.ClassSystem, &partition.Close{Token: 7})
	s.must(err)

	if why := b.fence().RefusalNow(t.Context()); why == nil || !strings.Contains(why.Error(), "put back") {
		t.Errorf("expected a refusal because the store was put back, found %v", why)
	}
}

func TestAShardStaysOpenIfThePromotionIsCancelledWhileItWaitsForASchema(t *testing.T) {
	t.Parallel()
	s := &firstSite{t: t, store: memory.New(memory.Options{}), copied: memory.New(memory.Options{})}

	held, release := context.WithCancel(t.Context())
	writing := make(chan struct{})
	begun := sync.OnceFunc(func() { close(writing) })

	link := faulty.New(s.store, 1)
	link.SetHook(func(op faulty.Op) error {
		if op.Kind == object.OpPut && format.LayoutOf(op.Key).Folder == format.FolderSchemaEntries {
			begun()
			<-held.Done()
		}
		return nil
	})

	// The leader's own call of closeShard waits, and so does the one below.
	planning, interrupt := context.WithCancel(t.Context())
	var waiting atomic.Int64
	waits := func() {
		if waiting.Add(1) == 2 {
			interrupt()
		}
	}

	// With a store.copy.url the shards close sooner.
	b, err := Start(t.Context(), Options{
		Config:   brokerConfig(t, 1, 1, "store.url", "file:///unused", "store.copy.url", "file://"+t.TempDir()),
		Metadata: metadatamemory.New(), Uploads: link, Cold: link,
		Logger: slog.New(slog.NewTextHandler(stopAt{"once a schema has been stored", waits}, nil)),
	})
	s.must(err)
	t.Cleanup(func() { s.must(b.Close()) })

	until(t, b.Ready)
	p := s.promotion(func() error { return nil })

	var work sync.WaitGroup
	defer work.Wait()
	defer release()
	defer interrupt()

	work.Go(func() {
		_, _ = b.station.Schemas().Change(t.Context(), func(state *schema.State) (*schema.Proposal, error) {
			_, proposal, err := state.Register(schema.Request{Subject: "s", Schema: schema.Schema{Text: `"string"`}})
			return proposal, err
		})
	})
	<-writing

	work.Go(func() {
		_, _, _ = p.Planned(planning, time.Minute)
		if h, err := b.fence().Read(t.Context()); err != nil || h.Closes() {
			t.Errorf("expected a cancellation, found %+v and %v", h, err)
		}
		release()
	})

	until(t, func() error {
		if h, err := b.fence().Read(t.Context()); !h.Closes() {
			return errors.Join(errors.New("the store has no request to close"), err)
		}
		return nil
	})

	r := b.replicas.All()[0]
	s.must(closeShard(t.Context(), b, r))
	if token := partition.ClosedFor(r.State()); token != 0 {
		t.Errorf("expected an open shard, found it closed for %d", token)
	}
}
