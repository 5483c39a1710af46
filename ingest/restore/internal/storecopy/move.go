package storecopy

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"thermocline/ingest/archive"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

// DefaultPauseLimit is the default of MoveOptions.PauseLimit.
const DefaultPauseLimit = time.Minute

const (
	// askEvery is the pause between two questions to the brokers.
	askEvery = 250 * time.Millisecond
	// slowRoundsMax bounds the rounds in a row that are too long for a pause, and hardly shorter than the one before.
	slowRoundsMax = 5
	// pausesMax bounds the pauses of one run that end without the move.
	pausesMax = 3
	// reopenWithin bounds the reopening of the old store after a failure or an interrupt.
	reopenWithin = 10 * time.Second
)

// givenUpKey is an object in the old store that each GiveUp writes anew. A run that finds it changed does not move.
const givenUpKey = marker.StepPrefix + "given-up"

// errReopened means that a pause has ended without the move.
var errReopened = errors.New("the old store was reopened")

// MoveOptions say where a cluster moves. Keep and Interval have no meaning here.
type MoveOptions struct {
	Options
	// PauseLimit is how long the old store may be paused.
	PauseLimit time.Duration
	// Brokers returns the position of every broker that may write to the cluster's store, by its name.
	// That is nil for one without store.next.url. It fails if one of them does not respond.
	Brokers func(ctx context.Context, cluster string) (map[string]*marker.Position, error)
}

// Mover moves a running cluster to another store. Package marker has the steps, and the brokers' part.
// Wherever it is cut off the cluster goes on, and another Mover finishes the move.
type Mover struct {
	copier *Copier
	o      MoveOptions
	// claim is this run's step in the destination. A later run's takes its place.
	claim marker.Step
	// checked is when the claim was last seen to hold.
	checked atomic.Pointer[time.Time]
	// renewing has an element while a copy sees to that.
	renewing chan struct{}
	// inherited tells that the destination has objects of an earlier run, and no round of this one has ended.
	inherited bool
	// givenUp is what givenUpKey had when this run began.
	givenUp string
	cluster string
	mark    format.Marker
}

// NewMover returns a Mover. It sends no request.
func NewMover(o MoveOptions) *Mover {
	o.PauseLimit = cmp.Or(o.PauseLimit, DefaultPauseLimit)
	c := New(o.Options)
	o.Options = c.o
	return &Mover{copier: c, o: o, renewing: make(chan struct{}, 1)}
}

// Progress returns how far the round is that is under way. Any goroutine may call it.
func (m *Mover) Progress() Progress { return m.copier.Progress() }

// Move returns once all brokers use the destination. It returns the cluster's id.
func (m *Mover) Move(ctx context.Context) (cluster string, err error) {
	if err := m.begin(ctx); err != nil {
		return "", err
	}

	for pauses := 1; m.claim.State != marker.Arrived; pauses++ {
		if err := m.catchUp(ctx); err != nil {
			return "", err
		}

		err := m.switchOver(ctx)
		if errors.Is(err, errReopened) && pauses < pausesMax && ctx.Err() == nil {
			m.o.Say("%v; trying again", err)
		} else if err != nil {
			return "", err
		}
	}

	if err := m.awaitBrokers(ctx, "does not use the new store yet", func(p marker.Position) bool { return p.Arrived }); err != nil {
		return "", err
	}
	return m.cluster, m.markOld(ctx)
}

// GiveUp ends a move, also one whose command still runs, and its pause. It fails unless the store shows that the cluster has not left it.
func GiveUp(ctx context.Context, old object.Store) error {
	old = archive.ConfirmingListings(old)

	// Nothing is written into a store that the cluster does not use.
	if err := checkStays(ctx, old); err != nil {
		return err
	}
	if err := WriteJSON(ctx, old, givenUpKey, rand.Text()); err != nil {
		return fmt.Errorf("the old store %s: a `thermocline store move` that still runs could not be told to end. Keep both stores: %w", old, err)
	}

	if err := checkUncached(ctx, old); err != nil {
		return fmt.Errorf("whether the cluster has moved is not known. Keep both stores: %w", err)
	}

	// A run that has looked just before has begun its pause by now.
	return checkStays(ctx, old)
}

// checkUncached refuses an address behind a cache, whose listings would hide the last segments and the steps of the move.
func checkUncached(ctx context.Context, old object.Store) error {
	if err := object.CheckFresh(ctx, old); err != nil {
		return fmt.Errorf("the old store %s: %w", old, err)
	}
	return nil
}

// checkStays ends any pause, and fails unless the cluster is in the store then.
func checkStays(ctx context.Context, old object.Store) error {
	step, err := reopen(ctx, old)
	if err != nil {
		return err
	}
	if step.State == marker.Left {
		return fmt.Errorf("the cluster has moved to %s already: run the command without --give-up to finish the move", step.To)
	}

	if step.State == marker.Filling {
		return fmt.Errorf("%s: %w", old, ErrUnused)
	}

	// A store that was emptied, or whose disk is not mounted, has no step either.
	if _, err := marker.Read(ctx, old); err != nil {
		return fmt.Errorf("the old store %s does not show that the cluster still uses it. Keep both stores: %w", old, err)
	}
	return nil
}

// lastGivenUp returns what givenUpKey has, or "".
func lastGivenUp(ctx context.Context, old object.Store) (string, error) {
	body, err := readSmall(ctx, old, givenUpKey)
	if err != nil && !errors.Is(err, object.ErrNotFound) && !errors.Is(err, object.ErrRange) && !errors.Is(err, object.ErrCorrupt) {
		return "", fmt.Errorf("the old store %s: %w", old, err)
	}
	return string(body), nil
}

// CheckNotFilling fails with ErrRefused if a move into a store has begun, and has not ended. No broker starts on that store.
func CheckNotFilling(ctx context.Context, store object.Store) error {
	step, err := marker.LastStep(ctx, store)
	switch {
	case err != nil && !marker.Unreadable(err):
		return fmt.Errorf("%s: %w", store, err)
	case step.State == marker.Filling:
		return fmt.Errorf("%s is the destination of a `thermocline store move` that has not ended, so no broker would start on it. "+
			"If that move was given up, delete the folder %s there: %w", store, marker.StepPrefix, ErrRefused)
	}
	return nil
}

// ErrUnused means that a store has been filled by a move, and the cluster has not gone there.
var ErrUnused = errors.New("it is the destination of a `thermocline store move` that has not ended: expected the store that the cluster uses")

// ReadUsed is marker.ReadCurrent, but also fails with ErrUnused. A move writes the marker before it is decided.
func ReadUsed(ctx context.Context, store object.Store) (format.Marker, error) {
	mark, err := marker.ReadCurrent(ctx, store)
	if err != nil {
		return mark, err
	}

	if err = CheckNotFilling(ctx, store); errors.Is(err, ErrRefused) {
		err = fmt.Errorf("%w. If that one is lost, delete the folder %s in this one", ErrUnused, marker.StepPrefix)
	}
	return mark, err
}

// reopen ends any pause, and returns the store's step then.
func reopen(ctx context.Context, old object.Store) (marker.Step, error) {
	step, err := marker.LastStep(ctx, old)
	if err == nil && step.State == marker.Paused {
		step, err = marker.TakeStep(ctx, old, step.Then(marker.Reopened))
	}
	if err != nil {
		return step, fmt.Errorf("the old store %s: %w", old, err)
	}
	return step, nil
}

// begin finds out how far the move is, and claims the destination unless the cluster has gone there.
func (m *Mover) begin(ctx context.Context) (err error) {
	if m.givenUp, err = lastGivenUp(ctx, m.o.From); err != nil {
		return err
	}

	there, err := marker.LastStep(ctx, m.o.To)
	if err != nil {
		return fmt.Errorf("the new store %s: %w", m.o.To, err)
	}
	here, err := reopen(ctx, m.o.From)
	if err != nil {
		return err
	}

	if here.State == marker.Left {
		if there.Move != here.Move {
			return fmt.Errorf("the cluster has left %s for %s, and %s is another store", m.o.From, here.To, m.o.To)
		}
		m.cluster, m.claim = here.Cluster, there
		return m.arrive(ctx)
	}
	if here.State == marker.Filling {
		return fmt.Errorf("%s: %w", m.o.From, ErrUnused)
	}

	if m.mark, err = marker.Read(ctx, m.o.From); err != nil {
		return fmt.Errorf("the old store %s: expected the store.url of a cluster: %w", m.o.From, err)
	}
	m.cluster = m.mark.Cluster

	if err := checkIsInUse(ctx, m.o.From, m.cluster); err != nil {
		return fmt.Errorf("the old store %s: %w", m.o.From, err)
	}
	if err := m.checkMayPause(ctx); err != nil {
		return err
	}
	if err := checkUncached(ctx, m.o.From); err != nil {
		return fmt.Errorf("nothing was moved: %w", err)
	}

	if err := CheckKeepsObjects(ctx, m.o.To); err != nil {
		return fmt.Errorf("nothing was moved: %w", err)
	}

	if m.inherited = there.State == marker.Filling && there.Cluster == m.cluster; !m.inherited {
		if err := m.checkEmpty(ctx); err != nil {
			return err
		}
		there = marker.Step{Move: rand.Text(), Cluster: m.cluster, To: m.o.To.String()}
	}

	there.Run = rand.Text()
	m.claim = there.Then(marker.Filling)
	if _, err := marker.TakeStep(ctx, m.o.To, m.claim); err != nil {
		return fmt.Errorf("the new store %s: %w", m.o.To, err)
	}

	// A mistake in the brokers' settings should show before a copy that may take days.
	return m.awaitReady(ctx)
}

// checkIsInUse refuses a backup, and a site that was replaced or is about to be. Their move could not end, nor be given up.
func checkIsInUse(ctx context.Context, store object.Store, cluster string) error {
	newest, err := newestReadable(ctx, store, cluster)
	if newest == nil {
		return err
	}

	point, err := ReadLimit(ctx, store, newest)
	if point != nil {
		return fmt.Errorf("expected the brokers' store.url, found a copy that `thermocline store copy` has made: %w", ErrRefused)
	}
	if err != nil && !lost(err) {
		return err
	}

	h, err := ReadHandover(ctx, store, cluster, newest.Owner)
	if err == nil && h.Closes() {
		return fmt.Errorf("its site takes no writes, because of a promotion of %s. Nothing was moved: move the store of the site that takes writes", h.Store)
	}
	return err
}

// checkMayPause tries the old store's keys before a copy that may take days. It creates an object that exists, which changes nothing.
func (m *Mover) checkMayPause(ctx context.Context) error {
	err := marker.Create(ctx, m.o.From, m.mark)
	if err != nil && !errors.Is(err, object.ErrExists) {
		return fmt.Errorf("nothing was moved: the pause of the uploads is written to the old store %s, which needs room and keys that may write: %w", m.o.From, err)
	}
	return nil
}

func (m *Mover) checkEmpty(ctx context.Context) error {
	for info, err := range listing(ctx, m.o.To, "") {
		if err != nil {
			return err
		}
		if !strings.HasPrefix(info.Key, object.SelfCheckPrefix) {
			return fmt.Errorf("the new store %s has %s: expected an empty bucket, prefix or directory", m.o.To, info.Key)
		}
	}
	return nil
}

// checkClaim fails once another run has begun, the move is given up, or the cluster has arrived.
func (m *Mover) checkClaim(ctx context.Context) error {
	began := time.Now()
	step, err := marker.LastStep(ctx, m.o.To)
	if err != nil {
		return fmt.Errorf("the new store %s: %w", m.o.To, err)
	}
	if step != m.claim {
		return fmt.Errorf("another `thermocline store move` has taken over the move to %s, or that store was emptied", m.o.To)
	}

	givenUp, err := lastGivenUp(ctx, m.o.From)
	if err != nil {
		return err
	}
	if givenUp != m.givenUp {
		return errors.New("the move was given up with --give-up")
	}

	m.checked.Store(&began)
	return nil
}

// catchUp copies until a round is short enough for a pause, and all brokers are ready for one.
func (m *Mover) catchUp(ctx context.Context) error {
	enough := m.o.PauseLimit / 2
	var before time.Duration

	for slow := 0; ; {
		began := time.Now()
		if err := m.equalize(ctx, false); err != nil {
			return err
		}
		took := time.Since(began)

		if err := m.awaitReady(ctx); err != nil {
			return err
		}
		if time.Since(began) <= enough {
			return nil
		}

		slow++
		if took < before-before/10 {
			slow = 0
		}
		if slow == slowRoundsMax {
			return fmt.Errorf("a round of copying still takes %v, and the last one must fit twice into the pause: raise --pause-limit or --bandwidth, and run the command again",
				took.Round(time.Second))
		}
		before = took
	}
}

func (m *Mover) awaitReady(ctx context.Context) error {
	return m.awaitBrokers(ctx, "has not found the new store at its store.next.url yet", func(p marker.Position) bool { return p.Ready == m.claim.Move })
}

// awaitBrokers waits until all have come so far. If that takes long, it says for which and why.
func (m *Mover) awaitBrokers(ctx context.Context, otherwise string, far func(marker.Position) bool) error {
	const patience = 5 * time.Second
	began := time.Now()

	for said := ""; ; {
		positions, err := m.o.Brokers(ctx, m.cluster)
		for _, name := range slices.Sorted(maps.Keys(positions)) {
			switch p := positions[name]; {
			case err != nil:
			case p == nil && m.claim.State == marker.Arrived: // it does not start with the old store
			case p == nil:
				err = fmt.Errorf("%s has not started with a store.next.url that it can read, or is of an older version", name)
			case !far(*p):
				err = fmt.Errorf("%s %s", name, strings.TrimSuffix(otherwise+": "+p.Failure, ": "))
			}
		}
		if err == nil || errors.Is(err, ErrRefused) {
			return err
		}

		if time.Since(began) > patience && said != err.Error() {
			said = err.Error()
			m.o.Say("waiting: %s", said)
		}
		if !sleep.For(ctx, askEvery) {
			return errors.Join(err, ctx.Err())
		}
	}
}

// switchOver pauses the old store, copies the rest, and decides the move. After any failure it reopens the store.
func (m *Mover) switchOver(ctx context.Context) error {
	if err := m.checkClaim(ctx); err != nil {
		return err
	}
	last, err := reopen(ctx, m.o.From)
	if err != nil {
		return err
	}
	if last.State == marker.Left {
		return m.arrive(ctx)
	}

	pause := m.claim
	pause.Number, pause.LimitMilli = last.Number, m.o.PauseLimit.Milliseconds()
	began := time.Now()
	failure := m.decide(ctx, pause.Then(marker.Paused))

	// The store knows the outcome, also if its response was lost.
	ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), reopenWithin)
	defer cancel()
	outcome, err := reopen(ending, m.o.From)

	switch {
	case err != nil:
		return fmt.Errorf("the brokers end the pause within %v; run the command again: %w", m.o.PauseLimit, errors.Join(failure, err))
	case outcome.State != marker.Left && errors.Is(failure, object.ErrDenied):
		return fmt.Errorf("the cluster has not moved; run the command again with keys that may write to both stores: %w", failure)
	case outcome.State != marker.Left:
		return fmt.Errorf("%w: %w", errReopened, cmp.Or(failure, errors.New("a broker or another command has ended the pause")))
	}

	m.o.Say("the cluster has moved; uploads were paused for %v", time.Since(began).Round(100*time.Millisecond))
	return m.arrive(ctx)
}

func (m *Mover) decide(ctx context.Context, pause marker.Step) error {
	ctx, cancel := context.WithTimeout(ctx, m.o.PauseLimit)
	defer cancel()

	taken, err := marker.TakeStep(ctx, m.o.From, pause)
	if err != nil || taken != pause {
		return err
	}

	paused := func(p marker.Position) bool {
		return p.Paused == pause.Number && p.Ready == pause.Move && (p.PausedBy == "" || p.PausedBy == pause.Run)
	}
	if err := m.awaitBrokers(ctx, fmt.Sprintf("has not paused its uploads, or does not use %s", m.o.From), paused); err != nil {
		return err
	}

	if err := m.equalize(ctx, true); err != nil {
		return err
	}
	if err := marker.Write(ctx, m.o.To, m.mark); err != nil {
		return fmt.Errorf("the new store %s: %w", m.o.To, err)
	}

	// A run that has begun meanwhile may have deleted what this one has copied.
	if err := m.checkClaim(ctx); err != nil {
		return err
	}
	_, err = marker.TakeStep(ctx, m.o.From, pause.Then(marker.Left))
	return err
}

func (m *Mover) arrive(ctx context.Context) error {
	if err := marker.Arrive(ctx, m.o.To, m.claim.Move); err != nil {
		return fmt.Errorf("the cluster has left the old store; run the command again: %w", err)
	}
	m.claim.State = marker.Arrived
	return nil
}

// markOld writes where the cluster has gone into the old store's marker, which every command and every version reads.
func (m *Mover) markOld(ctx context.Context) error {
	mark, err := marker.Read(ctx, m.o.From)
	if errors.Is(err, marker.ErrMoved) {
		return nil
	}

	if err == nil {
		mark.MovedTo = m.claim.To
		err = marker.Write(ctx, m.o.From, mark)
	}
	if err != nil {
		return fmt.Errorf("the old store %s: %w", m.o.From, err)
	}
	return nil
}
