package survey

import "testing"

func TestASpanIsInTheUnitThatFits(t *testing.T) {
	for seconds, want := range map[float64]string{119: "119 s", 120: "2 min", 7200: "2 h", 172800: "2 days", 365000 * 86400: "365000 days"} {
		if got := Span(seconds); got != want {
			t.Errorf("%.0f s: expected %s, found %s", seconds, want, got)
		}
	}
}
