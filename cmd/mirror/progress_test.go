package mirror

import (
	"strings"
	"testing"
	"time"
)

func TestReasonsThatTakeTurnsAreSaidOnce(t *testing.T) {
	var out strings.Builder
	v := voice{out: &out, held: map[string]time.Time{}}
	for second, reason := range strings.Repeat("ab", 20) + strings.Repeat("b", 20) + "a" {
		v.nextRound(time.Unix(int64(second), 0))
		v.once("%c", reason)
	}
	if want := "a\nb\na\n"; out.String() != want {
		t.Errorf("expected %q, found %q", want, &out)
	}
}
