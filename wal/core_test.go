package wal

import (
	"errors"
	"syscall"
	"testing"

	"thermocline/wal/vfs"
)

func TestRecordCountsOnlyOnceDurable(t *testing.T) {
	var failure error
	l, _ := open(t, vfs.NewFaulty(vfs.NewMem(1), func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			return failure
		}
		return nil
	}), smallFiles)
	commit(t, l, &Append{Shard: 1, Hard: &HardState{Term: 1}})
	c, s, end := l.core, l.shards[1], l.end
	failure = syscall.EIO
	c.begin(s.hardSize())
	c.g.encode(s, &Append{Hard: &HardState{Term: 2}})
	if err := c.write(0); !errors.Is(err, ErrFailed) || c.usable() == nil {
		t.Errorf("expected a log out of service, found %v", err)
	}
	if s.hard.Term != 1 || c.end != end {
		t.Errorf("expected term 1 and the end at %d, found %d and %d", end, s.hard.Term, c.end)
	}
}

func TestCommitterWithoutRoomRefusesTheGeneration(t *testing.T) {
	l, _ := open(t, vfs.NewMem(1), smallFiles)
	asked := 0
	c := committer{core: l.core, makeRoom: func(int64, bool) error { asked++; return ErrFull }}
	for _, a := range []*Append{{Entries: []Entry{entry(1, 1, "x")}}, {Hard: &HardState{Term: 1}}} {
		var answers []error
		a.Generation, a.Done = 7, func(err error) { answers = append(answers, err) }
		if n, _ := c.commitSome([]*Append{a}); n != 1 || len(answers) != 1 || !errors.Is(answers[0], ErrFull) {
			t.Errorf("expected one refusal, found %v", answers)
		}
	}
	if asked != 1 || len(c.batch) > 0 || c.shards[0].inGroup {
		t.Errorf("room was asked for %d times, and %d appends are left", asked, len(c.batch))
	}
}
