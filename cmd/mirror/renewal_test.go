package mirror

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAGroupThatHasOnlyHadMembersHereIsRenewed(t *testing.T) {
	m := &mirror{source: holding(t, "source", "a", "b"), target: faked(t, "target", kmsg.DeleteACLs, nil)}
	at := kadm.Offset{Topic: "t", At: 1, LeaderEpoch: -1, Metadata: "theirs"}
	here := at
	here.Metadata = "its consumers'"
	positions := []position{{pair: pairOf(t, m, 2, 2), from: at, to: here}}

	groups := []group{
		{name: "rehearsed", moved: true, positions: positions},
		{name: "running", moved: true, inTarget: true, positions: positions},
	}
	must(t, m.renewCopies(t.Context(), groups))

	renewed := map[string]string{}
	for name, r := range m.target.FetchManyOffsets(t.Context(), "rehearsed", "running") {
		r.Fetched.Each(func(o kadm.OffsetResponse) { renewed[name] = o.Metadata })
	}
	if want := map[string]string{"rehearsed": here.Metadata}; !maps.Equal(renewed, want) {
		t.Errorf("expected %q, found %q", want, renewed)
	}
}
