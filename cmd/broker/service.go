package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"thermocline/cmd/config"
	"thermocline/cmd/datadir"
	"thermocline/cmd/observe"
	"thermocline/wal"
	"thermocline/wal/sleep"
)

const (
	// reopenMin and reopenMax bound the pause before a failed log is opened anew:
	// it doubles while it fails again, and begins anew after reopenMax in service.
	reopenMin = time.Second
	reopenMax = time.Minute
	// lookForRoom is the pause between looks at a full volume.
	lookForRoom = time.Second
)

// Service is a broker that outlives its log: when a write or fdatasync has
// failed, nobody knows what the disk holds, and that log is never written again
// (package wal). So the broker is closed, and opened anew from what the disk then
// holds, once the cause may be gone: the way of a restart, within the process.
// Whatever else ends a broker ends the Service.
//
// It owns one goroutine, which Close ends.
type Service struct {
	o      Options
	failed chan error
	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	done   chan struct{}

	mu  sync.Mutex
	b   *Broker // the present one; while out is set, the one before
	out error   // why there is none at the moment
}

// Serve starts a broker as Start does, and looks after it until Close.
func Serve(ctx context.Context, o Options) (*Service, error) {
	b, err := Start(ctx, o)
	if err != nil {
		return nil, err
	}
	s := &Service{o: o, b: b, failed: make(chan error, 1), done: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	go s.run()
	return s, nil
}

// current is the broker whose figures count.
func (s *Service) current() *Broker {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b
}

// Ready tells whether the broker takes part in full; else the error says why not.
func (s *Service) Ready() error {
	s.mu.Lock()
	b, out := s.b, s.out
	s.mu.Unlock()
	if out != nil {
		return out
	}
	return b.Ready()
}

// Status describes the broker; while it is out of service, what was last known.
func (s *Service) Status() observe.Status {
	st := s.current().Status()
	if err := s.Ready(); err != nil {
		st.Ready = err.Error()
	}
	return st
}

// Tiering describes the broker's tiering.
func (s *Service) Tiering() observe.TieringStatus { return s.current().observed.Tiering() }

// KafkaAddr is where clients connect.
func (s *Service) KafkaAddr() string { return s.current().KafkaAddr() }

// Failed delivers what ended the broker from inside.
func (s *Service) Failed() <-chan error { return s.failed }

// Close stops the broker.
func (s *Service) Close() error {
	s.cancel()
	<-s.done
	if s.out != nil {
		return nil // closed already
	}
	return s.b.Close()
}

func (s *Service) run() {
	defer close(s.done)
	backoff, attempts := sleep.Backoff{Min: reopenMin, Max: reopenMax}, 0
	for since := time.Now(); ; since = time.Now() {
		b := s.current()
		select {
		case <-s.ctx.Done():
			return
		case err := <-b.Failed():
			s.failed <- err
			return
		case <-b.writer.Failed():
		}
		if time.Since(since) >= reopenMax {
			attempts = 0
		}
		cause := b.writer.Err()
		s.leave(b, cause)
		for cause != nil {
			if !s.wait(b, cause, backoff.Pause(attempts)) {
				return
			}
			attempts++
			err := s.reopen(b)
			if err != nil && !OfTheDisk(err) {
				if s.ctx.Err() == nil {
					s.failed <- err
				}
				return
			}
			if cause = err; cause != nil {
				cause = fmt.Errorf("%w: %w", wal.ErrFailed, err)
			}
		}
	}
}

// leave closes the broker whose log has failed.
func (s *Service) leave(b *Broker, cause error) {
	s.say(fmt.Errorf("broker %d: %w: this broker is closing, and will reopen", b.id, cause))
	b.log.Error("the write-ahead log has failed: this broker closes and will reopen it; the other brokers keep serving", "error", cause)
	if err := b.Close(); err != nil {
		b.log.Warn("closing the broker after a failure of its write-ahead log failed", "error", err)
	}
}

// say sets why no broker is in service.
func (s *Service) say(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.out = why
}

// wait returns once the cause of a failure may be gone: a full volume has room
// for a start, else, or at the latest, after the pause. It
// returns false when the Service ends first.
func (s *Service) wait(b *Broker, cause error, pause time.Duration) bool {
	if !errors.Is(cause, syscall.ENOSPC) {
		s.say(fmt.Errorf("broker %d: %w: the broker reopens in %v", b.id, cause, pause))
		b.log.Info("waiting before reopening the write-ahead log", "pause", pause)
		return sleep.For(s.ctx, pause)
	}

	makeRoomOn(b.dir.FS(), &b.cfg, b.log)

	need := config.Bytes(b.dir.Headroom() / 4)
	s.say(fmt.Errorf("broker %d: %w: the broker reopens once %v are free", b.id, cause, need))
	b.log.Info("waiting for free disk space before reopening the write-ahead log", "dir", b.cfg.DataDir, "needed", need.String())
	for end := time.Now().Add(reopenMax); time.Now().Before(end); {
		if !sleep.For(s.ctx, lookForRoom) {
			return false
		}
		if _, free, err := b.dir.FS().Space(datadir.LogDir); err == nil && config.Bytes(free) >= need {
			break
		}
	}
	return true
}

// reopen starts the broker from what the disk holds now. It returns why it could
// not.
func (s *Service) reopen(b *Broker) error {
	b.log.Info("reopening the write-ahead log after a failure")
	next, err := Start(s.ctx, s.o)
	if err != nil {
		if s.ctx.Err() == nil {
			b.log.Error("reopening this broker failed", "error", err)
		}
		return err
	}
	s.mu.Lock()
	s.b, s.out = next, nil
	s.mu.Unlock()
	next.log.Info("recovered from a failure of the write-ahead log: back in service")
	return nil
}

// OfTheDisk tells errors that a later try may not meet. A lack of file descriptors is among them.
func OfTheDisk(err error) bool {
	return errors.Is(err, wal.ErrFailed) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) ||
		errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EROFS) || errors.Is(err, datadir.ErrKept) ||
		errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}
