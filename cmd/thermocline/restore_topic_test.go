package main

import (
	"maps"
	"slices"
	"testing"

	"thermocline/metadata/settings"
)

// The epoch base is how `mirror` tells a topic that has been cut over.
func TestOnlyATopicThatWasCutOverReturnsWithItsEpochBase(t *testing.T) {
	for state, want := range map[string][]string{
		settings.MirrorOf:    {"retention.ms"},
		settings.MirrorEnded: {"retention.ms", settings.EpochBase},
	} {
		configs := configsToReturn(map[string]string{"retention.ms": "1", settings.EpochBase: "1000", state: "1"})
		if found := slices.Sorted(maps.Keys(configs)); !slices.Equal(found, want) {
			t.Errorf("with %s: expected %q, found %q", state, want, found)
		}
	}
}
