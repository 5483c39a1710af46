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

// copiedCluster is three brokers, and a backup of their store.
type copiedCluster struct {
	t            *testing.T
	meta         metadata.Store
	live, copied object.Store
	brokers      []*Broker
	stop         func()
}

func newCopiedCluster(t *testing.T) *copiedCluster {
	c := &copiedCluster{t: t, meta: metadatamemory.New(), live: memory.New(memory.Options{}), copied: memory.New(memory.Options{})}
	c.brokers, c.stop = together(t, c.meta, c.live)
	archived(t, c.brokers)
	return c
}

func (c *copiedCluster) copy() {
	if _, err := restore.NewCopier(restore.CopyOptions{From: c.live, To: c.copied}).Round(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
}

// restart starts a stopped broker with its data, on either store.
func (c *copiedCluster) restart(i int, store object.Store) *Broker {
	if store == c.copied {
		return c.restartAt(i, store, "file:///copy")
	}
	return c.restartAt(i, store, "file:///unused")
}

func (c *copiedCluster) restartAt(i int, store object.Store, url string) *Broker {
	config := brokerConfig(c.t, i+1, 3, "store.url", url, "data.dir", c.brokers[i].cfg.DataDir)
	b, err := Start(c.t.Context(), Options{Config: config, Metadata: c.meta, Uploads: store, Cold: store, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = b.Close() })
	return b
}

// awaitDoubt waits until a broker gives a reason for leaving its store alone.
func awaitDoubt(t *testing.T, b *Broker, reason string) {
	t.Helper()
	until(t, func() error {
		switch err := b.marker.Doubt(); {
		case err == nil:
			t.Fatal("a broker has taken the backup for its store")
		case !strings.Contains(err.Error(), reason):
			return err
		}
		return nil
	})
}

func TestABrokerJoinsNoBackupOfARunningCluster(t *testing.T) {
	t.Parallel()
	c := newCopiedCluster(t)

	// A checkpoint may come in between, and then the copy is outdated.
	until(t, func() error {
		c.copy()
		err := startError(t, Options{
			Config: brokerConfig(t, 4, 3, "store.url", "file:///copy"), Metadata: c.meta, Uploads: c.copied, Cold: c.copied, Logger: slog.New(slog.DiscardHandler),
		})

		switch {
		case err == nil:
			t.Fatal("a broker has taken the backup of a running cluster for its store")
		case !strings.Contains(err.Error(), "runs with its former store.url"):
			return err
		}
		return nil
	})
}

func TestOneBrokerTakesNoBackupWhenAllRestart(t *testing.T) {
	t.Parallel()
	c := newCopiedCluster(t)
	c.stop()
	c.copy()

	mistaken := c.restart(0, c.copied)
	awaitDoubt(t, mistaken, "until a second broker")

	c.restart(1, c.live)
	awaitDoubt(t, mistaken, "while broker 2 runs")
}

func TestACopyServesOnceTheBrokersHaveChangedToIt(t *testing.T) {
	t.Parallel()
	c := newCopiedCluster(t)
	c.stop()
	c.copy()

	first, second := c.restart(0, c.copied), c.restart(1, c.copied)
	until(t, first.marker.Doubt)
	until(t, second.marker.Doubt)
	until(t, c.restart(2, c.copied).marker.Doubt)
}

func TestAnotherNameOfTheStoreIsNoChangeToTheBackup(t *testing.T) {
	t.Parallel()
	c := newCopiedCluster(t)
	c.stop()
	c.copy()

	mistaken := c.restart(0, c.copied)
	awaitDoubt(t, mistaken, "until a second broker")

	c.restartAt(1, c.live, "file:///renamed")
	awaitDoubt(t, mistaken, "while broker 2 runs")
}

func TestAnUnchangedURLThatLeadsToTheReplacedSiteIsNotWrittenTo(t *testing.T) {
	t.Parallel()
	old := memory.New(memory.Options{})
	first := lone(t, old)
	second := lone(t, promotedCopy(t, old))
	if err := startError(t, second); err != nil {
		t.Fatalf("its own store: %v", err)
	}

	second.Uploads = old
	refused(t, startError(t, second), "a site that it has replaced")

	// The old site goes on to the number of the promotion's checkpoint.
	b, err := Start(t.Context(), first)
	if err != nil {
		t.Fatal(err)
	}
	copied := b.view.Cuts().Newest
	until(t, func() error {
		if b.view.Cuts().Newest <= copied {
			return errors.New("the old site has no later checkpoint")
		}
		return nil
	})
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	refused(t, startError(t, second), "a site that it has replaced")
}
