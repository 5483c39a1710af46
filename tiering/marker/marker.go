// Package marker checks that an object store is the cluster's: by the object
// format.MarkerKey, whose id is in the metadata too. Without it, a mistyped store.url
// would be found only when records that other brokers have trimmed cannot be read.
//
// It also has the steps by which a cluster changes its store (move.go), and a broker's part in them (Follower).
package marker

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

const (
	// within bounds what reading the marker adds to the start, and each later try.
	within = 5 * time.Second
	// resumeWithin is that at a restart, for which writes may be waiting.
	resumeWithin = 2 * time.Second
	// hurryWithin is that for a store that has just failed to respond.
	hurryWithin = 200 * time.Millisecond
	// again is the pause between tries while the store is away.
	again = time.Second
	// sayAgain bounds how often that is said.
	sayAgain = time.Minute
)

// ErrOtherStore: the store is not the one that this cluster uses.
var ErrOtherStore = errors.New("store.url is not the store of this cluster")

// Marker is what a broker knows of its store: whether it is the cluster's.
type Marker struct {
	store   object.Store
	meta    metadata.Store
	cluster string
	log     *slog.Logger

	known chan struct{} // closed once the store is known to be the cluster's
	doubt atomic.Pointer[error]
	// id is that in the store's marker. It is set before known is closed.
	id string
	// resumed and sameURL are set by Resume.
	resumed, sameURL bool
	// noCopy is set by NoteNoCopy.
	noCopy atomic.Bool
	// hurried is set by Hurry.
	hurried bool
	// current is set by RequireAlways.
	current *func(ctx context.Context, sameURL bool) error
}

// New knows nothing yet: Start looks.
func New(store object.Store, meta metadata.Store, cluster string, log *slog.Logger) *Marker {
	return &Marker{store: store, meta: meta, cluster: cluster, log: log, known: make(chan struct{})}
}

// Trust takes the store for the cluster's without a look: one in the process's memory
// is none that brokers could share.
func (m *Marker) Trust() { close(m.known) }

// Resume is called before Start for a broker that has served its cluster before. Whatever the store
// responds is then a doubt, and no error. Only a store that is not the cluster's at a URL that has
// changed still is: somebody has just mistyped that.
func (m *Marker) Resume(sameURL bool) { m.resumed, m.sameURL = true, sameURL }

// Moved tells whether the broker has used its store under another URL before. This one may be a copy that lacks objects.
func (m *Marker) Moved() bool { return m.resumed && !m.sameURL }

// Kept tells whether the broker has not changed to a backup: it has used this URL before, or found no copy there.
func (m *Marker) Kept() bool { return m.sameURL || m.noCopy.Load() }

// NoteNoCopy records that the store has proved to be no backup. Any goroutine may call it.
func (m *Marker) NoteNoCopy() { m.noCopy.Store(true) }

// Hurry is called before Start where Responds has failed, so that a restart waits for the store once.
func (m *Marker) Hurry() { m.hurried = true }

// Require is called before Start. A store that the broker has not used at this URL must then pass
// current too, whose error wraps ErrOtherStore if the store is an outdated copy of the cluster's.
func (m *Marker) Require(current func(context.Context) error) {
	m.RequireAlways(func(ctx context.Context, sameURL bool) error {
		if sameURL {
			return nil
		}
		return current(ctx)
	})
}

// RequireAlways is Require for a store at any URL. sameURL is that of Resume.
func (m *Marker) RequireAlways(current func(ctx context.Context, sameURL bool) error) {
	m.current = &current
}

// Responds tells whether a store gives any response in the time for which a restart waits.
func Responds(ctx context.Context, store object.Store) bool {
	ctx, cancel := context.WithTimeout(ctx, resumeWithin)
	defer cancel()
	_, err := Read(ctx, store)
	return err == nil || ctx.Err() == nil && !errors.Is(err, object.ErrUnavailable)
}

// refuses tells whether an error of check ends the broker.
func (m *Marker) refuses(err error) bool {
	return errors.Is(err, ErrOtherStore) && !m.sameURL || errors.Is(err, ErrMoved)
}

// Known is closed once the store is known to be the cluster's.
func (m *Marker) Known() <-chan struct{} { return m.known }

// Wait waits until the store is known to be the cluster's; false when ctx ends first.
func (m *Marker) Wait(ctx context.Context) bool {
	select {
	case <-m.known:
		return true
	case <-ctx.Done():
		return false
	}
}

// Doubt is why it is not known yet whose the store is, as a broker says it; nil
// otherwise.
func (m *Marker) Doubt() error {
	if why := m.doubt.Load(); why != nil {
		return *why
	}
	return nil
}

// Start checks the marker, and makes it where the cluster has none yet. A store that
// does not answer is no reason not to start: then Doubt says so, and the check is to go
// on with Run. Any error means that the store must not be used.
func (m *Marker) Start(ctx context.Context) error {
	wait := within
	if m.resumed {
		wait = resumeWithin
	}
	if m.hurried {
		wait = hurryWithin
	}
	bounded, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	err := m.check(bounded)
	switch {
	case err == nil:
		close(m.known)
		return nil
	case m.refuses(err):
		return err
	case ctx.Err() != nil: // the start was given up
		return ctx.Err()
	case m.resumed || errors.Is(err, object.ErrUnavailable) || errors.Is(err, metadata.ErrUnavailable) || bounded.Err() != nil:
		m.log.Warn("the store's identity cannot be verified yet: nothing is uploaded until it responds", "store", m.store.String(), "error", err)
		m.doubt.Store(&err)
		return nil
	}
	return err
}

// Run checks until the store answers, or ctx ends. It returns ErrOtherStore; what else is
// wrong with the store is said, and tried again, as it is with uploads.
func (m *Marker) Run(ctx context.Context) error {
	if m.Doubt() == nil {
		return nil
	}
	said := time.Now()
	tick := time.NewTicker(again)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		bounded, cancel := context.WithTimeout(ctx, within)
		err := m.check(bounded)
		cancel()
		switch {
		case err == nil:
			m.log.Info("the store has recovered, and belongs to this cluster", "store", m.store.String())
			m.doubt.Store(nil)
			close(m.known)
			return nil
		case ctx.Err() != nil:
			return nil
		case m.refuses(err):
			return err
		}
		m.doubt.Store(&err)
		if time.Since(said) >= sayAgain {
			said = time.Now()
			m.log.Warn("the store's identity still cannot be verified: nothing is uploaded", "store", m.store.String(), "error", err)
		}
	}
}

// check makes the marker where the cluster has none yet. An error that wraps
// ErrOtherStore was found twice: bytes that were damaged on their way must not
// end a broker.
func (m *Marker) check(ctx context.Context) error {
	err := m.once(ctx)
	if errors.Is(err, ErrOtherStore) {
		err = m.once(ctx)
	}
	return err
}

func (m *Marker) once(ctx context.Context) error {
	// The row before the object: a row that is there was written after its object.
	known, err := metadata.StoreMark(ctx, m.meta)
	if err != nil {
		return err
	}
	found, err := m.read(ctx)
	if err == nil || errors.Is(err, object.ErrNotFound) {
		if err := checkSteps(ctx, m.store); err != nil {
			return err
		}
	}
	if errors.Is(err, object.ErrNotFound) && known == "" {
		found, err = m.create(ctx)
	}
	switch {
	case errors.Is(err, object.ErrNotFound):
		return m.lacks(known)
	case err != nil:
		return fmt.Errorf("store.url: %s: %w", m.store, err)
	case found.Cluster != m.cluster:
		return m.foreign(found)
	}
	if known == "" {
		// Also after a broker that ended between object and row.
		if known, err = metadata.EnsureStoreMark(ctx, m.meta, found.ID); err != nil {
			return err
		}
	}
	if found.ID != known {
		return m.second(found, known)
	}

	m.id = known
	if m.current != nil {
		return (*m.current)(ctx, m.sameURL)
	}
	return nil
}

func (m *Marker) read(ctx context.Context) (format.Marker, error) { return Read(ctx, m.store) }

// Read returns what a store's marker says; object.ErrNotFound: it has none. ErrMoved: the store is outdated.
func Read(ctx context.Context, store object.Store) (format.Marker, error) {
	b := make([]byte, format.MarkerBytesMax)
	n, err := store.GetRange(ctx, format.MarkerKey, 0, b)
	if err != nil {
		return format.Marker{}, err
	}
	found, err := format.DecodeMarker(b[:n])
	if found.MovedTo != "" {
		return format.Marker{}, movedError(store, found.MovedTo)
	}
	return found, err
}

// create makes the marker, unless another broker is first, and returns the one
// that is there.
func (m *Marker) create(ctx context.Context) (format.Marker, error) {
	err := Create(ctx, m.store, format.Marker{Cluster: m.cluster, ID: rand.Text()})
	if err != nil && !errors.Is(err, object.ErrExists) {
		return format.Marker{}, err
	}
	return m.read(ctx)
}

func (m *Marker) lacks(known string) error {
	return fmt.Errorf("the store at %s lacks this cluster's %s: is store.url the same as on the other brokers? Set it to theirs and start again. "+
		"If this is a new cluster that shares its etcd with another, give it an etcd.prefix of its own instead. "+
		"If the store has come back empty, see that its disk is mounted. "+
		"If the objects were moved here, %s belongs to them: it is one line, %s, which %s writes: %w",
		m.store, format.MarkerKey, format.MarkerKey, bytes.TrimSpace(format.Marker{Cluster: m.cluster, ID: known, Remade: true}.Encode()), m.markCommand(known), ErrOtherStore)
}

// Emptied says what to do about a store that was the cluster's, and shows none of its objects now.
func (m *Marker) Emptied() error {
	return fmt.Errorf("the store at %s has come back without this cluster's objects, so records are kept in the log: see that its disk is mounted. "+
		"Only if the objects are lost for good, go on without them: %s", m.store, m.markCommand(m.id))
}

func (m *Marker) markCommand(id string) string {
	return fmt.Sprintf("`thermocline store mark --config FILE --cluster=%s --store-id=%s`", m.cluster, id)
}

// Matches tells whether a marker is that of the cluster's store. Until the store is known, the cluster's id is enough.
func (m *Marker) Matches(found format.Marker) bool {
	select {
	case <-m.known:
		return found.Cluster == m.cluster && (m.id == "" || found.ID == m.id)
	default:
		return found.Cluster == m.cluster
	}
}

func (m *Marker) foreign(found format.Marker) error {
	return fmt.Errorf("store.url %s belongs to cluster %s, this is cluster %s: set store.url to what the other brokers of this cluster have; "+
		"a new cluster takes a bucket, prefix or directory of its own, and in a shared etcd an etcd.prefix. "+
		"If the disks of cluster %s were lost, `thermocline restore` brings it back from there, with empty data directories and an empty etcd: %w",
		m.store, found.Cluster, m.cluster, found.Cluster, ErrOtherStore)
}

func (m *Marker) second(found format.Marker, known string) error {
	return fmt.Errorf("the store at %s has a %s of this cluster with the id %s, but the cluster uses the store whose %s has the id %s: "+
		"is store.url the same as on the other brokers? Set it to theirs and start again: %w",
		m.store, format.MarkerKey, found.ID, format.MarkerKey, known, ErrOtherStore)
}
