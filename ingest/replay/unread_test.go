package replay

import (
	"slices"
	"testing"
)

// The jump to the history passes over an old record that lies between new ones.
func TestOffsetsOnTheWayToHistoryCountAsUnread(t *testing.T) {
	l := newLiving(t)
	l.writeRecent(100)
	l.write(0, nil, 11, 200)
	l.upload(true)
	l.write(0, nil, 201)
	l.upload(true)
	l.write(0, nil, 12)
	l.upload(true)
	l.snapshot()

	got, r := l.replay(Options{From: Always, To: 50}, nil)
	if unread := (Several{r}).Unread(); !slices.Equal(got, []string{"0/23@12"}) || unread < 2 || unread > 6 {
		t.Errorf("expected the last record and a few unread offsets, found %q and %d", got, unread)
	}
}

func TestUnreadOffsetsOfAllTopicsAreCounted(t *testing.T) {
	run := Several{{}, {}, {}}
	run[0].unread.Store(3)
	run[1].unread.Store(4)

	if unread := run.Unread(); unread != 7 {
		t.Errorf("expected 7 unread offsets, found %d", unread)
	}
}

// The fence lists all older segments, and any of them may have had history.
func TestALostFenceDoesNotEndTheSearchForHistory(t *testing.T) {
	p, _ := beginBehindFaults(t)
	loseFence(p.p, nil)
	p.at, p.late = 1, lateBytes

	if err := p.seekBackfill(t.Context()); err != nil || !p.more() || p.at != 1 {
		t.Errorf("expected the reads to go on at offset 1, found %v at offset %d, and the error %v", p.more(), p.at, err)
	}
}
