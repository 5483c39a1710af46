package marker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// This file has the steps of a move to another store. They are objects in the two stores, so a move
// needs no metadata store, and no clock decides it:
//
//	store-move/<number, ten digits>.json
//	{"v":1,"state":"paused","move":"…","run":"…","cluster":"…","to":"s3://events/prod","limit_ms":60000}
//
// Numbers rise by one, by create-only PUTs, and the last step is the store's state. So of two
// writers who want to end a pause in different ways, one succeeds and the other learns of it.
//
//	the old store:  (none) -> paused -> reopened -> paused -> left
//	the new store:  (none) -> filling -> filling -> arrived

// StepPrefix begins the keys of the steps. They lie beside the marker, so no copy of the cluster's folder has them.
const StepPrefix = "store-move/"

const (
	stepVersion  = 1
	stepBytesMax = 4 << 10
)

// State is what a step says of its store.
type State string

// The states of a store.
const (
	// Filling means that the store is the destination of a move. Each run of the command adds such a step.
	Filling State = "filling"
	// Arrived means that the cluster has moved into the store. No broker writes there before.
	Arrived State = "arrived"
	// Paused means that brokers are to change nothing, so that the last objects can be copied.
	Paused State = "paused"
	// Reopened ends a pause without a move.
	Reopened State = "reopened"
	// Left ends a pause with the move: the destination has every object.
	Left State = "left"
)

// ErrMoved means that the cluster has moved out of the store. It wraps ErrOtherStore.
var ErrMoved = fmt.Errorf("%w any more", ErrOtherStore)

// Step is one change of a store's state. The zero Step is that of a store that has had none.
type Step struct {
	Number int   `json:"-"`
	V      int   `json:"v"`
	State  State `json:"state"`
	// Move is drawn when a destination is first filled, and tells it from other stores.
	Move string `json:"move"`
	// Run is drawn by each run of the command.
	Run     string `json:"run"`
	Cluster string `json:"cluster"`
	// To names the destination, for messages.
	To string `json:"to"`
	// LimitMilli is how long a pause may last before a broker ends it.
	LimitMilli int64 `json:"limit_ms,omitempty"`
}

// Then returns the step that follows s with another state.
func (s Step) Then(state State) Step {
	s.Number++
	s.V, s.State = stepVersion, state
	return s
}

func (s Step) limit() time.Duration { return time.Duration(s.LimitMilli) * time.Millisecond }

func (s Step) key() string { return fmt.Sprintf("%s%010d.json", StepPrefix, s.Number) }

// LastStep returns a store's state.
func LastStep(ctx context.Context, store object.Store) (Step, error) {
	var last Step
	err := store.List(ctx, StepPrefix, "", func(i object.Info) bool {
		var listed Step
		_, _ = fmt.Sscanf(i.Key, StepPrefix+"%d.json", &listed.Number) // the key is compared below
		if listed.key() == i.Key {
			last = listed
		}
		return true
	})
	if err != nil || last.Number == 0 {
		return Step{}, err
	}
	return readStep(ctx, store, last.Number)
}

func readStep(ctx context.Context, store object.Store, number int) (Step, error) {
	step := Step{Number: number}
	body := make([]byte, stepBytesMax)
	n, err := store.GetRange(ctx, step.key(), 0, body)
	if errors.Is(err, object.ErrRange) || errors.Is(err, object.ErrCorrupt) {
		return Step{}, damagedStep(step, err)
	}
	if err != nil {
		return Step{}, err
	}

	err = json.Unmarshal(body[:n], &step)
	switch {
	case step.V > stepVersion:
		return Step{}, fmt.Errorf("%s: version %d, this binary knows versions up to %d; upgrade it: %w", step.key(), step.V, stepVersion, format.ErrVersion)
	case err != nil || step.V < 1 || !slices.Contains([]State{Filling, Arrived, Paused, Reopened, Left}, step.State):
		return Step{}, damagedStep(step, fmt.Errorf("expected JSON with a version and a state, found %.40q: %w", body[:n], format.ErrCorrupt))
	}
	return step, nil
}

func damagedStep(step Step, err error) error {
	return fmt.Errorf("%s: %w. If the cluster uses this store, and no `thermocline store move` runs, make it store.url, remove store.next.url, "+
		"delete the folder %s in it, and restart the brokers one after the other", step.key(), err, StepPrefix)
}

// TakeStep writes a step unless its number is taken. It returns the step that has the number then.
func TakeStep(ctx context.Context, store object.Store, step Step) (Step, error) {
	body, err := json.Marshal(step)
	if err != nil {
		return Step{}, err
	}

	body = append(body, '\n')
	err = store.Put(ctx, step.key(), bytes.NewReader(body), object.PutOptions{IfAbsent: true, CRC32C: object.CRC32C(body)})
	if errors.Is(err, object.ErrExists) {
		return readStep(ctx, store, step.Number)
	}
	return step, err
}

// Arrive makes the destination of a move the cluster's store. Call it only once the old store says Left.
func Arrive(ctx context.Context, store object.Store, move string) error {
	step, err := LastStep(ctx, store)
	for err == nil && step.Move == move && step.State == Filling {
		step, err = TakeStep(ctx, store, step.Then(Arrived))
	}

	if err == nil && (step.Move != move || step.State != Arrived) {
		return fmt.Errorf("%s is not the store that the cluster has moved to", store)
	}
	return err
}

// checkSteps fails if a move keeps brokers out of the store.
func checkSteps(ctx context.Context, store object.Store) error {
	step, err := LastStep(ctx, store)
	if err != nil {
		return fmt.Errorf("store.url: %s: %w", store, err)
	}

	switch step.State {
	case Filling:
		return fmt.Errorf("a move to %s has not ended: until `thermocline store move` says so, name it in store.next.url, and the former store in store.url: %w",
			store, ErrOtherStore)
	case Paused:
		return fmt.Errorf("%s is paused for a move to %s; if `thermocline store move` does not run any more, run it with --give-up: %w", store, step.To, object.ErrUnavailable)
	case Left:
		return movedError(store, step.To)
	}
	return nil
}

// ReadCurrent is Read, but it also fails with ErrMoved if `store move` was cut off before it could change the marker.
func ReadCurrent(ctx context.Context, store object.Store) (format.Marker, error) {
	found, err := Read(ctx, store)
	if err != nil {
		return found, err
	}

	if err := checkNotLeft(ctx, store); err != nil {
		return format.Marker{}, err
	}
	return found, nil
}

func checkNotLeft(ctx context.Context, store object.Store) error {
	step, err := LastStep(ctx, store)
	switch {
	case err != nil && !Unreadable(err):
		return err
	case step.State == Left:
		return movedError(store, step.To)
	}
	return nil
}

func movedError(store object.Store, to string) error {
	return fmt.Errorf("%s is outdated: use %s, where `thermocline store move` has taken the cluster: %w", store, to, ErrMoved)
}
