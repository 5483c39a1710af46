package archive

import (
	"slices"
	"testing"
	"time"
)

// A cut a minute, for weeks: those of the window stay, fewer the older they are, so that a
// moment of the past is met to a sixteenth of its age.
func TestWindowIsThinnedOut(t *testing.T) {
	const window, exact = 7 * 24 * time.Hour, time.Hour
	var stored []int64
	most := 0
	for minute := range 3 * 7 * 24 * 60 {
		now := (time.Duration(minute) * time.Minute).Milliseconds()
		stored = append(stored, now)
		over := expired(stored, stored, 0, window, exact)
		slices.Reverse(over)
		for _, i := range over {
			if i == len(stored)-1 {
				t.Fatal("the newest cut would go")
			}
			stored = slices.Delete(stored, i, i+1)
		}
		most = max(most, len(stored))
		for i := 1; i < len(stored); i++ {
			gap, age := stored[i]-stored[i-1], now-stored[i-1]
			if gap > time.Minute.Milliseconds() && gap > age/thinner+time.Minute.Milliseconds() {
				t.Fatalf("minute %d: %v without a cut, %v ago", minute, time.Duration(gap)*time.Millisecond, time.Duration(age)*time.Millisecond)
			}
		}
		if oldest := now - stored[0]; minute > 8*24*60 && oldest < window.Milliseconds() {
			t.Fatalf("the oldest cut is %v old", time.Duration(oldest)*time.Millisecond)
		}
	}
	if most > 250 {
		t.Errorf("%d cuts at a time", most)
	}
	two := []int64{0, 1000}
	if over := expired(two, two, 59*time.Minute, time.Hour, time.Hour); over != nil {
		t.Errorf("%v is over although the next one is in the window", over)
	}
	if over := expired(two, two, 61*time.Minute, time.Hour, time.Hour); !slices.Equal(over, []int{0}) {
		t.Errorf("expected the first to be over, found %v", over)
	}
}

// How old a state is, is never told too low, and nearly right, however long nothing is
// stored.
func TestProgress(t *testing.T) {
	var p progress
	const last = 10_000
	at := func(i uint64) time.Time { return time.Unix(int64(i), 0) }
	for i := uint64(1); i <= last; i++ {
		p.see(i, at(i))
		p.see(i, at(i+1))
	}
	if len(p.marks) > marksMax {
		t.Fatalf("%d marks", len(p.marks))
	}
	for i := uint64(0); i < last; i++ {
		since, behind := p.since(i)
		if told, age := at(last).Sub(since), at(last).Sub(at(i+1)); !behind || told < age || told > age+at(last).Sub(at(0))/(marksMax/4) {
			t.Fatalf("newer than %d for %v, told %v, %v", i, age, told, behind)
		}
	}
	if _, behind := p.since(last); behind {
		t.Error("nothing came after the last one")
	}
	p.forget(last - 1)
	if since, behind := p.since(0); !behind || since.Before(at(last-last/marksMax*4)) {
		t.Errorf("what a cut has is still told: since %v", since)
	}
}

// They would keep all that they refer to, erased records too, until that time has come.
func TestCutsFromAClockThatWasAheadExpire(t *testing.T) {
	year := (365 * 24 * time.Hour).Milliseconds()
	stored := []int64{0, year, year + 1000, 3000}

	if over := expired(stored, stored, 59*time.Minute, time.Hour, time.Hour); over != nil {
		t.Errorf("expected all to stay for an hour, found %v over", over)
	}
	if over := expired(stored, stored, 61*time.Minute, time.Hour, time.Hour); !slices.Equal(over, []int{0, 1, 2}) {
		t.Errorf("expected all but the newest to be over, found %v", over)
	}
}

func TestACutFromAClockThatWasBehindDoesNotAgeTheEarlierOnes(t *testing.T) {
	day := (24 * time.Hour).Milliseconds()
	stored := []int64{day, day + 1000, day + 2000, 0, day + 4000}

	if over := expired(stored, stored, 0, time.Hour, time.Hour); slices.Contains(over, 0) || slices.Contains(over, 1) {
		t.Errorf("expected the first two to stay, found %v over", over)
	}
}
