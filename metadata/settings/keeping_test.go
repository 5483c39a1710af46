package settings

import (
	"strings"
	"testing"
)

func TestATopicKeepsByItsOwnSettingsBeforeTheDefaults(t *testing.T) {
	forEver := map[string]string{"log.retention.ms": "-1"}

	for name, c := range map[string]struct {
		k, other Keeping
		want     string
	}{
		"alike":             {},
		"a raised default":  {other: Keeping{Defaults: forEver}, want: "retention.ms"},
		"a lowered default": {k: Keeping{Defaults: forEver}},
		"its own":           {other: Keeping{Config: map[string]string{"retention.ms": "1"}, Defaults: forEver}},
		"no more compacted": {k: Keeping{Config: map[string]string{"cleanup.policy": "compact,delete"}}, want: "cleanup.policy"},
	} {
		if found := strings.Join(c.k.RemovesMore(c.other), " "); found != c.want {
			t.Errorf("%s: expected %q, found %q", name, c.want, found)
		}
	}
}
