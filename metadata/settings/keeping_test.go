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
		"the other unknown": {k: Keeping{Config: map[string]string{"retention.ms": "1"}}, want: "retention.ms"},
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

func TestATableThatIsMadeToKeepMoreIsToldByItsSettings(t *testing.T) {
	table := func(configs ...string) TopicTable {
		config := map[string]string{TableValues: "text", TableRetention: "1000"}
		for _, c := range configs {
			name, value, _ := strings.Cut(c, "=")
			config[name] = value
		}
		return TableOf(Keeping{Config: config}.Own())
	}

	for want, pairs := range map[string][][2]TopicTable{
		TableValues:    {{table(TableValues + "=off"), table()}},
		TableMode:      {{table(TableMode + "=upsert"), table()}},
		TableRetention: {{table(), table(TableRetention + "=-1")}, {table(), table(TableRetention + "=1001")}, {table(TableRetention + "=-2"), table()}},
		TableStart:     {{table(TableStart + "=2"), table(TableStart + "=1")}, {table(TableStart + "=2"), table()}},
		TableErase:     {{table(), table(TableErase + "=false")}, {table(TableErase + "=true"), table()}},
		"":             {{table(), table()}, {table(), table(TableValues + "=bytes")}, {table(TableValues + "=off"), table(TableRetention + "=-2")}},
	} {
		for _, pair := range pairs {
			before, after := pair[0], pair[1]
			if found := strings.Join(before.RemovesMore(after), " "); found != want {
				t.Errorf("from %+v to %+v: expected %q, found %q", before, after, want, found)
			}

			if back := after.RemovesMore(before); back != nil && want != TableMode {
				t.Errorf("from %+v to %+v: expected that nothing more is kept, found %q", after, before, back)
			}
		}
	}
}
