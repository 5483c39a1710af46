package main

import (
	"strings"
	"testing"

	"thermocline/ingest/restore"
)

// A deletion that is repeated also takes a value that its key has got since.
func TestTheAdviceForExpiredTombstonesSparesNewerValues(t *testing.T) {
	var out strings.Builder
	leftBehind{Remainder: restore.Remainder{Compactions: []string{"topic t, partition 0, offsets 4 to 20"}}}.printUndone(&out)

	for _, want := range []string{"before you publish an export", "Leave out keys that were written here since the promotion"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("expected %q in\n%s", want, out.String())
		}
	}
}

func TestWhatAFailoverHasBroughtBackIsPrinted(t *testing.T) {
	for want, remainder := range map[string]restore.Remainder{
		"BACK here, and gone at the old site: table t":             {RowsBack: []string{"table t"}},
		"UNCOMPACTED here, and compacted at the old site: topic t": {Uncompacted: []string{"topic t"}},
		"cleanup.policy includes compact":                          {Uncompacted: []string{"topic t"}},
	} {
		var out strings.Builder
		leftBehind{Remainder: remainder}.printUndone(&out)

		if !strings.Contains(out.String(), want) {
			t.Errorf("expected %q in\n%s", want, out.String())
		}
	}
}

func TestWhatThePromotedSiteHasDeletedIsPrinted(t *testing.T) {
	var out strings.Builder
	if err := (leftBehind{Complete: true, Remainder: restore.Remainder{Deleted: []string{"table t"}}}).table(&out); err != nil {
		t.Fatal(err)
	}

	for _, want := range []string{"lacks, but for those that were deleted here", "DELETED here, and still at the old site: records of table t", "table export"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("expected %q in\n%s", want, out.String())
		}
	}
}

func TestARetentionThatWasRaisedAtTheOldSiteIsPrinted(t *testing.T) {
	const raised = "topic t, by retention.ms"

	var out strings.Builder
	if err := (leftBehind{Complete: true, Remainder: restore.Remainder{Retentions: []string{raised}}}).table(&out); err != nil {
		t.Fatal(err)
	}

	if said := out.String(); !strings.Contains(said, raised) || !strings.Contains(said, "thermocline replay") || strings.Contains(said, "has no record") {
		t.Errorf("expected the topic and how to export it, found\n%s", said)
	}
}

// The promoted site has deleted records by the retention that the old one has raised.
func TestADeletionDoesNotHideWhatOnlyTheOldSiteHas(t *testing.T) {
	remainder := restore.Remainder{Retentions: []string{"topic t, by retention.ms"}, Deleted: []string{"topic t"}}

	var out strings.Builder
	if err := (leftBehind{Complete: true, Remainder: remainder}).table(&out); err != nil {
		t.Fatal(err)
	}

	if said := out.String(); strings.Contains(said, "has no record") || !strings.Contains(said, "--isolation read-committed") {
		t.Errorf("expected only how to export the committed records, found\n%s", said)
	}
}
