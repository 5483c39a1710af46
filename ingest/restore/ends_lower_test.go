package restore

import "testing"

// Otherwise all of the old site's records would be said to be missing, and an export would bring them a second time.
func TestALaterRestoreLeavesUnknownEndsUnknown(t *testing.T) {
	f := newFormer(t)
	recorded := &Ends{V: endsVersion, Topics: map[string][]End{"t": {{}}}, Hidden: true, owner: "old"}
	f.must(recorded.write(t.Context(), f.store, cluster))

	ends := &Ends{V: endsVersion, Topics: map[string][]End{"t": {{Offset: 500}}}, owner: "old"}
	f.must(ends.stayBelowRecorded(t.Context(), f.store, cluster))
	if !ends.Unknown() || ends.Topics["t"][0].Offset != 0 {
		t.Errorf("expected an unknown end of 0, found %+v", ends)
	}
}
