package membership_test

import (
	"strings"
	"testing"
)

func TestMembersAreSpreadOverRacks(t *testing.T) {
	const before, current = 7, 8 // feature levels
	for _, c := range []struct {
		brokers, racks string
		level          int
		steps          string
	}{
		{"m m m -", "a a b c", current, "+4 -2"},
		{"m m m - - -", "a a a a b c", current, "+5 -3 +6 -2"},
		{"m m m -", "a b c d", current, ""},
		{"m m m -", "a a a b", current, ""},
		{"m m mx -", "a a b c", current, ""},
		{"m m m x", "a a b c", current, ""},
		{"m m m d", "a a b c", current, ""},
		{"m m m -", "a a b c", before, ""},
		{"m m m - o", "a a b c c", current, ""},
		{"m m m - -", "a a b c -", current, ""},
		{"m m md - -", "a b c a c", current, "+5 -3"},
		{"m - - - -", "a a b b c", current, "+3 +5"},
	} {
		s := state(c.brokers)
		for i, rack := range strings.Fields(c.racks) {
			s.Cluster.Brokers[i].Rack = strings.Trim(rack, "-")
			s.Cluster.Brokers[i].StateVersion = c.level
		}

		if steps := settle(t, &s); steps != c.steps || s.Next().Blocked != "" {
			t.Errorf("%+v: found the steps %q, and then %+v", c, steps, s.Next())
		}
	}
}
