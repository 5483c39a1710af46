package settings

import (
	"strings"
	"testing"
)

func TestATopicKeepsByItsOwnSettingsBeforeTheDefaults(t *testing.T) {
	forEver := map[string]string{"log.retention.ms": "-1", "log.cleanup.policy": "delete"}
	day := map[string]string{"log.retention.ms": "86400000", "log.cleanup.policy": "delete"}

	for name, c := range map[string]struct {
		k, other Keeping
		want     string
	}{
		"both unknown":      {},
		"one unknown":       {other: Keeping{Config: map[string]string{"retention.ms": "1"}}, want: "retention.ms"},
		"a raised default":  {Keeping{Defaults: day}, Keeping{Defaults: forEver}, "retention.ms"},
		"a lowered default": {k: Keeping{Defaults: forEver}, other: Keeping{Defaults: day}},
		"its own":           {k: Keeping{Defaults: day}, other: Keeping{map[string]string{"retention.ms": "1"}, forEver}},
		"no more compacted": {Keeping{map[string]string{"cleanup.policy": "compact,delete"}, day}, Keeping{Defaults: day}, "cleanup.policy"},
	} {
		if found := strings.Join(c.k.RemovesMore(c.other), " "); found != c.want {
			t.Errorf("%s: expected %q, found %q", name, c.want, found)
		}
	}
}
