package archive

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/sleep"
)

const (
	// cutLook is the pause between looks at whether a cut is due.
	cutLook = time.Second
	// cutSoon is how long a cut waits at most that has a new topic, or lacks a deleted one.
	cutSoon = 5 * time.Second
	// Alive is the longest pause between cuts while nothing changes: they are the sign that
	// the cluster lives. Only what makes cuts of many megabytes writes them less often.
	Alive = time.Minute
	// sweepEvery is the pause between looks for snapshots that no cut names.
	sweepEvery = 10 * time.Minute
	// giveWayAfter is how long cuts may fail before another broker is to try: the store may be
	// away for this one alone, and moves, deletion and a restore all need cuts.
	giveWayAfter = 20 * time.Second
	// probeWithin bounds for how long the next cut waits for the probing of old ones.
	probeWithin = 30 * time.Second
	// sayAgain bounds how often the log tells of one trouble.
	sayAgain = 10 * time.Minute
	// lifeBits of a Raft index count the entries between two restores.
	lifeBits = 32
)

// CutterOptions are what a Cutter works with.
type CutterOptions struct {
	Store    object.Store
	Metadata metadata.Store
	View     *metadata.View
	// Office tells whether this broker has it: one writes cuts.
	Office func() bool
	// GiveWay asks that another broker gets the office; it may be nil.
	GiveWay func()
	// Age is how old the newest cut may be, and the snapshots that it names.
	Age time.Duration
	// Window is how far back cuts are kept, Delay how long at least: longer than it
	// takes to read one with what it names.
	Window, Delay time.Duration
	// Settings, if set, returns those in force. Checkpoints record the defaults that decide which records stay.
	Settings func() *settings.Values
	// Hurry, if set, tells that somebody waits for each change to be in a checkpoint.
	Hurry func() bool
	// Alone: the store is this process's own, and lacks the snapshots of others.
	Alone  bool
	Logger *slog.Logger
}

// Cutter writes the cluster's cuts into the bucket while its broker has the office, and
// removes them, and the snapshots that only they name, when their time is over. Then it
// tells all brokers what the cuts refer to (metadata.Cuts).
//
// Numbers rise by one, by create-only PUTs, and a cut is assembled after the one before
// was seen. So of each shard no cut names an older snapshot than the one before; what no
// listed cut refers to, and is older than the newest, none ever will. This holds whoever
// else believes that he has the office.
//
// Brokers of versions without cuts delete by the newest snapshots: while one leads a shard,
// older cuts may lack something of it, and while one has the office, nothing is deleted by
// newer brokers.
type Cutter struct {
	o   CutterOptions
	now func() time.Time

	written, removed, removedSnapshots, failures atomic.Int64

	// Only Run's goroutine uses the rest.
	soon    bool // a topic was made or deleted
	awaited bool // by a move of partitions
	said    time.Time
	failed  bool
	term
}

// term is what a Cutter knows while it has the office.
type term struct {
	known   []known   // the cuts in the store, the oldest first
	seen    time.Time // when the newest was known
	stepped time.Time
	// due is since when a cut is being tried for; zero once the store has it.
	due time.Time
	// content is what the newest cut says, but for its time; put is when it was written,
	// and wrote its number.
	content  [sha256.Size]byte
	put      time.Time
	wrote    uint64
	swept    time.Time
	verified time.Time
	lost     map[metadata.ShardID]format.Name // snapshots that are named and not there
	told     *metadata.Cuts
	// completed: the numbers that the listing lacks were probed.
	completed bool
	// full: the bucket had no room for the last one.
	full     bool
	thinning Thinning
}

// known is a cut in the store.
type known struct {
	CutInfo
	owner    string
	revision int64 // of its rows
	// unixMilli is the time written in it; 0 if it cannot be read.
	unixMilli int64
	// snapshots is nil for a cut that cannot be read: it may refer to anything.
	snapshots map[metadata.ShardID]format.CutSnapshot
}

// NewCutter makes a Cutter; Run has it work.
func NewCutter(o CutterOptions) *Cutter { return &Cutter{o: o, now: time.Now} }

// CutterStats count since the start. Removed are cuts and snapshots.
type CutterStats struct{ Written, Removed, Failures int64 }

// Stats returns what was counted.
func (c *Cutter) Stats() CutterStats {
	return CutterStats{c.written.Load(), c.removed.Load(), c.failures.Load()}
}

// Run works until ctx ends.
func (c *Cutter) Run(ctx context.Context) {
	changes := c.o.View.Subscribe()
	defer changes.Close()
	tick := sleep.NewTicker(cutLook)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-changes.C:
			d := changes.Take()
			c.soon = c.soon || d.All || d.Deleted || len(d.Topics) > 0
			c.awaited = c.awaited || d.Cluster && c.holdsUpMoves()
		case <-tick.C:
			c.turn(ctx)
		}
	}
}

// holdsUpMoves tells whether a move waits for a cut to end, or would to begin.
func (c *Cutter) holdsUpMoves() bool {
	cl, known := c.o.View.Cluster(), c.o.View.Cuts().Revision
	return len(cl.Moves) > 0 || slices.ContainsFunc(cl.Shards, func(s *metadata.Shard) bool { return s.Added && s.Revision > known })
}

// turn does what is due, if this broker has the office.
func (c *Cutter) turn(ctx context.Context) {
	if !c.o.Office() {
		c.term = term{}
		return
	}
	if c.now().Sub(c.stepped) < c.pause() {
		return
	}
	c.stepped, c.soon, c.awaited = c.now(), false, false
	c.due = cmp.Or(c.due, c.stepped)
	within, cancel := context.WithTimeout(ctx, stepMax)
	defer cancel()
	err := c.step(within)
	switch {
	case ctx.Err() != nil:
	case errors.Is(err, metadata.ErrFenced):
		c.term = term{} // the office is another's, or was for a while
	case errors.Is(err, object.ErrFull):
		c.failures.Add(1)
		c.failed = true
		c.say("the bucket is full: "+FullRemedy, "error", err)
	case err != nil:
		c.failures.Add(1)
		c.failed = true
		c.say("writing a checkpoint failed: a restore would return to an older state; will retry", "error", err)
		if c.o.GiveWay != nil && !c.due.IsZero() && c.now().Sub(c.due) >= giveWayAfter {
			c.o.GiveWay()
		}
	case c.failed:
		c.failed, c.said = false, time.Time{}
		c.o.Logger.Info("writing checkpoints has recovered")
	}
}

// pause is that between two cuts. Large ones are rarer, and who wants things deleted soon
// needs newer ones.
func (c *Cutter) pause() time.Duration {
	if c.o.Hurry != nil && c.o.Hurry() {
		return cutLook
	}
	wanted := min(c.o.Age/2, max(c.o.Delay, cutLook), Alive)
	if c.soon || c.full {
		wanted = min(wanted, cutSoon)
	}
	if c.awaited {
		wanted = min(wanted, cutLook)
	}
	if n := len(c.known); n > 0 {
		return paced(wanted, c.known[n-1].Size)
	}
	return wanted
}

func (c *Cutter) say(what string, args ...any) {
	if now := c.now(); c.said.IsZero() || now.Sub(c.said) >= sayAgain {
		c.said = now
		c.o.Logger.Error(what, args...)
	}
}

func (c *Cutter) step(ctx context.Context) error {
	had := len(c.known)
	if err := c.look(ctx); err != nil {
		if len(c.known) > had {
			c.due = time.Time{} // it gets on, and another broker would have to read them all again
		}
		return err
	}
	if by := c.takenBy(); by != "" {
		c.say("another cluster was restored from this one's bucket and has taken it over: this one no longer uploads or deletes anything. Stop its brokers. "+
			"If that restore was a mistake, and no broker of the other one has started, delete the object: then this one resumes",
			"object", format.CutKey(c.o.View.Cluster().Info.ID, c.known[len(c.known)-1].Number), "owner", by)
		return c.tell(ctx)
	}
	if c.o.View.Cuts().TakenBy != "" {
		return c.resume(ctx)
	}
	c.verify(ctx)
	err := c.write(ctx)
	if errors.Is(err, object.ErrExists) {
		c.stepped = time.Time{} // somebody else was first: the next turn looks who
		return nil
	}
	// A full bucket is that for every broker, and old checkpoints must go on making room.
	if c.full = errors.Is(err, object.ErrFull); err != nil && !c.full {
		return err
	}
	c.due = time.Time{}
	if len(c.known) == 0 {
		return err // the store does not list it yet
	}
	if err := c.complete(ctx); err != nil {
		return err
	}
	return errors.Join(err, c.trim(ctx), c.sweep(ctx), c.tell(ctx))
}

// look learns of the cuts that were written since the last look.
func (c *Cutter) look(ctx context.Context) error {
	if err := c.reconsider(ctx); err != nil {
		return err
	}
	cluster, after := c.o.View.Cluster().Info.ID, ""
	if n := len(c.known); n > 0 {
		after = format.CutKey(cluster, c.known[n-1].Number)
	}
	cuts, err := listCuts(ctx, c.o.Store, cluster, after)
	if err != nil {
		return err
	}
	for _, info := range cuts {
		head, err := readHead(ctx, c.o.Store, cluster, info)
		unreadable := errors.Is(err, format.ErrCorrupt) || errors.Is(err, format.ErrVersion)
		switch {
		case errors.Is(err, object.ErrNotFound):
			continue
		case unreadable && (info != cuts[len(cuts)-1] || c.ours(info.Number)):
			c.o.Logger.Warn("a checkpoint cannot be read: no objects are deleted until it expires", "error", err)
		case unreadable:
			return fmt.Errorf("the newest checkpoint cannot be read, and may be that of a cluster that has taken the store over; if there is none, delete the object: %w", err)
		case err != nil:
			return err
		}
		if expelled, err := c.expel(ctx, head); err != nil {
			return err
		} else if !expelled {
			c.know(info, head)
		}
	}
	return nil
}

// expel deletes a checkpoint that the life before this one has written since it was replaced. A tool
// that mirrors the former site's bucket brings such ones. They take nothing over, and would mislead a restore.
func (c *Cutter) expel(ctx context.Context, head *format.Cut) (bool, error) {
	own := c.o.View.Cluster().Info
	if head == nil || head.Owner == own.Owner || own.Restored.Cut == 0 || head.Number < own.Restored.Cut {
		return false, nil
	}

	// Without a checkpoint of this life, the store may be that of the former one.
	if !slices.ContainsFunc(c.known, func(k known) bool { return k.snapshots != nil && k.owner == own.Owner }) {
		return false, nil
	}

	if earlier, err := IsOfEarlierCluster(ctx, c.o.Store, own, head.Number); !earlier {
		return false, err
	}

	key := format.CutKey(own.ID, head.Number)
	c.say("something copies the former site's bucket into this cluster's, and may delete its records too: stop that now", "object", key)
	_, err := c.remove(ctx, []string{key})
	return true, err
}

// complete probes once in a term for the checkpoints that the listing has left out, before anything
// is deleted on the strength of it. It begins with the oldest, which keep the most.
func (c *Cutter) complete(ctx context.Context) error {
	if c.completed {
		return nil
	}
	h := newHistory(c.o.Store, c.o.View.Cluster().Info.ID, nil)
	listed := map[uint64]bool{}
	for _, k := range slices.Backward(c.known) {
		h.Cuts, listed[k.Number] = append(h.Cuts, k.CutInfo), true
	}
	probing, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()
	if _, err := h.Find(probing, func(uint64) (bool, error) { return false, nil }); err != nil && probing.Err() == nil {
		return err
	}
	seen := c.seen
	defer func() {
		c.seen = seen
		slices.SortFunc(c.known, func(a, b known) int { return cmp.Compare(a.Number, b.Number) })
	}()
	for _, info := range h.Cuts {
		if listed[info.Number] {
			continue
		}
		head, err := h.Head(ctx, info.Number)
		if err != nil {
			return err
		}
		c.o.Logger.Warn("the store's listing has left out a checkpoint", "object", format.CutKey(h.cluster, info.Number))
		c.know(info, head)
	}
	c.completed = true
	return nil
}

// reconsider forgets all cuts if the one is gone by which the bucket was taken over:
// that was a mistake, which somebody has undone.
func (c *Cutter) reconsider(ctx context.Context) error {
	if c.takenBy() == "" {
		return nil
	}
	_, err := c.o.Store.Head(ctx, format.CutKey(c.o.View.Cluster().Info.ID, c.known[len(c.known)-1].Number))
	if !errors.Is(err, object.ErrNotFound) {
		return err
	}

	// In a store that looks empty, nobody has undone anything.
	if _, err = c.o.Store.Head(ctx, format.MarkerKey); err == nil {
		c.term = term{stepped: c.stepped, told: c.told}
	}
	return err
}

// resume tells the brokers that a takeover was undone. Until they know, the store takes no checkpoint from them.
func (c *Cutter) resume(ctx context.Context) error {
	// The listing may have left the other cluster's checkpoint out, so that is asked for by name.
	cuts, err := Cuts(ctx, c.o.Store, c.o.View.Cluster().Info.ID)
	if err != nil || len(cuts) == 0 || len(c.known) == 0 || cuts[0].Number != c.known[len(c.known)-1].Number {
		return err
	}

	if err := c.complete(ctx); err != nil {
		return err
	}
	return c.tell(ctx)
}

// ours tells whether a cut that cannot be read is known to be this cluster's: it was
// written here, or the brokers were told of it.
func (c *Cutter) ours(number uint64) bool {
	told := c.o.View.Cuts()
	return number == c.wrote || told.TakenBy == "" && number <= told.Newest
}

func (c *Cutter) know(info CutInfo, head *format.Cut) {
	k := known{CutInfo: info, owner: c.o.View.Cluster().Info.Owner}
	if head != nil {
		k.revision, k.unixMilli = head.Revision, head.UnixMilli
		k.owner, k.snapshots = head.Owner, make(map[metadata.ShardID]format.CutSnapshot, len(head.Snapshots))
		for _, s := range head.Snapshots {
			k.snapshots[metadata.ShardID(s.Object.Shard)] = s
		}
	}
	c.known, c.seen = append(c.known, k), c.now()
}

// takenBy is the owner of the newest cut if that is another cluster.
func (c *Cutter) takenBy() string {
	if n := len(c.known); n > 0 && c.known[n-1].owner != c.o.View.Cluster().Info.Owner {
		return cmp.Or(c.known[n-1].owner, "unknown")
	}
	return ""
}

// write writes the next cut, unless it would say what the newest one says.
func (c *Cutter) write(ctx context.Context) error {
	now := c.now()
	rows, err := metadata.ReadArchived(ctx, c.o.Metadata)
	if err != nil {
		return err
	}
	cut, err := c.assemble(&rows)
	if err != nil {
		return err
	}
	content, err := format.AppendCut(nil, cut)
	if err != nil {
		return err
	}
	sum := sha256.Sum256(content)

	// Numbers also rise in a store that has lost all its objects. Tables, copies and restarting brokers tell incarnations apart by them.
	cut.Number = max(c.o.View.Cuts().Newest, c.o.View.Cluster().Info.Restored.Cut)
	if n := len(c.known); n > 0 {
		nextTurn := c.stepped.Add(c.pause())
		if !c.full && sum == c.content && nextTurn.Sub(c.put) <= Alive && c.known[n-1].snapshots != nil {
			return nil
		}
		cut.Number = c.known[n-1].Number
	}
	cut.Number++
	cut.UnixMilli, cut.Revision = now.UnixMilli(), rows.Revision
	if _, err := WriteCut(ctx, c.o.Store, cut); err != nil {
		return err
	}
	c.written.Add(1)
	c.content, c.put, c.wrote = sum, c.stepped, cut.Number
	return c.look(ctx) // the store tells its time
}

// assemble puts a cut together, without what tells it from the next.
func (c *Cutter) assemble(a *metadata.Archived) (*format.Cut, error) {
	info := c.o.View.Cluster().Info
	cut := &format.Cut{Cluster: info.ID, Owner: info.Owner}
	newest := map[metadata.ShardID]format.CutSnapshot{}
	for _, k := range slices.Backward(c.known) {
		if k.snapshots != nil { // it can be read
			maps.Copy(newest, k.snapshots)
			break
		}
	}
	for _, p := range a.Snapshots {
		name, err := format.ParseName(p.Object)
		if err != nil {
			return nil, err
		}
		// The metadata store may have gone back: no cut names less than the one before.
		if name.Number >= newest[p.Shard].Object.Number {
			newest[p.Shard] = format.CutSnapshot{Object: name, Term: p.Term}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(newest)) {
		cut.Snapshots = append(cut.Snapshots, newest[id])
	}

	rows := c.o.View.WithDeletions(a.Rows)
	if c.o.Settings != nil {
		rows = metadata.WithDefaults(rows, c.o.Settings())
	}
	for _, r := range rows {
		cut.Rows = append(cut.Rows, format.CutRow{Key: r.Key, Value: r.Value})
	}
	return cut, nil
}

// trim removes the cuts whose time is over.
func (c *Cutter) trim(ctx context.Context) error {
	stored := make([]int64, len(c.known))
	written := make([]int64, len(c.known))
	for i, k := range c.known {
		stored[i], written[i] = k.StoredUnixMilli, k.unixMilli
	}

	window, exact := c.window()
	over := expired(stored, written, c.now().Sub(c.seen), window, exact)
	if len(over) == 0 {
		return nil
	}
	cluster := c.o.View.Cluster().Info.ID

	// The next checkpoint waits for this. What is not read in time stays until the next turn.
	reading, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()

	var keys []string
	var before uint64 // the last one that stays
	for i, k := range c.known {
		_, goes := slices.BinarySearch(over, i)
		if goes && before != 0 {
			goes = !c.thinning.Spares(reading, c.o.Store, cluster, before, k.Number, c.known[i+1].Number)
		}

		if goes {
			keys = append(keys, format.CutKey(cluster, k.Number))
		} else {
			before = k.Number
		}
	}

	gone, err := c.remove(ctx, keys)
	c.known = slices.DeleteFunc(c.known, func(k known) bool { return gone[format.CutKey(cluster, k.Number)] })
	c.thinning.Forget(c.known[0].Number)
	return err
}

// window is how far back cuts are kept now, and how far back all of them. A promoted cluster goes on as the copier
// would until the copy's past is over. That includes its own cuts, so that no time between has to do without one.
func (c *Cutter) window() (window, exact time.Duration) {
	window, exact = max(c.o.Window, c.o.Delay), c.o.Delay

	promoted := c.o.View.Cluster().Info.Restored.Promoted
	if c.now().Before(promoted.KeptUntil()) {
		return max(window, promoted.Keep), max(exact, ExactInCopy)
	}
	return window, exact
}

// remove deletes objects, and tells which are gone.
func (c *Cutter) remove(ctx context.Context, keys []string) (gone map[string]bool, err error) {
	gone = make(map[string]bool, len(keys))
	for part := range slices.Chunk(keys, object.BatchKeysMax) {
		failed, all := c.o.Store.Delete(ctx, part)
		if all != nil {
			return gone, errors.Join(err, all)
		}
		for _, key := range part {
			if one, bad := failed[key]; bad {
				err = fmt.Errorf("%s: %w", key, one)
				continue
			}
			gone[key] = true
		}
	}
	c.removed.Add(int64(len(gone)))
	return gone, err
}

// tell tells the brokers what the cuts refer to, if that is news.
func (c *Cutter) tell(ctx context.Context) error {
	if len(c.known) == 0 {
		return nil
	}
	newest := c.known[len(c.known)-1]
	now := &metadata.Cuts{
		Newest: newest.Number, Written: time.UnixMilli(newest.StoredUnixMilli), Oldest: time.UnixMilli(c.known[0].StoredUnixMilli), Bytes: newest.Size,
		Shards: make(map[metadata.ShardID]metadata.CutShard, len(newest.snapshots)), TakenBy: c.takenBy(), Revision: newest.revision, Full: c.full,
	}
	for id, s := range newest.snapshots {
		now.Shards[id] = metadata.CutShard{Newest: s.Object.Number, Kept: c.kept(id), Lost: c.lost[id] == s.Object}
	}
	if reflect.DeepEqual(now, c.told) {
		return nil
	}
	if err := metadata.WriteCuts(ctx, c.o.Metadata, c.o.View.Cluster().Fence, now); err != nil {
		return err
	}
	c.told = now
	return nil
}

// kept is the lowest index of a shard's snapshots in any cut. Indexes tell nothing between lives: one
// that was restored to an earlier time needs what this one has inherited as garbage. So all is kept
// while a checkpoint of another life is left.
func (c *Cutter) kept(id metadata.ShardID) uint64 {
	least := c.known[len(c.known)-1].snapshots[id].Object.Number
	for _, k := range c.known {
		if k.snapshots == nil || k.owner != c.known[len(c.known)-1].owner {
			return 0
		}
		if s, ok := k.snapshots[id]; ok {
			least = min(least, s.Object.Number)
		}
	}
	return least
}

// sweep removes snapshots that no cut names and none will, now and then, and notes those
// that are named and not there.
func (c *Cutter) sweep(ctx context.Context) error {
	if c.now().Sub(c.swept) < sweepEvery {
		return nil
	}
	newest, lost := c.known[len(c.known)-1].snapshots, map[metadata.ShardID]format.Name{}
	for id, s := range newest {
		lost[id] = s.Object
	}
	named := map[format.Name]bool{}
	for _, k := range c.known {
		if k.snapshots == nil {
			return nil
		}
		for _, s := range k.snapshots {
			named[s.Object] = true
		}
	}
	cluster, old := c.o.View.Cluster().Info.ID, []string(nil)
	err := eachSnapshot(ctx, c.o.Store, cluster, func(key string, name format.Name) {
		id := metadata.ShardID(name.Shard)
		if lost[id] == name {
			delete(lost, id)
		}
		if !named[name] && name.Number < newest[id].Object.Number && !c.spares(name, newest[id].Object) {
			old = append(old, key)
		}
	})
	if err != nil {
		return err
	}
	if c.o.Alone {
		clear(lost)
	}
	for id, name := range lost {
		c.o.Logger.Error("a shard's snapshot is missing from the store, and is uploaded again; `thermocline status` says whether records are missing too", "shard", id, "object", name.Key())
	}
	c.lost, c.swept = lost, c.now()
	gone, err := c.remove(ctx, old)
	c.removedSnapshots.Add(int64(len(gone)))
	return err
}

// spares tells that a snapshot of a former life stays although no cut names it. A copier may have brought it
// without its cut, and then nothing else leads to its records.
func (c *Cutter) spares(name, newest format.Name) bool {
	restored := c.o.View.Cluster().Info.Restored
	former := name.Number>>lifeBits < newest.Number>>lifeBits
	return former && !restored.Promoted.At.IsZero() && restored.Spares(c.now())
}
