package main

import (
	"io"
	"strings"
	"testing"
)

func TestAnEmptyFlagGetsAWarning(t *testing.T) {
	// Each line has a mistake, which ends the command before it opens anything.
	for line, flags := range map[string][]string{
		"restore --output=none":        {"config", "store", "from", "to"},
		"replay flights --from=sooner": {"store", "as-of", "missing-from"},
		"promote --sample":             {"config", "store", "old-store"},
	} {
		for _, flag := range flags {
			var said strings.Builder
			cmd := root()
			cmd.SetOut(io.Discard)
			cmd.SetErr(&said)
			cmd.SetArgs(append(strings.Fields(line), "--"+flag+"="))

			err := cmd.ExecuteContext(t.Context())
			if err == nil || strings.Count(said.String(), " is empty") != 1 || !strings.Contains(said.String(), "--"+flag+" is empty") {
				t.Errorf("%s: expected a warning of only --%s, found %q and the error %v", line, flag, &said, err)
			}
		}
	}
}
