package broker

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/object/memory"
)

func TestAReaderEndsOnceItsEtcdHasAnotherOwnersCluster(t *testing.T) {
	t.Parallel()
	s := &firstSite{t: t, meta: metadatamemory.New(), store: memory.New(memory.Options{}), size: 1, settings: []string{"store.url", "file:///unused"}}
	s.addBroker()
	until(t, s.brokers[0].Ready)

	reader, err := Start(t.Context(), Options{
		Config:   brokerConfig(t, 2, 1, "role", "reader", "broker.rack", "a", "store.url", "file:///unused"),
		Metadata: s.meta, Uploads: s.store, Cold: s.store, Logger: slog.New(slog.DiscardHandler),
	})
	s.must(err)
	t.Cleanup(func() { s.must(reader.Close()) })

	restored := reader.view.Cluster().Info
	restored.Owner = "another"
	_, err = s.meta.Commit(t.Context(), metadata.Txn{Writes: []metadata.Write{{Key: "cluster", Delete: true}}})
	s.must(err)
	_, err = metadata.EnsureCluster(t.Context(), s.meta, restored)
	s.must(err)

	until(t, func() error {
		select {
		case why := <-reader.Failed():
			if !strings.Contains(why.Error(), "start it again") {
				t.Errorf("expected the advice to start it again, found %v", why)
			}
			return nil
		default:
			return errors.New("the reader still runs")
		}
	})
}
