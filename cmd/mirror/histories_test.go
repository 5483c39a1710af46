package mirror

import (
	"errors"
	"fmt"
	"slices"
	"testing"
)

// A history is what happens to a group that reads two topics. It is judged by its offset in the second one.

// none is the offset of a group that has no offset.
const none = -1

// action is one thing that a group does.
type action string

const (
	rests          action = "rests"
	goesOn         action = "goesOnInSource"
	goesBack       action = "goesBackInSource"
	losesOffset    action = "losesOffsetInSource"
	isDeleted      action = "isDeletedInSource"
	readsOnHere    action = "readsOnHere"
	isSetBackHere  action = "isSetBackHere"
	readsFirstHere action = "readsFirstHere"
)

var actions = []action{rests, goesOn, goesBack, losesOffset, isDeleted, readsOnHere, isSetBackHere, readsFirstHere}

// members tells whether a group has joined in the target, for the first topic.
type members string

const (
	noMembers     members = "noMembers"
	formerMembers members = "formerMembers"
	liveMembers   members = "liveMembers"
)

// history is a group, with the offsets that the manual gives it.
type history struct {
	name    string
	members members
	actions []action
	// there and here are its offsets in both clusters, seen is the source's when it was last copied.
	there, here, seen int64
	// readOn tells that it has read on in the target, in a topic that had not been cut over to the end.
	readOn bool

	member member
}

// allHistories returns those with so many actions.
func allHistories(prefix string, length int) (all []*history) {
	for _, m := range []members{noMembers, formerMembers, liveMembers} {
		for _, at := range []int64{none, firstOffset} {
			all = append(all, &history{name: fmt.Sprint(prefix, m, ".", at), members: m, there: at, here: none, seen: none})
		}
	}

	for range length {
		var longer []*history
		for _, h := range all {
			for _, a := range actions {
				next := *h
				next.name += "." + string(a)
				next.actions = append(slices.Clone(h.actions), a)
				longer = append(longer, &next)
			}
		}
		all = longer
	}
	return all
}

// follow is what "Groups" in docs/moving-in.md says of a round.
func (h *history) follow() {
	if h.there == none {
		return
	}

	keepsItsOwn := h.here != none && h.there == h.seen
	isAhead := h.here > h.seen && h.here > h.there
	if !keepsItsOwn && !isAhead {
		h.here, h.seen = h.there, h.there
	}
}

// judge fails unless the offset after a cut-over is the one that the group should get.
func (h *history) judge(found int64) error {
	h.follow()

	isOwn := h.here != h.seen || h.readOn
	if h.there == none && !isOwn {
		h.here = none
	}

	if found != h.here {
		return fmt.Errorf("%s: expected offset %d, found %d", h.name, h.here, found)
	}
	return nil
}

// act does it in the clusters, and in the history. Steps differ in size, so that two never cancel out.
func (s *sweep) act(h *history, turn int) error {
	step := func(from, by int64) int64 {
		if from == none {
			from = firstOffset
		}
		return from + by + int64(turn)
	}

	switch h.actions[turn] {
	case goesOn:
		h.there = step(h.there, 40)
		return s.commitThere(h, s.second, h.there)
	case goesBack:
		h.there = step(h.there, -30)
		return s.commitThere(h, s.second, h.there)
	case losesOffset:
		h.there = none
		return s.deleteOffset(s.source, h, s.second)
	case isDeleted:
		h.there = none
		return s.deleteGroup(h)
	case readsOnHere:
		h.here = step(h.here, 10)
		return s.commitHere(h, s.second, h.here)
	case isSetBackHere:
		h.here = step(h.here, -20)
		return s.commitHere(h, s.second, h.here)
	case readsFirstHere:
		h.readOn = h.readOn || !s.firstMoved
		return s.commitHere(h, s.first, step(firstOffset, 10))
	}
	return nil
}

// event is what the operator does before a turn of the groups.
type event string

const (
	pause          event = "pause"
	once           event = "once"
	cutOverFirst   event = "cutOverFirst"
	stoppedCutOver event = "stoppedCutOver"
)

func (s *sweep) happen(e event) {
	switch e {
	case once:
		s.once()
	case cutOverFirst:
		s.cutOver(s.first)
		s.firstMoved = true
	case stoppedCutOver:
		s.openSecond()
	}
}

func TestEachShortHistoryOfAGroupEndsAtItsOffset(t *testing.T) {
	for _, turns := range [][][]event{
		{{pause}, {pause}},
		{{pause}, {once}},
		{{pause}, {cutOverFirst}},
		{{pause}, {stoppedCutOver}},
		{{cutOverFirst}, {once}},
		{{cutOverFirst}, {stoppedCutOver}},
		{{stoppedCutOver}, {pause}},
		{{cutOverFirst, stoppedCutOver}, {pause}},
	} {
		t.Run(fmt.Sprint(turns), func(t *testing.T) {
			t.Parallel()
			newSweep(t, startBroker(t), startBroker(t), "", len(turns)).play(turns)
		})
	}
}

func (s *sweep) play(turns [][]event) {
	for turn, events := range turns {
		for _, e := range events {
			s.happen(e)
		}
		s.each(func(h *history) error { return s.act(h, turn) })
	}
	s.cutOver(s.prefix + ".*")

	var wrong []error
	for _, h := range s.histories {
		wrong = append(wrong, h.judge(s.offsetHere(h)))
	}
	must(s.t, errors.Join(wrong...))
}
