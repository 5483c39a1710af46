package metadata

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// defaultProbeEvery is how often a view asks the store for a sign of life.
	defaultProbeEvery = time.Second
	// relistPauseMin and relistPauseMax bound the pause between attempts to
	// list again while the store is away.
	relistPauseMin = 50 * time.Millisecond
	relistPauseMax = time.Second
)

// ViewOptions tune a View; the zero value is right for brokers.
type ViewOptions struct {
	// ProbeEvery is the pause between signs of life; 0 is one second.
	ProbeEvery time.Duration
	// LapseGrace is how long the store must have been healthy before a lapsed
	// lease counts; 0 is DefaultLeaseTTL: time for everybody to register again.
	LapseGrace time.Duration
	// CheckRoomEvery is the pause between two checks for a full store; 0: only after a lease has lapsed.
	CheckRoomEvery time.Duration
	// Now is the clock; nil is time.Now.
	Now    func() time.Time
	Logger *slog.Logger
}

// View is a watched copy of the store's content. It answers from memory, also
// while the store is away; Health says how old the answer may be.
//
// What it hands out (Topics, Clusters, slices) never changes and may be kept.
// The cluster part is replaced as a whole, which costs O(brokers + shards) for
// each change of it; topics are maps under a mutex with short critical
// sections, so that a change of one costs O(1) whatever their number.
//
// It owns two goroutines: one follows the watch, one probes. Close stops both.
type View struct {
	o ViewOptions

	cluster atomic.Pointer[Cluster]
	cuts    atomic.Pointer[Cuts]

	mu       sync.RWMutex
	revision int64
	rows     smallRows
	topics   topicRows
	pointers map[ShardID]SnapshotPointer
	configRows
	refused  map[string]error
	subs     map[*Subscription]struct{}
	advanced chan struct{} // closed and replaced at each change
	health   health
	// restores counts how often the store was put back to an earlier state.
	restores int

	stop context.CancelFunc
	wg   sync.WaitGroup
}

// OpenView lists the store and starts to follow it. It tries again while the
// store is away, until ctx ends. A row that this binary cannot read is an error.
func OpenView(ctx context.Context, s Store, o ViewOptions) (*View, error) {
	if o.ProbeEvery == 0 {
		o.ProbeEvery = defaultProbeEvery
	}
	if o.LapseGrace == 0 {
		o.LapseGrace = DefaultLeaseTTL
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	v := &View{
		o: o, rows: newSmallRows(),
		topics: newTopicRows(), pointers: map[ShardID]SnapshotPointer{},
		configRows: configRows{configs: map[string]*DynamicConfig{}},
		refused:    map[string]error{}, subs: map[*Subscription]struct{}{}, advanced: make(chan struct{}),
	}
	f := &feed{store: s, view: v, o: o, relist: make(chan struct{}, 1)}
	listing, err := f.list(ctx)
	if err != nil {
		return nil, err
	}
	// The listing is the first sign of life.
	now := o.Now()
	v.health = health{answering: true, watching: true, lastAnswer: now, since: now}
	v.applyListing(listing)
	if err := v.firstRefused(); err != nil {
		return nil, err
	}
	run, stop := context.WithCancel(context.Background())
	v.stop = stop
	v.wg.Go(func() { f.follow(run) })
	v.wg.Go(func() { f.probeLoop(run) })
	return v, nil
}

func (v *View) firstRefused() error {
	keys := slices.Sorted(maps.Keys(v.refused))
	if len(keys) == 0 {
		return nil
	}
	return v.refused[keys[0]]
}

// Close stops following. The view keeps answering with its last content.
func (v *View) Close() {
	v.stop()
	v.wg.Wait()
}

// Cluster is everything but the topics, at one revision. It takes no lock.
func (v *View) Cluster() *Cluster { return v.cluster.Load() }

// Revision is the store's revision that the view has reached. It goes back when
// the store does: etcd that is restored from a backup counts on from there.
func (v *View) Revision() int64 {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.revision
}

// Topic returns a topic by name, or nil.
func (v *View) Topic(name string) *Topic {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.topics.byName[name]
}

// TopicByID returns a topic by id, or nil.
func (v *View) TopicByID(id TopicID) *Topic {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.topics.byID[id]
}

// Topics returns all topics in order of their names. The slice is shared: it
// is not to be changed.
func (v *View) Topics() []*Topic {
	v.mu.RLock()
	sorted := v.topics.sorted
	v.mu.RUnlock()
	if sorted != nil {
		return sorted
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.topics.inOrder()
}

// Collision returns the topic whose name differs from name only in '.' and '_', or nil.
func (v *View) Collision(name string) *Topic {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if t := v.topics.byKey[topicKey(name)]; t != nil && collides(t.Name, name) {
		return t
	}
	return nil
}

// Loads counts the partitions of each shard, and all of them.
func (v *View) Loads() (perShard map[ShardID]int, total int) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return maps.Clone(v.topics.load), v.topics.total
}

// Deleted lists the deleted topics that shards still have to let go of:
// Shards holds the shards that have not said so yet, not partitions.
func (v *View) Deleted() []*Topic {
	v.mu.RLock()
	defer v.mu.RUnlock()
	out := make([]*Topic, 0, len(v.topics.deleted))
	for _, key := range slices.Sorted(maps.Keys(v.topics.deleted)) {
		out = append(out, v.topics.deleted[key])
	}
	return out
}

// SnapshotPointer returns the newest snapshot of a shard, if there is one.
func (v *View) SnapshotPointer(id ShardID) (SnapshotPointer, bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	p, ok := v.pointers[id]
	return p, ok
}

// Wait returns once the view has reached a revision, such as that of an own write.
func (v *View) Wait(ctx context.Context, revision int64) error {
	return v.WaitFor(ctx, func() bool { return v.Revision() >= revision })
}

// WaitFor returns once ok does, which is asked after each change of the view.
func (v *View) WaitFor(ctx context.Context, ok func() bool) error {
	for {
		advanced := v.Changed()
		if ok() {
			return nil
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			return fmt.Errorf("metadata view at revision %d: %w", v.Revision(), ctx.Err())
		}
	}
}

// Changed is closed by the view's next change. To miss none, take it before looking.
func (v *View) Changed() <-chan struct{} {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.advanced
}
