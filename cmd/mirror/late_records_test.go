package mirror

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata/settings"
	"thermocline/wal/batch"
)

// cutOverBy is a target that gives this time for the cut-over of each topic.
func cutOverBy(t *testing.T, unixMilli string) *cluster {
	return faked(t, "target", kmsg.DescribeConfigs, func(kmsg.Request) kmsg.Response {
		configs := []kmsg.DescribeConfigsResponseResourceConfig{{Name: settings.MirrorEnded, Value: &unixMilli}}
		return &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{{Configs: configs}}}
	})
}

// The source ends at 100, and its records have the timestamp 1000. The target has deleted all of them.
func TestOnlyARecordThatIsDatedAfterAKnownCutOverIsLate(t *testing.T) {
	for name, c := range map[string]struct {
		last    batch.Batch
		cutOver string
		late    bool
	}{
		"after the cut-over":    {batchAt(99, 0, "last"), "999", true},
		"before it":             {batchAt(99, 0, "last"), "1001", false},
		"brokers of 0.3.0":      {batchAt(99, 0, "last"), "0", false},
		"removed by compaction": {batch.Gap(99, 100, 0), "999", false},
	} {
		p := &movedPair{from: log{topic: "t", end: 100}, to: log{topic: "t", start: 200, end: 200}}

		late, err := p.endsLate(t.Context(), serving(t, c.last), cutOverBy(t, c.cutOver))
		if late != c.late || p.unproven == c.late || err != nil {
			t.Errorf("%s: expected late = %v or else a warning, found %v, %v and %v", name, c.late, late, p.unproven, err)
		}
	}
}

// The source has the offsets 50 to 99. The target has deleted those, and its own up to 199.
func TestOnlyRecordsThatTheSourceStillHasAreNamedAsUnread(t *testing.T) {
	pairs := movedPairs{"t": {0: {from: log{start: 50, end: 100}, to: log{start: 200, end: 200}}}}

	for at, expected := range map[int64]string{10: "50 to 99", 70: "70 to 99", 100: ""} {
		var said string
		if first, end := (&movedGroup{}).deletedHere(kadm.Offset{Topic: "t", At: at}, pairs); first < end {
			said = fmt.Sprintf("%d to %d", first, end-1)
		}

		if said != expected {
			t.Errorf("from offset %d: expected %q, found %q", at, expected, said)
		}
	}
}
