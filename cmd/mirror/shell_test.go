package mirror

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

func TestAShellGetsEachPrintedNameAsItIs(t *testing.T) {
	for _, name := range []string{"billing", `"billing"`, "it's", "billing\r", "a\u00a0b", "\xff'\\1", "$HOME `id`", "größe", strings.Repeat("long", 100)} {
		found, err := exec.CommandContext(t.Context(), "bash", "-c", "printf %s "+shellWords([]string{name})).Output()
		if err != nil || string(found) != name {
			t.Errorf("expected %q, found %q, %v", name, found, err)
		}
	}
}

func TestAGroupThatLooksLikeAFlagIsPrintedLast(t *testing.T) {
	const expected = "reset-offsets --topic t:0 --to-offset 5 -b here -- '-billing'"

	if found := (&survey{toFlags: " -b here"}).groupCommand("-billing", kadm.Offset{Topic: "t", At: 5}); found != expected {
		t.Errorf("expected %q, found %q", expected, found)
	}
}
