package vfs

import (
	"testing"
	"time"
)

func TestBell(t *testing.T) {
	for name, fs := range map[string]FS{"real": OS(t.TempDir()), "in memory": NewMem(1)} {
		t.Run(name, func(t *testing.T) {
			b, echo := NewBell(fs), NewBell(fs)
			defer echo.Close()
			b.Ring()
			b.Ring()
			if !b.Wait(time.Now().Add(-time.Hour)) && !b.Wait(time.Time{}) {
				t.Error("a ring before the wait was lost")
			}
			if b.Wait(time.Now().Add(time.Millisecond)) {
				t.Error("two rings before one wait were heard twice")
			}
			// Each side rings while the other one goes to sleep, so a lost ring would stop both.
			const rounds = 20000
			done := make(chan struct{})
			go func() {
				defer close(done)
				for range rounds {
					echo.Wait(time.Time{})
					b.Ring()
				}
			}()
			for i := range rounds {
				if echo.Ring(); !b.Wait(time.Now().Add(time.Minute)) {
					t.Fatalf("ring %d was lost", i)
				}
			}
			<-done
			b.Close()
			b.Ring()
		})
	}
}

func TestBellLeavesAPollerThatIsLate(t *testing.T) {
	b := NewBell(OS(t.TempDir()))
	defer b.Close()
	polled := b.event != nil
	b.heard = func(uintptr) bool { // The ring comes, and is seen a minute later.
		b.awaitInPoller(0)
		b.made = b.made.Add(-time.Minute)
		b.Ring()
		b.made = b.made.Add(-time.Minute)
		return true
	}
	if !polled {
		b.Ring()
	}
	b.Wait(time.Time{})
	if left := b.pollFrom > 0; left != polled {
		t.Errorf("waited in the poller: %v, left it: %v", polled, left)
	}
}
