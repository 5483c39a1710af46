package sim

import (
	"context"
	"iter"
	"maps"
	"slices"
)

// tasks run code that blocks, as coroutines: one of them runs within an event, until it waits.
type tasks struct {
	w      *world
	living map[*task]bool
}

type task struct {
	yield  func(struct{}) bool
	resume func() (struct{}, bool)
	stop   func()
}

// taskKey finds its task in a context.
type taskKey struct{}

// runOver unwinds a task that waits when the run ends.
type runOver struct{}

// start runs fn up to its first wait.
func (ts *tasks) start(fn func(context.Context)) {
	t := &task{}
	t.resume, t.stop = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			delete(ts.living, t)
			if p := recover(); p != nil && p != (runOver{}) {
				panic(p)
			}
		}()
		t.yield = yield
		fn(context.WithValue(context.Background(), taskKey{}, t))
	})
	ts.living[t] = true
	t.resume()
}

// await has ctx's task wait until done is called, or with errLost until patience is over. The
// context's own deadline goes by the real clock, and does not count.
func (ts *tasks) await(ctx context.Context, patience int64, begin func(done func(error))) error {
	t, over := ctx.Value(taskKey{}).(*task), false
	var outcome error
	done := func(err error) {
		if !over {
			over, outcome = true, err
			ts.w.after(0, func() { t.resume() }) // not from within a core
		}
	}
	ts.w.after(patience, func() { done(errLost) })
	if begin(done); !t.yield(struct{}{}) {
		panic(runOver{})
	}
	return outcome
}

// sleep has ctx's task wait for lo to hi milliseconds.
func (ts *tasks) sleep(ctx context.Context, lo, hi int64) {
	_ = ts.await(ctx, ts.w.between(lo, hi), func(func(error)) {})
}

func (ts *tasks) end() {
	for _, t := range slices.Collect(maps.Keys(ts.living)) {
		t.stop()
	}
}
