package accord

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
)

func TestQuestionsGoRoundACutLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type link [2]metadata.ReplicaID
		cut, relays := map[link]bool{}, map[metadata.ReplicaID]*Relay{}
		for _, self := range []metadata.ReplicaID{1, 2, 3} {
			relays[self] = &Relay{
				Others: func() []metadata.ReplicaID { return []metadata.ReplicaID{self%3 + 1, (self+1)%3 + 1} },
				Local:  func(from uint64, q []byte, answer func([]byte)) { answer(fmt.Appendf(nil, "%s %d>%d", q, from, self)) },
				Direct: func(ctx context.Context, to metadata.ReplicaID, q []byte) ([]byte, error) {
					if cut[link{self, to}] {
						<-ctx.Done() // a cut link says nothing
						return nil, ctx.Err()
					}
					answer := make(chan []byte, 1)
					relays[to].Hear(uint64(self), q, func(b []byte) { answer <- b })
					return <-answer, nil
				},
			}
		}
		const direct, round, failure = "q 1>2", "q 3>2", ""
		expect := func(when string, answers ...string) {
			t.Helper()
			for i, want := range answers {
				if got, err := relays[1].Ask(t.Context(), 2, []byte("q")); string(got) != want || (err != nil) != (want == failure) {
					t.Fatalf("%s, question %d: expected %q, found %q, %v", when, i, want, got, err)
				}
				synctest.Wait()
			}
		}
		expect("all links are whole", direct)
		cut[link{1, 2}] = true
		expect("one is cut", failure, round, round)
		<-time.After(relayFor + time.Second)
		expect("it stays cut", round, round)
		clear(cut)
		<-time.After(relayFor + time.Second)
		expect("it is mended", round, direct)
		cut[link{1, 2}], cut[link{3, 2}] = true, true
		expect("the broker is gone", failure, failure)
		cut[link{1, 2}] = false
		expect("it is back", direct)
		for l, echoes := range map[link]bool{{1, 2}: true, {3, 2}: false, {2, 3}: false} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*answerWait)
			if err := relays[l[0]].Echo(ctx, l[1], l[0]); (err == nil) != echoes {
				t.Errorf("an echo for %d from %d, while 3 does not reach 2: %v", l[0], l[1], err)
			}
			cancel()
		}
	})
}

func TestACutLinkIsTriedBesideTheQuestions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mended atomic.Bool
		var tries atomic.Int32
		third := &Relay{Direct: func(context.Context, metadata.ReplicaID, []byte) ([]byte, error) { return []byte("round"), nil }}
		r := &Relay{
			Others: func() []metadata.ReplicaID { return []metadata.ReplicaID{2, 3} },
			Direct: func(ctx context.Context, to metadata.ReplicaID, q []byte) ([]byte, error) {
				answer := make(chan []byte, 1)
				switch {
				case to == 3:
					third.Hear(1, q, func(b []byte) { answer <- b })
				case mended.Load():
					time.AfterFunc(time.Millisecond, func() { answer <- []byte("direct") })
				default:
					tries.Add(1)
				}

				select {
				case b := <-answer:
					return b, nil
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			},
		}
		expect := func(when string, after time.Duration, want string) {
			t.Helper()
			<-time.After(after)
			if got, err := r.Ask(t.Context(), 2, []byte("q")); string(got) != want {
				t.Fatalf("%s: expected %q, found %q, %v", when, want, got, err)
			}
			synctest.Wait()
		}

		expect("the link is cut", 0, "")
		expect("it is tried again", relayFor+time.Second, "round")
		expect("that has failed", answerWait+time.Second, "round")
		if n := tries.Load(); n != 2 {
			t.Errorf("expected two tries of the cut link, found %d", n)
		}

		mended.Store(true)
		expect("it is mended", relayFor, "round")
		expect("the try has outlasted its question", time.Second, "direct")
	})
}
