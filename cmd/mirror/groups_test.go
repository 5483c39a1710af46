package mirror

import (
	"strings"
	"testing"
)

func TestAGroupWithTooLongANameIsGivenARemedy(t *testing.T) {
	var s survey
	new(mirror).followGroups(t.Context(), &s, []group{{name: strings.Repeat("g", 2000)}, {name: strings.Repeat("g", 2001)}}, false)

	found := s.first()
	if len(found) != 1 || !lasts(found[0]) || !strings.Contains(found[0].Error(), "at most 2000 bytes, found 2001") {
		t.Fatalf("expected a refusal of the longer name, found %v", found)
	}
}
