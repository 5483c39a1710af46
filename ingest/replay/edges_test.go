package replay

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/partition"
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

// Newer records of the same keys have been written, and the objects that the replay knew are gone.
func TestCompactionThatOvertakesAReplayIsNamed(t *testing.T) {
	l := newLiving(t)
	l.write(0, nil, 10)
	l.upload(true)
	l.write(0, nil, 11)
	former := l.upload(true)
	l.snapshot()

	later := newLiving(t)
	later.write(0, nil, 10)
	later.upload(true)
	later.write(0, nil, 11)
	later.write(0, nil, 12)
	kept := later.upload(true, 1)
	v, _ := later.set.View(key(0))
	later.do(&partition.MarkCleaned{Partitions: []partition.Cleaned{{Ref: v.Ref, UpTo: 1}}}) // The round has not ended.
	later.snapshot()

	again := func(ctx context.Context) (*Topic, error) { return Find(ctx, later.store, "events", time.Time{}) }
	got, r := l.replay(Options{From: Always, To: Forever, Again: again}, func() {
		_, err := l.store.Delete(t.Context(), []string{former})
		l.must(err)

		body := make([]byte, 1<<16)
		n, err := later.store.GetRange(t.Context(), kept, 0, body)
		l.must(err)
		l.put(strings.TrimPrefix(kept, cluster+"/"), body[:n])
	})

	want := []Lost{{Partition: 0, From: 1, To: 1, Err: errCompacted}}
	if !slices.Equal(got, []string{"0/00@10"}) || !slices.Equal(r.Lost(), want) {
		t.Errorf("expected the first record and %+v, found %q and %+v", want, got, r.Lost())
	}
}
