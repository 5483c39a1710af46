package replay

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/object"
)

// The import has begun in the middle of a segment, whose newest timestamp hides it.
func TestHistoryThatBeginsBesideANewRecordIsFound(t *testing.T) {
	l := newLiving(t)
	l.writeRecent(100)
	l.upload(true)
	l.write(0, nil, 150, 11)
	l.upload(true)
	l.write(0, nil, 12)
	l.upload(true)
	l.snapshot()

	want := []string{"0/21@11", "0/22@12"}
	if got, _ := l.replay(Options{From: Always, To: 50}, nil); !slices.Equal(got, want) {
		t.Errorf("expected %q, found %q", want, got)
	}
}

// One read ends in the middle of the extent in which time goes back, and has had no wanted record.
func TestTheExtentInWhichTimeGoesBackIsReadToItsEnd(t *testing.T) {
	l := newLiving(t)
	l.writeRecent(100)
	l.upload(true)
	l.write(0, make([]byte, readBytes*9/20), 150)
	l.upload(true)
	l.write(0, make([]byte, readBytes*9/20), 60)
	l.write(0, make([]byte, readBytes/5), 11)
	l.upload(true)
	l.snapshot()

	want := []string{"0/22@11"}
	if got, _ := l.replay(Options{From: Always, To: 50}, nil); !slices.Equal(got, want) {
		t.Errorf("expected %q, found %q", want, got)
	}
}

// The history begins right where the partition would have ended.
func TestHistoryAtTheNextOffsetLeavesNothingUnread(t *testing.T) {
	l := newLiving(t)
	for i := range int64(lateBytes >> 20) {
		l.write(0, make([]byte, 1<<20), 100+i)
	}
	l.upload(true)
	l.write(0, nil, 11)
	l.upload(true)
	l.snapshot()

	got, r := l.replay(Options{From: Always, To: 50}, nil)
	if unread := (Several{r}).Unread(); !slices.Equal(got, []string{"0/16@11"}) || unread != 0 {
		t.Errorf("expected the old record and no unread offset, found %q and %d", got, unread)
	}
}

// Else the replay would end well, without the history that the directory may show.
func TestAnOutageDuringTheSearchForHistoryIsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, store := beginBehindFaults(t)
		loseFence(p.p, nil)
		store.SetAway(true)

		p.at = 1
		if err := p.seekBackfill(t.Context()); !errors.Is(err, object.ErrUnavailable) {
			t.Errorf("expected the store's error, found %v", err)
		}
	})
}

// A trim may end in the middle of a batch, which the store still has whole.
func TestTrimmedRecordsOfABatchAreLeftOut(t *testing.T) {
	l := newLiving(t)
	l.write(0, nil, 10, 11, 12)
	l.upload(true)
	l.snapshot()

	topic, err := Find(t.Context(), l.store, "events", time.Time{})
	l.must(err)
	topic.Partitions[0].LogStart = 2

	want := []string{"0/02@12"}
	if got, _ := l.read(topic, Options{From: Always, To: Forever}); !slices.Equal(got, want) {
		t.Errorf("expected %q, found %q", want, got)
	}
}

// The lost segment may have had history, and nothing else would name it.
func TestALostDirectoryBehindTheEndIsNamed(t *testing.T) {
	l := newLiving(t)
	l.writeRecent(100)
	l.upload(true)
	l.write(0, nil, 11)
	lost := l.upload(true)
	l.write(0, nil, 200)
	l.upload(true)
	l.snapshot()

	_, r := l.replay(Options{From: Always, To: 50}, func() {
		_, err := l.store.Delete(t.Context(), []string{lost})
		l.must(err)
	})
	if got := r.Lost(); len(got) != 1 || got[0].From != 20 || got[0].To != 21 {
		t.Errorf("expected the loss of offset 20, found %+v", got)
	}
}
