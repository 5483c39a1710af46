// Package upkeep is what a leader does for that part of its shard that is in the object
// store: old records end (retention), of a compacted topic the newest of each key stays
// (compaction), what was removed so leaves its objects (erase), what nothing refers to any more is deleted (collect), and now and then
// all is looked at, for what is missing, damaged or nobody's (scrub).
//
// Each is a replica.Duty. The work itself lies in packages that know no replicas:
// ingest/retention, ingest/compaction and tiering. Here it gets its shard, the settings
// in force, and what the shards of a broker share.
package upkeep

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"thermocline/index"
	"thermocline/ingest/compaction"
	"thermocline/ingest/partition"
	"thermocline/ingest/replica"
	"thermocline/ingest/retention"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering"
	"thermocline/tiering/object"
)

// Options are what the duties of one broker need.
type Options struct {
	View     *metadata.View
	Settings *settings.InForce
	// Store is written to and deleted from, Reader reads the same one.
	Store  object.Store
	Reader *index.Reader
	// Ready waits until the store is known to be the cluster's, and Closed can be believed; false when
	// ctx ends first.
	Ready func(ctx context.Context) bool
	// Sealer is a shard's while it is led here.
	Sealer func(metadata.ShardID) (*tiering.Sealer, bool)
	// AskSnapshot has a shard's snapshot at or above an index brought into the store soon,
	// unless one is there.
	AskSnapshot func(id metadata.ShardID, index uint64)
	// Snapshot reads a shard's newest one in the store.
	Snapshot func(context.Context, metadata.ShardID) (*partition.Set, error)
	// Full tells whether the bucket is full; nil: it never is.
	Full func() bool
	// Closed tells whether a second site takes the cluster's place; nil: none does.
	Closed func() bool
	// StoreMoved makes each shard's first scrub due at once.
	StoreMoved bool
	// DeleteDelay is how long what nothing refers to is kept all the same.
	DeleteDelay time.Duration
	// Window is how far back a restore may go (restore.window.ms).
	Window time.Duration
	// ScrubInterval is the pause between two looks at all that a shard has; 0: none.
	ScrubInterval time.Duration
	Logger        *slog.Logger
}

// Upkeep has the duties of one broker, and what its shards share.
type Upkeep struct {
	// Tables, if set before the first scrub, are looked at too.
	Tables *tables.Tables
	// Schemas, if set before the first scrub, describes what the store lacks of the schema registry's log.
	Schemas func(context.Context, Wish) ([]string, error)

	// Stats count since the start.
	Stats Stats

	o         Options
	calendar  calendar
	round     chan struct{} // holds who compacts
	scrubbing sync.Mutex    // held by who scrubs
	looks     sync.Map      // the last scrub: metadata.ShardID to Look
	scrubs    sync.Map      // metadata.ShardID to *scrubs
	erasers   sync.Map      // of the shards that are led here: metadata.ShardID to *erasure.Eraser
}

// Stats are the counters of all duties.
type Stats struct {
	Retention  retention.Stats
	Compaction compaction.Stats
	Collect    tiering.CollectStats
	Scrub      ScrubStats
}

// New returns the duties; nothing runs yet.
func New(o Options) *Upkeep {
	return &Upkeep{o: o, calendar: calendar{store: o.Store, log: o.Logger}, round: make(chan struct{}, 1)}
}

// closed tells that no record may be removed, since the site that takes this one's place may lack it.
func (u *Upkeep) closed() bool { return u.o.Closed != nil && u.o.Closed() }

// topic tells the settings in force of a topic; false if it is not known.
func (u *Upkeep) topic(id metadata.TopicID) (settings.Topic, bool) {
	row := u.o.View.TopicByID(id)
	if row == nil {
		return settings.Topic{}, false
	}
	values, config := u.o.Settings.Values(), row.Config
	if u.o.View.Cluster().Info.BeforeRetention(row) {
		config = values.KeepingAll(config)
	}
	return values.Topic(config), true
}

// Stored is what a leader knows of its shard's objects. It asks in the order that
// tiering.ScrubOptions wants.
func (u *Upkeep) Stored(r *replica.Replica) (now tiering.ScrubState) {
	if sealer, ok := u.o.Sealer(r.ID); ok {
		now.GivenUp = sealer.GivenUp()
	}
	now.Term = r.State().Status().Term
	now.Manifest = r.State().Manifest()
	for _, g := range r.State().Garbage() {
		now.Garbage = append(now.Garbage, g.Names...)
	}
	now.Index = r.State().Status().Index
	return now
}
