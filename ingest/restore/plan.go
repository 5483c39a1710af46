package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/archive"
	"thermocline/ingest/group"
	"thermocline/ingest/insync"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/wal"
	"thermocline/wal/shard"
)

const (
	// Above is how far the terms, and so the leader epochs, and the producer ids of the
	// new life begin above those of the former: brokers that were cut off may have
	// given out some that nobody knows of.
	Above = 1_000_000
	// lifeBits of a Raft index count the entries of one life; above them lives are counted.
	lifeBits = 32
	// loads is how many shards are read at the same time.
	loads = 4
)

// ErrNothing: the bucket has no cluster that could be restored.
var ErrNothing = errors.New("nothing to restore")

// Options say what to restore.
type Options struct {
	Store object.Store
	// To picks the newest cut that was there at this time; zero is the newest of all,
	// and whatever was uploaded since.
	To time.Time
	// Say is told what is being done, in words; it may be called from any goroutine.
	Say func(format string, args ...any)
}

// Plan is a cluster as it will be.
type Plan struct {
	Cluster string
	// Cut is what it is made from.
	Cut    *format.Cut
	Shards []*Shard // by id
	Topics []*metadata.Topic
	// Offsets are those that groups had committed beyond an end.
	Offsets []group.CutOffset

	// Ready is when an earlier restore has made the bucket ready; zero if no cluster
	// waits there to be founded.
	Ready time.Time
	// Uploaded is when the newest records came into the bucket.
	Uploaded time.Time
	// Brokers are those of the lost cluster.
	Brokers []*metadata.Broker

	// newest is the newest cut of all, older are those before Cut, and next is the
	// number of the one that takes the bucket over.
	newest *format.Cut
	older  []archive.CutInfo
	next   uint64
	// found are the topics that the cut's rows lack, or have with other partitions or places;
	// deleted are those that the shards still have, and the cluster had not.
	found, deleted []*metadata.Topic
	// undone is where the transactions begin that were committed, and do not return.
	undone map[partition.Key]int64
}

// Shard is one shard as it will be.
type Shard struct {
	ID    uint32
	State *partition.Set
	// Later is how many segments were uploaded after the cut's snapshot.
	Later int
	// Lost is what the snapshot knows of and the store has not.
	Lost []partition.Lost
	// Stored is the last index that the store has without a gap, Known the last that it
	// knows of.
	Stored, Known uint64
	// Revisions are those of the rows of the snapshot's topics, which State has forgotten;
	// 0 where the snapshot does not know it.
	Revisions map[metadata.TopicID]int64

	at        partition.Beginning
	compacted map[partition.Key]int64 // by its snapshot
}

// Look reads what the bucket has, and changes nothing.
func Look(ctx context.Context, o Options) (*Plan, error) {
	m, err := marker.Read(ctx, o.Store)
	if errors.Is(err, object.ErrNotFound) {
		return nil, fmt.Errorf("%s has no %s, and so no cluster: is store.url right? %w", o.Store, format.MarkerKey, ErrNothing)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.Store, err)
	}
	p := &Plan{Cluster: m.Cluster, undone: map[partition.Key]int64{}}
	if err := p.choose(ctx, &o); err != nil {
		return nil, err
	}
	ids, err := p.ids()
	if err != nil {
		return nil, err
	}
	o.Say("cluster %s as of %s: reading %d shards", p.Cluster, time.UnixMilli(p.Cut.UnixMilli).UTC().Format(time.RFC3339), len(ids))
	// A shard that was rebuilt lately is in terms that no snapshot knows of.
	recorded, err := insync.LastTerms(ctx, o.Store, p.Cluster)
	if err != nil {
		return nil, err
	}
	p.Shards = make([]*Shard, len(ids))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(loads)
	for i, id := range ids {
		g.Go(func() error {
			set, err := p.snapshot(gctx, &o, id)
			if err != nil {
				return err
			}
			p.Shards[i], err = p.revive(gctx, &o, id, set, func(known uint64) uint64 { return max(known, recorded[metadata.ShardID(id)]) + Above })
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	partition.Reunite(p.states())
	if err := p.arrange(); err != nil {
		return nil, err
	}
	p.followMoves()
	if err := p.endTransactions(ctx, &o); err != nil {
		return nil, err
	}
	if err := p.keepReplaced(ctx, &o); err != nil {
		return nil, err
	}
	p.cutBack()
	return p, p.signs(ctx, o.Store)
}

// signs reads what tells of the former cluster's life.
func (p *Plan) signs(ctx context.Context, store object.Store) error {
	last, err := p.newestKeys(ctx, store)
	if err != nil {
		return err
	}
	for _, i := range last[1:] {
		if at := time.UnixMilli(i.ModifiedUnixMilli); at.After(p.Uploaded) {
			p.Uploaded = at
		}
	}
	if p.Brokers, err = metadata.CutBrokers(cutRows(p.Cut)); err != nil {
		return err
	}
	info, err := metadata.CutCluster(cutRows(p.newest))
	if err != nil || info.Restored.Cut != p.newest.Number {
		return err
	}
	if _, err = store.Head(ctx, claimKey(p.newest)); errors.Is(err, object.ErrNotFound) {
		p.Ready, err = info.Restored.At, nil
	}
	return err
}

// ids are the shards of the cut. One that is new may have no snapshot yet.
func (p *Plan) ids() ([]uint32, error) {
	rows, err := metadata.CutShards(cutRows(p.Cut))
	if err != nil {
		return nil, err
	}
	var ids []uint32
	for _, id := range rows {
		ids = append(ids, uint32(id))
	}
	// Shards that were added since return empty: made anew, they would meet their former life.
	for _, s := range slices.Concat(p.Cut.Snapshots, p.newest.Snapshots) {
		ids = append(ids, s.Object.Shard)
	}
	if len(ids) == 0 {
		return nil, fmt.Errorf("cluster %s had no shards yet: %w", p.Cluster, ErrNothing)
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// choose reads the cut to restore.
func (p *Plan) choose(ctx context.Context, o *Options) error {
	cuts, err := archive.Cuts(ctx, o.Store, p.Cluster)
	if err != nil {
		return err
	}
	if len(cuts) == 0 {
		return fmt.Errorf("%s belongs to cluster %s, which has not written yet what a restore needs: %w", o.Store, p.Cluster, ErrNothing)
	}
	p.next = cuts[0].Number + 1
	for len(cuts) > 0 {
		if p.newest, err = archive.ReadCut(ctx, o.Store, p.Cluster, cuts[0].Number); !damaged(err) {
			break
		}
		o.Say("cut %d cannot be read, the one before it is taken: %v", cuts[0].Number, err)
		cuts = cuts[1:]
	}
	if err != nil {
		return err
	}
	at := 0
	if !o.To.IsZero() {
		at = slices.IndexFunc(cuts, func(c archive.CutInfo) bool { return c.StoredUnixMilli <= o.To.UnixMilli() })
	}
	if at < 0 {
		oldest := time.UnixMilli(cuts[len(cuts)-1].StoredUnixMilli).UTC().Format(time.RFC3339)
		return fmt.Errorf("the bucket reaches back to %s (restore.window.ms says how long it keeps the past): %w", oldest, ErrNothing)
	}
	if p.Cut = p.newest; at > 0 {
		p.Cut, err = archive.ReadCut(ctx, o.Store, p.Cluster, cuts[at].Number)
	}
	p.older = cuts[at+1:]
	return err
}

// damaged tells that an object is not what it was, or gone: no later try helps.
func damaged(err error) bool {
	return errors.Is(err, format.ErrCorrupt) || errors.Is(err, shard.ErrSnapshot) || errors.Is(err, wal.ErrCorrupt) || errors.Is(err, partition.ErrCorrupt) ||
		errors.Is(err, object.ErrNotFound) || errors.Is(err, archive.ErrNoCut)
}

// snapshot reads a shard's state as the cut has it. Where that is damaged an older one
// does as well: the segments since are all there. One without any is filled by them alone.
func (p *Plan) snapshot(ctx context.Context, o *Options, id uint32) (*partition.Set, error) {
	cut, older := p.Cut, p.older
	for {
		if _, ok := cut.Snapshot(id); !ok {
			return partition.NewSet(partition.Options{Shard: id}), nil
		}
		set, err := archive.LoadShard(ctx, o.Store, cut, id)
		if !damaged(err) || len(older) == 0 {
			return set, err
		}
		o.Say("shard %d: its snapshot cannot be read, one before it is taken: %v", id, err)
		if cut, err = archive.ReadCut(ctx, o.Store, p.Cluster, older[0].Number); err != nil {
			return nil, err
		}
		older = older[1:]
	}
}

// revive makes of a snapshot the state with which a shard begins, in the term that begin
// makes of the highest that its snapshots know.
func (p *Plan) revive(ctx context.Context, o *Options, id uint32, set *partition.Set, begin func(known uint64) uint64) (*Shard, error) {
	s := &Shard{ID: id, State: set, Revisions: map[metadata.TopicID]int64{}, compacted: set.Compacted()}
	for _, t := range set.Topics() {
		s.Revisions[t.ID] = t.Revision
	}
	now := set.Status()
	upTo := uint64(all)
	if !o.To.IsZero() {
		if upTo = 0; set.Stats().TailRows > 0 {
			upTo = now.Index // and what lies in the same segment
		}
	}
	later, err := Later(ctx, o.Store, p.Cluster, set.Manifest(), upTo)
	if err != nil {
		return nil, err
	}
	if err := damageIn(later); err != nil {
		o.Say("shard %d: not all of its records will be readable: %v", id, err)
	}
	last := now.Index
	for _, u := range later {
		last = max(last, u.Row.LastIndex)
	}
	term := now.Term
	if newest, ok := p.newest.Snapshot(id); ok { // of a later life, where an older cut is chosen
		last, term = max(last, newest.Object.Number), max(term, newest.Object.Term, newest.Term)
	}
	s.Later, s.Known, s.Stored = len(later), last, storedWith(set, later)
	s.at = partition.Beginning{Index: (last>>lifeBits + 1) << lifeBits, Term: begin(term), ProducerIDs: Above}
	if s.Lost, err = set.Revive(later, s.at); err != nil {
		return nil, fmt.Errorf("shard %d: %w", id, err)
	}
	o.Say("shard %d: %d partitions, %d segments uploaded since", id, set.Status().Partitions, s.Later)
	return s, nil
}

// storedWith is the last index that a state's segments and later ones have.
func storedWith(set *partition.Set, later []partition.Uploaded) uint64 {
	if len(later) > 0 {
		return later[len(later)-1].Row.LastIndex
	}
	return set.Manifest().TieredIndex
}

// arrange brings the cut's topics together with what the shards have.
//
// The rows are at least as new as the snapshots. So a topic that a snapshot has and the
// rows lack was deleted; one that only later segments have was made since.
func (p *Plan) arrange() error {
	rows := cutRows(p.Cut)
	topics, err := metadata.CutTopics(rows)
	if err != nil {
		return err
	}
	byID := map[metadata.TopicID]*metadata.Topic{}
	placed := map[metadata.TopicID]int{} // how many partitions have their shard from the rows
	for _, t := range topics {
		byID[t.ID], placed[t.ID] = t, len(t.Shards)
	}
	changed, gone := map[metadata.TopicID]*metadata.Topic{}, map[metadata.TopicID]*metadata.Topic{}
	for _, s := range p.Shards {
		for _, b := range s.State.Partitions(0, s.State.Status().Partitions, nil) {
			t := byID[b.Key.Topic]
			switch {
			case t != nil && int(b.Key.Partition) < placed[t.ID]:
				continue
			case t == nil && p.had(b.Key.Topic):
				if gone[b.Key.Topic] == nil {
					gone[b.Key.Topic] = &metadata.Topic{Name: b.Topic, ID: b.Key.Topic, ReplicationFactor: -1}
				}
				gone[b.Key.Topic].Shards = append(gone[b.Key.Topic].Shards, metadata.ShardID(s.ID))
				continue
			case t == nil:
				t = &metadata.Topic{Name: b.Topic, ID: b.Key.Topic, Created: time.UnixMilli(p.Cut.UnixMilli), ReplicationFactor: -1}
				byID[t.ID], topics = t, append(topics, t)
			}
			for n := len(t.Shards); n <= int(b.Key.Partition); n++ { // one without records may be anywhere
				t.Shards = append(t.Shards, metadata.ShardID(p.Shards[n%len(p.Shards)].ID))
			}
			t.Shards[b.Key.Partition] = metadata.ShardID(s.ID)
			changed[t.ID] = t
		}
	}
	p.found, p.deleted = byName(changed), byName(gone)
	for _, t := range topics { // a name that was used again since
		if i := slices.IndexFunc(p.found, func(f *metadata.Topic) bool { return f.Name == t.Name && f.ID != t.ID }); i >= 0 && changed[t.ID] == nil {
			p.deleted = append(p.deleted, t)
		} else {
			p.Topics = append(p.Topics, t)
		}
	}
	slices.SortFunc(p.Topics, func(a, b *metadata.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return nil
}

// had tells whether a snapshot has a topic.
func (p *Plan) had(id metadata.TopicID) bool {
	return slices.ContainsFunc(p.Shards, func(s *Shard) bool { _, ok := s.Revisions[id]; return ok })
}

func byName(m map[metadata.TopicID]*metadata.Topic) []*metadata.Topic {
	list := make([]*metadata.Topic, 0, len(m))
	for _, t := range m {
		list = append(list, t)
	}
	slices.SortFunc(list, func(a, b *metadata.Topic) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), slices.Compare(a.ID[:], b.ID[:]))
	})
	return list
}

// cutBack sees to it that no committed offset is beyond the end of its partition.
func (p *Plan) cutBack() {
	states := map[metadata.ShardID]*partition.Set{}
	for _, s := range p.Shards {
		states[metadata.ShardID(s.ID)] = s.State
	}
	topics := map[string]*metadata.Topic{}
	for _, t := range p.Topics {
		topics[t.Name] = t
	}
	end := func(topic string, number int32) (int64, bool) {
		t := topics[topic]
		if t == nil || int(number) >= len(t.Shards) || states[t.Shards[number]] == nil {
			return 0, false
		}
		v, _ := states[t.Shards[number]].View(partition.Key{Topic: t.ID, Partition: number})
		return v.LogEnd, true // 0 if the partition is still to be made
	}
	for _, s := range p.Shards {
		s.State.EachSlot(func(_ uint32, records iter.Seq2[string, []byte]) (changes []partition.CoordinatorRecord) {
			for key, value := range records {
				value, cut := group.CutBack(key, value, end)
				if cut != nil {
					p.Offsets = append(p.Offsets, *cut)
					changes = append(changes, partition.CoordinatorRecord{Key: key, Value: value})
				}
			}
			return changes
		})
	}
	slices.SortFunc(p.Offsets, func(a, b group.CutOffset) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// cutRows are a cut's rows as the metadata has them.
func cutRows(c *format.Cut) []metadata.Row {
	rows := make([]metadata.Row, len(c.Rows))
	for i, r := range c.Rows {
		rows[i] = metadata.Row{Key: r.Key, Value: r.Value}
	}
	return rows
}
