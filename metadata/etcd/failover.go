package etcd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// slowAfter is how long a call may wait before the other endpoints are probed. A lease has
	// four seconds left when it is renewed.
	slowAfter = 400 * time.Millisecond
	// switchAfter is how much later than another one the endpoint in use may respond, and stay in
	// use: after an election in etcd all respond at about the same time.
	switchAfter = 100 * time.Millisecond
)

// route is the client that calls use. Its context ends when another route takes its place.
type route struct {
	client *clientv3.Client // nil while none is known to work
	ctx    context.Context
	cancel context.CancelFunc
}

// failover sends all calls to one member of etcd, and to another one when that is slow. The
// library would send them to each in turn, also to one that hangs with its connection open.
type failover struct {
	config Config
	// suspect has an element when the endpoints are to be probed.
	suspect chan struct{}
	// clients has one for each endpoint that was tried. Only choose and closeClients use it.
	clients map[string]*clientv3.Client

	mu        sync.Mutex // guards what follows
	route     *route
	endpoints []string
	// pinned: the route's client is the caller's, and no endpoint is used.
	pinned bool
}

// current returns the route, and whether there is another to change to.
func (f *failover) current() (_ *route, alternatives bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.route, !f.pinned && len(f.endpoints) > 1
}

// use needs mu.
func (f *failover) use(client *clientv3.Client) {
	if f.route != nil {
		if f.route.client == client {
			return
		}
		f.route.cancel()
	}

	f.route = &route{client: client}
	f.route.ctx, f.route.cancel = context.WithCancel(context.Background())
}

// SetEndpoints changes where the store looks for etcd.
func (s *Store) SetEndpoints(endpoints []string) {
	f, endpoints := &s.failover, distinct(endpoints)
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Equal(f.endpoints, endpoints) {
		f.endpoints = endpoints
		f.probeSoon()
	}
}

func distinct(endpoints []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(endpoints)))
}

// SetClient sends all calls through a client that stays the caller's; after nil they go to the
// endpoints. Leases and watches go on.
func (s *Store) SetClient(client *clientv3.Client) {
	f := &s.failover
	f.mu.Lock()
	defer f.mu.Unlock()
	if client != nil || f.pinned {
		f.pinned = client != nil
		f.use(client)
		f.probeSoon()
	}
}

func (f *failover) probeSoon() {
	select {
	case f.suspect <- struct{}{}:
	default:
	}
}

// run chooses an endpoint whenever the one in use is suspect, until ctx ends.
func (f *failover) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.suspect:
			_ = f.choose(ctx) // calls fail meanwhile, and each has it tried again
		}
	}
}

// probed is the outcome of one endpoint's probe. client is nil if it could not log in.
type probed struct {
	endpoint string
	client   *clientv3.Client
	err      error
}

// choose probes all endpoints at once, and uses the first that responds.
func (f *failover) choose(life context.Context) error {
	f.mu.Lock()
	endpoints := f.endpoints
	pinned := f.pinned
	inUse := f.route.client
	f.mu.Unlock()
	if pinned {
		return nil
	}

	ctx, cancel := context.WithTimeout(life, f.config.CallTimeout)
	defer cancel()

	results := make(chan probed, len(endpoints))
	for _, endpoint := range endpoints {
		p := probed{endpoint: endpoint, client: f.clients[endpoint]}
		go func() {
			if p.client == nil {
				p.client, p.err = dial(life, f.config, endpoint)
			}
			if p.err == nil && len(endpoints) > 1 {
				p.err = f.probe(ctx, p.client)
			}
			results <- p
		}()
	}

	var chosen *clientv3.Client
	var errs []error
	stays := make(chan struct{})
	var switching sync.WaitGroup
	for range endpoints {
		p := <-results
		if p.client != nil {
			f.clients[p.endpoint] = p.client
		}
		switch {
		case p.err != nil:
			errs = append(errs, p.err)
		case p.client == inUse:
			chosen = inUse
			close(stays)
			cancel()
		case chosen == nil:
			chosen = p.client
			switching.Go(func() {
				f.switchTo(p.client, inUse != nil, stays)
				cancel()
			})
		}
	}

	switching.Wait()
	if chosen == nil {
		return errors.Join(errs...)
	}
	return f.closeClients(endpoints)
}

// switchTo uses client, unless stays is closed within switchAfter.
func (f *failover) switchTo(client *clientv3.Client, wait bool, stays <-chan struct{}) {
	if wait {
		select {
		case <-stays:
			return
		case <-time.After(switchAfter):
		}
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.pinned {
		f.use(client)
	}
}

// probe is a linearizable read, which a member that is cut off from its leader does not serve either.
func (f *failover) probe(ctx context.Context, client *clientv3.Client) error {
	_, err := client.Get(ctx, f.config.Prefix, clientv3.WithCountOnly())
	if errors.Is(err, rpctypes.ErrPermissionDenied) || errors.Is(err, rpctypes.ErrUserEmpty) {
		return nil // calls are to fail with that, which says what to do
	}
	return err
}

// closeClients closes those of all endpoints but keep.
func (f *failover) closeClients(keep []string) (err error) {
	for endpoint, client := range f.clients {
		if !slices.Contains(keep, endpoint) {
			delete(f.clients, endpoint)
			if closing := client.Close(); !errors.Is(closing, context.Canceled) {
				err = cmp.Or(err, closing)
			}
		}
	}
	return err
}

// call is a request to etcd.
type call func(context.Context, *clientv3.Client) error

// try makes a call on one route, and has the endpoints probed if it is slow or fails.
func (f *failover) try(ctx context.Context, r *route, c call) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// The call ends with its route, and the endpoints are probed once it is slow.
	defer context.AfterFunc(r.ctx, cancel)()
	defer time.AfterFunc(slowAfter, f.probeSoon).Stop()

	if r.client == nil {
		f.probeSoon()
		<-ctx.Done()
		return ctx.Err()
	}
	if err = c(ctx, r.client); err != nil && r.ctx.Err() == nil {
		f.probeSoon()
	}
	return err
}

// repeatable makes a call that does no harm if it is made twice: again on each new route.
func (s *Store) repeatable(parent context.Context, c call) error {
	if err := s.ctx.Err(); err != nil { // bound cancels in another goroutine, which a quick etcd can overtake.
		return err
	}

	ctx, cancel := s.bound(parent)
	defer cancel()
	for {
		r, _ := s.failover.current()
		if err := s.failover.try(ctx, r, c); err == nil || r.ctx.Err() == nil || ctx.Err() != nil {
			return err
		}
	}
}

// once makes a call that may have taken effect although it has failed. So it first makes sure
// that the member responds, where there is a choice.
func (s *Store) once(parent context.Context, c call) error {
	if err := s.ctx.Err(); err != nil {
		return err
	}

	ctx, cancel := s.bound(parent)
	defer cancel()

	if r, alternatives := s.failover.current(); alternatives || r.client == nil {
		if err := s.repeatable(ctx, s.failover.probe); err != nil {
			return err
		}
	}

	r, _ := s.failover.current()
	return s.failover.try(ctx, r, c)
}
