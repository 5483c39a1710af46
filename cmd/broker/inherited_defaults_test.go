package broker

import (
	"maps"
	"testing"

	"thermocline/metadata"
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
