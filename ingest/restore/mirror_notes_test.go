package restore

import (
	"slices"
	"testing"
	"time"

	"thermocline/ingest/group"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// Nothing is lost, so the difference is a user's act: the mirror must not undo it.
func TestAClusterThatHasClosedKeepsAllNotesOfAMirror(t *testing.T) {
	const note, token = metadata.MirrorNotesPrefix + "moved", 7

	f := newFormer(t)
	f.write(f.topic(inputs, 1), 0, 800)
	f.commitIn(1, map[string]int64{"moved": 700})
	f.commitIn(2, map[string]int64{note: 100})
	for id := range f.shards {
		f.do(id, &partition.Close{Token: token})
		f.upload(id, true, false)
	}
	f.cut()

	p, err := Look(t.Context(), Options{Store: f.store, Say: t.Logf, closedFor: token})
	f.must(err)
	f.must(p.notClosed)

	kept := false
	eachPosition(p.states(), func(at group.Position) bool {
		kept = kept || at.Group == note
		return false
	})
	if !kept {
		t.Error("expected the note, found none")
	}
}

func TestAMirrorsNotesAreNotNamedAmongTheApplications(t *testing.T) {
	f := newFormer(t)
	f.write(f.topic(inputs, 1), 0, 800)
	f.upload(1, true, false)
	f.upload(2, true, false)
	f.commitIn(1, map[string]int64{"copied": 100, metadata.MirrorNotesPrefix + "copied": 100})
	f.cut()

	if found := groupsActiveAfter(looked(t, f.store, time.Time{}), 0); !slices.Equal(found, []string{"copied"}) {
		t.Errorf("expected only the group itself, found %q", found)
	}
}
