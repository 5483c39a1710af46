package main

import (
	"strings"
	"testing"
)

func TestHelpListsEachCommandOnceUnderATask(t *testing.T) {
	help := mustCLI(t, "", "--help")
	if strings.Contains(help, "Additional Commands") {
		t.Errorf("a command has no task:\n%s", help)
	}

	for _, cmd := range root().Commands() {
		if n := strings.Count(help, "\n  "+cmd.Name()+" "); !cmd.Hidden && n != 1 {
			t.Errorf("%s is listed %d times", cmd.Name(), n)
		}
	}
}

func TestHelpRefusesUnknownCommands(t *testing.T) {
	expectError(t, "help nope", `unknown command "nope"`)
	expectError(t, "help topic trin", "did you mean trim")

	expectPrinted(t, "help", "Try it:")
	expectPrinted(t, "help topic", "trim")
	expectPrinted(t, "help topic trim flights", "--before")
	expectPrinted(t, "help completion", "bash")
}

func TestFigures(t *testing.T) {
	got := strings.Join([]string{counted(0, "record"), counted(1, "record"), byteSize(999), byteSize(1500), byteSize(2_000_000_000)}, ", ")
	if got != "0 records, 1 record, 999 B, 1.5 kB, 2.0 GB" {
		t.Errorf("found %s", got)
	}
}
