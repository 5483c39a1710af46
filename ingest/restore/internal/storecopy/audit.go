package storecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"sync"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// restartsMax bounds how often an audit begins again. Beside a busy copier it would never report a lost checkpoint otherwise.
const restartsMax = 3

// errNewerPoint ends an audit that begins again.
var errNewerPoint = errors.New("the copy has a newer point")

// Found is what is missing or damaged in a store.
type Found struct {
	// Repaired are the keys of objects that the other store has intact. Unless it was a dry run, they were copied.
	Repaired []string
	// Lost describes the rest.
	Lost []string
}

// audit reads each object of an inventory, and looks in the other store for those that are missing or damaged.
type audit struct {
	inventory
	say func(format string, args ...any)
	// own reads the store. transfer reads the other one, and writes the store.
	own, transfer *transfer
	// repairs is false for a dry run.
	repairs bool
	// shared tells whether a key means the same object in the other store. unshared, if set, says why some do not.
	shared   func(key string) bool
	unshared string
	// recorded is the point of a copy that is being checked. restartsLeft bounds how often a newer one takes its place.
	recorded     *Point
	restartsLeft int

	mu      sync.Mutex
	objects int64
	found   Found
	// sound has the hashed keys of objects that need not be read again for a newer point.
	sound map[uint64]bool
	seed  maphash.Seed

	reported sync.Map
}

// newAudit returns one of o.To. o.From may be nil.
func newAudit(o Options, cluster string) *audit {
	a := &audit{
		inventory: inventory{store: o.To, other: o.From, cluster: cluster, parallel: cmp.Or(o.Parallel, DefaultParallel)},
		say:       o.Say,
		sound:     map[uint64]bool{},
		seed:      maphash.MakeSeed(),
		own:       newTransfer(Options{From: o.To, BytesPerSecond: o.BytesPerSecond}),
		transfer:  newTransfer(o),
		shared:    func(string) bool { return o.From != nil },
	}
	if a.say == nil {
		a.say = func(string, ...any) {}
	}

	a.own.role = "the store"
	a.check, a.lacks = a.checkObject, a.noteLost
	a.noTable = func(_ context.Context, _ string, damage error) error { return damage }
	return a
}

// takeRecorded audits a point of a copy, or a newer one if a copier lets go of that point's checkpoints meanwhile.
func (a *audit) takeRecorded(ctx context.Context, point *Point) error {
	a.recorded, a.restartsLeft = point, restartsMax
	a.ownerKnown = true

	return a.takeNewest(ctx, point, func() (*Point, error) {
		state, err := ReadState(ctx, a.store, a.cluster)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", a.store, err)
		}

		if newest := state.Newest(); newest != nil && newest.Owner == point.Owner {
			a.recorded = newest
		}
		return a.recorded, nil
	})
}

// takeNewest audits a point. If its checkpoints expire meanwhile, it goes on with the newest.
func (a *audit) takeNewest(ctx context.Context, point *Point, newest func() (*Point, error)) error {
	for range 2 * restartsMax {
		a.objects = 0
		a.excused.Store(false)

		err := a.take(ctx, point)
		again := errors.Is(err, errNewerPoint) || err == nil && a.excused.Load()
		if !again {
			return err
		}

		if point, err = newest(); err != nil {
			return err
		}
	}
	return fmt.Errorf("the checkpoints in %s expire faster than their objects are checked: raise the copier's --keep, or the cluster's restore.window.ms", a.store)
}

// checkRecorded is for a checkpoint that cannot be read. A copier records a newer point before it deletes one.
func (a *audit) checkRecorded(ctx context.Context) error {
	if a.restartsLeft == 0 {
		return nil
	}

	state, err := ReadState(ctx, a.store, a.cluster)
	if err != nil {
		return fmt.Errorf("%s: %w", a.store, err)
	}
	newest := state.Newest()
	if newest == nil || newest.Owner != a.recorded.Owner || newest.Checkpoint <= a.recorded.Checkpoint {
		return nil
	}

	a.restartsLeft--
	return errNewerPoint
}

// read verifies an object. One that a row names with its size is read only once: the inventory takes nothing from its check.
func (a *audit) read(ctx context.Context, it item) error {
	hash := maphash.String(a.seed, it.key)

	a.mu.Lock()
	a.objects++
	known := a.sound[hash]
	a.mu.Unlock()

	if it.size == unknownSize {
		return a.own.checkOnly(ctx, it)
	}
	if known {
		return nil
	}
	err := a.own.checkOnly(ctx, it)

	a.mu.Lock()
	defer a.mu.Unlock()
	a.sound[hash] = err == nil
	return err
}

func (a *audit) checkObject(ctx context.Context, it item) (intact bool, err error) {
	var damage *lossError
	if err := a.read(ctx, it); !errors.As(err, &damage) {
		return err == nil, err
	}
	if a.hasExpired(ctx, it.neededBy) {
		return false, nil
	}
	if format.LayoutOf(it.key).Folder == format.FolderCheckpoints {
		if err := a.checkRecorded(ctx); err != nil {
			return false, err
		}
	}
	if !a.shared(it.key) {
		a.noteUnshared(it.key, damage.cause)
		return false, nil
	}

	if a.repairs {
		// A cluster that runs on the store could choose the key of a missing one.
		it.createOnly = format.LayoutOf(it.key).Handling != format.Unique && a.isMissing(ctx, it.key)
		err = a.transfer.copy(ctx, it)
	} else {
		err = a.transfer.checkOnly(ctx, it)
	}

	var other *lossError
	switch {
	case errors.As(err, &other):
		a.noteLostObject(it.key, "is missing or damaged in both stores", fmt.Errorf("%w; in %s: %w", damage.cause, a.transfer.from, other.cause))
		return false, nil
	case errors.Is(err, object.ErrDenied):
		return false, fmt.Errorf("%s is missing or damaged, and these keys may not copy it again: %w", it.key, err)
	case err != nil:
		return false, err
	}

	a.noteRepaired(it.key, damage.cause)
	return a.repairs, nil
}

// isFirstReport tells that nothing has been said of an object yet. A segment comes up twice if it follows an earlier snapshot.
func (a *audit) isFirstReport(key string) bool {
	_, reported := a.reported.LoadOrStore(key, true)
	return !reported
}

func (a *audit) noteLostObject(key, what string, cause error) {
	if a.isFirstReport(key) {
		a.noteLost("%s %s: %v", key, what, cause)
	}
}

func (a *audit) noteUnshared(key string, cause error) {
	if a.unshared != "" {
		cause = fmt.Errorf("%w. It is not copied again: %s", cause, a.unshared)
	}
	a.noteLostObject(key, "is missing or damaged", cause)
}

func (a *audit) noteRepaired(key string, cause error) {
	if !a.isFirstReport(key) {
		return
	}
	if a.repairs {
		a.say("%s was copied again: %v", key, cause)
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.found.Repaired = append(a.found.Repaired, key)
}

func (a *audit) noteLost(format string, args ...any) {
	a.say(format, args...)

	a.mu.Lock()
	defer a.mu.Unlock()
	a.found.Lost = append(a.found.Lost, fmt.Sprintf(format, args...))
}
