package replay

import (
	"slices"
	"testing"
)

// writeRecent writes more than lateBytes, with rising timestamps from the given one on.
func (l *living) writeRecent(from int64) {
	for i := range int64(lateBytes>>20 + 4) {
		l.write(0, make([]byte, 1<<20), from+i)
	}
}

func TestHistoryBehindNewerRecordsIsFound(t *testing.T) {
	cases := map[string]struct {
		history []int64
		want    []string
	}{
		"all of it before the end":      {[]int64{5, 11, 12}, []string{"0/21@11", "0/22@12", "0/43@13"}},
		"the span in the middle of it":  {[]int64{5, 11, 70}, []string{"0/21@11", "0/43@13"}},
		"none of it within the span":    {[]int64{60, 61, 70}, []string{"0/43@13"}},
		"without timestamps, and later": {[]int64{-1, -1, -1}, []string{"0/43@13"}},
	}

	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			l := newLiving(t)
			l.writeRecent(100)
			l.upload(true)
			l.write(0, nil, c.history...)
			l.upload(true)
			l.writeRecent(200)
			l.upload(true)
			l.write(0, nil, 13)
			l.upload(true)
			l.snapshot()

			if got, _ := l.replay(Options{From: 10, To: 50}, nil); !slices.Equal(got, c.want) {
				t.Errorf("expected %q, found %q", c.want, got)
			}
		})
	}
}

func TestHistoryOfBefore1970IsFound(t *testing.T) {
	for _, from := range []int64{Always, -100} {
		l := newLiving(t)
		l.writeRecent(100)
		l.upload(true)
		l.write(0, nil, -50)
		l.upload(true)
		l.snapshot()

		if got, _ := l.replay(Options{From: from, To: 50}, nil); !slices.Equal(got, []string{"0/20@-50"}) {
			t.Errorf("from %d: expected the old record, found %q", from, got)
		}
	}
}

func TestRecordsWithoutTimesAreNotSearchedForALaterSpan(t *testing.T) {
	l := newLiving(t)
	l.write(0, nil, 10)
	l.writeRecent(100)
	l.upload(true)
	l.write(0, nil, slices.Repeat([]int64{-1}, 100)...)
	l.upload(true)
	l.snapshot()

	got, r := l.replay(Options{From: 0, To: 50}, nil)
	if unread := (Several{r}).Unread(); len(got) != 1 || unread < 100 {
		t.Errorf("expected one record and at least 100 unread offsets, found %q and %d", got, unread)
	}
}

// The directory does not show an old record that lies between new ones.
func TestWhatIsPassedOverIsCountedOrRead(t *testing.T) {
	l := newLiving(t)
	l.write(0, nil, 10)
	l.writeRecent(100)
	l.write(0, nil, 11, 200)
	l.upload(true)
	l.snapshot()

	got, r := l.replay(Options{From: Always, To: 50}, nil)
	if unread := (Several{r}).Unread(); !slices.Equal(got, []string{"0/00@10"}) || unread < 2 || unread > 6 {
		t.Errorf("expected the first record and a few unread offsets, found %q and %d", got, unread)
	}

	got, r = l.replay(Options{From: Always, To: 50, ScanToEnd: true}, nil)
	if unread := (Several{r}).Unread(); !slices.Equal(got, []string{"0/00@10", "0/21@11"}) || unread != 0 {
		t.Errorf("expected both old records and no unread offset, found %q and %d", got, unread)
	}
}
