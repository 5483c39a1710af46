package storecopy

import (
	"errors"
	"io"
	"strings"
	"testing"

	"thermocline/tiering/format"
)

func TestAHugeEndsObjectIsNotRead(t *testing.T) {
	huge := io.NewSectionReader(strings.NewReader("{}"), 0, 1<<30)
	if err := endsItem("ends").check(huge, 0); !errors.Is(err, format.ErrCorrupt) {
		t.Errorf("expected it to count as damaged, found %v", err)
	}
}
