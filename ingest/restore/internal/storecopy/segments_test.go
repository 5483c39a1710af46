package storecopy

import (
	"slices"
	"testing"

	"thermocline/tiering/format"
)

// listedTail has listed those of the segments that begin at the Raft indexes 11, 21 and 31 which it wants.
func listedTail(floor uint64, skips bool) *tail {
	t := &tail{shard: 1, floor: floor, skips: skips}
	for _, index := range []uint64{11, 21, 31} {
		name := format.Name{Kind: format.KindSegment, Shard: 1, Term: 1, Number: index}
		if t.listed = name.Key(); t.wants(name) {
			t.segments = append(t.segments, &segment{name: name})
		}
	}
	return t
}

// No listing goes back, so a segment before the resumed position is either taken over or never copied.
func TestAResumedListingLeavesNoWantedSegmentOut(t *testing.T) {
	for name, c := range map[string]struct {
		earlier, now *tail
		// want are the segments that are taken over. Without any, the listing must begin anew.
		want []uint64
	}{
		"both want all":     {listedTail(10, false), &tail{floor: 10}, []uint64{11, 21, 31}},
		"both skip as much": {listedTail(20, true), &tail{floor: 20, skips: true}, []uint64{21, 31}},
		"it skips more now": {listedTail(20, true), &tail{floor: 30, skips: true}, []uint64{31}},
		"it skips less now": {listedTail(30, true), &tail{floor: 20, skips: true}, nil},
		"it skips no more":  {listedTail(20, true), &tail{floor: 10}, nil},
	} {
		c.now.resume(c.earlier)

		var found []uint64
		for _, s := range c.now.segments {
			found = append(found, s.name.Number)
		}
		if !slices.Equal(found, c.want) || (c.now.listed == "") != (c.want == nil) {
			t.Errorf("%s: expected the segments %v, found %v, and a listing that goes on after %q", name, c.want, found, c.now.listed)
		}
	}
}

// A restore may have given up the segments that were listed before it.
func TestAListingIsResumedOnlyInTheSameLife(t *testing.T) {
	for owner, want := range map[string]int{"former": 3, "restored": 0} {
		r := &round{
			Copier: &Copier{outdated: reading{owner: "former", tails: map[uint32]*tail{1: listedTail(10, false)}}},
			next:   Point{Owner: owner, Shards: map[uint32]Reach{1: {Index: 10}}},
		}

		if found := len(r.tails()[0].segments); found != want {
			t.Errorf("the %s life: expected %d segments to be taken over, found %d", owner, want, found)
		}
	}
}
