package broker

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"strings"
	"sync/atomic"
	"testing"

	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/object/memory"
)

func TestAPromotedSiteKeepsTheDefaultsThatItsFileWouldUndercut(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		first, second []string
		kept          map[string]string
	}{
		"the same":           {first: []string{"log.retention.ms", "-1"}, second: []string{"log.retention.ms", "-1"}},
		"a longer retention": {second: []string{"log.retention.hours", "1000"}},
		"a forgotten line":   {first: []string{"log.retention.ms", "-1"}, kept: map[string]string{"log.retention.ms": "-1"}},
		"another unit":       {first: []string{"log.retention.hours", "720"}, second: []string{"log.retention.minutes", "720"}, kept: map[string]string{"log.retention.ms": "2592000000"}},
		"a limit of bytes":   {second: []string{"log.retention.bytes", "1000000"}, kept: map[string]string{"log.retention.bytes": "-1"}},
		"another policy":     {first: []string{"log.cleanup.policy", "compact"}, kept: map[string]string{"log.cleanup.policy": "compact"}},
		"fewer policies":     {first: []string{"log.cleanup.policy", "compact,delete"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startFirstSite(t, 1, append(c.first, "restore.age.ms", "1000")...)
			s.must(s.brokers[0].view.WaitFor(t.Context(), func() bool { return len(s.brokers[0].view.Cuts().Shards) > 0 }))

			o := markedOptions(t, promotedCopy(t, s.store))
			o.Config, o.Cold = brokerConfig(t, 1, 1, append(c.second, "store.url", "file:///promoted")...), memory.New(memory.Options{})
			b, err := Start(t.Context(), o)
			s.must(err)
			defer func() { s.must(b.Close()) }()

			if found := b.view.Config(metadata.BrokerConfig, "").Config; !maps.Equal(found, c.kept) {
				t.Errorf("expected the settings %v for all brokers, found %v", c.kept, found)
			}
		})
	}
}

// secondSite returns a site for three brokers on a promoted copy of a cluster with some settings. It has no broker yet.
func secondSite(t *testing.T, prepare func(*firstSite), settings ...string) *firstSite {
	first := startFirstSite(t, 1, append(settings, "restore.age.ms", "1000")...)
	prepare(first)

	view := first.brokers[0].view
	before := view.Cuts().Newest
	first.must(createTopicAt(t, first.brokers[0], "t"))
	first.must(view.WaitFor(t.Context(), func() bool { return len(view.Cuts().Shards) > 0 && view.Cuts().Newest > before }))

	return &firstSite{t: t, meta: metadatamemory.New(), store: promotedCopy(t, first.store), size: 3}
}

func TestEachBrokerOfAPromotedSiteChecksItsOwnFile(t *testing.T) {
	t.Parallel()
	s := secondSite(t, func(*firstSite) {}, "log.retention.ms", "-1")

	for _, file := range [][]string{{"log.retention.ms", "-1"}, nil} {
		s.settings = append(file, "store.url", "file:///promoted")
		s.addBroker()
	}

	if found := s.brokers[1].settings.Values().KeepingDefaults()["log.retention.ms"]; found != "-1" {
		t.Errorf("the broker whose file lacks the line: expected no limit, found %s", found)
	}
}

// The operator may have changed all files since, and topics may rely on that.
func TestABrokerThatJoinsLaterBringsNoFormerDefaultBack(t *testing.T) {
	t.Parallel()
	s := secondSite(t, func(*firstSite) {})

	s.size, s.settings = 1, []string{"store.url", "file:///promoted"}
	s.addBroker()
	until(t, s.brokers[0].Ready)

	s.settings = append(s.settings, "log.cleanup.policy", "compact")
	s.addBroker()

	if found := s.brokers[1].view.Config(metadata.BrokerConfig, "").Config; len(found) > 0 {
		t.Errorf("expected no setting for all brokers, found %v", found)
	}
}

func TestABrokerThatJoinsLaterIsWarnedOfAFileThatKeepsLess(t *testing.T) {
	t.Parallel()
	s := secondSite(t, func(*firstSite) {}, "log.retention.ms", "-1")

	s.size, s.settings = 1, []string{"store.url", "file:///promoted", "log.retention.ms", "-1"}
	s.addBroker()
	until(t, s.brokers[0].Ready)

	for i, retention := range []string{"-1", "60000"} {
		var warned atomic.Bool
		log := stopAt{"removes records that the former brokers kept", func() { warned.Store(true) }}

		b, err := Start(t.Context(), Options{
			Config:   brokerConfig(t, 2+i, 1, "store.url", "file:///promoted", "log.retention.ms", retention),
			Metadata: s.meta, Uploads: s.store, Cold: s.store, Logger: slog.New(slog.NewTextHandler(log, nil)),
		})
		s.must(err)
		s.must(b.Close())

		if expected := retention != "-1"; warned.Load() != expected {
			t.Errorf("log.retention.ms=%s: expected a warning to be %v", retention, expected)
		}
	}
}

// Broker 1 of an earlier site had a retention of its own, which has meant nothing at the site since.
func TestASettingOfAnEarlierBrokerUndercutsNothing(t *testing.T) {
	t.Parallel()
	s := secondSite(t, func(first *firstSite) {
		own := metadata.DynamicConfig{Kind: metadata.BrokerConfig, Name: "2", Config: map[string]string{"log.retention.ms": "1000", "message.max.bytes": "5000"}}
		_, err := metadata.AlterConfig(t.Context(), first.meta, own)
		first.must(err)
	})

	s.settings = []string{"store.url", "file:///promoted"}
	s.addBroker()
	s.addBroker()

	if found := s.brokers[1].view.Config(metadata.BrokerConfig, "2").Config; !maps.Equal(found, map[string]string{"message.max.bytes": "5000"}) {
		t.Errorf("expected only the setting that removes no records, found %v", found)
	}
}

func TestASiteThatHasWaitedOnACopyFoundsNoClusterInAnEmptyStore(t *testing.T) {
	t.Parallel()
	first := startFirstSite(t, 1)
	first.promotion(func() error { return nil })

	o := markedOptions(t, first.copied)
	for _, expected := range []string{"is a copy of cluster", "was a copy, and is empty now"} {
		ctx, stop := context.WithCancel(t.Context())
		o.Logger = slog.New(slog.NewTextHandler(stopAt{"waiting for a promotion", stop}, nil))

		var reasons []error
		o.Waiting = func(reason error) { reasons = append(reasons, reason) }

		b, err := Start(ctx, o)
		if err == nil {
			err = errors.Join(errors.New("it has started"), b.Close())
		}
		if stop(); !strings.Contains(err.Error(), expected) {
			t.Fatalf("expected %q, found %v", expected, err)
		}
		if len(reasons) < 2 || !strings.Contains(errors.Join(reasons...).Error(), expected) || reasons[len(reasons)-1] != nil {
			t.Errorf("expected to be told %q, and then that the wait is over, found %v", expected, reasons)
		}

		// Another broker of the site, or this one with a new disk.
		o.Uploads, o.Config.DataDir = memory.New(memory.Options{}), t.TempDir()
	}
}

// stopAt is a log that ends a start at some words.
type stopAt struct {
	words string
	stop  func()
}

func (s stopAt) Write(line []byte) (int, error) {
	if strings.Contains(string(line), s.words) {
		s.stop()
	}
	return len(line), nil
}
