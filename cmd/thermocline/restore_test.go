package main

import (
	"strings"
	"testing"

	"thermocline/ingest/restore"
)

// A gap is printed and fails the command. Records that were never uploaded are only counted.
func TestRestoreReportsGaps(t *testing.T) {
	r := returning{Partitions: []restore.Returning{{Topic: "t", End: 30}, {Topic: "t", Partition: 1, End: 5, Missing: 2}, {Topic: "t", Partition: 2}}}
	if err := r.incomplete("is restored"); err != nil {
		t.Errorf("without a gap: %v", err)
	}
	r.Gaps = []restore.Gap{{Topic: "t", From: 10, To: 20, Reason: "a segment is missing"}}
	var out strings.Builder
	if err := r.table(&out, false); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"see the gaps below", "2 records since", "nothing", "GAP  t/0 offsets 10 to 19: a segment is missing"} {
		if strings.Count(out.String(), want) != 1 {
			t.Errorf("expected %q once in\n%s", want, out.String())
		}
	}
	if r.incomplete("is restored") == nil {
		t.Error("the exit code is 0")
	}
}
