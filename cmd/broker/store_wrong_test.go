package broker

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"thermocline/ingest/restore"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// lone runs a broker until it has written a checkpoint, and returns the options that start it again.
func lone(t *testing.T, store object.Store) Options {
	t.Helper()
	o := markedOptions(t, store)
	o.Config = brokerConfig(t, 1, 1, "store.url", "file:///unused", "restore.age.ms", "1000")

	b, err := Start(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	until(t, b.Ready)
	until(t, func() error {
		if cuts := b.view.Cuts(); len(cuts.Shards) == 0 {
			return errors.New("no checkpoint has a shard")
		}
		return nil
	})

	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	return o
}

// promotedCopy copies a store, and promotes the copy.
func promotedCopy(t *testing.T, old object.Store) object.Store {
	t.Helper()
	p := &restore.Promotion{Copy: memory.New(memory.Options{}), Skip: restore.SkipAuto, Say: t.Logf}

	_, copying := restore.NewCopier(restore.CopyOptions{From: old, To: p.Copy}).Round(t.Context())
	_, opening := p.Open(t.Context())
	_, _, _, promoting := p.AfterLoss(t.Context())
	if err := errors.Join(copying, opening, promoting); err != nil {
		t.Fatal(err)
	}
	return p.Copy
}

// startError is why a broker does not start, or why it leaves its store alone.
func startError(t *testing.T, o Options) error {
	b, err := Start(t.Context(), o)
	if err != nil {
		return err
	}
	return errors.Join(b.marker.Doubt(), b.Close())
}

func TestBrokersRefuseTheOtherSitesStore(t *testing.T) {
	t.Parallel()
	old := memory.New(memory.Options{})
	first := lone(t, old)
	promoted := promotedCopy(t, old)

	first.Uploads, first.Config.StoreURL = promoted, "file:///promoted"
	refused(t, startError(t, first), "promoted or restored there")

	// Another broker has founded the cluster, which has written no checkpoint yet.
	joining := markedOptions(t, old)
	if _, err := restore.Found(t.Context(), promoted, joining.Metadata, metadata.ClusterInfo{}, joining.Logger); err != nil {
		t.Fatal(err)
	}
	refused(t, startError(t, joining), "a site that it has replaced")
}

func TestStoreNextURLOfAnEarlierMoveIsNotWrittenTo(t *testing.T) {
	t.Parallel()
	old := memory.New(memory.Options{})
	first := lone(t, old)
	if _, err := marker.TakeStep(t.Context(), old, marker.Step{Move: "earlier"}.Then(marker.Arrived)); err != nil {
		t.Fatal(err)
	}

	withNext := func(o Options, store object.Store) Options {
		f := marker.NewFollower(marker.FollowerOptions{Old: store, Next: old, Logger: o.Logger})
		f.Run(t.Context())
		o.Uploads = f.Store(store, old)
		return o
	}
	if err := startError(t, withNext(first, memory.New(memory.Options{}))); err != nil {
		t.Errorf("the cluster that has moved there: %v", err)
	}

	promoted := promotedCopy(t, old)
	refused(t, startError(t, withNext(lone(t, promoted), promoted)), "store.next.url")
}

func TestACopyServesOnlyIfItWasMadeWhileAllBrokersWereStopped(t *testing.T) {
	t.Parallel()
	meta, live, copied := metadatamemory.New(), memory.New(memory.Options{}), memory.New(memory.Options{})
	brokers, stop := together(t, meta, live)
	archived(t, brokers)

	copyAndJoin := func() error {
		if _, err := restore.NewCopier(restore.CopyOptions{From: live, To: copied}).Round(t.Context()); err != nil {
			t.Fatal(err)
		}
		return startError(t, Options{
			Config: brokerConfig(t, 4, 3, "store.url", "file:///copy"), Metadata: meta, Uploads: copied, Cold: copied, Logger: slog.New(slog.DiscardHandler),
		})
	}

	// A checkpoint may come in between, and then the copy is outdated.
	until(t, func() error {
		switch err := copyAndJoin(); {
		case err == nil:
			t.Fatal("a broker has taken the backup of a running cluster for its store")
		case !strings.Contains(err.Error(), "has made while broker"):
			return err
		}
		return nil
	})

	stop()
	if err := copyAndJoin(); err != nil {
		t.Errorf("after all have stopped: %v", err)
	}
}
