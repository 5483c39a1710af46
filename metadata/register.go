package metadata

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"
	"unicode/utf8"
)

const (
	// DefaultLeaseTTL is how long a broker may be silent before it counts as
	// gone: well above a pause of the machine, well below what an operator
	// waits for. Failover of shards does not depend on it.
	DefaultLeaseTTL = 6 * time.Second
	// registerRetry is the pause between attempts while the store is away or
	// the node id is still taken.
	registerRetry = 200 * time.Millisecond
	// signOffWithin leaves most of a stop's time for giving the lease back.
	signOffWithin = 500 * time.Millisecond
	// suspendWithin bounds giving the lease back for a suspension, which a stop may have to wait for.
	suspendWithin = time.Second
)

// RegisterOptions says what to register and for how long.
type RegisterOptions struct {
	// Broker is registered as it is, but for Epoch and Alive.
	Broker Broker
	// TTL of the lease; 0 is DefaultLeaseTTL.
	TTL time.Duration
	// WaitPrevious bounds how long Register waits for the lease of another
	// data directory with the same node id to lapse; 0 is twice the TTL.
	WaitPrevious time.Duration
	Logger       *slog.Logger
}

// Registration keeps a broker registered: when the store has let its lease
// lapse, it registers again with a new lease and a higher epoch. It owns one
// goroutine, which ends with Close or when another data directory has taken
// the node id.
type Registration struct {
	store Store
	o     RegisterOptions

	mu       sync.Mutex
	broker   Broker
	lease    *Lease
	revision int64 // of the rows
	err      error
	// suspended is why the broker is to have no lease; changed has an element after it was set.
	suspended error
	changed   chan struct{}

	stop context.CancelFunc
	done chan struct{}
}

// Register writes the broker's rows and keeps them alive. While the store is
// away it tries again until ctx ends. ErrExists: another data directory is
// registered under this node id, or another broker at this address, and alive.
func Register(ctx context.Context, s Store, o RegisterOptions) (*Registration, error) {
	if o.TTL == 0 {
		o.TTL = DefaultLeaseTTL
	}
	if o.WaitPrevious == 0 {
		o.WaitPrevious = 2 * o.TTL
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	b := &o.Broker
	if b.ID < 0 || b.Replica == 0 {
		return nil, fmt.Errorf("metadata: register: expected a node id from 0 and a replica id, found %d and %d", b.ID, b.Replica)
	}
	for _, text := range []string{b.Rack, b.KafkaHost, b.PeerAddr, b.Version} {
		if !utf8.ValidString(text) {
			return nil, fmt.Errorf("metadata: register: %q is not UTF-8", text)
		}
	}
	r := &Registration{store: s, o: o, changed: make(chan struct{}, 1), done: make(chan struct{})}
	if err := r.retry(ctx); err != nil {
		return nil, err
	}
	run, stop := context.WithCancel(context.Background())
	r.stop = stop
	go r.run(run)
	return r, nil
}

// FindBroker reads a broker's registration from the store, and whether it is
// alive; ErrNotFound if there has never been one.
func FindBroker(ctx context.Context, s Store, id BrokerID) (*Broker, error) {
	row, err := s.Get(ctx, brokerKey(id))
	if err != nil {
		return nil, fmt.Errorf("broker %d: %w", id, err)
	}
	b, err := decodeBroker(row)
	if err != nil {
		return nil, err
	}
	_, err = s.Get(ctx, liveKey(id))
	if b.Alive = err == nil; errors.Is(err, ErrNotFound) {
		err = nil
	}
	return b, err
}

// Broker is the registration as it was last written.
func (r *Registration) Broker() Broker {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.broker
}

// Lease is the present lease, to bind other rows of this broker to. It may be
// gone already: then a write answers ErrLeaseLost.
func (r *Registration) Lease() LeaseID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lease.ID
}

// Done is closed when the registration has ended: closed, or see Err.
func (r *Registration) Done() <-chan struct{} { return r.done }

// Err tells, after Done, why the registration ended by itself: ErrExists when
// another data directory took the node id. The broker must stop then.
func (r *Registration) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

// Suspend has the lease given back, so that the broker counts as away until Resume. It does not block.
func (r *Registration) Suspend(why error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.suspended = why
	r.Recheck()
}

// Recheck has the broker registered again if its row is gone while its lease lives, as after SignAllOff. It does not block.
func (r *Registration) Recheck() {
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// Resume has a suspended broker registered again, as after a lapse. It does not block.
func (r *Registration) Resume() { r.Suspend(nil) }

// Suspended is the reason that Suspend was given; nil after Resume.
func (r *Registration) Suspended() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.suspended
}

// Close ends the registration and gives the lease back, so that others know at
// once.
func (r *Registration) Close(ctx context.Context) error {
	r.stop()
	<-r.done
	return r.release(ctx)
}

// release gives the lease back. Only run's goroutine may call it while there is one: it reads
// what that writes.
func (r *Registration) release(ctx context.Context) error {
	if !r.broker.Reader {
		r.signOff(ctx)
	}
	return r.lease.Release(ctx)
}

// signOff tells that the lease's end will be no lapse, which a view doubts during its first
// seconds: in a rolling restart that is the view of the broker that takes over. If it fails,
// others only learn later.
func (r *Registration) signOff(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, signOffWithin)
	defer cancel()
	key := liveKey(r.broker.ID)
	row := encodeJSON(liveRow{V: jsonVersion, Replica: uint64(r.broker.Replica), Epoch: r.broker.Epoch, Leaving: true})
	_, _ = r.store.Commit(ctx, Txn{Guards: []Guard{{Key: key, Revision: r.revision}}, Writes: []Write{{Key: key, Value: row, Lease: r.lease.ID}}})
}

// run registers again whenever the lease is lost, and after a suspension.
func (r *Registration) run(ctx context.Context) {
	defer close(r.done)
	for {
		r.mu.Lock()
		lost := r.lease.Lost
		r.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-lost:
			r.o.Logger.Warn("this broker's lease has expired: registering again", "broker", r.o.Broker.ID)
		case <-r.changed:
			if r.Suspended() == nil && !r.isSignedOff(ctx) {
				continue
			}
			if !r.stayAway(ctx) {
				return
			}
		}
		if err := r.retry(ctx); err != nil {
			if ctx.Err() == nil {
				r.mu.Lock()
				r.err = err
				r.mu.Unlock()
			}
			return
		}
	}
}

func (r *Registration) isSignedOff(ctx context.Context) bool {
	_, err := r.store.Get(ctx, liveKey(r.o.Broker.ID))
	return !r.o.Broker.Reader && errors.Is(err, ErrNotFound)
}

// stayAway does without a lease until Resume. It returns false if ctx ends first.
func (r *Registration) stayAway(ctx context.Context) bool {
	within, cancel := context.WithTimeout(context.WithoutCancel(ctx), suspendWithin)
	defer cancel()
	_ = r.release(within) // else it lapses: nobody renews it any more
	for r.Suspended() != nil {
		select {
		case <-ctx.Done():
			return false
		case <-r.changed:
		}
	}
	return true
}

// retry registers; it repeats while the store is away, and for a while when the
// node id is taken.
func (r *Registration) retry(ctx context.Context) error {
	var takenSince time.Time
	var last error // before ctx ended: what kept it from succeeding
	for {
		err := r.once(ctx)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil && last != nil:
			return fmt.Errorf("%w: %w", last, ctx.Err())
		case ctx.Err() != nil:
			return err
		case errors.Is(err, ErrExists):
			if takenSince.IsZero() {
				takenSince = time.Now()
			} else if time.Since(takenSince) > r.o.WaitPrevious {
				return err
			}
		case errors.Is(err, ErrUnavailable), errors.Is(err, ErrFenced), errors.Is(err, ErrLeaseLost):
			takenSince = time.Time{} // an outage resets leases: count anew
		default:
			return err
		}
		if errors.Is(err, ErrFull) && !errors.Is(last, ErrFull) {
			r.o.Logger.Error("this broker cannot register, and keeps trying", "error", err)
		}
		last = err
		t := time.NewTimer(registerRetry)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
		}
	}
}

// once takes a lease and writes both rows in one transaction.
func (r *Registration) once(ctx context.Context) error {
	b := r.o.Broker
	if first := r.Broker().Replica == 0; first {
		if err := checkAddresses(ctx, r.store, &b); err != nil {
			return fmt.Errorf("register broker %d: %w", b.ID, err)
		}
	}
	if b.Reader {
		return r.onceReader(ctx)
	}
	b.Epoch = 0
	bKey, lKey := brokerKey(b.ID), liveKey(b.ID)
	prev, err := r.store.Get(ctx, bKey)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return fmt.Errorf("register broker %d: %w", b.ID, err)
	}
	at := ""
	if err == nil {
		old, err := decodeBroker(prev)
		if err != nil {
			return err
		}
		b.Epoch, at = old.Epoch, old.PeerAddr
	}
	alive, err := r.store.Get(ctx, lKey)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return fmt.Errorf("register broker %d: %w", b.ID, err)
	}
	if err == nil {
		l, err := decodeLive(alive)
		if err != nil {
			return err
		}
		if l.replica != b.Replica {
			return fmt.Errorf("node.id %d is in use by the broker at %s, with another data directory (%s; here %s): give this one another number: %w",
				b.ID, at, l.replica, b.Replica, ErrExists)
		}
	}
	if _, err := r.reader(ctx); err != nil {
		return err
	}
	b.Epoch++
	return r.write(ctx, b, []Guard{{Key: bKey, Revision: prev.Modified}, {Key: lKey, Revision: alive.Modified}, {Key: readerKey(b.ID)}},
		func(lease LeaseID) []Write {
			return []Write{
				{Key: bKey, Value: encodeBroker(&b)},
				{Key: lKey, Value: encodeLive(b.Replica, b.Epoch), Lease: lease},
			}
		})
}

// write takes a lease and commits what registers b.
func (r *Registration) write(ctx context.Context, b Broker, guards []Guard, rows func(LeaseID) []Write) error {
	lease, err := r.store.Lease(ctx, r.o.TTL)
	if err != nil {
		return fmt.Errorf("register broker %d: %w", b.ID, err)
	}
	revision, err := r.store.Commit(ctx, Txn{Guards: guards, Writes: rows(lease.ID)})
	if err != nil {
		// The lease ends by itself if this fails too: nobody renews it then.
		return errors.Join(fmt.Errorf("register broker %d: %w", b.ID, err), lease.Release(ctx))
	}
	r.mu.Lock()
	r.broker, r.lease, r.revision = b, lease, revision
	r.mu.Unlock()
	return nil
}
