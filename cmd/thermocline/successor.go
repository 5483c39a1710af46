package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"thermocline/cmd/broker"
	"thermocline/cmd/observe"
	"thermocline/metadata/embedded"
)

// anewAfter is the pause before a new process goes on. The broker closes meanwhile,
// as far as it can.
const anewAfter = 10 * time.Second

// successor puts a new process in the place of one whose embedded etcd has given up,
// as on a full disk: such an etcd can be neither closed nor opened a second time. So it
// does for a start that the disk does not allow yet.
// The process keeps its number, so that who looks after it sees no end of it.
type successor struct {
	ctx     context.Context // ends when the broker is to stop
	log     *slog.Logger
	running *atomic.Pointer[broker.Service]
	once    sync.Once
	why     atomic.Pointer[error]
	// member is the embedded etcd's, from its start on.
	member atomic.Pointer[embedded.Node]
	// waiting is why the start waits for the store, if it does.
	waiting atomic.Pointer[error]
}

func (s *successor) noteWaiting(reason error) { s.waiting.Store(&reason) }

// ready is why this process is about to go, nil while it is not.
func (s *successor) ready() error {
	if why := s.why.Load(); why != nil {
		return *why
	}
	return nil
}

// status describes the broker, or says why there is none.
func (s *successor) status(node int32) observe.Status {
	if why := s.ready(); why != nil {
		return observe.Status{Broker: node, Ready: why.Error()}
	}
	if b := s.running.Load(); b != nil {
		return b.Status()
	}
	return observe.Status{Broker: node, Ready: s.starting().Error()}
}

// starting is why there is no broker yet.
func (s *successor) starting() error {
	if member := s.member.Load(); member != nil {
		if err := member.Behind(); err != nil {
			return err
		}
		select {
		case <-member.Ready():
		default:
			return fmt.Errorf("starting: waiting for the embedded etcd: %s", member.Waiting())
		}
	}
	if reason := s.waiting.Load(); reason != nil && *reason != nil {
		return fmt.Errorf("starting: %w", *reason)
	}
	return errors.New("starting")
}

// await keeps a process that is about to be replaced from ending by itself.
func (s *successor) await() {
	if s.ready() != nil {
		select {}
	}
}

// etcdGaveUp does not return.
func (s *successor) etcdGaveUp(cause error) {
	s.takeOver(fmt.Errorf("the embedded etcd cannot go on (%w)", cause))
}

// outlast keeps a process whose start has failed for its disk's sake: ended, it would be
// started again and again, and /readyz would tell nobody why.
func (s *successor) outlast(err *error) {
	if errors.Is(*err, syscall.EMFILE) { // the limit is too low even for a new process
		return
	}

	if s.running.Load() == nil && s.ctx.Err() == nil && broker.OfTheDisk(*err) {
		s.takeOver(*err)
	}
}

// takeOver does not return. What no later try would change ends the process.
func (s *successor) takeOver(cause error) {
	s.once.Do(func() {
		again, after := broker.OfTheDisk(cause), anewAfter
		if errors.Is(cause, embedded.ErrRolledBack) || errors.Is(cause, embedded.ErrDiverged) { // waiting mends nothing
			again, after = true, time.Second
		}
		why := fmt.Errorf("%w: this broker reopens in %v, and retries until it succeeds", cause, after)
		message := "this broker closes after an error, and will restart"
		if !again {
			why, message = cause, "the broker exits after an error"
		}
		s.why.Store(&why)
		s.log.Error(message, "error", why)
		closed := make(chan struct{})
		go func() {
			defer close(closed)
			if b := s.running.Load(); b != nil {
				_ = b.Close() // it may wait for that etcd: then the next start recovers from the log
			}
		}()
		pause := time.NewTimer(after)
		if !again {
			select {
			case <-closed:
			case <-pause.C:
			}
			os.Exit(1)
		}
		select {
		case <-pause.C:
		case <-s.ctx.Done():
			os.Exit(0)
		}
		binary, err := os.Executable()
		if err == nil {
			err = syscall.Exec(binary, os.Args, os.Environ())
		}
		s.log.Error("the broker exits: starting a new process failed", "error", err)
		os.Exit(1)
	})
	select {} // another of etcd's goroutines was first
}
