package coordinator

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/shard"
	"thermocline/wal/sleep"
)

// state is where a slot is in its life; the package comment draws it.
type state uint8

const (
	following state = iota
	loading
	serving
	paused
	stopped
)

func (s state) led() bool { return s == loading || s == serving || s == paused }

// refusal is why a slot in that state takes no calls, or nil.
func (s state) refusal() *kerr.Error {
	switch s {
	case loading, serving:
		return nil
	case paused:
		return kerr.CoordinatorLoadInProgress
	}
	return kerr.NotCoordinator
}

// Why a slot stops serving.
var (
	errStopped = errors.New("coordinator: stopped")
	errLost    = errors.New("coordinator: the shard is not led here any more")
	errMoving  = errors.New("coordinator: the slot is moving between shards")
	errOpened  = errors.New("coordinator: the shard takes writes again")
	errWrite   = errors.New("coordinator: a write failed")
	errFull    = errors.New("coordinator: the shard has no room for a write")
)

// slot runs one slot's coordinator while its shard is led here: one goroutine,
// which owns everything but what mu guards.
type slot[C Call] struct {
	r       *Runtime[C]
	number  uint32
	shard   metadata.ShardID
	replica Replica
	log     *slog.Logger

	wake chan struct{} // has an element when there is something new
	stop chan struct{}
	done chan struct{}

	mu      sync.Mutex
	state   state
	in      inbox[C]
	waiting int // calls that wait for a confirmation

	// Of the goroutine:
	lastRound uint64    // numbers its ReadIndex calls
	fullUntil time.Time // until then the shard counts as full
}

// inbox is what has come since the goroutine looked last.
type inbox[C Call] struct {
	calls     []C
	completed []completion
	confirmed []confirmation
}

// completion is a proposal's answer: of the writes from first on.
type completion struct {
	first    uint64
	bytes    int
	commands []any
	outcomes []shard.Outcome
}

// confirmation is the answer to a ReadIndex.
type confirmation struct {
	round uint64
	err   error
}

func newSlot[C Call](r *Runtime[C], number uint32, id metadata.ShardID, replica Replica) *slot[C] {
	return &slot[C]{
		r: r, number: number, shard: id, replica: replica,
		log:  r.o.Logger.With("shard", id, "slot", number),
		wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
	}
}

// records is where the slot's are in the state machine.
func (s *slot[C]) records() uint32 { return s.r.o.First + s.number }

func (s *slot[C]) look() (state, int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state, len(s.in.calls) + s.waiting
}

// submit queues a call.
func (s *slot[C]) submit(c C) *kerr.Error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.state.refusal(); err != nil {
		return err
	}
	if len(s.in.calls)+s.waiting >= QueueMax {
		return kerr.CoordinatorLoadInProgress
	}
	s.in.calls = append(s.in.calls, c)
	s.nudge()
	return nil
}

// note puts something into the inbox.
func (s *slot[C]) note(fn func(*inbox[C])) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn(&s.in)
	s.nudge()
}

func (s *slot[C]) nudge() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// run is the slot's goroutine.
func (s *slot[C]) run() {
	defer close(s.done)
	defer s.enter(stopped)
	defer s.replica.Subscribe(func(shard.Leadership) { s.nudge() })()
	backoff := sleep.Backoff{Min: pauseMin, Max: pauseMax}
	for failures := 0; ; failures++ {
		term, ok := s.awaitLeadership()
		if !ok {
			return
		}
		wrote, err := s.lead(term)
		if wrote || errors.Is(err, errMoving) || errors.Is(err, errOpened) {
			failures = 0
		}
		if errors.Is(err, errStopped) || !s.rest(err, backoff.Pause(failures)) {
			return
		}
	}
}

// enter changes the state. In one that takes no calls, those that wait are
// answered.
func (s *slot[C]) enter(st state) {
	s.mu.Lock()
	s.state = st
	var calls []C
	err := st.refusal()
	if err != nil {
		calls, s.in.calls, s.waiting = s.in.calls, nil, 0
	}
	s.mu.Unlock()
	answer(calls, err)
}

// answer answers calls that no coordinator has taken.
func answer[C Call](calls []C, err *kerr.Error) {
	for _, c := range calls {
		c.Fail(err)
	}
}

// awaitLeadership returns the term in which this broker leads; false: stopped.
func (s *slot[C]) awaitLeadership() (uint64, bool) {
	for {
		if l := s.replica.Leadership(); l.Ready {
			return l.Term, true
		}
		select {
		case <-s.wake:
		case <-s.stop:
			return 0, false
		}
	}
}

// leads tells whether this broker has led since term began.
func (s *slot[C]) leads(term uint64) bool {
	l := s.replica.Leadership()
	return l.Ready && l.Term == term
}

// moving tells that the slot is frozen, has gone, or has not quite arrived.
func (s *slot[C]) moving() bool { return s.replica.State().Slot(s.records()).Moving }

// shardClosed tells that the shard refuses all writes.
func (s *slot[C]) shardClosed() bool { return partition.ClosedFor(s.replica.State()) != 0 }

// lead loads and serves until it cannot go on. wrote tells that a write
// succeeded, or that none was needed.
func (s *slot[C]) lead(term uint64) (wrote bool, err error) {
	if s.moving() {
		return false, errMoving
	}
	s.enter(loading)
	v, err := s.load(term)
	if err == nil {
		s.r.count.loads.Add(1)
		s.enter(serving)
		err = v.serve()
		wrote = v.written > 0
	}
	switch {
	case errors.Is(err, errFull):
		s.fullUntil = s.r.o.Now().Add(fullFor)
		fallthrough
	case errors.Is(err, errWrite) && s.leads(term) && !s.moving() && !s.shardClosed():
		s.r.count.writeFailures.Add(1)
		s.log.Warn("a coordinator's write failed: it reloads its state", "error", err)
	}
	if v == nil {
		return false, err
	}
	v.end()
	s.enter(after(err))
	if !errors.Is(err, errStopped) && !s.settle(v) {
		err = errStopped
	}
	return wrote, err
}

// after is the state of a slot whose coordinator has ended with err.
func after(err error) state {
	switch {
	case errors.Is(err, errStopped):
		return stopped
	case errors.Is(err, errLost):
		return following
	case errors.Is(err, errFull):
		// It is known that the write was not made: calls may wait for the next
		// coordinator.
		return loading
	}
	return paused
}

// rest passes the time between two attempts; false: stopped. Calls are refused
// meanwhile.
func (s *slot[C]) rest(err error, pause time.Duration) bool {
	st := after(err)
	s.enter(st)
	if st == following {
		return true
	}
	t := time.NewTimer(pause)
	defer t.Stop()
	for {
		if !s.replica.Leadership().Ready {
			s.enter(following)
			return true
		}
		select {
		case <-t.C:
			return true
		case <-s.wake:
		case <-s.stop:
			return false
		}
	}
}

// settle waits until the shard has answered every proposal of a coordinator
// that was unloaded; false: stopped.
func (s *slot[C]) settle(v *service[C]) bool {
	for {
		s.mu.Lock()
		v.outstanding -= len(s.in.completed)
		s.in.completed = nil
		s.mu.Unlock()
		if v.outstanding == 0 {
			return true
		}
		select {
		case <-s.wake:
		case <-s.stop:
			return false
		}
	}
}

// confirm asks a quorum whether this broker still leads; the answer comes to
// the inbox.
func (s *slot[C]) confirm(round uint64) {
	s.replica.ReadIndex(func(err error) {
		s.note(func(in *inbox[C]) { in.confirmed = append(in.confirmed, confirmation{round, err}) })
	})
}

// load reads the slot's records into a new coordinator.
func (s *slot[C]) load(term uint64) (*service[C], error) {
	v := &service[C]{slot: s, term: term, clock: newClock(s.r.o.Now)}
	if err := v.awaitConfirmation(); err != nil {
		return nil, err
	}
	v.closed = s.shardClosed()
	v.m = s.r.o.New(term, s.nudge)
	view := s.replica.State().Slot(s.records())
	v.base = view.Number
	n := 0
	var told error
	for key, value := range view.All() {
		if err := v.m.Load(key, value); err != nil && err != told { // one for each group
			told = err
			s.r.count.damaged.Add(1)
			s.log.Error(s.r.o.Damaged, "error", err)
		}
		if n++; n%1024 == 0 {
			if err := v.goOn(); err != nil {
				return nil, err
			}
		}
	}
	v.tell(v.m.SetWall)
	v.m.Loaded(v.now())
	return v, nil
}
