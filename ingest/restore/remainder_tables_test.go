package restore

import (
	"slices"
	"testing"

	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
)

func TestRowsThatOnlyTheOldTableHasAreNamed(t *testing.T) {
	topic := &metadata.Topic{Name: "t", ID: metadata.TopicID{1}}
	table := func(start, next, logStart, retentionMs int64) keptTable {
		v := &tables.Version{}
		v.Start, v.Next, v.RetentionMs = []int64{start}, []int64{next}, retentionMs
		return keptTable{topic: topic, version: v, logStarts: []int64{logStart}}
	}
	const forever, day = -1, 86_400_000
	whole := table(0, 500, 400, forever)

	for name, c := range map[string]struct {
		got           End
		old, promoted keptTable
		want          string
	}{
		"nothing":                      {End{Offset: 500}, whole, whole, ""},
		"the old topic still has them": {End{Offset: 500}, table(0, 900, 500, forever), whole, ""},
		"expired from the old topic":   {End{Offset: 500}, table(0, 900, 800, forever), whole, "500 to 799"},
		"the copy had lost some":       {End{Offset: 500, First: 400}, whole, whole, "0 to 399"},
		"the table is lost":            {End{Offset: 500}, whole, keptTable{topic: topic, logStarts: []int64{400}}, "0 to 399"},
		"it has begun anew":            {End{Offset: 500}, whole, table(450, 600, 550, forever), "0 to 449"},
		"its newest version is lost":   {End{Offset: 500}, whole, table(0, 200, 400, day), "0 to 399"},
		"its own retention":            {End{Offset: 500}, whole, table(300, 600, 550, day), ""},
	} {
		var want []string
		if c.want != "" {
			want = []string{"table t, partition 0, offsets " + c.want}
		}

		ends := &Ends{Topics: map[string][]End{topic.ID.String(): {c.got}}}
		if got := rowsLeftBehind(ends, []keptTable{c.old}, []keptTable{c.promoted}); !slices.Equal(got, want) {
			t.Errorf("%s: expected %q, found %q", name, want, got)
		}
	}
}
