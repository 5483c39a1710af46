package cli

import (
	"strings"
	"testing"
)

func TestNamesAreShownAsATerminalMay(t *testing.T) {
	for name, want := range map[string]string{
		"audit": "audit", "": `""`, "a\x1b[31mb": `"a\x1b[31mb"`, "a\nb": `"a\nb"`, "zürich": "zürich", "\xff": `"\xff"`, `a"b`: `"a\"b"`,
		strings.Repeat("x", 10_000): strings.Repeat("x", nameShown) + "… (10000 bytes)",
	} {
		if got := Shown(name); got != want {
			t.Errorf("%q: expected %s, found %s", name, want, got)
		}
	}
}
