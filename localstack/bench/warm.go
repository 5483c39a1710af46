package bench

import (
	"context"
	"fmt"
	"time"
)

// Java compiles Kafka's code while it runs, and until that is done Kafka is several times slower.
// So Kafka repeats each workload until its compiler threads have little left to do.

const (
	// warmShare is the share of Kafka's processor time that its compiler threads stay under when it is warm.
	warmShare = 0.03
	// lightCores stands in for Kafka's processor time where a load takes less. The compilers go on with what
	// an idle Kafka runs, at about a hundredth of a core, so their share of a light load never gets that small.
	lightCores = 0.5
	// warmWindow is the least time over which a warm-up takes that share. The compilers work in bursts.
	warmWindow = 10 * time.Second
	// warmBytes ends the repetitions of a workload that adds to its topics each time.
	warmBytes = 25e9
)

// A workload is one kind of load.
type workload struct {
	name string
	// prepare, unless nil, creates the topics before each run. Kafka's earlier ones are deleted first.
	prepare func(*target) error
	// run is what is measured. On Kafka it is also the warm-up, and may be repeated.
	run func(*target) error
	// record, unless nil, follows each run that counts.
	record func(*target)
}

// gentleLoad is a new Kafka's first workload. It passes through most of the code of writing, replicating
// and reading, and leaves the compilers the processors that a load at full speed would take from them.
func gentleLoad(ctx context.Context) workload {
	const topic, rate = "warm-up", 500
	return workload{
		name:    "a gentle load",
		prepare: func(t *target) error { return CreateTopic(ctx, t.seeds, topic, partitions) },
		run: func(t *target) error {
			_, err := EndToEnd(ctx, t.seeds, topic, rate, 2*warmWindow)
			return err
		},
	}
}

// measureOnce returns the result of one run on one cluster. prepare may be nil.
func measureOnce[T any](ctx context.Context, r *runner, t *target, name string, prepare func() error, run func() (T, error)) (result T, _ error) {
	w := workload{name: name}
	if prepare != nil {
		w.prepare = func(*target) error { return prepare() }
	}
	w.run = func(*target) (err error) {
		result, err = run()
		return err
	}

	err := r.peer.measure(ctx, w, 1, t)
	return result, err
}

// measure warms Kafka up, if it is among the targets, and then gives each of them so many turns.
func (k *sharedKafka) measure(ctx context.Context, w workload, turns int, targets ...*target) error {
	if err := k.warmUp(ctx, w, targets...); err != nil {
		return err
	}
	return k.inTurns(ctx, w, turns, targets...)
}

// warmUp repeats a workload on Kafka, if it is among the targets, until it is warm or a bound is reached.
func (k *sharedKafka) warmUp(ctx context.Context, w workload, targets ...*target) error {
	for _, t := range targets {
		if t.theirs == nil {
			continue
		}

		k.counted, k.discarded = jvmTime{}, 0
		for again := true; again; {
			window, err := k.runWindow(ctx, w, t)
			if err != nil {
				return fmt.Errorf("warming Kafka up with %q: %w", w.name, err)
			}

			k.r.say("%s: %v of warm-up with %q: the compilers took %.1f %% of %.2f cores",
				t.column, k.discarded.Round(time.Second), w.name, 100*window.share(), window.cores())
			again = k.mustRepeat(w, window)
		}
	}
	return nil
}

// runWindow runs a workload once, or as often as it fits into warmWindow.
func (k *sharedKafka) runWindow(ctx context.Context, w workload, t *target) (window jvmTime, _ error) {
	began := time.Now()
	for window.elapsed == 0 || time.Since(began) < warmWindow {
		if err := k.prepare(ctx, w, t); err != nil {
			return window, err
		}

		spent, err := k.watch(func() error { return w.run(t) })
		if err != nil {
			return window, err
		}
		window = window.plus(spent)
	}

	k.discarded += time.Since(began)
	return window, ctx.Err()
}

// inTurns gives each target so many runs that count. Kafka repeats those in which it was not warm.
func (k *sharedKafka) inTurns(ctx context.Context, w workload, turns int, targets ...*target) error {
	for range turns {
		for _, t := range targets {
			if err := k.turn(ctx, w, t); err != nil {
				return fmt.Errorf("%s, %q: %w", t.column, w.name, err)
			}
			if w.record != nil {
				w.record(t)
			}
		}
	}
	return nil
}

func (k *sharedKafka) turn(ctx context.Context, w workload, t *target) error {
	for {
		began := time.Now()
		if err := k.prepare(ctx, w, t); err != nil {
			return err
		}
		if k.running == nil {
			return w.run(t)
		}

		if err := k.awaitIdle(ctx); err != nil {
			return err
		}
		spent, err := k.watch(func() error { return w.run(t) })
		if err != nil {
			return err
		}

		if t.theirs == nil {
			if spent.cores() >= idleCores {
				k.r.say("kafka was not idle during that turn of %s: it took %.2f cores", t.column, spent.cores())
			}
			return nil
		}
		if !k.mustRepeat(w, spent) {
			k.counted = k.counted.plus(spent)
			return nil
		}

		k.discarded += time.Since(began)
		k.r.say("%s: %q is measured again, since the compilers took %.1f %%", t.column, w.name, 100*spent.share())
	}
}

func (k *sharedKafka) prepare(ctx context.Context, w workload, t *target) error {
	if w.prepare == nil {
		return nil
	}
	if t.theirs != nil {
		if err := k.deleteTopics(ctx); err != nil {
			return err
		}
	}
	return w.prepare(t)
}

// mustRepeat tells whether Kafka was not warm during a run, and the bounds allow another one.
func (k *sharedKafka) mustRepeat(w workload, spent jvmTime) bool {
	if spent.warm() {
		return false
	}

	var stored int64
	for _, bytes := range k.partitionBytes() {
		stored += bytes
	}

	switch {
	case k.discarded >= k.r.o.WarmUp:
		k.r.say("kafka DID NOT GET WARM with %q within %v: a longer --warm-up may help", w.name, k.r.o.WarmUp)
	case w.prepare == nil && stored >= warmBytes:
		k.r.say("kafka DID NOT GET WARM with %q before its topics took %.0f GB", w.name, float64(stored)/1e9)
	default:
		return true
	}
	return false
}

// watch returns the processor time that Kafka takes while do runs.
func (k *sharedKafka) watch(do func() error) (jvmTime, error) {
	before, err := readJVMTime(k.running.pids)
	if err != nil {
		return jvmTime{}, err
	}

	began := time.Now()
	if err := do(); err != nil {
		return jvmTime{}, err
	}

	after, err := readJVMTime(k.running.pids)
	return jvmTime{all: after.all - before.all, compilers: after.compilers - before.compilers, elapsed: time.Since(began)}, err
}
