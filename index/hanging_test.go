package index

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/tiering/object"
)

// Else they would still go one after the other, each for the time of a GET.
func TestAllGetsGoOnOnceAnObjectResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const gets = 4
		r := NewReader(hangingStore{}, Options{Connections: 2 * gets})
		defer r.Close()
		r.link.hanging.hung("x", time.Hour)

		entered := make(chan error, gets)
		for range gets {
			go func() {
				conn := r.link.dataConnection()
				defer conn.leave()
				_, err := r.link.awaitTry(t.Context(), conn, "x")
				entered <- err
			}()
		}
		synctest.Wait()
		before := len(entered)

		r.link.hanging.responded("x")
		synctest.Wait()
		if after := len(entered); before != 1 || after != gets {
			t.Errorf("expected 1 GET before the response and %d after it, found %d and %d", gets, before, after)
		}
	})
}

// lateStore answers each GET in full after a delay.
type lateStore struct {
	object.Store
	delay time.Duration
}

func (s lateStore) GetRange(ctx context.Context, key string, _ int64, p []byte) (int, error) {
	select {
	case <-time.After(s.delay):
		return len(p), nil
	case <-ctx.Done():
		return 0, object.NewError("get", key, object.ErrUnavailable, ctx.Err())
	}
}

// More GETs are wanted than there are connections, and each begins later than a GET should end.
func TestAStoreThatBeginsLateIsNotTakenForOneThatHangs(t *testing.T) {
	const connections, readers, getsEach = 4, 8, 20

	for _, delay := range []time.Duration{2500 * time.Millisecond, 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			r := NewReader(lateStore{delay: delay}, Options{Connections: connections})
			defer r.Close()

			var gets errgroup.Group
			for i := range readers {
				gets.Go(func() (err error) {
					for n := 0; n < getsEach && err == nil; n++ {
						err = r.link.get(t.Context(), strconv.Itoa(i), 0, make([]byte, 1), func([]byte) error { return nil })
					}
					return err
				})
			}

			if err := gets.Wait(); err != nil || r.Stats().Failures > 4*readers {
				t.Errorf("delay %v: %d GETs have ended, and %d were given up: %v", delay, r.Stats().Gets, r.Stats().Failures, err)
			}
		})
	}
}

// Objects that have hung for long keep their connections no longer than at first.
func TestManyObjectsThatHangDelayAnotherByOneTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewReader(hangingStore{}, Options{Connections: 4})
		defer r.Close()
		sound := func([]byte) error { return nil }
		for i := range 5 {
			r.spawn(func() { _ = r.link.get(r.life, strconv.Itoa(i)+" hangs", 0, make([]byte, 1), sound) })
		}

		for began := time.Now(); time.Since(began) < 40*time.Second; <-time.After(time.Second / 3) {
			asked := time.Now()
			if err := r.link.get(t.Context(), "x", 0, make([]byte, 1), sound); err != nil || time.Since(asked) > getWithin+turnLook {
				t.Fatalf("after %v, a sound object has taken %v: %v", asked.Sub(began), time.Since(asked), err)
			}
		}
	})
}

// Else the GETs of two objects that hang would take turns in taking all connections.
func TestAnObjectThatHangsIsRememberedBesideAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := hangingObjects{gates: map[string]*gate{}}
		h.hung("long ago", time.Minute)
		h.hung("again", time.Minute)

		<-time.After(2 * time.Minute)
		h.hung("again", time.Minute)
		h.hung("new", time.Minute)

		if h.gates["again"] == nil || h.gates["new"] == nil || h.gates["long ago"] != nil {
			t.Errorf("expected the two objects that have just hung, found %v", h.gates)
		}
	})
}

// Connections are free, so nothing else ends the try, and the others would wait until it times out.
func TestATryThatHangsEndsForAGetOfTheSameObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewReader(hangingStore{}, Options{})
		defer r.Close()
		r.link.hanging.hung("it hangs", time.Hour)

		for range 2 {
			r.spawn(func() { _ = r.link.get(r.life, "it hangs", 0, make([]byte, 1), func([]byte) error { return nil }) })
		}

		<-time.After(getWithin + turnLook)
		if ended := r.Stats().Failures; ended != 1 {
			t.Errorf("expected one try to have ended, found %d", ended)
		}
	})
}
