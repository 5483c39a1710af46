package broker

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	metadatamemory "thermocline/metadata/memory"
	"thermocline/metadata/schema"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/schemalog"
)

// The client of a slow PUT repeats its request, and gets the id. So the promoted site must have that entry.
func TestShardsCloseOnlyAfterASchemaThatIsBeingWritten(t *testing.T) {
	t.Parallel()
	s := &firstSite{t: t, store: memory.New(memory.Options{}), copied: memory.New(memory.Options{})}

	held, release := context.WithCancel(t.Context())
	defer release()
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

	// With a store.copy.url the shards close sooner, well within the PUT's deadline.
	b, err := Start(t.Context(), Options{
		Config:   brokerConfig(t, 1, 1, "store.url", "file:///unused", "store.copy.url", "file://"+t.TempDir()),
		Metadata: metadatamemory.New(), Uploads: link, Cold: link,
		Logger: slog.New(slog.NewTextHandler(stopAt{"once a schema has been stored", release}, nil)),
	})
	s.must(err)
	t.Cleanup(func() { s.must(b.Close()) })

	until(t, b.Ready)
	p := s.promotion(func() error { return nil })

	register := func() error {
		_, err := b.station.Schemas().Change(t.Context(), func(state *schema.State) (*schema.Proposal, error) {
			_, proposal, err := state.Register(schema.Request{Subject: "s", Schema: schema.Schema{Text: `"string"`}})
			return proposal, err
		})
		return err
	}

	registered := make(chan error, 1)
	go func() { registered <- register() }()

	<-writing
	_, _, err = p.Planned(t.Context(), time.Minute)
	s.must(err)

	if _, err := s.copied.Head(t.Context(), schemalog.EntryKey(b.view.Cluster().Info.ID, 1)); err != nil {
		t.Fatalf("expected the schema at the promoted site, found %v", err)
	}

	// A broker that leads no shard holds no promotion up, so none can count on that.
	if err := <-registered; err == nil || !strings.Contains(err.Error(), "takes no writes") {
		t.Errorf("expected a refusal of the closed site, found %v", err)
	}

	_, err = b.fence().Read(t.Context())
	if s.must(err); register() == nil {
		t.Error("the replaced site has confirmed the schema to a client that tries again")
	}
}
