package storecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/upkeep/tables"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// The defaults of Options.
const (
	DefaultKeep     = 24 * time.Hour
	DefaultInterval = 5 * time.Second
	DefaultParallel = 16
)

// attemptsMax bounds how often a round goes on with a newer checkpoint. It says so after attemptsQuiet.
const attemptsMax, attemptsQuiet = 100, 3

var (
	// ErrRefused is wrapped by the errors that no later round overcomes.
	ErrRefused = errors.New("nothing more is copied")
	// ErrPromoted means that the copy has become the cluster's store. It wraps ErrRefused.
	ErrPromoted = fmt.Errorf("the copy was promoted: %w", ErrRefused)
	// ErrLoss means that the source lacks an object, or has it damaged.
	ErrLoss = errors.New("the source has lost an object")

	// errExpired means that the source has let go of the checkpoint that was being copied.
	errExpired = errors.New("the checkpoint has expired in the source")
	// errOutdated means that the source has written a checkpoint while its segments were listed.
	errOutdated = errors.New("the source writes checkpoints faster than its segments can be listed")
)

// Options say what is copied, and how. Zero values mean the defaults.
type Options struct {
	From, To object.Store
	// Keep is how long the copy keeps a checkpoint after the next one was written.
	Keep time.Duration
	// Interval is the pause between two rounds of Follow while the cluster is busy.
	Interval time.Duration
	// BytesPerSecond limits what is read from the source. 0 is no limit.
	BytesPerSecond int64
	// Parallel is how many objects are copied at the same time.
	Parallel int
	// Promoting is for the last rounds of a promotion, which has ended all other copiers. Nothing expires.
	Promoting bool
	// AcceptLoss copies a checkpoint although the source has lost some of its objects.
	AcceptLoss bool
	// Say is told what an operator should know. Any goroutine may call it.
	Say func(format string, args ...any)
}

// Copier copies one cluster's store. One goroutine uses it, but any may call Progress.
type Copier struct {
	// o has stores that confirm their listings. given has them as they came, for the listings that each round repeats.
	o, given Options
	transfer *transfer
	// tableFiles has an element for each file that is being copied, of all tables together.
	tableFiles chan struct{}

	// The rest is what the stores have said. It is read again after a round has failed.
	cluster string
	state   *State
	// manifests are those of the snapshots of the copy's newest checkpoint.
	manifests map[format.Name]*format.Manifest
	// arrived are those of the snapshots that this round has copied or found, in any attempt.
	arrived map[format.Name]*format.Manifest
	// outdated is what this round's last attempt had read, if a new checkpoint has ended it.
	outdated reading
	// schemasAfter is the key of the last entry of the schema log that is known to be in the copy.
	schemasAfter string
	// copiedTables has the last version of each table that is known to be in the copy, by its prefix.
	copiedTables map[string]*tables.Backup
	// claim is the key of the last founding claim that was copied.
	claim string
	// newestListed is the newest checkpoint that the copy lacked, as the source has listed it.
	newestListed object.Info
	// compared has the last segment of each shard that the source lacks, and whose records it does not contradict.
	compared map[uint32]string

	// live tells that brokers have just written to the source, so that it is no copy.
	live bool
	// following tells that Follow runs the rounds.
	following bool
	// warnedOfStore tells that the operator has heard that the copy cannot be promoted where it is.
	warnedOfStore bool
	// warnedOfTables is when the operator has last heard that the tables hold records up.
	warnedOfTables time.Time
	// maintained is when maintainBucket has last run, and purged when that has last listed all versions.
	maintained, purged time.Time

	sweeper sweeper
}

// reading is what an attempt has read of the source. The next one reads only the rest: it would never
// end if all of it takes longer than the pause between two checkpoints.
type reading struct {
	checkpoints map[object.Info]*checkpoint
	// tails are by shard, and of the life of the cluster that owner names.
	tails map[uint32]*tail
	owner string
}

// New returns a Copier. It sends no request.
func New(o Options) *Copier {
	o.Keep = cmp.Or(o.Keep, DefaultKeep)
	o.Interval = cmp.Or(o.Interval, DefaultInterval)
	o.Parallel = cmp.Or(o.Parallel, DefaultParallel)
	if o.Say == nil {
		o.Say = func(string, ...any) {}
	}

	given := o
	o.From, o.To = archive.ConfirmingListings(o.From), archive.ConfirmingListings(o.To)
	return &Copier{o: o, given: given, transfer: newTransfer(o), tableFiles: make(chan struct{}, max(o.Parallel, 1)), sweeper: sweeper{heads: map[uint64]*format.Cut{}}}
}

// Round copies all that the source has now, and returns how far the copy is then. After an error the
// copy is as good as before, and the next round goes on where this one has stopped.
func (c *Copier) Round(ctx context.Context) (Point, error) {
	if _, err := c.round(ctx, true); err != nil {
		return Point{}, err
	}
	return *c.state.Newest(), nil
}

// round tells whether any shard has gone on. Unless the cluster is busy, it looks for segments only
// if a new checkpoint has new snapshots.
func (c *Copier) round(ctx context.Context, busy bool) (news bool, err error) {
	defer func() { c.arrived, c.outdated = nil, reading{} }()

	for left := attemptsMax; ; left-- {
		news, err = c.attempt(ctx, busy)
		if errors.Is(err, errOutdated) && left > 0 {
			if left == attemptsMax-attemptsQuiet {
				c.o.Say("%v, so the round begins again. If that lasts, raise --parallel, and --bandwidth if that is set", err)
			}
			continue
		}
		if errors.Is(err, object.ErrFull) && !c.o.Promoting {
			err = makeRoom(ctx, c, err)
		}
		if err != nil {
			c.state, c.manifests, c.schemasAfter, c.copiedTables = nil, nil, "", nil
		}
		if !errors.Is(err, errExpired) || left == 0 {
			return news, err
		}
		c.o.Say("the source has let go of the checkpoint that was being copied: going on with a newer one")
	}
}

func (c *Copier) attempt(ctx context.Context, busy bool) (news bool, err error) {
	began := time.Now()
	c.transfer.begin()

	opened := c.state == nil
	if opened {
		if err := c.open(ctx); err != nil {
			return false, err
		}
	}
	c.maintainBucket(ctx)

	r := &round{Copier: c, last: c.state.Newest(), isRepeated: c.following && !opened}
	defer func() {
		if c.outdated = (reading{}); errors.Is(err, errOutdated) {
			c.outdated = r.read
		}
	}()

	if err := r.readCheckpoints(ctx); err != nil {
		return false, err
	}
	if opened || len(r.fresh) > 0 {
		if began, err = checkNotReplaced(ctx, r, began); err != nil {
			return false, err
		}
		if err := checkSameLife(ctx, r); err != nil {
			return false, err
		}
	}
	if err := copyClaims(ctx, r); err != nil {
		return false, err
	}
	if err := r.copySnapshots(ctx); err != nil {
		return false, err
	}

	if err := readTables(ctx, r); err != nil {
		return false, err
	}

	r.plan(began)
	if err := r.checkKnowsShards(ctx); err != nil {
		return false, err
	}

	changed := r.hasNewSnapshots()
	if busy || changed || len(r.tables) > 0 {
		if err := r.copySegments(ctx); err != nil {
			return false, err
		}
	}

	news = changed || r.hasNewSegments()
	if !news && !opened && len(r.fresh) == 0 {
		if c.sweeper.underWay() {
			return false, sweepAfter(ctx, r)
		}
		return false, nil
	}

	if err := r.copyReferences(ctx); err != nil {
		return false, err
	}
	if err := r.copyRest(ctx, opened || changed); err != nil {
		return false, err
	}
	if err := copyTables(ctx, r); err != nil {
		return false, err
	}
	if err := r.copyRestoreNotes(ctx); err != nil {
		return false, err
	}
	if err := r.checkHasSourcePoint(ctx); err != nil {
		return false, err
	}
	if err := commitWithEnds(ctx, r, opened); err != nil {
		return false, err
	}

	warnOfSlowTables(r)
	return news, sweepAfter(ctx, r)
}

// sweepAfter ends a round that has copied all that it has found.
func sweepAfter(ctx context.Context, r *round) error {
	if r.last == nil || r.o.Promoting {
		return nil
	}
	if err := r.sweepAndRecord(ctx, len(r.fresh) > 0); err != nil {
		return fmt.Errorf("%w: %w", errNotSwept, err)
	}
	return nil
}

// round is one attempt to bring the copy to a new point.
type round struct {
	*Copier
	// last is the copy's point before the round, or nil. next is the one that the round leads to.
	last *Point
	next Point
	// fresh are the checkpoints to be copied, the oldest first.
	fresh []*checkpoint
	// read is kept for the next attempt.
	read reading
	// claims are the founding claims to be copied.
	claims []object.Info
	// lastUnchanged tells that the source lists the checkpoint of last as it did when that was copied.
	lastUnchanged bool
	// passedOver is the newest checkpoint that the round has not tried to read: the copy has it, or there are too many.
	passedOver uint64
	// tables are the versions to be copied with them.
	tables []*tables.Backup
	// tablesTook is how long it has taken to read and copy them.
	tablesTook time.Duration
	// sourcePoint is what the source should have if it is a copy itself, or nil.
	sourcePoint *Point
	// apart tells that segments are missing between last and next.
	apart bool
	// isRepeated tells that another round follows soon, and finds what a listing has left out of this one.
	isRepeated bool
}

// polled is the source for the listings of what is new.
func (r *round) polled() object.Store {
	if r.isRepeated {
		return r.given.From
	}
	return r.o.From
}

// key is the whole key of an object whose name a row has.
func (c *Copier) key(name string) string { return format.ObjectKey(c.cluster, name) }
