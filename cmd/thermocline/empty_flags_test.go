package main

import "testing"

func TestAnEmptyFlagDoesNotChooseAnotherStoreOrTime(t *testing.T) {
	t.Setenv("THERMOCLINE_STORE_URL", "file://"+t.TempDir())

	for command, flags := range map[string][]string{
		"restore":        {"config", "store", "from", "to"},
		"replay flights": {"store", "as-of", "missing-from"},
	} {
		for _, flag := range flags {
			expectError(t, command+" --"+flag+"=", "--"+flag+" is empty")
		}
	}
}
