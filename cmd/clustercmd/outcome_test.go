package clustercmd

import (
	"strings"
	"testing"

	"thermocline/metadata/controller"
)

func TestABalanceClaimsOnlyWhatItHasSeen(t *testing.T) {
	flows := []controller.Flow{{Partitions: 1}}
	unmoved := controller.Report{LoadsKnown: true, Unmoved: true}

	for name, c := range map[string]struct {
		before, after controller.Report
		want          string
	}{
		"nothing helps":       {after: unmoved, want: "No partition was moved"},
		"a growth came first": {before: controller.Report{Moving: flows}, after: unmoved},
		"a quick exchange":    {after: controller.Report{LoadsKnown: true}},
		"an earlier request":  {before: unmoved, want: "The loads"},
		"skipped moves":       {after: controller.Report{Skipped: flows}, want: "Partitions are still uneven"},
		"a new controller":    {after: controller.Report{Planned: flows}, want: "Partitions are still uneven"},
	} {
		var seen outcome
		var out strings.Builder
		seen.add(&c.before, false)
		seen.add(&c.after, true)
		seen.print(&out)

		if said := out.String(); !strings.HasPrefix(said, c.want) || c.want == "" && said != "" {
			t.Errorf("%s: expected %q, found %q", name, c.want, said)
		}
	}
}
