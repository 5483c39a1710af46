package storecopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/wal/sleep"
)

const (
	movedCluster = "c"
	testLimit    = 10 * time.Second
	writeEvery   = 300 * time.Millisecond
	// writeTakes is how long a broker's request is under way. It is longer than the mover's last round.
	writeTakes = 400 * time.Millisecond
)

var quiet = slog.New(slog.DiscardHandler)

// moveScene is two stores, and brokers that write, replace and delete objects through real Followers.
type moveScene struct {
	t         *testing.T
	old, next *memory.Store
	meta      metadata.Store

	mu      sync.Mutex
	brokers []*testBroker // nil for one that is down
	// expected has what was acknowledged: a key's content, or "" if it is deleted.
	expected map[string]string
	written  int
	faults   []string
}

type testBroker struct {
	follower *marker.Follower
	store    object.Store
	stop     func()
}

func inMoveScene(t *testing.T, run func(s *moveScene)) {
	synctest.Test(t, func(t *testing.T) {
		s := &moveScene{
			t: t, old: memory.New(memory.Options{}), next: memory.New(memory.Options{}), meta: metadatamemory.New(),
			brokers: make([]*testBroker, 2), expected: map[string]string{},
		}
		s.must(s.startMarker(s.old))

		defer func() {
			for i := range s.brokers {
				s.stop(i)
			}
		}()
		for i := range s.brokers {
			s.start(i)
		}
		sleep.For(t.Context(), time.Second)
		run(s)
	})
}

func (s *moveScene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// startMarker is the check of a broker that has only this store.
func (s *moveScene) startMarker(store object.Store) error {
	m := marker.New(store, s.meta, movedCluster, quiet)
	return errors.Join(m.Start(s.t.Context()), m.Doubt())
}

// slowPuts lets a PUT arrive late, so that one is under way when a pause begins.
type slowPuts struct{ object.Store }

func (s slowPuts) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if strings.HasPrefix(key, movedCluster+"/") && !sleep.For(ctx, writeTakes) {
		return object.NewError("put", key, object.ErrUnavailable, ctx.Err())
	}
	return s.Store.Put(ctx, key, body, o)
}

func (s *moveScene) start(i int) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var work sync.WaitGroup
	b := &testBroker{stop: func() { cancel(); work.Wait() }}
	b.follower = marker.NewFollower(marker.FollowerOptions{Old: s.old, Next: s.next, Logger: quiet})
	b.store = b.follower.Store(slowPuts{s.old}, slowPuts{s.next})

	work.Go(func() { b.follower.Run(ctx) })
	work.Go(func() {
		for sleep.For(ctx, writeEvery) {
			s.work(ctx, b.store, i)
		}
	})

	s.mu.Lock()
	defer s.mu.Unlock()
	s.brokers[i] = b
}

func (s *moveScene) stop(i int) {
	s.mu.Lock()
	b := s.brokers[i]
	s.brokers[i] = nil
	s.mu.Unlock()

	if b != nil {
		b.stop()
	}
}

// work adds a segment, replaces the broker's progress, and deletes every other segment.
func (s *moveScene) work(ctx context.Context, store object.Store, broker int) {
	s.mu.Lock()
	s.written++
	n := s.written
	s.mu.Unlock()

	change := func(key, content string) {
		var err error
		if content == "" {
			_, err = store.Delete(ctx, []string{key})
		} else {
			err = store.Put(ctx, key, strings.NewReader(content), object.PutOptions{CRC32C: object.CRC32C([]byte(content))})
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		if err == nil {
			s.expected[key] = content
		} else if ctx.Err() == nil {
			s.faults = append(s.faults, err.Error())
		}
	}

	segment, content := fmt.Sprintf("%s/segments/%06d", movedCluster, n), fmt.Sprintf("%06d", n)
	change(segment, content)
	change(fmt.Sprintf("%s/progress/%d.json", movedCluster, broker), content)
	if n%2 == 0 {
		change(segment, "")
	}
}

func (s *moveScene) positions(context.Context, string) (map[string]*marker.Position, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	positions := map[string]*marker.Position{}
	for i, b := range s.brokers {
		if b == nil {
			return nil, fmt.Errorf("broker %d is away", i)
		}
		positions[fmt.Sprint("broker ", i)] = b.follower.Position()
	}
	return positions, nil
}

// options are those of a run whose requests to both stores pass a hook, which is told their number.
func (s *moveScene) options(hook func(n int64, op faulty.Op) error) MoveOptions {
	from, to := faulty.New(s.old, 1), faulty.New(s.next, 1)
	if hook != nil {
		var requests atomic.Int64
		both := func(op faulty.Op) error { return hook(requests.Add(1), op) }
		from.SetHook(both)
		to.SetHook(both)
	}
	return MoveOptions{Options: Options{From: from, To: to, Parallel: 1}, PauseLimit: testLimit, Brokers: s.positions}
}

func (s *moveScene) move(o MoveOptions) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*testLimit)
	defer cancel()
	_, err := NewMover(o).Move(ctx)
	return err
}

// checkWrites fails unless every broker gets a write through within the pause limit.
func (s *moveScene) checkWrites() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), testLimit+5*time.Second)
	defer cancel()

	for _, b := range s.brokers {
		_, err := b.store.Delete(ctx, []string{"nothing"})
		s.must(err)
	}
}

// differences stops the brokers, and compares a store with what they were told.
func (s *moveScene) differences(store object.Store) []string {
	for i := range s.brokers {
		s.stop(i)
	}

	found := s.faults
	for key, content := range s.expected {
		body := make([]byte, len(content)+1)
		n, err := store.GetRange(s.t.Context(), key, 0, body)
		if !bytes.Equal(body[:n], []byte(content)) || (content == "") != errors.Is(err, object.ErrNotFound) {
			found = append(found, fmt.Sprintf("%s: expected %q, found %q (%v)", key, content, body[:n], err))
		}
	}
	return found
}

func (s *moveScene) checkMoved() {
	s.t.Helper()
	sleep.For(s.t.Context(), 2*time.Second)

	if found := s.differences(s.next); len(found) > 0 {
		s.t.Fatalf("the new store is not what the brokers have written: %q", found)
	}
	if err := s.startMarker(s.old); !errors.Is(err, marker.ErrMoved) {
		s.t.Fatalf("expected a broker with the old store.url to be refused, found %v", err)
	}
	s.must(s.startMarker(s.next))
}

// atEachRequest runs a scene for the first request of a move, the second, and so on, until one has not got so far.
func atEachRequest(t *testing.T, run func(s *moveScene, at int64) (reached bool)) {
	const requestsMin = 30

	at := int64(0)
	for reached := true; reached && !t.Failed(); {
		at++
		inMoveScene(t, func(s *moveScene) { reached = run(s, at) })
	}
	if t.Failed() || at < requestsMin {
		t.Fatalf("this was at request %d", at)
	}
}

// The command dies before a request, or after the store has carried it out. The brokers go on, and the next run finishes.
func TestAMoveIsCutOffAtEveryRequest(t *testing.T) {
	for name, last := range map[string]error{"before": faulty.ErrAway, "after": faulty.ErrUnclear} {
		t.Run(name, func(t *testing.T) {
			atEachRequest(t, func(s *moveScene, at int64) bool {
				killed := s.options(func(n int64, _ faulty.Op) error {
					if n == at {
						return last
					} else if n > at {
						return faulty.ErrAway
					}
					return nil
				})
				if s.move(killed) == nil {
					s.checkMoved()
					return false
				}

				// Else the next run meets the pause.
				if at%2 == 0 == (name == "before") {
					s.checkWrites()
				}
				s.must(s.move(s.options(nil)))
				s.checkMoved()
				return true
			})
		})
	}
}

func TestABrokerRestartsAtEveryRequestOfAMove(t *testing.T) {
	atEachRequest(t, func(s *moveScene, at int64) (reached bool) {
		var restart sync.WaitGroup
		s.must(s.move(s.options(func(n int64, _ faulty.Op) error {
			if n == at {
				reached = true
				s.stop(0)
				restart.Go(func() {
					sleep.For(s.t.Context(), time.Duration(at%3)*testLimit*3/4)
					s.start(0)
				})
			}
			return nil
		})))

		restart.Wait()
		s.checkMoved()
		return reached
	})
}

// A run is suspended, another one moves the cluster, and the first goes on. It must delete and replace
// nothing in the new store. A PUT that was under way may leave an orphan, which a scrub removes.
func TestARunThatWasOvertakenDoesNoHarm(t *testing.T) {
	atEachRequest(t, func(s *moveScene, at int64) (reached bool) {
		var second error
		var underWay string
		_ = s.move(s.options(func(n int64, op faulty.Op) error {
			if n == at {
				reached, underWay = true, op.Key
				second = s.move(s.options(nil))
				sleep.For(s.t.Context(), testLimit)
			}
			return nil
		}))

		s.must(second)
		s.mu.Lock()
		if s.expected[underWay] == "" {
			delete(s.expected, underWay)
		}
		s.mu.Unlock()
		s.checkMoved()
		return reached
	})
}

// The planted bug: the last round does not wait for the brokers to pause.
func TestAMoveThatDoesNotWaitIsFound(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		o := s.options(nil)
		o.Brokers = func(ctx context.Context, cluster string) (map[string]*marker.Position, error) {
			positions, err := s.positions(ctx, cluster)
			for _, p := range positions {
				p.Paused = 1
			}
			return positions, err
		}

		s.must(s.move(o))
		if len(s.differences(s.next)) == 0 {
			s.t.Fatal("nothing was lost")
		}
	})
}

// killInPause leaves the old store paused, with the marker in the new one.
func (s *moveScene) killInPause() {
	var dead atomic.Bool // A listing runs beside the copies.
	err := s.move(s.options(func(_ int64, op faulty.Op) error {
		if dead.Load() {
			return faulty.ErrAway
		}
		if op.Kind == object.OpPut && op.Key == "cluster.json" && s.brokers[0].follower.Pausing() {
			dead.Store(true)
		}
		return nil
	}))
	if err == nil || !s.brokers[0].follower.Pausing() {
		s.t.Fatalf("expected a move that is cut off in its pause, found %v", err)
	}
}

func TestAMoveIsGivenUp(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		s.killInPause()
		if err := s.startMarker(s.old); !errors.Is(err, object.ErrUnavailable) {
			s.t.Errorf("expected a broker without store.next.url to leave a paused store alone, found %v", err)
		}
		if err := s.startMarker(s.next); !errors.Is(err, marker.ErrOtherStore) {
			s.t.Errorf("expected a broker to refuse the store of a move that has not ended, found %v", err)
		}

		s.must(GiveUp(s.t.Context(), s.old))
		s.must(s.startMarker(s.old))
		s.checkWrites()
		if found := s.differences(s.old); len(found) > 0 {
			s.t.Errorf("the old store is not what the brokers have written: %q", found)
		}
	})
}

// Whoever has given up empties the new store.
func TestAMoveIsNotGivenUpOnTheWordOfAnEmptyStore(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		s.must(s.move(s.options(nil)))

		if err := GiveUp(s.t.Context(), memory.New(memory.Options{})); err == nil || !strings.Contains(err.Error(), "Keep both stores") {
			s.t.Errorf("expected a refusal while the old store shows nothing, found %v", err)
		}
		if err := GiveUp(s.t.Context(), listingNothing{s.old}); !errors.Is(err, marker.ErrMoved) {
			s.t.Errorf("expected the old store's marker to tell of the move, found %v", err)
		}
	})
}

func TestAMoveThatStillRunsEndsWhenItIsGivenUp(t *testing.T) {
	for at, ended := int64(2), false; !ended; at += 3 {
		inMoveScene(t, func(s *moveScene) {
			var givenUp atomic.Bool
			err := s.move(s.options(func(n int64, _ faulty.Op) error {
				if n == at {
					givenUp.Store(GiveUp(s.t.Context(), s.old) == nil)
				}
				return nil
			}))

			if ended = !givenUp.Load(); ended {
				s.must(err)
				return
			}
			if err == nil || s.startMarker(s.old) != nil {
				s.t.Fatalf("given up before request %d: expected the cluster to stay, found that the move ended with %v", at, err)
			}

			s.checkWrites()
			s.must(s.move(s.options(nil)))
		})
	}
}

type listingNothing struct{ object.Store }

func (listingNothing) List(context.Context, string, string, func(object.Info) bool) error { return nil }

func TestAReaderFollowsAMoveThatItHasMissed(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		unaware := faulty.New(s.old, 1)
		f := marker.NewFollower(marker.FollowerOptions{Old: unaware, Next: s.next, ReadOnly: true, Logger: quiet})
		go f.Run(s.t.Context())
		synctest.Wait()

		unaware.SetAway(true)
		s.must(s.move(s.options(nil)))
		sleep.For(s.t.Context(), 2*time.Second)
		unaware.SetAway(false)

		s.must(s.next.Put(s.t.Context(), "c/new", strings.NewReader("x"), object.PutOptions{CRC32C: object.CRC32C([]byte("x"))}))
		_, err := f.Store(s.old, s.next).Head(s.t.Context(), "c/new")
		s.must(err)
	})
}

func TestABrokerStartsAfterTheOldStoreIsGone(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		s.must(s.move(s.options(nil)))
		s.checkMoved()

		// While the new store is away, an emptied old one must not be taken for the cluster's.
		emptied, next := memory.New(memory.Options{}), faulty.New(s.next, 1)
		next.SetAway(true)
		f := marker.NewFollower(marker.FollowerOptions{Old: emptied, Next: next, Logger: quiet})
		go f.Run(s.t.Context())

		store := f.Store(emptied, next)
		if _, err := store.Head(s.t.Context(), "cluster.json"); !errors.Is(err, object.ErrUnavailable) {
			s.t.Errorf("expected the store to be away, found %v", err)
		}

		next.SetAway(false)
		sleep.For(s.t.Context(), 2*time.Second)
		s.must(s.startMarker(store))
	})
}

func TestAMoveRefusesAStoreThatIsInUse(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		s.must(s.next.Put(s.t.Context(), "c/other", strings.NewReader("x"), object.PutOptions{CRC32C: object.CRC32C([]byte("x"))}))
		same := s.options(nil)
		same.To = same.From

		for _, o := range []MoveOptions{s.options(nil), same} {
			if err := s.move(o); err == nil || !strings.Contains(err.Error(), "expected an empty") {
				s.t.Errorf("expected a refusal, found %v", err)
			}
		}
		if keys := s.next.Keys(); len(keys) != 1 {
			s.t.Errorf("the refused store was changed: %q", keys)
		}
	})
}

// The second run's pause has the number of the one that the brokers keep, but in another store.
func TestAMoveTakesNoPauseOfAnotherStoreForItsOwn(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		s.killInPause()

		mark, err := marker.Read(t.Context(), s.old)
		s.must(err)
		mistaken := s.options(nil)
		mistaken.From = memory.New(memory.Options{})
		s.must(marker.Write(t.Context(), mistaken.From, mark))
		s.must(WriteJSON(t.Context(), mistaken.From, movedCluster+"/outdated", 1))

		if err := s.move(mistaken); err == nil || !strings.Contains(err.Error(), "or does not use") {
			s.t.Fatalf("expected a move that finds no pause, found %v", err)
		}

		s.must(s.move(s.options(nil)))
		s.checkMoved()
	})
}

func TestAMoveRefusesReadOnlyKeysBeforeItCopies(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		readOnly := faulty.New(s.old, 1)
		readOnly.SetHook(func(op faulty.Op) error {
			if op.Kind == object.OpPut {
				return object.NewError("put", op.Key, object.ErrDenied, nil)
			}
			return nil
		})

		o := s.options(nil)
		o.From = readOnly
		if err := s.move(o); !errors.Is(err, object.ErrDenied) || len(s.next.Keys()) > 0 {
			s.t.Fatalf("expected a refusal and an empty store, found %v and %v", err, s.next.Keys())
		}
	})
}
