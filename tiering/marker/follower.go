package marker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

const (
	// lookEvery is the pause between two looks at the stores' steps, and lookSoon that while requests wait.
	lookEvery = time.Second
	lookSoon  = 200 * time.Millisecond
	// lookWithin bounds a look at the old store. The new one gets less, since the cluster does not need it yet.
	lookWithin     = 10 * time.Second
	lookNextWithin = 2 * time.Second
)

// Position is where a broker stands in a move to another store.
type Position struct {
	// Ready is the id of the move whose destination the broker can use.
	Ready string `json:"ready,omitempty"`
	// Paused is the number of the pause that it keeps. None of its writes is under way.
	Paused int `json:"paused,omitempty"`
	// PausedBy is the Step.Run of that pause. It shows that the command has paused this broker's store, and no other.
	// A broker of 0.3.0 leaves it out.
	PausedBy string `json:"paused_by,omitempty"`
	// Arrived tells that it uses the store of store.next.url.
	Arrived bool `json:"arrived,omitempty"`
	// Failure is why it cannot use that store.
	Failure string `json:"failure,omitempty"`
}

// FollowerOptions are what a Follower works with.
type FollowerOptions struct {
	Old, Next object.Store
	// ReadOnly is set for a reader. It takes no step, and no move waits for it to pause.
	ReadOnly bool
	Logger   *slog.Logger
}

// Follower takes a broker through a move to another store: it holds requests back while the old store
// is paused, and sends them to the new one after the move. Any goroutine may use it.
//
// Nothing is written to the old store behind the last copy: the command waits until every broker reports
// the pause, and a broker leaves a pause only for a later step, also when it starts again.
type Follower struct {
	o FollowerOptions
	// wanted has an element while a request waits for the next look.
	wanted chan struct{}

	mu sync.Mutex
	// looked is closed and replaced after each look.
	looked chan struct{}
	// known tells that old is the old store's step. Until then failure says why not.
	known   bool
	failure error
	old     Step
	// since is when that step was first seen.
	since    time.Time
	writes   int
	position Position
}

// NewFollower returns a Follower that holds all requests back until Run has looked.
func NewFollower(o FollowerOptions) *Follower {
	return &Follower{o: o, wanted: make(chan struct{}, 1), looked: make(chan struct{})}
}

// Position returns where the broker stands, or nil for a nil Follower.
func (f *Follower) Position() *Position {
	if f == nil {
		return nil
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.position
	if f.old.State == Paused && f.writes == 0 && !p.Arrived {
		p.Paused, p.PausedBy = f.old.Number, f.old.Run
	}
	return &p
}

// Pausing tells whether writes wait for the end of a pause. It is false for a nil Follower.
func (f *Follower) Pausing() bool {
	if f == nil {
		return false
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	return f.old.State == Paused && !f.position.Arrived
}

// ReadsNext tells whether the new store can be read now. It is false for a nil Follower.
func (f *Follower) ReadsNext(ctx context.Context) bool {
	if f == nil {
		return false
	}

	_, err := lastStepWithin(ctx, f.o.Next, lookWithin)
	if err != nil {
		f.o.Logger.Warn("store.next.url cannot be read: a move waits until this reader has started with one that can", "error", err)
	}
	return err == nil
}

// Run follows the steps until the broker has arrived, or ctx ends.
func (f *Follower) Run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !f.o.ReadOnly {
		work.Go(func() { f.checkNext(ctx) })
	}

	for pause := time.Duration(0); f.rest(ctx, pause); {
		err := f.look(ctx)

		f.mu.Lock()
		if err != nil && f.failure == nil && ctx.Err() == nil {
			f.o.Logger.Warn("following the move to store.next.url failed; will retry", "error", err)
		}
		f.failure = err
		close(f.looked)
		f.looked = make(chan struct{})
		arrived, waiting := f.position.Arrived, f.holdsBack()
		f.mu.Unlock()

		if arrived {
			f.o.Logger.Info("the cluster has moved to store.next.url: make that store.url before the old store is retired", "store", f.o.Next.String())
			return
		}
		pause = lookEvery
		if waiting && err == nil {
			pause = lookSoon
		}
	}
}

// rest waits between two looks, unless a request needs one. It returns false once ctx has ended.
func (f *Follower) rest(ctx context.Context, pause time.Duration) bool {
	if pause > 0 {
		select {
		case <-time.After(pause):
		case <-f.wanted:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// holdsBack tells whether requests must wait. The caller holds mu.
func (f *Follower) holdsBack() bool {
	return !f.position.Arrived && (!f.known || f.old.State == Paused || f.old.State == Left)
}

func (f *Follower) look(ctx context.Context) error {
	f.mu.Lock()
	known, old, since, waiting := f.known, f.old, f.since, f.holdsBack()
	f.mu.Unlock()

	// The new store is asked first, since the old one may be gone by now.
	var next Step
	var nextErr error
	if waiting {
		next, nextErr = lastStepWithin(ctx, f.o.Next, lookNextWithin)
	}
	if next.State == Arrived && (!known || next.Move == old.Move) {
		f.arrive()
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, lookWithin)
	defer cancel()

	step, err := LastStep(ctx, f.o.Old)
	if errors.Is(err, object.ErrNoBucket) && !known && nextErr == nil && next.Number == 0 {
		err = nil // no move has begun, and the broker may be about to create the bucket
	}
	if err == nil && step.Number == 0 && !known && nextErr != nil {
		// A store that was emptied after the move has no steps either.
		if _, unmarked := Read(ctx, f.o.Old); unmarked != nil {
			return fmt.Errorf("store.next.url: %w", nextErr)
		}
	}
	if err == nil && step == old && step.State == Paused && time.Since(since) > step.limit() && !f.o.ReadOnly {
		f.o.Logger.Warn("the store was paused for longer than the move allows: reopening it", "limit", step.limit())
		step, err = TakeStep(ctx, f.o.Old, step.Then(Reopened))
	}
	if err != nil {
		return fmt.Errorf("store.url: %w", err)
	}

	if f.note(step).State != Left {
		return nil
	}
	return f.enter(ctx, step.Move)
}

func lastStepWithin(ctx context.Context, store object.Store, within time.Duration) (Step, error) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	return LastStep(ctx, store)
}

// note takes the old store's step in, and returns the one that counts. A listing that lacks a step ends no pause.
func (f *Follower) note(step Step) Step {
	f.mu.Lock()
	defer f.mu.Unlock()

	if !f.known || step.Number > f.old.Number {
		if step.State == Paused || f.old.State == Paused {
			f.o.Logger.Info("the store's state in a move has changed", "state", step.State, "to", step.To)
		}
		f.known, f.old, f.since = true, step, time.Now()
	}
	return f.old
}

// enter goes to the new store, once that says that it is the cluster's.
func (f *Follower) enter(ctx context.Context, move string) error {
	var err error
	if f.o.ReadOnly {
		var next Step
		if next, err = LastStep(ctx, f.o.Next); err == nil && (next.State != Arrived || next.Move != move) {
			err = fmt.Errorf("%s does not say that the cluster has moved there", f.o.Next)
		}
	} else {
		err = Arrive(ctx, f.o.Next, move)
	}

	if err != nil {
		return fmt.Errorf("the cluster has left store.url, and store.next.url cannot be used: %w", err)
	}
	f.arrive()
	return nil
}

func (f *Follower) arrive() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.position = Position{Arrived: true}
}

// checkNext finds out, until ctx ends, whether the broker could use the destination of a move.
func (f *Follower) checkNext(ctx context.Context) {
	var passed string
	for pause := time.Duration(0); sleep.For(ctx, pause); {
		pause = lookEvery
		step, err := lastStepWithin(ctx, f.o.Next, lookWithin)
		if err == nil && step.State == Filling && step.Move != passed {
			if err = errors.Join(object.SelfCheck(ctx, f.o.Next)...); err == nil {
				passed = step.Move
			} else {
				pause = lookWithin // the check uploads megabytes
			}
		}

		var found Position
		if err != nil {
			found.Failure = err.Error()
		} else if step.Move == passed {
			found.Ready = passed
		}

		f.mu.Lock()
		if !f.position.Arrived {
			f.position = found
		}
		f.mu.Unlock()
	}
}

// await waits while requests are held back, and tells whether they go to the new store. It counts a write in.
func (f *Follower) await(ctx context.Context, write bool) (arrived bool, err error) {
	for {
		f.mu.Lock()
		arrived, waiting, looked, failure := f.position.Arrived, f.holdsBack(), f.looked, f.failure
		if !waiting && write {
			f.writes++
		}
		f.mu.Unlock()

		switch {
		case !waiting:
			return arrived, nil
		case failure != nil:
			return false, errors.New(failure.Error()) // unwrapped: it must not pass for a missing object
		}

		select {
		case <-looked:
		case <-ctx.Done():
			return false, fmt.Errorf("the store is paused for a move: %w", ctx.Err())
		}
	}
}

// awaitLook returns after a look that has begun after the call.
func (f *Follower) awaitLook(ctx context.Context) {
	const looks = 2 // one may be under way
	for range looks {
		f.mu.Lock()
		arrived, looked := f.position.Arrived, f.looked
		f.mu.Unlock()
		if arrived {
			return
		}

		select {
		case f.wanted <- struct{}{}:
		default:
		}

		select {
		case <-looked:
		case <-ctx.Done():
		}
	}
}

func (f *Follower) endWrite() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.writes--
}
