package mirror

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
)

func TestALineThatWasTypedAheadIsNoAnswerAtATerminal(t *testing.T) {
	for _, atTerminal := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			later, keyboard := io.Pipe()
			entered := awaitLine(t.Context(), io.MultiReader(strings.NewReader("\n\n"), later), atTerminal)

			synctest.Wait()
			if answered := len(entered) > 0; answered == atTerminal {
				t.Fatalf("at a terminal: %v: found that the early line counts: %v", atTerminal, answered)
			}

			if atTerminal {
				_, err := io.WriteString(keyboard, "\n")
				must(t, err)
			}
			must(t, <-entered)
		})
	}
}
