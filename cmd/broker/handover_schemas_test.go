package broker

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"thermocline/metadata/schema"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/schemalog"
)

// The client of a slow PUT repeats its request, and gets the id. So the promoted site must have that entry.
func TestShardsCloseOnlyAfterASchemaThatIsBeingWritten(t *testing.T) {
	t.Parallel()
	s := startFirstSite(t, 1)
	b := s.brokers[0]
	p := s.promotion(func() error { return nil })

	writing := make(chan struct{})
	begun := sync.OnceFunc(func() { close(writing) })
	s.links[0].SetHook(func(op faulty.Op) error {
		if op.Kind == object.OpPut && format.LayoutOf(op.Key).Folder == format.FolderSchemaEntries {
			begun()

			for t.Context().Err() == nil && b.fence().RefusalNow(t.Context()) == nil {
				time.Sleep(handOverEvery)
			}

			// That is longer than shards take to close otherwise.
			time.Sleep(b.fence().Every() + transactionsEnd + time.Second)
			if replicasClosedFor(b) != 0 {
				t.Error("a shard has closed during the PUT")
			}
		}
		return nil
	})

	registered := make(chan error, 1)
	go func() {
		_, err := b.station.Schemas().Change(t.Context(), func(state *schema.State) (*schema.Proposal, error) {
			_, proposal, err := state.Register(schema.Request{Subject: "s", Schema: schema.Schema{Text: `"string"`}})
			return proposal, err
		})
		registered <- err
	}()

	<-writing
	_, _, err := p.Planned(t.Context(), time.Minute)
	s.must(err)

	if _, err := s.copied.Head(t.Context(), schemalog.EntryKey(b.view.Cluster().Info.ID, 1)); errors.Is(err, object.ErrNotFound) {
		t.Error("the promoted site lacks the schema")
	}

	// A broker that leads no shard holds no promotion up, so it cannot know that.
	if err := <-registered; err == nil || !strings.Contains(err.Error(), "takes no writes") {
		t.Errorf("expected a refusal of the closed site, found %v", err)
	}
}
